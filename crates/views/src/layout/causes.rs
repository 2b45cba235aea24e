//! Selects and orders incidents.

use judge::rule::faults::{NODE_IN_MAINTENANCE, SWITCH_IN_MAINTENANCE};
use judge::rule::{self, Urgency};
use proto::v1::{ClusterStatus, Incident, Severity};

pub(crate) fn open_incidents(status: &ClusterStatus) -> impl Iterator<Item = &Incident> {
    let incidents = status.incidents.iter();
    incidents.filter(|incident| incident.closed_unix_ms.is_none())
}

/// Whether the incident is advice about the setup, and not a failure that happened.
pub fn is_weak_point(incident: &Incident) -> bool {
    rule::named(&incident.rule).is_some_and(|rule| rule.urgency == Urgency::WeakPoint)
}

/// Whether the incident only records a maintenance that went as planned.
pub(crate) fn is_maintenance(incident: &Incident) -> bool {
    let rules = [NODE_IN_MAINTENANCE.name, SWITCH_IN_MAINTENANCE.name];
    rules.contains(&incident.rule.as_str()) && incident.severity() == Severity::Info
}

/// A sort key: larger is worse. An unknown severity counts as high.
pub fn severity_rank(severity: Severity) -> u8 {
    match severity {
        Severity::Info => 0,
        Severity::Warning => 1,
        Severity::Unspecified => 2,
        Severity::Critical => 3,
    }
}
