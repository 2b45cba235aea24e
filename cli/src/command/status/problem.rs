//! Formats a problem in full: harm, cause and step, its evidence and its history.

use std::fmt::Write as _;

use facts::shell;
use proto::v1;
use views::convert::HasText;
use views::text::evidence_lines;

use crate::command::mute;
use crate::render::severity;
use crate::render::terminal::{self, GOOD, HEAD, PLAIN};

/// Formats one problem in full.
pub(in crate::command) fn render_problem(problem: &v1::Problem, width: Option<usize>) -> String {
    let mut text = render_headline(problem, width);
    for line in summary_lines(problem) {
        text += &terminal::styled(PLAIN, &format!("  {line}"), 4, width);
    }

    let guests = problem.guests.iter().map(ToString::to_string);
    let evidence = [problem.remarks(), &evidence_lines(&problem.evidence)].concat();
    let effects = problem.effects().iter().map(format_effect);
    let history = problem.history.iter().map(|line| {
        let time = terminal::exact_time(line.at_unix_ms);
        format!("{time}  {}", line.sentence)
    });

    add_section("Guests", guests, width, &mut text);
    add_section("Evidence", evidence, width, &mut text);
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

/// Formats a further finding: `14:00:03  warning: bond0 of pve-01..08 runs on 1 of 2 ports`.
fn format_effect(finding: &v1::ProblemFinding) -> String {
    let state = if finding.is_over {
        "over".to_owned()
    } else {
        severity::word(finding.severity())
    };
    format!(
        "{}  {state}: {}",
        terminal::exact_time(finding.since_unix_ms),
        finding.one_line()
    )
}

/// Formats a problem's first line: `#7 critical: switch sw-a is gone`.
fn render_headline(problem: &v1::Problem, width: Option<usize>) -> String {
    let style = match problem.closed_unix_ms {
        Some(_) => GOOD,
        None => severity::style(problem.severity()),
    };
    let (number, word) = (problem.number, severity::of(problem));
    let line = format!("#{number} {word}: {}", problem.headline);
    terminal::styled(style, &line, 2, width)
}

/// Formats when a problem was open: `since 2026-11-21 14:00:00, came back 2 times`.
fn describe_period(problem: &v1::Problem) -> String {
    let opened = terminal::exact_time(problem.opened_unix_ms);
    let mut line = match problem.closed_unix_ms {
        None => format!("since {}", terminal::exact_time(problem.since_unix_ms())),
        Some(_) => format!(
            "over: began {opened}, lasted {}",
            terminal::age(problem.lasted_ms)
        ),
    };
    match problem.recurrences {
        0 => {}
        1 => line.push_str(", came back once"),
        many => {
            let _ = write!(line, ", came back {many} times");
        }
    }
    line
}

/// The lines below the headline: cause and step, the time, the damage, and the state of a repair or mute.
fn summary_lines(problem: &v1::Problem) -> Vec<String> {
    let mut lines = problem.body_lines();
    lines.extend(Some(problem.step.clone()).filter(|step| !step.is_empty()));
    lines.push(describe_period(problem));
    lines.extend_from_slice(&problem.cost);
    lines.extend(problem.why_not_found());
    lines.extend(problem.mute.as_ref().map(mute::describe));

    let explain = shell!("quorate explain {}", problem.rule);
    lines.push(format!("background: `{explain}`"));
    lines
}

#[cfg(test)]
mod tests;
