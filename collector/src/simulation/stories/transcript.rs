//! Writes down what the collector has stored and sent.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use alerts::incident::{IncidentStep, IncidentTransition, Incidents, Number};
use judge::finding::Severity;
use serde_json::Value;

use crate::ledger::decision::Decision;
use crate::simulation::store::{Log, Observation};

const INDENT: &str = "\n          ";

pub(super) struct Transcript {
    pub(super) text: String,
    /// The number of messages that notified somebody. Edits of earlier messages do not count.
    pub(super) notifications: usize,
    /// The time from which the transcript counts.
    begin_ms: u64,
    incidents: Incidents,
    /// The rule and subject of each incident that was a root cause and more severe than info.
    roots: BTreeMap<Number, String>,
}

impl Transcript {
    pub(super) fn new(begin_ms: u64) -> Self {
        Self {
            text: String::new(),
            notifications: 0,
            begin_ms,
            incidents: Incidents::default(),
            roots: BTreeMap::new(),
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

    fn write_decision(&mut self, at_ms: u64, decision: &Decision) {
        for transition in &decision.transitions {
            if let Some(line) = self.describe(transition, &decision.transitions) {
                self.write_at(at_ms, &format!("#{} {line}", transition.number));
            }
            self.incidents.fold(transition);
        }
        for step in &decision.leases {
            self.write_at(
                at_ms,
                &format!("lease {} {}", step.number, step.step.name()),
            );
        }

        for open in self.incidents.open() {
            if open.under.is_none() && open.said.severity > Severity::Info {
                let what = format!("{} {}", open.rule, open.subject);
                self.roots.entry(open.number).or_insert(what);
            }
        }
    }

    /// Returns the line for one step of a decision, unless the step is no news.
    fn describe(&self, own: &IncidentTransition, all: &[IncidentTransition]) -> Option<String> {
        // An incident that opens under a cause takes two steps, and gets one line.
        let (mut place, mut opens) = (String::new(), false);
        for other in all.iter().filter(|other| other.number == own.number) {
            match other.step {
                IncidentStep::Under { cause: Some(cause) } => place = format!(" under #{cause}"),
                IncidentStep::Opened { .. } | IncidentStep::CameBack { .. } => opens = true,
                _ => {}
            }
        }

        Some(match &own.step {
            IncidentStep::Opened {
                rule,
                subject,
                said,
            } => {
                let (severity, text) = (said.severity, said.text.attributed());
                format!("opened{place}: {severity} {rule} {subject}{INDENT}{text}")
            }
            IncidentStep::Changed { said } => {
                let before = self.incidents.get(own.number).map(|open| &open.said);
                if before.is_some_and(|it| it.severity == said.severity && it.text == said.text) {
                    return None;
                }
                let (severity, text) = (said.severity, said.text.attributed());
                format!("changed: {severity}{INDENT}{text}")
            }
            IncidentStep::CameBack { said } => {
                let (severity, text) = (said.severity, said.text.attributed());
                format!("came back{place}: {severity}{INDENT}{text}")
            }
            IncidentStep::Under { .. } if opens => return None,
            IncidentStep::Under { cause: Some(cause) } => format!("goes under #{cause}"),
            IncidentStep::Under { cause: None } => "stands by itself".to_owned(),
            IncidentStep::Closed { .. } => "over".to_owned(),
            IncidentStep::Told { node, words, .. } => format!("tells of {node}: {words}"),
        })
    }

    /// Adds the summary: the root incidents, the number of messages, and the incidents still open.
    pub(super) fn finish(mut self) -> String {
        let roots = self.roots.iter();
        let roots = Vec::from_iter(roots.map(|(number, what)| format!("#{number} {what}")));
        let open = self.incidents.open();
        let open = Vec::from_iter(open.map(|incident| format!("#{}", incident.number)));

        self.write(&format!("\ntold: {}", list(&roots, "; ")));
        self.write(&format!("messages: {}", self.notifications));
        self.write(&format!("open: {}", list(&open, " ")));
        self.text
    }
}

fn list(items: &[String], separator: &str) -> String {
    match items.is_empty() {
        true => "nothing".to_owned(),
        false => items.join(separator),
    }
}
