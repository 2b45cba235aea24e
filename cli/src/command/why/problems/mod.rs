//! Problems in the terminal: as a list, or in full.

mod table;

use proto::v1;

use crate::client::{Client, ClientError};
use crate::render::terminal;

pub(in crate::command) use table::render_problem;

/// Formats all problems as a list.
pub(crate) fn render(status: &v1::GetStatusResponse) -> String {
    table::render_problems(status, terminal::width())
}

/// Fetches the status with only the problems that concern `target`.
pub(crate) fn fetch_status_for(
    client: &Client,
    cluster: &str,
    target: Option<&v1::Thing>,
    with_closed: bool,
) -> Result<v1::GetStatusResponse, ClientError> {
    let mut status = client.complete_status(&v1::GetStatusRequest {
        cluster: cluster.to_owned(),
        with_closed_problems: with_closed,
        // The present state of a target includes its health.
        with_overview: target.is_some() && !with_closed,
    })?;

    if let Some(target) = target {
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
    }
    Ok(status)
}
