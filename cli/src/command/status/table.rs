//! Formats the status as text: each cluster's votes, incidents and nodes, then the collector.

use std::fmt::Write as _;

use anstyle::Style;
use jiff::Timestamp;
use judge::rule::{self, Urgency};
use proto::v1;
use views::convert::HasText;

use super::nodes::render_nodes;
use crate::command::grid::INDENT;
use crate::command::severity;
use crate::terminal::{self, BAD, DOUBTFUL, GOOD, HEAD, PLAIN};

/// The number of characters of a cluster's id that are shown next to its name.
const ID_CHARS: usize = 8;
/// The most unconfirmed warnings that are listed one by one. If there are more, only their count is
/// shown.
const MAX_UNCONFIRMED: usize = 3;
const SHA256: &str = "sha256-";

pub(super) fn render_status(answered: &v1::GetStatusResponse, width: usize) -> String {
    let mut text = String::new();
    let clusters = &answered.clusters;
    let store = answered.store.as_ref();
    let store_lines = store
        .map(|store| super::store::lines(store, width))
        .unwrap_or_default();
    let store_lines = collector_incidents(answered, width) + &store_lines;
    if clusters.is_empty() && store.is_none_or(|store| store.remote_clusters.is_empty()) {
        let line = format!(
            "no cluster has joined the collector at {}; `quorate-collector token create` there shows how",
            answered.address()
        );
        return terminal::wrap(&line, INDENT, Some(width)) + &store_lines;
    }
    for (number, cluster) in clusters.iter().enumerate() {
        if number > 0 {
            text.push('\n');
        }
        votes(
            cluster,
            &title(cluster, clusters.len() > 1),
            width,
            &mut text,
        );
        render_cluster(cluster, width, &mut text);
    }
    text.push_str(&store_lines);
    if let Some(at) = answered.newest_backup_unix_s {
        let age_s = Timestamp::now().as_second().saturating_sub(at);
        let age = terminal::age(
            u64::try_from(age_s)
                .unwrap_or_default()
                .saturating_mul(1_000),
        );
        text.push_str(&format!("newest backup of the collector: {age} ago\n"));
    }
    text
}

/// Formats the incidents of the collector itself, which are listed once for all clusters.
fn collector_incidents(answered: &v1::GetStatusResponse, width: usize) -> String {
    let mut text = String::new();
    if !answered.collector_incidents.is_empty() {
        text.push_str("\nQuorate itself:\n");
    }
    for open in &answered.collector_incidents {
        incident(open, width, &mut text);
    }
    text
}

fn render_cluster(status: &v1::ClusterStatus, width: usize, text: &mut String) {
    if !status.is_authority {
        let line = "  this collector gives no verdicts while another one also claims the cluster";
        text.push_str(&terminal::wrap(line, INDENT * 2, Some(width)));
    }
    for subsystem in &status.subsystems {
        let style = terminal::state_style(subsystem.state().if_present());
        let words = terminal::foreign(&format!("{} {}", subsystem.name, subsystem.sentence));
        push(text, &format!("  {words}"), INDENT * 2, width, style);
    }
    incidents(status, width, text);
    text.push('\n');
    text.push_str(&render_nodes(status, width));
}

/// Appends the quorum votes of each partition. The first partition goes next to the cluster's name.
fn votes(status: &v1::ClusterStatus, title: &str, width: usize, text: &mut String) {
    let count = |word: &v1::PartitionVotes| terminal::foreign(&format!("quorum {}", word.sentence));
    let source = |word: &v1::PartitionVotes| terminal::foreign(&format!("({})", word.reported_by));
    let line = |word: &v1::PartitionVotes| format!("{} {}", count(word), source(word));
    let style = |word: &v1::PartitionVotes| match word.quorate {
        true => GOOD,
        false => BAD,
    };
    let beside_title = |words: &str, style: Style| {
        let line = format!("{HEAD}{title}{HEAD:#}: {style}{words}{style:#}");
        terminal::wrap(&line, INDENT, Some(width))
    };
    match status.votes.first() {
        // A long line breaks before the parenthesis, not inside it.
        Some(word) if format!("{title}: {}", line(word)).chars().count() > width => {
            text.push_str(&beside_title(&count(word), style(word)));
            push(
                text,
                &format!("  {}", source(word)),
                INDENT,
                width,
                style(word),
            );
        }
        Some(word) => text.push_str(&beside_title(&line(word), style(word))),
        None => {
            let unknown = match status.nodes.len() {
                0 => "votes unknown",
                1 => "votes unknown: the node does not report them",
                _ => "votes unknown: no node reports them",
            };
            text.push_str(&beside_title(unknown, DOUBTFUL));
        }
    }
    for word in status.votes.iter().skip(1) {
        push(
            text,
            &format!("  {}", line(word)),
            INDENT * 2,
            width,
            style(word),
        );
    }
}

