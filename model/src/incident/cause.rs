//! Which incident is the cause of which.

use std::collections::{BTreeMap, BTreeSet};

use super::past::FindingPast;
use super::{Incidents, Number};
use crate::finding::{Finding, Thing};
use crate::rule::RuleId;

/// From a finding to its root, over what is hidden itself.
const MOST_STEPS: usize = 4;

/// The incident of every finding that has one.
pub(super) type Numbers<'a> = BTreeMap<(RuleId, &'a Thing), Number>;

/// The findings that others come of.
pub(crate) struct Causes<'a> {
    /// That no other explains.
    roots: Vec<&'a Finding>,
    hidden: Vec<&'a Finding>,
}

impl<'a> Causes<'a> {
    pub(crate) fn among(findings: impl IntoIterator<Item = &'a Finding>) -> Self {
        let causes = findings
            .into_iter()
            .filter(|finding| !finding.takes.is_empty());
        let causes: Vec<&Finding> = causes.collect();
        let is_hidden = |cause: &&Finding| causes.iter().any(|other| other.explains(cause));
        let (hidden, roots) = causes.iter().copied().partition(is_hidden);
        Self { roots, hidden }
    }

    /// One that no other explains, of several the one that takes most. What is explained only by something that is hidden
    /// itself goes where that goes.
    pub(crate) fn cause_of(&self, finding: &Finding) -> Option<&'a Finding> {
        // Planned work covers only what it predicts itself.
        self.root(finding)
            .filter(|root| !root.is_plan() || root.explains(finding))
    }

    fn root(&self, finding: &Finding) -> Option<&'a Finding> {
        let mut hides = most(&self.hidden, finding);
        let mut root = most(&self.roots, finding);
        // Causes that explain each other in a ring have no root.
        for _ in 0..MOST_STEPS {
            if root.is_some() {
                return root;
            }
            root = most(&self.roots, hides?);
            hides = most(&self.hidden, hides?);
        }
        root
    }
}

fn most<'a>(among: &[&'a Finding], finding: &Finding) -> Option<&'a Finding> {
    let explaining = among.iter().filter(|cause| cause.explains(finding));
    explaining.max_by_key(|cause| cause.takes.len()).copied()
}

/// One incident's way under another, or out from under it.
pub(super) struct Move {
    pub(super) number: Number,
    pub(super) cause: Option<Number>,
}

/// The incidents whose cause changes now.
///
/// An open cause that is not in `found` keeps its effects: it may only be out of sight.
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
            // It stands beside its cause, under the same.
            Some(cause) if was.is_some() && places.under(cause) == was => false,
            Some(_) => cause != was,
            // A cause that is open and not found now may only be out of sight: what it hides stays hidden.
            None => {
                was.is_some_and(|was| !incidents.open.contains_key(&was) || found.contains(&was))
            }
        };
        is_to_go.then_some(Move { number, cause })
    });
    let anew = past.told_anew(incidents, found);
    let before = anew.filter_map(|(number, last)| {
        let cause = Some(cause_of(last)?);
        Some(Move { number, cause })
    });
    now.chain(before).collect()
}

/// The cause of every incident. None of them ever stands under itself, whatever lies between.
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

    /// Whether it can go there, and is there now.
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
