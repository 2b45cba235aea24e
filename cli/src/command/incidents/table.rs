//! Formats incidents as text: each cause with its evidence and remedy, and a count of its effects.

use std::fmt::Write as _;

use anstyle::Style;
use facts::name_list::group_by_words;
use facts::shell;
use facts::text::counted;
use proto::v1;
use views::causes::is_weak_point;
use views::convert::HasText;

use crate::command::{mute, severity};
use crate::terminal::{self, DOUBTFUL, GOOD, HEAD, PLAIN};

const INDENT: usize = 6;

pub(super) fn render_incidents(answered: &v1::GetStatusResponse, width: Option<usize>) -> String {
    let mut text = String::new();
    for (number, cluster) in answered.clusters.iter().enumerate() {
        if number > 0 {
            text.push('\n');
        }
        render_cluster(cluster, width, &mut text);
    }
    if text.is_empty() {
        text = "no cluster has joined this collector\n".to_owned();
    }
    text
}

fn render_cluster(status: &v1::ClusterStatus, width: Option<usize>, text: &mut String) {
    let open = status
        .incidents
        .iter()
        .filter(|incident| incident.closed_unix_ms.is_none() && !is_weak_point(incident));
    let count = match open.count() {
        0 => "no open problem".to_owned(),
        count => counted(count, "open problem"),
    };
    let name = terminal::escape(&status.name);
    let _ = writeln!(text, "{HEAD}{name}{HEAD:#}: {count}");
    add_unsaved_note(status, width, text);

    // Closed incidents keep their order, most recently closed first.
    let mut shown: Vec<&v1::Incident> = status.incidents.iter().collect();
    shown.sort_by_key(|incident| match incident.closed_unix_ms {
        None => severity::incident_sort_key(incident),
        Some(_) => (true, false, std::cmp::Reverse(0), 0),
    });
    for incident in shown {
        text.push_str(&render_list_entry(incident, width));
    }
}

/// Formats one incident for the list, where its effects are only counted.
fn render_list_entry(incident: &v1::Incident, width: Option<usize>) -> String {
    let explain = shell!("quorate explain {}", incident.rule);
    let mut lines = vec![format!(
        "{}; background: `{explain}`",
        describe_period(incident)
    )];
    lines.extend(status_notes(incident));
    if !incident.effects().is_empty() {
        lines.push(format!(
            "with {}: see {}",
            counted(incident.effects().len(), "more detail"),
            shell!("quorate status problem:{}", incident.number)
        ));
    }
    for line in evidence_lines(incident) {
        lines.push(format!("seen on {line}"));
    }

    let first = terminal::wrap(&format_headline(incident, 2), 4, width);
    let mut text = with_style(&first, incident_style(incident));
    for line in lines {
        text += &terminal::wrap(&format!("    {line}"), INDENT, width);
    }
    text + &terminal::render_remedy(&incident.remedy, width)
        + &terminal::render_undo(&incident.undo, width)
}

/// Formats one incident in full.
pub(in crate::command) fn render_incident(
    status: &v1::ClusterStatus,
    incident: &v1::Incident,
    width: Option<usize>,
) -> String {
    let mut lines = vec![describe_period(incident)];
    lines.extend(status_notes(incident));
    let explain = shell!("quorate explain {}", incident.rule);
    lines.push(format!("background: `{explain}`"));

    let first = terminal::wrap(&format_headline(incident, 0), 2, width);
    let mut text = with_style(&first, incident_style(incident));
    for line in lines {
        text += &terminal::wrap(&format!("  {line}"), 4, width);
    }
    add_unsaved_note(status, width, &mut text);

    let guests = incident
        .guests
        .iter()
        .map(|guest| terminal::escape(&guest.to_string()));
    let remedy = terminal::remedy_steps(&incident.remedy);
    let undo = (!incident.undo.is_empty()).then(|| terminal::escape(&incident.undo));
    let history = incident.history.iter().map(|line| {
        let time = terminal::format_local_time(line.at_unix_ms);
        format!("{time}  {}", terminal::escape(&line.sentence))
    });

    add_section("Guests", guests, width, &mut text);
    add_section("Evidence", evidence_lines(incident), width, &mut text);
    add_section("What to do", remedy, width, &mut text);
    add_section("To undo", undo, width, &mut text);
    add_section(
        "Also",
        incident.effects().iter().map(format_effect),
        width,
        &mut text,
    );
    add_section("What happened", history, width, &mut text);
    text
}

