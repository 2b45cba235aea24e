//! Contains a panic of code that judges, so that one bug does not end all monitoring.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::element::{CollectorPart, Element};
use crate::fault::{Fault, Kind, OwnFault};

/// Runs steps that only read, and remembers those that panicked.
#[derive(Debug, Default)]
pub struct PanicGuard {
    failed: BTreeSet<&'static str>,
}

impl PanicGuard {
    /// Returns the step's result, or an empty one after a panic.
    pub fn run<T: Default>(&mut self, subject: &'static str, step: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(step)).unwrap_or_else(|_| {
            self.failed.insert(subject);
            T::default()
        })
    }

    /// Returns Quorate's own fault, if a step has panicked.
    pub fn into_fault(self) -> Option<Fault> {
        if self.failed.is_empty() {
            return None;
        }

        let kind = Kind::Own(OwnFault::Panicked {
            subjects: self.failed,
        });
        Some(Fault::new(
            Element::Collector(CollectorPart::Diagnosis),
            kind,
        ))
    }
}
