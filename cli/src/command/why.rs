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
use judge::thing::Kind;
use judge::why;
use proto::v1;
use serde::Serialize;
use views::convert::HasText;

use super::events::{self, LineLimit, since};
use super::incidents;
use crate::client::own_node::{self, OwnNodeError};
use crate::client::{Client, ClientArgs, ClientError, ClusterArg, HistoryUpdate};
use crate::direct::{self, DirectError};
use crate::{answer, terminal};

/// The limit of listed incidents. The rest are only counted.
const MAX_INCIDENTS: usize = 6;
/// The same for outages that the collector learnt of afterwards.
const MAX_UNSEEN: usize = 8;

/// Show what happened: outages, restarts, past incidents, events
///
/// Prints a short summary that you can forward. If no collector answers, root on a node gets it from the node's
/// journal, even for the time before Quorate was installed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate why
  quorate why pve-03 --since yesterday
  quorate why --since '2026-11-21 02:00'
  quorate why sw-a --incidents
  quorate why pve-03 --events -f

Exit codes:
   0  answered, even if nothing happened
   3  no answer: no collector and no journal, or a name is unknown or ambiguous
  64  wrong usage")]
pub(crate) struct Args {
    /// Only what affected this node, guest, switch, port, storage or VLAN, or only this incident
    pub(super) thing: Option<String>,
    /// Since when: yesterday, 2h, 3d, '2026-11-21 14:00' [default for the summary: 24h]
    #[arg(long, value_name = "WHEN", value_parser = since::parse)]
    pub(super) since: Option<Timestamp>,
    /// List the open and past incidents, each with its evidence and what to do
    #[arg(long, conflicts_with_all = ["events", "local", "lines", "follow"])]
    incidents: bool,
    /// List journal lines, changes and incident updates in the order of arrival. THING must be a node
    #[arg(long)]
    events: bool,
    /// Only the newest N events, up to 10000, or `all` [default: 50, or all with --since]
    #[arg(short = 'n', long, value_name = "N", value_parser = events::lines, requires = "events")]
    pub(super) lines: Option<LineLimit>,
    /// Keep printing new events, until Ctrl-C
    #[arg(short, long, requires = "events")]
    pub(super) follow: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArg,
    /// Read this node's journal, and ask no collector
    #[arg(long, conflicts_with_all = ["events", "lines", "follow"])]
    local: bool,
    #[command(flatten)]
    pub(super) client_args: ClientArgs,
    /// Print one JSON object; with --events, one a line
    #[arg(long)]
    pub(super) json: bool,
}

impl Args {
    fn summary_since(&self) -> Timestamp {
        self.since
            .unwrap_or_else(|| Timestamp::now() - jiff::SignedDuration::from_hours(24))
    }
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
    OtherNode { own: NodeName, asked: String },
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
    if args.events {
        return events::run(args);
    }
    if args.incidents {
        return answer::give(list_incidents(args), args.json);
    }

    let lines = story(args).map(|story| match args.json {
        true => answer::to_line(&story),
        false => plain(&story, args.summary_since(), terminal::width()),
    });
    answer::give(lines, args.json)
}

fn story(args: &Args) -> Result<Story, WhyError> {
    if args.local {
        return Ok(story_from_journals(&own_journal(args)?, None));
    }
    match ask(args) {
        Ok(story) => Ok(story),
        Err(error @ ClientError::NotFound { .. }) => Err(WhyError::NotFound(error)),
        Err(error) => {
            let why = error_chain(&error);
            let journal = own_journal(args).map_err(|no| WhyError::Neither(why.clone(), no))?;
            let mut story = story_from_journals(&journal, None);
            let remark =
                format!("no collector answers, so this comes from the node's own journal ({why})");
            story.remarks.push(remark);
            Ok(story)
        }
    }
}

fn find(client: &Client, args: &Args) -> Result<Option<v1::Thing>, ClientError> {
    let name = args.thing.as_ref();
    name.map(|name| client.thing(&args.cluster.name, name, &[]))
        .transpose()
}

