//! Formats incidents as text: each cause with its evidence and remedy, and a count of its effects.

use std::fmt::Write as _;

use anstyle::Style;
use facts::name_list::group_by_words;
use facts::shell;
use facts::text::counted;
use proto::v1;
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
    let name = status.name.as_str();
    let count = match open(status).count() {
        0 => "no open incident".to_owned(),
        1 => "1 open incident".to_owned(),
        many => format!("{many} open incidents"),
    };
    let _ = writeln!(text, "{HEAD}{}{HEAD:#}: {count}", terminal::foreign(name));
    waiting(status, width, text);
    let mut shown: Vec<&v1::Incident> = status.incidents.iter().collect();
    // Closed incidents keep their order, most recently closed first.
    shown.sort_by_key(|one| match one.closed_unix_ms {
        None => severity::order(one),
        Some(_) => (true, false, std::cmp::Reverse(0), 0),
    });
    for one in shown {
        let line = headline(one, 2);
        text.push_str(&styled(&terminal::wrap(&line, 4, width), style(one)));
        let mut add_line = |line: &str| {
            text.push_str(&terminal::wrap(&format!("    {line}"), INDENT, width));
        };
        add_line(&format!(
            "{}; background: `{}`",
            since(one),
            shell!("quorate explain {}", one.rule)
        ));
        notes(one).iter().for_each(|line| add_line(line));
        if !one.effects().is_empty() {
            add_line(&format!(
                "with {}: see {}",
                counted(one.effects().len(), "more finding"),
                shell!("quorate status incident:{}", one.number)
            ));
        }
        evidence(one).for_each(|line| add_line(&format!("seen on {line}")));
        text.push_str(&terminal::remedy(&one.remedy, width));
        text.push_str(&terminal::undo(&one.undo, width));
    }
}

/// Formats one incident in full.
pub(in crate::command) fn render_incident(
    status: &v1::ClusterStatus,
    one: &v1::Incident,
    width: Option<usize>,
) -> String {
    let mut text = styled(&terminal::wrap(&headline(one, 0), 2, width), style(one));
    let mut add_line = |line: &str| text.push_str(&terminal::wrap(&format!("  {line}"), 4, width));
    add_line(&since(one));
    notes(one).iter().for_each(|line| add_line(line));
    add_line(&format!(
        "found by the rule {}: `{}` says what it means",
        terminal::foreign(&one.rule),
        shell!("quorate explain {}", one.rule)
    ));
    waiting(status, width, &mut text);
    let guests = one
        .guests
        .iter()
        .map(|guest| terminal::foreign(&guest.to_string()));
    section("Guests", guests, width, &mut text);
    section("Evidence", evidence(one), width, &mut text);
    let line = |line: &str| Some(terminal::foreign(line)).filter(|line| !line.is_empty());
    section(
        "What to do",
        terminal::remedy_steps(&one.remedy),
        width,
        &mut text,
    );
    section("To undo", line(&one.undo), width, &mut text);
    section("Also", one.effects().iter().map(effect), width, &mut text);
    let history = one.history.iter();
    let history = history.map(|line| {
        format!(
            "{}  {}",
            terminal::moment(line.at_unix_ms),
            terminal::foreign(&line.sentence)
        )
    });
    section("What happened", history, width, &mut text);
    text
}

/// Appends a section, unless it has no lines.
fn section(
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

fn waiting(status: &v1::ClusterStatus, width: Option<usize>, text: &mut String) {
    if status.unsaved_incident_updates > 0 {
        let line = "  newer changes are not shown: the collector has not saved them yet";
        text.push_str(&styled(&terminal::wrap(line, 4, width), DOUBTFUL));
    }
}

fn open(status: &v1::ClusterStatus) -> impl Iterator<Item = &v1::Incident> {
    let incidents = status.incidents.iter();
    incidents.filter(|one| one.closed_unix_ms.is_none())
}

/// Formats a further finding: `14:00:03  warning: bond0 of pve-01..08 runs on 1 of 2 ports`.
fn effect(finding: &v1::IncidentFinding) -> String {
    let state = if finding.is_over {
        "over".to_owned()
    } else {
        severity::word(finding.severity())
    };
    format!(
        "{}  {state}: {}",
        terminal::moment(finding.since_unix_ms),
        terminal::foreign(&finding.text().attributed())
    )
}

/// Formats an incident's first line: `#7 critical: switch sw-a is gone`.
fn headline(one: &v1::Incident, indent: usize) -> String {
    format!(
        "{}#{} {}: {}",
        " ".repeat(indent),
        one.number,
        severity::word(one.severity()),
        terminal::foreign(&one.text().attributed())
    )
}

fn style(one: &v1::Incident) -> Style {
    match one.closed_unix_ms {
        Some(_) => GOOD,
        None => severity::style(one.severity()),
    }
}

/// Formats an incident's evidence as lines like `pve-01..03: eth1: no carrier (2 s ago)`. The age
/// is that of the oldest reading in the line.
fn evidence(one: &v1::Incident) -> impl Iterator<Item = String> {
    let groups = group_by_words(&one.evidence, |seen| (&seen.node, &seen.text));
    groups.into_iter().map(|seen| {
        let oldest_ms = seen
            .lines
            .iter()
            .try_fold(0, |oldest, line| Some(line.age_ms?.max(oldest)));
        let age = oldest_ms.map_or("age unknown".to_owned(), |ms| {
            format!("{} ago", terminal::age(ms))
        });
        terminal::foreign(&format!("{}: {} ({age})", seen.nodes, seen.words))
    })
}

/// Formats when an incident was open: `since 2026-11-21 14:00:00, came back 2 times`.
fn since(one: &v1::Incident) -> String {
    let opened = terminal::moment(one.opened_unix_ms);
    let mut line = match one.closed_unix_ms {
        None => format!("since {}", terminal::moment(one.since_unix_ms())),
        Some(_) => format!(
            "over: began {opened}, lasted {}",
            terminal::age(one.lasted_ms)
        ),
    };
    match one.recurrences {
        0 => {}
        1 => line.push_str(", came back once"),
        many => {
            let _ = write!(line, ", came back {many} times");
        }
    }
    if !one.cost.is_empty() {
        let _ = write!(line, "; {}", terminal::foreign(&one.cost));
    }

    line
}

/// The notes on an incident: recovering or unconfirmed, and muted.
fn notes(one: &v1::Incident) -> Vec<String> {
    let muted = one.mute.as_ref().map(mute::describe);
    let lines = [one.why_not_found(), muted].into_iter().flatten();
    lines.map(|line| terminal::foreign(&line)).collect()
}

fn styled(text: &str, style: Style) -> String {
    if style == PLAIN {
        return text.to_owned();
    }
    format!("{style}{}{style:#}\n", text.trim_end_matches('\n'))
}

#[cfg(test)]
mod tests;
