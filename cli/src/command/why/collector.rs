//! What a collector adds to a post-mortem: the journal lines that it stored, and its problems.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use alerts::alert::format_duration;
use alerts::unseen::{self, StoredChange};
use facts::journal::JournalEvent;
use facts::journal::past::Past;
use facts::name::NodeName;
use facts::report::Fact;
use facts::shell;
use facts::text::counted;
use jiff::Timestamp;
use judge::report::why::{Line, Question};
use proto::v1;
use views::convert::HasText;
use views::layout::causes::{is_failure, is_weak_point};

use super::Args;
use crate::client::{Client, ClientError};

/// The limit of listed problems, without `-v`. The rest are only counted.
const MAX_PROBLEMS: usize = 6;
/// The same for outages that the collector learnt of afterwards.
const MAX_UNSEEN: usize = 8;
/// The number of the newest events in which earlier outages are searched.
const MAX_EARLIER_EVENTS: u32 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) past: Past,
    /// What the name on the command line means.
    pub(super) target: Option<v1::Thing>,
    /// The problems that concern the target, and were open in the period.
    pub(super) problems: Vec<v1::Problem>,
    /// Problems, and outages that the collector learnt of afterwards.
    pub(super) lines: Vec<(Timestamp, String)>,
    pub(super) notes: Vec<Line>,
}

/// Fetches the journal lines, problems and outages that the collector has for a post-mortem.
pub(super) fn fetch_records(args: &Args, question: &Question) -> Result<Records, ClientError> {
    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let target = args.target.as_ref();
    let target = target.map(|name| client.resolve(name, &[])).transpose()?;
    let status = client.complete_status(&v1::GetStatusRequest {
        cluster: client.cluster.clone(),
        with_closed_problems: true,
        with_overview: false,
    })?;

    let mut records = Records::default();
    let mut changes = read_history(&client, question, &mut records.past)?;

    let (mut problems, mut skews_ms) = (Vec::new(), BTreeMap::new());
    for cluster in status.clusters {
        problems.extend(cluster.problems);
        for node in &cluster.nodes {
            add_node_status(&mut records.past, node, question.now);
            skews_ms.extend(NodeName::new(&node.node).ok().zip(node.skew_ms));
        }
    }

    let mut nodes = records.past.nodes.keys();
    let ids = nodes.find_map(|node| fetch_corosync_ids(&client, node));
    records.past.ids = ids.unwrap_or_default();

    if let Some(target) = &target {
        let is_node = target.kind() == v1::ThingKind::Node;
        changes.retain(|change| is_node && target.id == change.node.as_str());
    }
    add_late_reported_outages(&mut records, unseen::outages(&changes, &skews_ms));

    let since_ms = question.begins().as_millisecond();
    let relevant = problems
        .iter()
        .filter(|problem| is_relevant(problem, target.as_ref(), since_ms));
    records.problems = relevant.cloned().collect();
    let guest = target
        .as_ref()
        .filter(|it| it.kind() == v1::ThingKind::Guest);
    add_problem_lines(&mut records, guest, args.verbose);
    add_weak_points(&mut records, &problems, since_ms);
    Ok(Records { target, ..records })
}

/// Adds the journal lines to `past`, and returns the losses of quorum and of links.
fn read_history(
    client: &Client,
    question: &Question,
    past: &mut Past,
) -> Result<Vec<StoredChange>, ClientError> {
    let mut lines: BTreeMap<NodeName, Vec<JournalEvent>> = BTreeMap::new();
    let mut changes = Vec::new();
    for (since, last) in [
        (question.read_since(), Some(MAX_EARLIER_EVENTS)),
        (question.begins(), None),
    ] {
        let request = v1::ListHistoryRequest {
            cluster: client.cluster.clone(),
            since_unix_ms: Some(since.as_millisecond()),
            last,
            ..v1::ListHistoryRequest::default()
        };
        client.stream_history(request, &mut |entry: &v1::HistoryEntry| {
            if let Ok(node) = NodeName::new(entry.node()) {
                let (json, stored_unix_ms) = (entry.event_json(), entry.stored_unix_ms);
                if last.is_none() {
                    changes.extend(StoredChange::parse(&node, stored_unix_ms, json));
                }
                if let Ok(line) = serde_json::from_str(json) {
                    lines.entry(node).or_default().push(line);
                }
            }
            ControlFlow::Continue(())
        })?;
    }

    for (node, lines) in lines {
        past.nodes.entry(node).or_default().add(lines);
    }
    Ok(changes)
}

/// Records the node's clock skew, and extends its last boot to `now` if its agent is connected.
fn add_node_status(past: &mut Past, status: &v1::NodeStatus, now: Timestamp) {
    let Ok(name) = NodeName::new(&status.node) else {
        return;
    };
    let node = past.nodes.entry(name).or_default();
    node.skew_ms = status.skew_ms.unwrap_or(0);

    // A node that reports still runs, however old its last line is.
    if status.agent_state() == v1::AgentState::Connected
        && let Some(boot) = node.boots.last_mut()
        && let Ok(now) = Timestamp::from_millisecond(now.as_millisecond() + node.skew_ms)
    {
        boot.last = boot.last.max(now);
    }
}

/// Reads the corosync ids from the corosync.conf of one node.
fn fetch_corosync_ids(client: &Client, node: &NodeName) -> Option<BTreeMap<u32, NodeName>> {
    for fact in client.facts_of(node.as_str()).ok()? {
        if let Fact::CorosyncConf(files) = &*fact {
            let conf = files.known()?.local.as_ref()?;
            return Some(facts::corosync::conf::names_by_id(conf));
        }
    }
    None
}

