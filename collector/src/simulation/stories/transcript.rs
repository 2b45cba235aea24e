//! Writes down what the collector has stored and sent.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use alerts::alert::format_duration;
use alerts::problem::{
    Assignment, FindingRecord, Number, ProblemStep, ProblemTransition, Problems, Role,
};
use alerts::unseen::{self, StoredChange};
use judge::finding::Severity;
use prost::Message as _;
use proto::v1;
use serde_json::Value;

use crate::simulation::START_UNIX_MS;
use crate::simulation::store::{Log, Observation};
use crate::store::ledger::decision::Decision;

const INDENT: &str = "\n          ";

pub(super) struct Transcript {
    pub(super) text: String,
    /// The number of messages that notified somebody. Edits of earlier messages do not count.
    pub(super) notifications: usize,
    /// The time from which the transcript counts.
    begin_ms: u64,
    problems: Problems,
    /// The rule and subject of the fault that opened each problem, unless it stayed at info.
    roots: BTreeMap<Number, String>,
    changes: Vec<StoredChange>,
}

impl Transcript {
    pub(super) fn new(begin_ms: u64) -> Self {
        Self {
            text: String::new(),
            notifications: 0,
            begin_ms,
            problems: Problems::default(),
            roots: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    pub(super) fn write(&mut self, line: &str) {
        writeln!(self.text, "{line}").unwrap();
    }

    pub(super) fn write_at(&mut self, at_ms: u64, line: &str) {
        let Some(ms) = at_ms.checked_sub(self.begin_ms) else {
            return self.write(&format!("before {line}"));
        };
        let (minutes, seconds, tenths) = (ms / 60_000, ms / 1_000 % 60, ms / 100 % 10);
        self.write(&format!("{minutes:>2}:{seconds:02}.{tenths} {line}"));
    }

    /// Writes down all that has happened since the last call.
    pub(super) fn follow(&mut self, log: &Log) {
        for (at_ms, observation) in log.take() {
            match observation {
                Observation::Stored(decision) => self.write_decision(at_ms, &decision),
                Observation::Message(body) => self.write_message(at_ms, &body),
            }
        }
    }

    fn write_message(&mut self, at_ms: u64, body: &Value) {
        let [kind, summary] = ["kind", "summary"].map(|key| body[key].as_str().unwrap());
        self.write_at(at_ms, &format!("chat, {kind}: {summary}"));
        if !matches!(kind, "changed" | "joined") {
            self.notifications += 1;
        }
    }

    /// Writes down the outages that `quorate why` takes from the stored events.
    pub(super) fn write_unseen(&mut self) {
        for (at, sentence) in unseen::outages(&self.changes, &BTreeMap::new()) {
            let at_ms = (at.as_millisecond() - START_UNIX_MS).cast_unsigned();
            self.write_at(at_ms, &format!("why: {sentence}"));
        }
    }

    pub(super) fn write_problem(&mut self, problem: &v1::Problem) {
        let state = match problem.closed_unix_ms {
            Some(_) => format!(
                "lasted {}",
                format_duration(problem.lasted_ms.cast_signed())
            ),
            None => "open".to_owned(),
        };
        let mut text = format!("        #{} {state}: {}", problem.number, problem.headline);
        if !problem.cause.is_empty() {
            write!(text, ": {}", problem.cause).unwrap();
        }

        let notes = [Some(problem.cost.join("; ")), problem.why_not_found()];
        for note in notes.into_iter().flatten().filter(|note| !note.is_empty()) {
            write!(text, "{INDENT}({note})").unwrap();
        }
        for effect in problem.effects() {
            let state = if effect.is_over { "over: " } else { "" };
            write!(text, "{INDENT}- {state}{}", effect.headline).unwrap();
        }
        self.write(&text);
    }

    fn write_decision(&mut self, at_ms: u64, decision: &Decision) {
        for transition in &decision.transitions {
            if let Some(line) = self.describe(transition) {
                self.write_at(at_ms, &format!("#{} {line}", transition.assignment.problem));
            }
            self.problems.apply(transition);
        }
        for step in &decision.maintenances {
            self.write_at(
                at_ms,
                &format!("maintenance {} {}", step.number, step.step.name()),
            );
        }

        for taken in &decision.events {
            let event = v1::Event::decode(taken.body.as_slice()).unwrap();
            if let Some(v1::event::Event::ChangeJson(json)) = event.event {
                let change = StoredChange::parse(&taken.node, taken.kept_unix_ms, &json);
                self.changes.extend(change);
            }
        }

        for fault in self.problems.open() {
            if fault.assignment.role == Role::First && fault.details.severity > Severity::Info {
                let number = fault.assignment.problem;
                self.roots.entry(number).or_insert_with(|| label(fault));
            }
        }
    }

    /// Returns the line for one step, unless the step is no news.
    fn describe(&self, transition: &ProblemTransition) -> Option<String> {
        let role = role(transition.assignment);
        if let ProblemStep::Opened {
            rule,
            subject,
            details,
        } = &transition.step
        {
            let (severity, text) = (details.severity, details.news.attributed());
            return Some(format!("{role}: {severity} {rule} {subject}{INDENT}{text}"));
        }

        let before = self.problems.get(transition.record)?;
        let what = label(before);
        Some(match &transition.step {
            ProblemStep::Opened { .. } => return None,
            ProblemStep::Changed { details } => {
                if before.details.severity == details.severity
                    && before.details.news == details.news
                {
                    return None;
                }
                let (severity, text) = (details.severity, details.news.attributed());
                format!("changed: {severity} {what}{INDENT}{text}")
            }
            ProblemStep::CameBack { details } => {
                let (severity, text) = (details.severity, details.news.attributed());
                format!("came back: {severity} {what}{INDENT}{text}")
            }
            ProblemStep::Moved => format!("{role}, from #{}: {what}", before.assignment.problem),
            ProblemStep::Reset { node } => format!("reset of {node}: {what}"),
            ProblemStep::Closed { .. } => format!("over: {what}"),
            ProblemStep::Told { node, words, .. } => format!("tells of {node}: {words}"),
        })
    }

    /// Adds the summary: the problems, the number of messages, and the problems still open.
    pub(super) fn finish(mut self) -> String {
        let roots = self.roots.iter();
        let roots = Vec::from_iter(roots.map(|(number, what)| format!("#{number} {what}")));
        let all = self.problems.all().into_iter();
        let open = all.filter(|problem| problem.is_open());
        let open = Vec::from_iter(open.map(|problem| format!("#{}", problem.number)));

        self.write(&format!("\ntold: {}", list(&roots, "; ")));
        self.write(&format!("messages: {}", self.notifications));
        self.write(&format!("open: {}", list(&open, " ")));
        self.text
    }
}

fn label(fault: &FindingRecord) -> String {
    format!("{} {}", fault.rule, fault.subject)
}

fn role(assignment: Assignment) -> &'static str {
    match (assignment.under, assignment.role) {
        (Some(_), _) => "effect",
        (None, Role::First) => "opened",
        (None, Role::Peer) => "same problem",
        (None, Role::Attached) => "meanwhile",
    }
}

fn list(items: &[String], separator: &str) -> String {
    match items.is_empty() {
        true => "nothing".to_owned(),
        false => items.join(separator),
    }
}
