//! `quorate why`: what failed first, which nodes were restarted and why, and what would have helped.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::ExitCode;

use alerts::alert::lasting;
use alerts::unseen::{self, StoredChange};
use facts::journal::JournalEvent;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::shell;
use facts::text::error_chain;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use judge::rule::{self, Urgency};
use judge::why;
use proto::v1;
use serde::Serialize;
use views::convert::HasText;

use super::events::since;
use crate::client::own_node::{self, OwnNodeError};
use crate::client::{Client, ClientArgs, ClientError, ClusterArg, HistoryUpdate};
use crate::direct::{self, DirectError};
use crate::{answer, terminal};

/// The limit of listed incidents. The rest are only counted.
const MAX_INCIDENTS: usize = 6;
/// The same for outages that the collector learnt of afterwards.
const MAX_UNSEEN: usize = 8;

/// Explain an outage: what failed first, which nodes restarted and why
///
/// Prints a short summary that you can forward. If no collector answers, root on a node gets it from the node's
/// journal, even for the time before Quorate was installed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate why
  quorate why pve-03 --since yesterday
  quorate why --since '2026-11-21 02:00'

Exit codes:
   0  answered, even if nothing happened
   3  no answer: no collector and no journal, or there is no such node
  64  wrong usage")]
pub(crate) struct Args {
    /// Only what affected this node
    #[arg(value_name = "NODE", value_parser = |name: &str| NodeName::new(name))]
    node: Option<NodeName>,
    /// Since when: yesterday, 2h, 3d, '2026-11-21 14:00'
    #[arg(long, value_name = "WHEN", default_value = "24h", value_parser = since::parse)]
    since: Timestamp,
    #[command(flatten)]
    cluster: ClusterArg,
    /// Read this node's journal, and ask no collector
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    client_args: ClientArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, thiserror::Error)]
enum WhyError {
    #[error("{0}; and this machine's own journal does not help: {1}")]
    Neither(String, NoJournal),
    #[error(transparent)]
    NoJournal(#[from] NoJournal),
    #[error(transparent)]
    NotFound(ClientError),
}

#[derive(Debug, thiserror::Error)]
enum NoJournal {
    #[error(transparent)]
    NoNode(#[from] OwnNodeError),
    #[error("this journal is that of {own}, not of {asked}")]
    OtherNode { own: NodeName, asked: NodeName },
    #[error(transparent)]
    Unread(#[from] DirectError),
}

#[derive(Debug, Serialize)]
struct StoryLine {
    at: Timestamp,
    sentence: String,
}

#[derive(Debug, Default, Serialize)]
struct Story {
    lines: Vec<StoryLine>,
    /// Remarks that have no timestamp, and so are not part of the timeline.
    remarks: Vec<String>,
}

type Journals = BTreeMap<NodeName, Vec<JournalEvent>>;

pub(crate) fn run(args: &Args) -> ExitCode {
    let lines = story(args).map(|story| match args.json {
        true => answer::to_line(&story),
        false => plain(&story, args.since, terminal::width()),
    });
    answer::give(lines, args.json)
}

fn story(args: &Args) -> Result<Story, WhyError> {
    if args.local {
        return Ok(story_from_journals(&own_journal(args)?, args));
    }
    match ask(args) {
        Ok(story) => Ok(story),
        Err(error @ ClientError::NotFound { .. }) => Err(WhyError::NotFound(error)),
        Err(error) => {
            let why = error_chain(&error);
            let journal = own_journal(args).map_err(|no| WhyError::Neither(why.clone(), no))?;
            let mut story = story_from_journals(&journal, args);
            let remark =
                format!("no collector answers, so this comes from the node's own journal ({why})");
            story.remarks.push(remark);
            Ok(story)
        }
    }
}

fn ask(args: &Args) -> Result<Story, ClientError> {
    let client = Client::new(&args.client_args)?;
    if let Some(node) = &args.node {
        client.find_node(&args.cluster.name, node)?;
    }
    let request = v1::ListHistoryRequest {
        cluster: args.cluster.name.clone(),
        since_unix_ms: Some(args.since.as_millisecond()),
        ..v1::ListHistoryRequest::default()
    };
    let (mut journals, mut changes) = (Journals::new(), Vec::new());
    client.history(request, &mut |update: HistoryUpdate<'_>| {
        if let HistoryUpdate::Entry(entry) = update
            && let Ok(node) = NodeName::new(entry.node())
        {
            changes.extend(StoredChange::parse(
                &node,
                entry.stored_unix_ms,
                entry.event_json(),
            ));
            if let Ok(event) = serde_json::from_str(entry.event_json()) {
                journals.entry(node).or_default().push(event);
            }
        }
        ControlFlow::Continue(())
    })?;

    let cluster = Some(args.cluster.name.as_str()).filter(|name| !name.is_empty());
    let status = client.complete_status(cluster, true)?;
    let (mut incidents, mut skews_ms) = (Vec::new(), BTreeMap::new());
    for cluster in status.clusters {
        incidents.extend(cluster.incidents);
        for node in cluster.nodes {
            skews_ms.extend(NodeName::new(node.node).ok().zip(node.skew_ms));
        }
    }

    let mut story = story_from_journals(&journals, args);
    changes.retain(|change| args.node.as_ref().is_none_or(|asked| *asked == change.node));
    add_unseen(&mut story, unseen::outages(&changes, &skews_ms));
    add_incidents(&mut story, &incidents, args);
    Ok(story)
}

/// Adds what happened while the nodes could not reach the collector.
fn add_unseen(story: &mut Story, outages: Vec<(Timestamp, String)>) {
    let more = outages.len().saturating_sub(MAX_UNSEEN);
    for (at, sentence) in outages.into_iter().take(MAX_UNSEEN) {
        let sentence = terminal::foreign(&sentence);
        story.lines.push(StoryLine { at, sentence });
    }

    if more > 0 {
        let remark = format!("{more} more outages were reported afterwards: `quorate events`");
        story.remarks.push(remark);
    }
}

fn own_journal(args: &Args) -> Result<Journals, NoJournal> {
    let own = own_node::name()?;
    if let Some(asked) = args.node.clone().filter(|asked| *asked != own) {
        return Err(NoJournal::OtherNode { own, asked });
    }
    Ok(Journals::from([(own, direct::own_journal(args.since)?)]))
}

fn story_from_journals(journals: &Journals, args: &Args) -> Story {
    let is_asked = |node: &NodeName| args.node.as_ref().is_none_or(|asked| asked == node);
    let node_restarts = |(node, lines): (&NodeName, &Vec<JournalEvent>)| why::restarts(node, lines);
    let restarts: Vec<why::Restart> = journals.iter().flat_map(node_restarts).collect();
    let mut remarks = Vec::new();
    let mut kept = why::kept_running(journals, &restarts);
    kept.retain(is_asked);
    if !kept.is_empty() {
        remarks.push(format!(
            "{} lost quorum, too, and kept running",
            listed(&kept)
        ));
    }
    let asked = restarts
        .into_iter()
        .filter(|restart| is_asked(&restart.node));
    let rendered = why::restart_lines(asked.collect()).into_iter();
    Story {
        lines: rendered
            .map(|(at, sentence)| StoryLine { at, sentence })
            .collect(),
        remarks,
    }
}

fn add_incidents(story: &mut Story, incidents: &[v1::Incident], args: &Args) {
    let since_ms = args.since.as_millisecond();
    let mut listed = Vec::from_iter(incidents);
    listed.retain(|incident| {
        let node = args.node.as_ref();
        incident.severity() != v1::Severity::Info
            && !is_weak_point(incident)
            && node.is_none_or(|node| incident.nodes.iter().any(|own| own == node.as_str()))
            && incident
                .closed_unix_ms
                .is_none_or(|closed| closed >= since_ms)
    });
    listed.sort_by_key(|incident| began_unix_ms(incident));

    for incident in listed.iter().take(MAX_INCIDENTS) {
        let at = Timestamp::from_millisecond(began_unix_ms(incident)).unwrap_or_default();
        let sentence = format!(
            "{}; {}",
            terminal::foreign(&incident.onset),
            outcome(incident)
        );
        story.lines.push(StoryLine { at, sentence });
    }
    story.lines.sort_by_key(|line| line.at);

    let more = listed.len().saturating_sub(MAX_INCIDENTS);
    if more > 0 {
        story
            .remarks
            .push(format!("{more} more: `quorate incidents --all`"));
    }

    let quorum_lost = rule::corosync::corosync_quorum_lost::RULE.name;
    let mut all = incidents.iter();
    if all.any(|incident| incident.has_rule(quorum_lost) && incident.opened_unix_ms >= since_ms) {
        for incident in incidents {
            if incident.closed_unix_ms.is_none() && is_weak_point(incident) {
                let text = terminal::foreign(&incident.text().to_string());
                story.remarks.push(format!("weak point: {text}"));
            }
        }
    }
}

fn is_weak_point(incident: &v1::Incident) -> bool {
    rule::named(&incident.rule).is_some_and(|rule| rule.urgency == Urgency::WeakPoint)
}

/// The history of late events begins before their incident.
fn began_unix_ms(incident: &v1::Incident) -> i64 {
    let first = incident.history.first();
    let first_ms = first.map_or(i64::MAX, |line| line.at_unix_ms);
    first_ms.min(incident.opened_unix_ms)
}

/// `it lasted 3 min in 2 outages; pve-02 was reset`
fn outcome(one: &v1::Incident) -> String {
    if one.closed_unix_ms.is_none() {
        return format!(
            "not resolved yet, see `{}`",
            shell!("quorate incidents {}", one.number)
        );
    }
    let lasted = lasting(i64::try_from(one.lasted_ms).unwrap_or(i64::MAX));
    let lasted = match one.periods.len() {
        0 | 1 => format!("it lasted {lasted}"),
        outages => format!("it lasted {lasted} in {outages} outages"),
    };
    match one.cost.as_str() {
        "" => lasted,
        cost => format!("{lasted}; {}", terminal::foreign(cost)),
    }
}

fn plain(story: &Story, since: Timestamp, width: Option<usize>) -> String {
    let zone = TimeZone::system();
    let time = |at: Timestamp| {
        at.to_zoned(zone.clone())
            .strftime("%a %H:%M:%S")
            .to_string()
    };
    let mut text = String::new();
    if story.lines.is_empty() {
        text = format!(
            "No incident or restart was recorded since {}.\n",
            time(since)
        );
    }
    for line in &story.lines {
        text.push_str(&terminal::wrap(
            &format!("{}  {}.", time(line.at), line.sentence),
            14,
            width,
        ));
    }
    for remark in &story.remarks {
        text.push_str(&terminal::wrap(&format!("{remark}."), 2, width));
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct WhyCommand {
        #[command(flatten)]
        args: Args,
    }

    fn incident(number: u64, headline: &str, nodes: &[&str]) -> v1::Incident {
        v1::Incident {
            number,
            headline: headline.to_owned(),
            severity: v1::Severity::Warning.into(),
            nodes: nodes.iter().map(ToString::to_string).collect(),
            ..v1::Incident::default()
        }
    }

    /// The number of incidents that `quorate why NODE` lists.
    fn listed_for(node: &str, incidents: &[v1::Incident]) -> usize {
        let mut story = Story::default();
        let args = WhyCommand::parse_from(["why", node]).args;
        add_incidents(&mut story, incidents, &args);
        story.lines.len()
    }

    #[test]
    fn incidents_are_selected_by_affected_node_not_by_wording() {
        let all = ["pve-01", "pve-02"];
        let network = incident(1, "corosync link 1 is down between all nodes", &all);
        assert_eq!(listed_for("pve-02", &[network]), 1);
        let slower = incident(2, "eno1 of pve-01 is slower than on pve-02", &["pve-01"]);
        assert_eq!(listed_for("pve-02", &[slower]), 0);
    }
}
