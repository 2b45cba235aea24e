//! Determines which incident causes which.

use std::collections::{BTreeMap, BTreeSet};

use super::past::FindingPast;
use super::{Incidents, Number};
use health::element::Element;
use judge::cause::Causes;
use judge::finding::Finding;
use judge::rule::RuleId;

/// The incident number of every finding that has one.
pub(super) type Numbers<'a> = BTreeMap<(RuleId, &'a Element), Number>;

/// A change of one incident's cause.
pub(super) struct Move {
    pub(super) number: Number,
    pub(super) cause: Option<Number>,
}

/// Returns the incidents that must be assigned a different cause, or none.
///
/// An open cause that is not in `found` keeps its effects, because its data may only be missing.
pub(super) fn moves(
    incidents: &Incidents,
    findings: &[Finding],
    causes: &Causes<'_>,
    past: &FindingPast,
    numbers: &Numbers<'_>,
    found: &BTreeSet<Number>,
) -> Vec<Move> {
    let places = CauseTree::from_incidents(incidents);
    let cause_of = |finding: &Finding| {
        let cause = causes.cause_of(finding)?;
        numbers.get(&cause.key()).copied()
    };
    let now = findings.iter().filter_map(|finding| {
        let number = *numbers.get(&finding.key())?;
        let was = places.under(number);
        let before = || match was {
            None => past.cause(finding, incidents, found),
            Some(_) => None,
        };
        let cause = cause_of(finding).or_else(before);
        let is_to_go = match cause {
            // No move is needed: the incident and its cause are already effects of the same
            // incident.
            Some(cause) if was.is_some() && places.under(cause) == was => false,
            Some(_) => cause != was,
            // A cause that is still open but not found now may only lack data, so it keeps its
            // effects.
            None => {
                was.is_some_and(|was| !incidents.open.contains_key(&was) || found.contains(&was))
            }
        };
        is_to_go.then_some(Move { number, cause })
    });
    let superseded = past.superseded(incidents, found);
    let before = superseded.filter_map(|(number, last)| {
        let cause = Some(cause_of(last)?);
        Some(Move { number, cause })
    });
    now.chain(before).collect()
}

/// Maps each incident to the incident that causes it. The tree never contains a cycle.
pub(super) struct CauseTree(BTreeMap<Number, Number>);

impl CauseTree {
    pub(super) fn from_incidents(incidents: &Incidents) -> Self {
        let open = incidents.open();
        Self(
            open.filter_map(|open| Some((open.number, open.under?)))
                .collect(),
        )
    }

    fn under(&self, number: Number) -> Option<Number> {
        self.0.get(&number).copied()
    }

    pub(super) fn is_hidden(&self, number: Number) -> bool {
        self.0.contains_key(&number)
    }

    /// Sets the cause of incident `number`. Returns `false` and does nothing if that would create a
    /// cycle.
    pub(super) fn go(&mut self, number: Number, cause: Option<Number>) -> bool {
        let Some(cause) = cause else {
            self.0.remove(&number);
            return true;
        };
        let above = std::iter::successors(Some(cause), |step| self.under(*step));
        if above.take(self.0.len() + 1).any(|step| step == number) {
            return false;
        }
        self.0.insert(number, cause);
        true
    }
}