/// Adds what happened while the nodes could not reach the collector.
fn add_late_reported_outages(records: &mut Records, outages: Vec<(Timestamp, String)>) {
    let more = outages.len().saturating_sub(MAX_UNSEEN);
    records.lines.extend(outages.into_iter().take(MAX_UNSEEN));

    if more > 0 {
        let note = format!("{more} more outages were reported afterwards: `quorate why --events`.");
        records.notes.push(Line::new(note));
    }
}

/// Adds a line for each fault among the problems, oldest first.
fn add_problem_lines(records: &mut Records, guest: Option<&v1::Thing>, is_verbose: bool) {
    let mut listed = Vec::from_iter(&records.problems);
    listed.retain(|problem| is_failure(problem));
    listed.sort_by_key(|problem| began_unix_ms(problem));

    if !is_verbose && listed.len() > MAX_PROBLEMS {
        let more = counted(listed.len() - MAX_PROBLEMS, "more problem");
        records.notes.push(Line::new(format!("-v lists {more}.")));
        listed.truncate(MAX_PROBLEMS);
    }
    for problem in listed {
        let at = Timestamp::from_millisecond(began_unix_ms(problem)).unwrap_or_default();
        records.lines.push((at, describe(problem, guest)));
    }
    records.lines.sort();
}

/// Whether the problem was asked for by number, or concerns `target` and was open since `since_ms`.
fn is_relevant(problem: &v1::Problem, target: Option<&v1::Thing>, since_ms: i64) -> bool {
    if let Some(target) = target {
        if !target.problems.contains(&problem.number) {
            return false;
        }
        if target.kind() == v1::ThingKind::Problem {
            return true;
        }
    }

    problem
        .closed_unix_ms
        .is_none_or(|closed| closed >= since_ms)
}

/// Adds a note for each open weak point, if quorum was lost in the period.
fn add_weak_points(records: &mut Records, problems: &[v1::Problem], since_ms: i64) {
    let quorum_lost = judge::rule::names::QUORUM_LOST.name;
    let has_lost_quorum = problems
        .iter()
        .any(|problem| problem.has_rule(quorum_lost) && problem.opened_unix_ms >= since_ms);
    if !has_lost_quorum {
        return;
    }

    for problem in problems {
        if problem.closed_unix_ms.is_none() && is_weak_point(problem) {
            let note = format!("Advice: {}.", problem.one_line());
            records.notes.push(Line::new(note));
        }
    }
}

/// Returns when the problem began. That is before it was opened if its first events arrived late.
fn began_unix_ms(problem: &v1::Problem) -> i64 {
    let first = problem.history.first();
    let first_ms = first.map_or(i64::MAX, |line| line.at_unix_ms);
    first_ms.min(problem.opened_unix_ms)
}

/// Sums up a problem: `#4 pve-02 left the cluster (for 3 min). pve-02 was reset.`
fn describe(problem: &v1::Problem, guest: Option<&v1::Thing>) -> String {
    // The headline has the worst harm, which can be that of another guest.
    let mut hurt = problem.guests.iter();
    let own = hurt.find(|hurt| guest.is_some_and(|guest| guest.id == hurt.id.to_string()));
    let harm = own.map_or_else(|| problem.headline.clone(), ToString::to_string);
    let headline = match problem.cause.trim_end_matches('.') {
        "" => format!("#{} {harm}", problem.number),
        cause => format!("#{} {harm}. {cause}", problem.number),
    };
    if problem.closed_unix_ms.is_none() {
        let command = shell!("quorate status problem:{}", problem.number);
        return format!("{headline}. This is not resolved yet: `{command}`");
    }

    let lasted = format_duration(i64::try_from(problem.lasted_ms).unwrap_or(i64::MAX));
    let mut text = match problem.periods.len() {
        0 | 1 => format!("{headline} (for {lasted})."),
        outages => format!("{headline} (for {lasted} in {outages} outages)."),
    };
    for damage in &problem.cost {
        text += &format!(" {damage}.");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_selected_by_lookup_not_by_wording() {
        let problems = [(1, "link 1 is down"), (2, "pve-01 is slower than pve-02")].map(
            |(number, headline)| v1::Problem {
                number,
                headline: headline.to_owned(),
                severity: v1::Severity::Warning.into(),
                ..v1::Problem::default()
            },
        );
        let target = v1::Thing {
            id: "pve-02".to_owned(),
            problems: vec![1],
            ..v1::Thing::default()
        };

        let relevant = problems.map(|problem| is_relevant(&problem, Some(&target), 0));
        assert_eq!(relevant, [true, false]);
    }

    #[test]
    fn past_of_a_guest_leads_with_its_own_harm() {
        let hurt = |id| v1::HurtGuest {
            id,
            node: "pve-05".to_owned(),
            ..v1::HurtGuest::default()
        };
        let problem = v1::Problem {
            number: 4,
            headline: "VM 504 might be offline".to_owned(),
            guests: vec![hurt(501), hurt(504)],
            ..v1::Problem::default()
        };
        let guest = v1::Thing {
            id: "501".to_owned(),
            ..v1::Thing::default()
        };
        assert!(describe(&problem, Some(&guest)).starts_with("#4 VM 501 on pve-05"));
    }

    #[test]
    fn verbose_lists_every_problem_with_its_number() {
        for (is_verbose, lines, notes) in [(false, MAX_PROBLEMS, 1), (true, 9, 0)] {
            let mut records = Records::default();
            records.problems.extend((1..=9).map(|number| v1::Problem {
                number,
                severity: v1::Severity::Warning.into(),
                closed_unix_ms: Some(1),
                ..v1::Problem::default()
            }));

            add_problem_lines(&mut records, None, is_verbose);
            assert_eq!((records.lines.len(), records.notes.len()), (lines, notes));
            assert!(records.lines[0].1.starts_with("#1 "));
        }
    }
}
