//! The result of a request that changes something: a maintenance or a mute.
//!
//! An outcome says what was done. It never says that anything is safe: only a [`Verdict`] does.

use super::verdict::{Reason, Unavailable, Verdict};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutcomeStatus {
    /// The change is saved, or was not needed.
    Done,
    /// Nothing was changed.
    Refused,
    /// The collector cannot decide now, or cannot tell if the change was saved.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestOutcome {
    pub status: OutcomeStatus,
    /// One sentence on what was done, or why it was not.
    pub summary: String,
    /// The reasons for a refusal, if there is more to say than the summary.
    pub reasons: Vec<Reason>,
}

impl RequestOutcome {
    pub fn done(summary: impl Into<String>) -> Self {
        Self::new(OutcomeStatus::Done, summary.into())
    }

    pub fn refused(summary: impl Into<String>) -> Self {
        Self::new(OutcomeStatus::Refused, summary.into())
    }

    pub fn unknown(summary: impl Into<String>) -> Self {
        Self::new(OutcomeStatus::Unknown, summary.into())
    }

    /// The outcome of `maintenance begin`, which comes with its verdict.
    pub fn of_begin(verdict: &Verdict, status: OutcomeStatus) -> Self {
        let names = verdict.request.names();
        let summary = match status {
            OutcomeStatus::Done if verdict.answer.allows_work() => {
                format!("you have reserved {names}")
            }
            OutcomeStatus::Done => format!("you have reserved {names} despite {}", verdict.answer),
            OutcomeStatus::Refused => format!("you have not reserved {names}"),
            OutcomeStatus::Unknown => format!(
                "cannot tell if you have reserved {names}; check with `quorate maintenance`"
            ),
        };
        Self::new(status, summary)
    }

    pub fn is_done(&self) -> bool {
        self.status == OutcomeStatus::Done
    }

    pub(crate) fn because(self, reasons: Vec<Reason>) -> Self {
        Self { reasons, ..self }
    }

    fn new(status: OutcomeStatus, summary: String) -> Self {
        Self {
            status,
            summary,
            reasons: Vec::new(),
        }
    }
}

impl From<Unavailable> for RequestOutcome {
    fn from(why: Unavailable) -> Self {
        Self::unknown(why.to_string())
    }
}