/// Appends a section, unless it has no lines.
fn add_section(
    head: &str,
    lines: impl IntoIterator<Item = String>,
    width: Option<usize>,
    text: &mut String,
) {
    for (number, line) in lines.into_iter().enumerate() {
        if number == 0 {
            let _ = writeln!(text, "\n{HEAD}{head}{HEAD:#}");
        }
        text.push_str(&terminal::wrap(&format!("  {line}"), 4, width));
    }
}

/// Appends a warning if the collector has incident updates that it has not saved yet.
fn add_unsaved_note(status: &v1::ClusterStatus, width: Option<usize>, text: &mut String) {
    if status.unsaved_incident_updates > 0 {
        let line = "  newer changes are not shown: the collector has not saved them yet";
        text.push_str(&with_style(&terminal::wrap(line, 4, width), DOUBTFUL));
    }
}

/// Formats a further finding: `14:00:03  warning: bond0 of pve-01..08 runs on 1 of 2 ports`.
fn format_effect(finding: &v1::IncidentFinding) -> String {
    let state = if finding.is_over {
        "over".to_owned()
    } else {
        severity::word(finding.severity())
    };
    format!(
        "{}  {state}: {}",
        terminal::format_local_time(finding.since_unix_ms),
        terminal::escape(&finding.text().attributed())
    )
}

/// Formats an incident's first line: `#7 critical: switch sw-a is gone`.
fn format_headline(incident: &v1::Incident, indent: usize) -> String {
    format!(
        "{}#{} {}: {}",
        " ".repeat(indent),
        incident.number,
        severity::of(incident),
        terminal::escape(&incident.text().attributed())
    )
}

fn incident_style(incident: &v1::Incident) -> Style {
    match incident.closed_unix_ms {
        Some(_) => GOOD,
        None => severity::style(incident.severity()),
    }
}

/// Formats an incident's evidence as lines like `pve-01..03: eth1: no carrier (2 s ago)`. The age
/// is that of the oldest reading in the line.
fn evidence_lines(incident: &v1::Incident) -> Vec<String> {
    let mut lines = Vec::new();
    for seen in group_by_words(&incident.evidence, |seen| (&seen.node, &seen.text)) {
        let ages_ms: Option<Vec<u64>> = seen.lines.iter().map(|line| line.age_ms).collect();
        let age = match ages_ms.and_then(|ages_ms| ages_ms.into_iter().max()) {
            Some(oldest_ms) => format!("{} ago", terminal::age(oldest_ms)),
            None => "age unknown".to_owned(),
        };
        let line = format!("{}: {} ({age})", seen.nodes, seen.words);
        lines.push(terminal::escape(&line));
    }
    lines
}

/// Formats when an incident was open: `since 2026-11-21 14:00:00, came back 2 times`.
fn describe_period(incident: &v1::Incident) -> String {
    let opened = terminal::format_local_time(incident.opened_unix_ms);
    let mut line = match incident.closed_unix_ms {
        None => format!(
            "since {}",
            terminal::format_local_time(incident.since_unix_ms())
        ),
        Some(_) => format!(
            "over: began {opened}, lasted {}",
            terminal::age(incident.lasted_ms)
        ),
    };
    match incident.recurrences {
        0 => {}
        1 => line.push_str(", came back once"),
        many => {
            let _ = write!(line, ", came back {many} times");
        }
    }
    if !incident.cost.is_empty() {
        let _ = write!(line, "; {}", terminal::escape(&incident.cost));
    }

    line
}

/// The notes on an incident: recovering or unconfirmed, and muted.
fn status_notes(incident: &v1::Incident) -> Vec<String> {
    let muted = incident.mute.as_ref().map(mute::describe);
    let lines = [incident.why_not_found(), muted].into_iter().flatten();
    lines.map(|line| terminal::escape(&line)).collect()
}

fn with_style(text: &str, style: Style) -> String {
    if style == PLAIN {
        return text.to_owned();
    }
    format!("{style}{}{style:#}\n", text.trim_end_matches('\n'))
}

#[cfg(test)]
mod tests;
