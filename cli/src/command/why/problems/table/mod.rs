//! Formats incidents as text: each cause with its evidence and remedy, and a count of its effects.

use std::fmt::Write as _;

use facts::shell;
use facts::text::counted;
use judge::finding::text::numbered;
use proto::v1;
use views::convert::HasText;
use views::layout::causes::is_weak_point;
use views::text::evidence_lines;

use crate::command::mute;
use crate::render::severity;
use crate::render::terminal::{self, DOUBTFUL, GOOD, HEAD, PLAIN};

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
    let mut lines = summary_lines(incident);
    if !incident.effects().is_empty() {
        lines.push(format!(
            "with {}: see {}",
            counted(incident.effects().len(), "more detail"),
            shell!("quorate status problem:{}", incident.number)
        ));
    }

    render_headline(incident, 2, width)
        + &terminal::render_below(&lines, width)
        + &terminal::render_evidence(&incident.evidence, width)
        + &terminal::render_remedy(&incident.remedy, width)
}

/// Formats one incident in full.
pub(in crate::command) fn render_incident(
    status: &v1::ClusterStatus,
    incident: &v1::Incident,
    width: Option<usize>,
) -> String {
    let mut text = render_headline(incident, 0, width);
    for line in summary_lines(incident) {
        text += &terminal::styled(PLAIN, &format!("  {line}"), 4, width);
    }
    add_unsaved_note(status, width, &mut text);

    let guests = incident.guests.iter().map(ToString::to_string);
    let evidence = evidence_lines(&incident.evidence);
    let effects = incident.effects().iter().map(format_effect);
    let history = incident.history.iter().map(|line| {
        let time = terminal::exact_time(line.at_unix_ms);
        format!("{time}  {}", line.sentence)
    });

    add_section("Guests", guests, width, &mut text);
    add_section("Evidence", evidence, width, &mut text);
    add_section("What to do", numbered(&incident.remedy), width, &mut text);
    add_section("Also", effects, width, &mut text);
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
        text.push_str(&terminal::styled(PLAIN, &format!("  {line}"), 4, width));
    }
}

/// Appends a warning if the collector has incident updates that it has not saved yet.
fn add_unsaved_note(status: &v1::ClusterStatus, width: Option<usize>, text: &mut String) {
    if status.unsaved_incident_updates > 0 {
        let line = "  newer changes are not shown: the collector has not saved them yet";
        text.push_str(&terminal::styled(DOUBTFUL, line, 4, width));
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
        terminal::exact_time(finding.since_unix_ms),
        finding.text().attributed()
    )
}

/// Formats an incident's first line: `#7 critical: switch sw-a is gone`.
fn render_headline(incident: &v1::Incident, indent: usize, width: Option<usize>) -> String {
    let style = match incident.closed_unix_ms {
        Some(_) => GOOD,
        None => severity::style(incident.severity()),
    };
    let (number, word) = (incident.number, severity::of(incident));
    let line = format!("{:indent$}#{number} {word}: {}", "", incident.headline);
    terminal::styled(style, &line, indent + 2, width)
}

/// Formats when an incident was open: `since 2026-11-21 14:00:00, came back 2 times`.
fn describe_period(incident: &v1::Incident) -> String {
    let opened = terminal::exact_time(incident.opened_unix_ms);
    let mut line = match incident.closed_unix_ms {
        None => format!("since {}", terminal::exact_time(incident.since_unix_ms())),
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
    line
}

/// The lines below the headline: the details, the time, the damage, and the state of a repair or mute.
fn summary_lines(incident: &v1::Incident) -> Vec<String> {
    let mut lines = incident.text().body_lines();
    lines.push(describe_period(incident));
    lines.extend_from_slice(&incident.cost);
    lines.extend(incident.why_not_found());
    lines.extend(incident.mute.as_ref().map(mute::describe));

    let explain = shell!("quorate explain {}", incident.rule);
    lines.push(format!("background: `{explain}`"));
    lines
}

#[cfg(test)]
mod tests;