/// Appends the open incidents, worst first. `quorate incidents` shows their effects.
fn incidents(status: &v1::ClusterStatus, width: usize, text: &mut String) {
    let all = status.incidents.iter();
    let causes = all.filter(|one| one.closed_unix_ms.is_none());
    let (weak_points, mut causes): (Vec<&v1::Incident>, Vec<&v1::Incident>) =
        causes.partition(|one| is_weak_point(one));
    causes.sort_by_key(|one| severity::order(one));
    let mut line = match causes.len() {
        0 => "  no open incident".to_owned(),
        1 => "  1 open incident".to_owned(),
        many => format!("  {many} open incidents"),
    };
    if !causes.is_empty() {
        line.push_str("; details: `quorate incidents`");
    }
    text.push_str(&terminal::wrap(&line, INDENT * 2, Some(width)));
    if status.unsaved_incident_updates > 0 {
        let line = "  ! newer changes are not shown: the collector has not saved them yet";
        push(text, line, INDENT * 2, width, DOUBTFUL);
    }
    let are_few = causes.iter().filter(|one| !one.is_found).count() <= MAX_UNCONFIRMED;
    // List severe causes even if they are unconfirmed.
    let is_current = |one: &&v1::Incident| {
        are_few
            || one.is_found
            || !matches!(one.severity(), v1::Severity::Info | v1::Severity::Warning)
    };
    let (current, not_found): (Vec<&v1::Incident>, Vec<&v1::Incident>) =
        causes.into_iter().partition(is_current);
    for one in current {
        incident(one, width, text);
    }
    not_found_now(not_found.len(), width, text);
    if !weak_points.is_empty() {
        text.push_str("  weak points (not urgent):\n");
    }
    for one in weak_points {
        let line = format!(
            "  - {} (#{})",
            terminal::foreign(&one.text().attributed()),
            one.number
        );
        text.push_str(&terminal::wrap(&line, INDENT * 2, Some(width)));
    }
}

/// Whether the incident is a weakness of the setup, as opposed to an event.
fn is_weak_point(one: &v1::Incident) -> bool {
    rule::named(&one.rule).is_some_and(|rule| rule.urgency == Urgency::WeakPoint)
}

fn not_found_now(count: usize, width: usize, text: &mut String) {
    if count == 0 {
        return;
    }
    let line = format!("  {count} just ended or without fresh data: see `quorate incidents`");
    push(text, &line, INDENT * 2, width, DOUBTFUL);
}

/// Appends one incident, such as `#4 critical: pve-08 is not in the membership`, with its remedy
/// below.
fn incident(one: &v1::Incident, width: usize, text: &mut String) {
    let (word, style) = (
        severity::word(one.severity()),
        severity::style(one.severity()),
    );
    let (label, sentence, style) = match (one.is_found, one.is_recovering()) {
        (true, _) => (word, one.text().attributed(), style),
        (false, true) => ("recovering".to_owned(), one.recovery().to_owned(), PLAIN),
        (false, false) => (
            format!("{word}, last known state"),
            one.text().attributed(),
            style,
        ),
    };
    let number = match one.number {
        0 => String::new(),
        number => format!("#{number} "),
    };
    let mut line = format!(
        "  {}{number}{label}: {}",
        terminal::symbol(style),
        terminal::foreign(&sentence)
    );

    let notes = [
        (one.acknowledgement.is_some(), " (acknowledged)"),
        (one.silence.is_some(), " (silenced)"),
    ];
    line.extend(
        notes
            .iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, word)| *word),
    );
    push(text, &line, INDENT * 2, width, style);
    text.push_str(&match one.why_not_found() {
        Some(why) => terminal::wrap(
            &format!("    {}", terminal::foreign(&why)),
            INDENT * 2,
            Some(width),
        ),
        None => terminal::remedy(&one.remedy, Some(width)),
    });
}

fn push(text: &mut String, line: &str, indent: usize, width: usize, style: Style) {
    let wrapped = terminal::wrap(line, indent, Some(width));
    let _ = writeln!(text, "{style}{}{style:#}", wrapped.trim_end_matches('\n'));
}

/// Returns a cluster's heading: `pve`, or `pve (0b9d3a52)` if several clusters are shown, because
/// clusters often share a name.
fn title(status: &v1::ClusterStatus, is_one_of_several: bool) -> String {
    let id = status.id.strip_prefix(SHA256).unwrap_or(&status.id);
    let id: String = terminal::foreign(id).chars().take(ID_CHARS).collect();
    match status.name.as_str() {
        "" => format!("cluster without a name ({id})"),
        name if is_one_of_several => format!("{} ({id})", terminal::foreign(name)),
        name => terminal::foreign(name),
    }
}

#[cfg(test)]
mod tests;
