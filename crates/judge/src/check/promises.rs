//! Sorts a verdict's reasons under the four promises of a GO, and writes a line for each promise.
//!
//! This is presentation only. The answer follows from the reasons and the proofs.

use std::fmt;

use super::claims::{Claim, Claims};
use super::verdict::Reason;
use crate::request::answer::Answer;
use crate::request::kind::{NoteStyle, Scope};
use health::element::Element;
use health::element::purpose::Purpose;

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
    /// What was checked, a line each, why it was not, or the headline of the promise's first reason.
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

/// Whether to show a reason below the lines of the promises. Only notes and repetitions are left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    Shown,
    /// Background, shown on request.
    Detail,
    /// Another line of the verdict says the same.
    Covered,
}

impl Reason {
    /// The promise that this reason belongs to, if any.
    pub fn promise(&self) -> Option<Promise> {
        match self.kind.scope() {
            Scope::Quorum => Some(Promise::Quorum),
            Scope::Network => Some(Promise::Network),
            Scope::Guests => Some(Promise::Guests),
            Scope::GuestsOrServer => match self.subject {
                Element::Storage(_) | Element::Gateway(_) => Some(Promise::Network),
                _ => Some(Promise::Guests),
            },
            Scope::Return => Some(Promise::Return),
            Scope::NoPromise => None,
            Scope::BySubject => promise_of_subject(&self.subject),
            Scope::BySubjectOrQuorum => promise_of_subject(&self.subject).or(Some(Promise::Quorum)),
        }
    }

    /// Whether this is a note that becomes a part of its promise's line. A line never names people.
    pub(super) fn is_for_line(&self) -> bool {
        self.is_note_with_style(NoteStyle::Line) && self.text.people.is_empty()
    }

    /// Returns the visibility of a note whose text is already in a summary line. It stays available
    /// as a detail if it has a remedy.
    fn visibility_beside_line(&self) -> Visibility {
        match self.remedy.is_empty() {
            true => Visibility::Covered,
            false => Visibility::Detail,
        }
    }

    fn is_note_with_style(&self, style: NoteStyle) -> bool {
        self.answer == Answer::Go && self.kind.note_style() == style
    }

    /// Whether an earlier reason already says what this one says.
    fn repeats(&self, earlier: &Self) -> bool {
        let (own, other) = (&self.text, &earlier.text);
        let is_part_of_other = own.detail().is_empty()
            && (own.headline == other.headline || own.headline == other.detail());
        own == other || (self.answer == Answer::Go && is_part_of_other)
    }
}

fn promise_of_subject(subject: &Element) -> Option<Promise> {
    match subject {
        Element::Cluster
        | Element::Node(_)
        | Element::Clock(_)
        | Element::NextStart(_)
        | Element::Replication(_)
        | Element::Agent(_)
        | Element::Collector(_) => None,
        Element::Network(_)
        | Element::Knet { .. }
        | Element::Qdevice
        | Element::Margin
        | Element::Membership(_)
        | Element::Pmxcfs(_)
        | Element::Need(_, Purpose::Corosync(_) | Purpose::Qdevice) => Some(Promise::Quorum),
        Element::Iface(..)
        | Element::Vlan(..)
        | Element::Switch(_)
        | Element::LacpSystem(_)
        | Element::SwitchLink(..)
        | Element::UnknownSwitches
        | Element::SiteVlan(_)
        | Element::CephCluster
        | Element::Ceph(_)
        | Element::Storage(_)
        | Element::Gateway(_)
        | Element::Need(..) => Some(Promise::Network),
        Element::Ha | Element::Lrm(_) | Element::Service(_) | Element::Guest(_) => {
            Some(Promise::Guests)
        }
    }
}

/// Returns the lines of the promises, and sets the visibility of each reason. The reasons must be
/// sorted, the heaviest first.
pub(super) fn summarize(claims: &Claims, reasons: &mut [Reason]) -> Vec<PromiseLine> {
    let mut earlier: Vec<&Reason> = Vec::new();
    for reason in &mut *reasons {
        let is_left_out =
            reason.is_note_with_style(NoteStyle::Detail) && reason.text.people.is_empty();
        reason.visibility = if earlier.iter().any(|other| reason.repeats(other)) {
            Visibility::Covered
        } else if reason.is_note_with_style(NoteStyle::NotChecked) {
            reason.visibility_beside_line()
        } else if is_left_out {
            Visibility::Detail
        } else {
            Visibility::Shown
        };
        earlier.push(reason);
    }

    vec![
        promise_line(Promise::Quorum, &claims.quorum, reasons),
        promise_line(Promise::Network, &claims.network, reasons),
        promise_line(Promise::Guests, &claims.guests, reasons),
        promise_line(Promise::Return, &claims.next_boot, reasons),
    ]
}

/// Builds the summary line of one promise, and sets the visibility of the notes that belong to it.
fn promise_line(promise: Promise, claim: &Claim, reasons: &mut [Reason]) -> PromiseLine {
    let mut first: Option<(Answer, String)> = None;
    let mut notes: Vec<&mut Reason> = Vec::new();
    for reason in reasons {
        let is_hidden_note = reason.answer == Answer::Go && reason.visibility != Visibility::Shown;
        if reason.promise() != Some(promise) || is_hidden_note {
            continue;
        }

        if first.is_none() {
            first = Some((reason.answer, reason.text.title()));
        }
        if reason.is_for_line() {
            notes.push(reason);
        }
    }

    let (answer, lines) = match (first, claim) {
        (Some((answer, text)), _) if answer > Answer::Go => (Some(answer), vec![text]),
        (_, Claim::Unchecked(why)) => (None, why.clone()),
        (_, Claim::Checked(more)) => {
            let mut lines = Vec::from_iter(notes.iter().map(|note| note.text.to_string()));
            lines.extend(more.clone());
            (Some(Answer::Go), lines)
        }
    };

    for note in notes {
        note.visibility = match (answer, claim) {
            (Some(Answer::Go), _) => note.visibility_beside_line(),
            // Somebody who goes ahead still needs to know the votes, and what the guests do.
            (Some(Answer::Warn), Claim::Checked(_)) => Visibility::Shown,
            // A reassuring note would contradict the line.
            _ => Visibility::Detail,
        };
    }
    PromiseLine {
        promise,
        answer,
        lines,
    }
}

/// Returns what the verdict lists as not checked.
pub(super) fn not_checked(reasons: &[Reason]) -> Vec<String> {
    let mut lines = Vec::new();
    for reason in reasons {
        if reason.is_note_with_style(NoteStyle::NotChecked) {
            lines.extend_from_slice(&reason.text.clauses);
        }
    }
    lines
}