fn list_incidents(args: &Args) -> Result<String, ClientError> {
    let client = Client::new(&args.client_args)?;
    let mut status = incidents::about(
        &client,
        &args.cluster.name,
        find(&client, args)?.as_ref(),
        true,
    )?;

    let since_ms = args.since.map_or(i64::MIN, Timestamp::as_millisecond);
    for cluster in &mut status.clusters {
        cluster.incidents.retain(|incident| {
            incident
                .closed_unix_ms
                .is_none_or(|closed| closed >= since_ms)
        });
    }
    Ok(if args.json {
        answer::to_line(&status)
    } else {
        incidents::render(&status)
    })
}

fn ask(args: &Args) -> Result<Story, ClientError> {
    let client = Client::new(&args.client_args)?;
    let thing = find(&client, args)?;
    let request = v1::ListHistoryRequest {
        cluster: args.cluster.name.clone(),
        since_unix_ms: Some(args.summary_since().as_millisecond()),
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

    let status = client.complete_status(&v1::GetStatusRequest {
        cluster: args.cluster.name.clone(),
        with_closed_incidents: true,
        with_overview: false,
    })?;
    let (mut incidents, mut skews_ms) = (Vec::new(), BTreeMap::new());
    for cluster in status.clusters {
        incidents.extend(cluster.incidents);
        for node in cluster.nodes {
            skews_ms.extend(NodeName::new(node.node).ok().zip(node.skew_ms));
        }
    }

    // Restarts and late outages belong to nodes.
    let mut node = None;
    match &thing {
        Some(thing) if thing.kind() == v1::ThingKind::Node => node = NodeName::new(&thing.id).ok(),
        Some(_) => {
            journals.clear();
            changes.clear();
        }
        None => {}
    }

    let mut story = story_from_journals(&journals, node.as_ref());
    changes.retain(|change| node.as_ref().is_none_or(|asked| *asked == change.node));
    add_unseen(&mut story, unseen::outages(&changes, &skews_ms));
    add_incidents(&mut story, &incidents, thing.as_ref(), args.summary_since());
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
        let remark =
            format!("{more} more outages were reported afterwards: `quorate why --events`");
        story.remarks.push(remark);
    }
}

fn own_journal(args: &Args) -> Result<Journals, NoJournal> {
    let own = own_node::name()?;
    if let Some(asked) = args
        .thing
        .clone()
        .filter(|asked| Kind::Node.strip(asked) != own.as_str())
    {
        return Err(NoJournal::OtherNode { own, asked });
    }
    Ok(Journals::from([(
        own,
        direct::own_journal(args.summary_since())?,
    )]))
}

fn story_from_journals(journals: &Journals, only: Option<&NodeName>) -> Story {
    let is_asked = |node: &NodeName| only.is_none_or(|asked| asked == node);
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

fn add_incidents(
    story: &mut Story,
    incidents: &[v1::Incident],
    thing: Option<&v1::Thing>,
    since: Timestamp,
) {
    let since_ms = since.as_millisecond();
    let mut listed = Vec::from_iter(incidents);
    listed.retain(|incident| {
        let is_concerned = thing.is_none_or(|thing| thing.incidents.contains(&incident.number));
        if thing.is_some_and(|thing| thing.kind() == v1::ThingKind::Incident) {
            return is_concerned;
        }

        incident.severity() != v1::Severity::Info
            && !is_weak_point(incident)
            && is_concerned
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
            .push(format!("{more} more: `quorate why --incidents`"));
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
            shell!("quorate status incident:{}", one.number)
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
    use super::*;

    #[test]
    fn incidents_are_selected_by_lookup_not_by_wording() {
        let incidents =
            [(1, "link 1 is down"), (2, "pve-01 is slower than pve-02")].map(|(number, onset)| {
                v1::Incident {
                    number,
                    onset: onset.to_owned(),
                    severity: v1::Severity::Warning.into(),
                    ..v1::Incident::default()
                }
            });
        let thing = v1::Thing {
            id: "pve-02".to_owned(),
            incidents: vec![1],
            ..v1::Thing::default()
        };

        let mut story = Story::default();
        add_incidents(&mut story, &incidents, Some(&thing), Timestamp::UNIX_EPOCH);
        assert_eq!(story.lines.len(), 1);
        assert!(story.lines[0].sentence.starts_with("link 1"));
    }
}
