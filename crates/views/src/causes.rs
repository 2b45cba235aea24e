//! A cluster's open incidents, in display order.

use std::cmp::Reverse;

use judge::rule::{self, Urgency};
use proto::v1::{ClusterStatus, Incident, Severity};

/// The open incidents.
#[derive(Debug, Default)]
pub(crate) struct CauseList<'a> {
    /// The causes to list, worst first.
    pub(crate) found: Vec<&'a Incident>,
    /// The causes that current data does not confirm: they are ending, or their data is missing.
    pub(crate) not_found: Vec<&'a Incident>,
    /// The causes that are lasting weaknesses of the setup, as opposed to failures that happened.
    pub(crate) weak_points: Vec<&'a Incident>,
}

impl<'a> CauseList<'a> {
    pub(crate) fn of(status: &'a ClusterStatus) -> Self {
        let (weak_points, mut causes): (Vec<_>, Vec<_>) =
            open(status).partition(|one| is_weak_point(one));
        causes.sort_by_key(|one| (Reverse(weight(one.severity())), one.number));
        // List severe causes even if they are unconfirmed.
        let is_listed = |one: &&Incident| one.is_found || weight(one.severity()) > WARNING;
        let (found, not_found) = causes.into_iter().partition(is_listed);
        Self {
            found,
            not_found,
            weak_points,
        }
    }
}

pub(crate) fn open(status: &ClusterStatus) -> impl Iterator<Item = &Incident> {
    let incidents = status.incidents.iter();
    incidents.filter(|one| one.closed_unix_ms.is_none())
}

pub(crate) fn is_weak_point(one: &Incident) -> bool {
    rule::named(&one.rule).is_some_and(|rule| rule.urgency == Urgency::WeakPoint)
}

const WARNING: u8 = 1;

/// A sort key: larger is worse. An unknown severity counts as high.
pub(crate) fn weight(severity: Severity) -> u8 {
    match severity {
        Severity::Info => 0,
        Severity::Warning => WARNING,
        Severity::Unspecified => 2,
        Severity::Critical => 3,
    }
}
