//! `quorate status THING`: one problem, or the health and the open problems of anything else.

use proto::v1::{self, ThingKind};
use serde::Serialize;
use views::layout::causes::is_weak_point;
use views::layout::details::Details;

use super::problem::render_problem;
use super::{Args, table};
use crate::client::{Client, ClientError};
use crate::render::table::render_table;
use crate::render::terminal::{DOUBTFUL, HEAD};
use crate::render::{answer, terminal};
use crate::render::{node_table, severity};

#[derive(Serialize)]
struct TargetStatus {
    #[serde(rename = "thing")]
    target: v1::Thing,
    #[serde(flatten)]
    status: v1::GetStatusResponse,
}

/// Resolves `name`, and formats the health and the problems of what it names.
pub(super) fn fetch_and_render(
    args: &Args,
    cluster: &str,
    name: &str,
) -> Result<String, ClientError> {
    let client = Client::for_cluster(&args.client_args, cluster)?;
    let target = client.resolve(name, &[])?;
    let status = fetch_status(&client, &target)?;

    if args.output.json {
        return Ok(answer::to_line(&TargetStatus { target, status }));
    }

    let mut text = table::render_pending_resets(&status, terminal::table_width());
    for cluster in &status.clusters {
        text += &render_target(&target, cluster, terminal::width());
    }
    Ok(text)
}

/// Fetches the status with only the problems that concern `target`.
fn fetch_status(client: &Client, target: &v1::Thing) -> Result<v1::GetStatusResponse, ClientError> {
    // The number in an alert must still work when its problem is over.
    let is_problem = target.kind() == ThingKind::Problem;
    let mut status = client.complete_status(&v1::GetStatusRequest {
        cluster: client.cluster.clone(),
        with_closed_problems: is_problem,
        with_overview: !is_problem,
    })?;

    for cluster in &mut status.clusters {
        // A problem can have become part of another one since the lookup.
        let found = target
            .problems
            .iter()
            .filter_map(|number| cluster.problem(*number));
        let numbers = Vec::from_iter(found.map(|problem| problem.number));
        cluster
            .problems
            .retain(|problem| numbers.contains(&problem.number));
    }
    Ok(status)
}

fn target_details<'a>(target: &v1::Thing, cluster: &'a v1::ClusterStatus) -> Option<Details<'a>> {
    match target.kind() {
        ThingKind::Node => Details::of_node(cluster, &target.id),
        ThingKind::Guest => Details::of_guest(cluster, target.id.parse().ok()?),
        ThingKind::Switch => Details::of_switch(cluster, &target.id),
        _ => None,
    }
}

fn render_target(target: &v1::Thing, cluster: &v1::ClusterStatus, width: Option<usize>) -> String {
    let details = target_details(target, cluster);

    let mut paragraphs = Vec::new();
    if let Some(details) = &details {
        paragraphs.push(node_table::render_details_heading(
            details,
            terminal::table_width(),
        ));
    } else if target.kind() != ThingKind::Problem {
        let problems = cluster
            .problems
            .iter()
            .filter(|problem| !is_weak_point(problem));
        let count = match problems.count() {
            0 => "no open problem".to_owned(),
            count => facts::text::counted(count, "open problem"),
        };
        let heading = format!("{}: {count}", target.label);
        paragraphs.push(terminal::styled(HEAD, &heading, 2, width));
    }

    let mut shown = Vec::from_iter(&cluster.problems);
    shown.sort_by_key(|problem| severity::problem_sort_key(problem));
    let mut advice = String::new();
    for problem in shown {
        if is_weak_point(problem) && target.kind() != ThingKind::Problem {
            let line = format!("#{} advice: {}", problem.number, problem.headline);
            advice += &terminal::styled(terminal::PLAIN, &line, 4, width);
        } else {
            paragraphs.push(render_problem(problem, width));
        }
    }

    let mut text = paragraphs.join("\n");
    if cluster.unsaved_problem_updates > 0 {
        let line = "  newer changes are not shown: the collector has not saved them yet";
        text += &terminal::styled(DOUBTFUL, line, 4, width);
    }
    for list in details.iter().flat_map(|details| &details.lists) {
        if !list.rows.is_empty() {
            text += &render_table(list, Some(terminal::table_width()));
        }
    }
    if !advice.is_empty() {
        text += &format!("\n{advice}");
    }
    text
}
