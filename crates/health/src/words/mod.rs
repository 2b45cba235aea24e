//! Puts faults into words. Nothing here decides anything, and no code reads the result.

mod ceph;
mod ha;
mod host;
mod link;
mod own;
mod qdevice;
mod setting;
mod storage;

use facts::name::enumerated;

use crate::fault::{Fault, Kind};

pub use host::symptom;
pub use own::unmatched_route;

/// Everything that a person reads about one fault.
#[derive(Debug, Default)]
pub struct Words {
    pub headline: String,
    /// The headline for a place that already names the node.
    pub clause: String,
    pub detail: String,
    /// A short form of the readings that show the fault. Journal lines are verbatim.
    pub evidence: Vec<String>,
    /// The steps of the fix.
    pub fix: Vec<String>,
    /// How to take the fix back. Empty if that changes no setting.
    pub undo: String,
}

pub fn describe(fault: &Fault) -> Words {
    match &fault.kind {
        Kind::Setting(kind) => setting::describe(&fault.at, kind),
        Kind::Storage(kind) => storage::describe(&fault.at, kind),
        Kind::Ceph(kind) => ceph::describe(&fault.at, kind),
        Kind::Ha(kind) => ha::describe(&fault.at, kind),
        Kind::Qdevice(kind) => qdevice::describe(kind),
        Kind::Host(kind) => host::describe(&fault.at, kind),
        Kind::Own(kind) => own::describe(&fault.at, kind),
        Kind::Unexplained => Words::new(
            format!("{} is unreachable", fault.at),
            "the cause is unknown",
        )
        .seen("no path works")
        .fix(format!(
            "`quorate network {}` shows the path, and what is known about each part of it.",
            enumerated(fault.at.nodes())
        )),
        Kind::OfRule(found) => Words::new(&found.headline, ""),
        Kind::Link(kind) => link::describe(&fault.at, kind),
    }
}

impl Words {
    fn new(headline: impl Into<String>, detail: impl Into<String>) -> Self {
        let headline = headline.into();
        Self {
            clause: headline.clone(),
            headline,
            detail: detail.into(),
            ..Self::default()
        }
    }

    fn in_short(self, clause: impl Into<String>) -> Self {
        Self {
            clause: clause.into(),
            ..self
        }
    }

    /// Appends a clause to the detail.
    fn and(mut self, clause: &str) -> Self {
        if !self.detail.is_empty() {
            self.detail.push_str("; ");
        }
        self.detail.push_str(clause);
        self
    }

    fn seen(mut self, reading: impl Into<String>) -> Self {
        self.evidence.push(reading.into());
        self
    }

    fn fix(mut self, step: impl Into<String>) -> Self {
        self.fix.push(step.into());
        self
    }

    fn undo(self, how: impl Into<String>) -> Self {
        Self {
            undo: how.into(),
            ..self
        }
    }
}
