//! Selects and orders problems.

use judge::rule::names::{NODE_IN_MAINTENANCE, SWITCH_IN_MAINTENANCE};
use judge::rule::{self, Urgency};
use proto::v1::{ClusterStatus, Problem, Severity};

pub(crate) fn open_problems(status: &ClusterStatus) -> impl Iterator<Item = &Problem> {
    let problems = status.problems.iter();
    problems.filter(|problem| problem.closed_unix_ms.is_none())
}

/// Whether the problem is advice about the setup, and not a failure that happened.
pub fn is_weak_point(problem: &Problem) -> bool {
    rule::named(&problem.rule).is_some_and(|rule| rule.urgency == Urgency::WeakPoint)
}

/// Whether the problem is a failure worth listing in the past of a node, guest or cluster.
pub fn is_failure(problem: &Problem) -> bool {
    problem.severity() != Severity::Info && !is_weak_point(problem)
}

/// Whether the problem only records a maintenance that went as planned.
pub(crate) fn is_maintenance(problem: &Problem) -> bool {
    let rules = [NODE_IN_MAINTENANCE.name, SWITCH_IN_MAINTENANCE.name];
    rules.contains(&problem.rule.as_str()) && problem.severity() == Severity::Info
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
