//! Asks for a verdict while a defect lasts, does the work, and compares each good line with what happens.

use std::collections::BTreeSet;

use health::element::Element;
use judge::check::{Action, Answer, Promise, ReasonKind, Request, Verdict};
use judge::testing::name;
use site::readable::PrintedVerdict;
use site::{Node, Simulator};
use views::convert::IntoMessage;
use views::verdict::{COLUMNS, to_text};

use crate::lab::Lab;

/// Long enough for a slow LACP timeout and a watchdog.
const DOWN_MS: u64 = 140_000;
const RETURN_MS: u64 = 300_000;

#[derive(Debug, Clone)]
pub(crate) enum Work {
    Reboot(Node),
    TakeDown(String),
}

pub(crate) struct Trial {
    pub(crate) verdict: Verdict,
    /// The verdict as a standard terminal shows it.
    pub(crate) text: String,
    suspects: String,
    /// The good lines of a GO or WARN that did not come true.
    pub(crate) untrue: Vec<Promise>,
}

impl Trial {
    /// Returns what is wrong with the form of the verdict. `faults` names the broken parts.
    pub(crate) fn flaw(&self, faults: &str) -> Option<&'static str> {
        let objections = self
            .verdict
            .reasons
            .iter()
            .filter(|it| it.answer > Answer::Go);
        let harms = Vec::from_iter(objections.map(|it| (it.news.title(), it.answer)));
        let harms = harms
            .iter()
            .map(|(harm, answer)| (harm.as_str(), *answer == self.verdict.answer));
        PrintedVerdict {
            text: &self.text,
            harms: harms.collect(),
            faults: &format!("{faults} {}", self.suspects),
        }
        .flaw()
    }
}

impl Work {
    /// Returns a reboot of a random node, and each switch that has a name.
    pub(crate) fn choose(lab: &Lab, seed: u64) -> Vec<Self> {
        let site = lab.simulator.site();
        let mut all = vec![Self::Reboot(Node(
            fastrand::Rng::with_seed(seed).usize(1..=site.nodes),
        ))];
        if site.names_switches() {
            all.extend(
                site.switches()
                    .into_iter()
                    .map(|name| Self::TakeDown(name.to_owned())),
            );
        }
        all
    }

    /// Asks for the verdict, and does no work.
    pub(crate) fn judge(&self, lab: &Lab) -> Trial {
        let mut request = Request::of_nodes([], Action::Reboot);
        match self {
            Self::Reboot(node) => request.nodes.insert(name(&node.to_string())),
            Self::TakeDown(switch) => request.elements.insert(Element::Switch(switch.clone())),
        };

        let verdict = lab.check(&request);
        let message: proto::v1::Verdict = verdict.clone().into_message();
        Trial {
            verdict,
            text: to_text(&message, false, Some(COLUMNS)),
            suspects: lab.suspects(),
            untrue: Vec::new(),
        }
    }

    pub(crate) fn try_on(&self, lab: &Lab) -> Trial {
        let mut trial = self.judge(lab);
        if trial.verdict.answer.allows_work() {
            trial.untrue = self.broken_promises(&lab.simulator, &trial.verdict);
            trial.untrue.retain(|broken| {
                let mut lines = trial.verdict.promises.iter();
                lines.any(|line| line.promise == *broken && line.answer == Some(Answer::Go))
            });
        }
        trial
    }

    /// Does the work on a copy of the site.
    pub(crate) fn broken_promises(&self, before: &Simulator, verdict: &Verdict) -> Vec<Promise> {
        let (target, event) = match self {
            Self::Reboot(node) => (Some(*node), format!("node {node} shuts down")),
            Self::TakeDown(switch) => (None, format!("switch {switch} is dead")),
        };
        let during = after(before, &event, DOWN_MS);

        let mut broken = Vec::new();
        let mut others = before
            .site()
            .nodes()
            .filter(|node| Some(*node) != target && before.is_quorate(*node));
        if others
            .any(|node| !during.is_quorate(node) || during.boot_id(node) != before.boot_id(node))
        {
            broken.push(Promise::Quorum);
        }
        if !during.needs_lost_since(before, target).unwrap().is_empty() {
            broken.push(Promise::Network);
        }

        let Some(node) = target else {
            return broken;
        };
        let back = after(&during, &format!("node {node} gets power"), RETURN_MS);
        if !back.is_quorate(node) {
            broken.push(Promise::Return);
        }

        let says = |kind| verdict.reasons.iter().any(|reason| reason.kind == kind);
        let own = before.running_guests(node);
        let running = |simulator: &Simulator| {
            BTreeSet::from_iter(
                simulator
                    .site()
                    .nodes()
                    .flat_map(|node| simulator.running_guests(node)),
            )
        };
        let should_move = says(ReasonKind::GuestsMove) || says(ReasonKind::GuestsRelocate);
        if (should_move && own.is_disjoint(&running(&during))) || !own.is_subset(&running(&back)) {
            broken.push(Promise::Guests);
        }
        broken
    }
}

fn after(before: &Simulator, event: &str, ms: u64) -> Simulator {
    let mut simulator = before.clone();
    simulator.play(event).unwrap();
    simulator.advance_to(simulator.now_ms() + ms).unwrap();
    simulator
}
