//! Writes a line for each of the four promises of a GO that no reason speaks against.
//!
//! This is presentation only. The answer follows from the reasons and the proofs.

use std::fmt;

use super::claims::Claim;
use super::verdict::Reason;
use crate::request::answer::Answer;
use crate::request::kind::{NoteStyle, Scope};
use health::element::Element;
use health::words::Loss;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// The nodes that stay keep quorum, and none is fenced.
    Quorum,
    /// They and their guests keep every network and storage that they use.
    Network,
    /// The targets' guests move or stop as the verdict says, and the shutdown does not hang.
    Guests,
    /// Nothing readable on the targets says that they will fail to come back.
    Return,
}

/// What a verdict says about one promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromiseLine {
    pub promise: Promise,
    /// The answer as far as this promise goes. `None` if no reason speaks against the promise, but
    /// its evidence is incomplete.
    pub answer: Option<Answer>,
    /// What was checked, a line each, or why it was not. Empty if a reason speaks against it.
    pub lines: Vec<String>,
}

/// Formats the line for snapshots: `Quorum Go: 7 of 8 votes remain, 5 needed`.
impl fmt::Display for PromiseLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.answer {
            Some(answer) => write!(f, "{:?} {answer:?}", self.promise)?,
            None => write!(f, "{:?} NotChecked", self.promise)?,
        }
        if self.lines.is_empty() {
            return Ok(());
        }
        write!(f, ": {}", self.lines.join("; "))
    }
}

impl Reason {
    /// The promise that this reason belongs to, if any.
    pub fn promise(&self) -> Option<Promise> {
        let is_server = matches!(self.subject, Element::Storage(_) | Element::Gateway(_));
        match self.kind.scope() {
            Scope::Quorum => Some(Promise::Quorum),
            Scope::Network => Some(Promise::Network),
            Scope::Guests => Some(Promise::Guests),
            Scope::Return => Some(Promise::Return),
            Scope::NoPromise => None,
            Scope::ByHarm if self.news.loss <= Loss::Node => Some(Promise::Quorum),
            Scope::ByHarm if self.news.loss == Loss::Guests && !is_server => Some(Promise::Guests),
            Scope::ByHarm => Some(Promise::Network),
        }
    }

    /// Whether this is a note that becomes a part of its promise's line.
    pub(super) fn is_for_line(&self) -> bool {
        self.answer == Answer::Go && self.kind.note_style() == NoteStyle::Line
    }
}

impl Promise {
    pub(super) const ALL: [Self; 4] = [Self::Quorum, Self::Network, Self::Guests, Self::Return];
}

pub(super) fn line(promise: Promise, claim: Claim, reasons: &[Reason]) -> PromiseLine {
    let own = reasons.iter().filter(|it| it.promise() == Some(promise));
    let worst = own.clone().map(|reason| reason.answer).max();
    let (answer, lines) = match claim {
        _ if worst > Some(Answer::Go) => (worst, Vec::new()),
        Claim::Unchecked(why) => (None, Vec::from_iter(why)),
        Claim::Checked(more) => {
            let notes = own.filter(|reason| reason.is_for_line());
            let notes = notes.map(|note| note.news.cause.clone());
            (Some(Answer::Go), notes.chain(more).collect())
        }
    };
    PromiseLine {
        promise,
        answer,
        lines,
    }
}
