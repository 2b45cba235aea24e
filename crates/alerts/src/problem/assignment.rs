//! Decides which problem a finding is part of.
//!
//! An effect is in the problem of its cause. A finding without a cause joins a cluster-wide critical
//! problem, or one that is the same problem. Only otherwise does it get the next number.
//!
//! Each problem notifies by itself, so too many bury the news, and too few hide a second fault.
//! Where no finding explains another, only their times tell whether they belong together.

use std::collections::BTreeSet;

use super::cause::CauseFinder;
use super::past::FindingPast;
use super::{
    Assignment, FindingRecord, Number, Problems, RecordId, Role, is_acute, is_cluster_wide,
    is_recent,
};
use health::element::Element;
use judge::finding::{Finding, Severity};

/// A problem that began this recently can be the first sign of a cause, or of a cluster-wide
/// finding. pmxcfs hangs half a minute before corosync's stalled membership is found (scenario
/// `stall-of-eight`). The five minutes are a judgement.
const FIRST_SIGN_MS: i64 = 300_000;
/// The same finding on two nodes is one problem if it begins within this time, plus the interval at
/// which its facts are read (scenario `one-fault-on-eight`). The minute is a judgement.
const SAME_TIME_MS: u64 = 60_000;
/// Replaces `SAME_TIME_MS` for the loss of a node, and for the ports of one node. A second node
/// that dies 20 s after the first needs its own alert (scenario `two-nodes-die`). So does a port
/// that fails later than its neighbours (test
/// `ports_of_a_node_are_one_problem_only_if_they_fail_together`). The price: two nodes that die
/// within this time for different reasons are one problem.
const SAME_MOMENT_MS: u64 = 10_000;

pub(super) struct Assigner<'a> {
    pub(super) problems: &'a Problems,
    pub(super) finder: &'a CauseFinder<'a>,
    pub(super) past: &'a FindingPast,
    /// The findings that have been absent for long enough to close. Some stay open because they flap.
    pub(super) long_absent: &'a BTreeSet<RecordId>,
    pub(super) now_unix_ms: i64,
}

impl Assigner<'_> {
    /// Assigns a finding that opens a problem. `earlier` is its recently closed finding.
    pub(super) fn assign_new(
        &self,
        finding: &Finding,
        earlier: Option<&FindingRecord>,
    ) -> Assignment {
        let cause = self
            .finder
            .current_or_past_cause(finding, self.problems, self.past)
            .and_then(|id| self.problems.get(id));

        // The problem that takes the finding in, as an effect or only because of its time.
        let host = match cause {
            Some(cause) => Some(cause.assignment.problem),
            // The cause of a cluster-wide finding is part of its problem, and keeps that
            // afterwards. Votes that are lowered by hand outlast the loss of quorum (scenario
            // `expected-one`).
            None => self
                .cluster_wide_problem_for(finding, self.now_unix_ms)
                .filter(|number| self.problem_explained_by(finding) != Some(*number)),
        };
        let own_assignment = earlier
            .filter(|record| !record.is_attached())
            .map(|record| record.assignment);

        let assignment = match (host, own_assignment) {
            (Some(host), Some(own)) if host == own.problem => own,
            (Some(host), _) => Assignment::new(host, Role::Attached),
            (None, Some(own)) => own,
            (None, None) => self.join_or_open(self.problem_of_same_problem(finding)),
        };
        Assignment {
            under: cause.map(|cause| cause.id),
            ..assignment
        }
    }

    /// Returns where an open finding belongs now. One that is ending stays in its problem.
    pub(super) fn assign_open(&self, record: &FindingRecord, is_ending: bool) -> Assignment {
        let root = self.problems.root_of(record);
        if root.id != record.id {
            return record.assignment_in(root.assignment.problem);
        }

        let found = record.finding(self.finder.findings);
        let cluster_wide = found
            .and_then(|finding| self.cluster_wide_problem_for(finding, record.since_unix_ms()));
        if let Some(cluster_wide) = cluster_wide {
            return record.assignment_in(cluster_wide);
        }

        if !record.is_attached() || is_ending || self.is_in_cluster_wide_problem(record) {
            return record.assignment;
        }

        // It has outlasted what it was attached to.
        if let Some(former) = record.former {
            return former;
        }
        let last = self.past.last_finding(record);
        let counterpart =
            last.and_then(|last| self.problem_of_counterpart(last, record.since_unix_ms()));
        self.join_or_open(counterpart)
    }

    fn is_in_cluster_wide_problem(&self, record: &FindingRecord) -> bool {
        is_acute(record.rule)
            && self.cluster_wide_record().is_some_and(|cluster_wide| {
                cluster_wide.assignment.problem == record.assignment.problem
            })
    }

    /// Returns an assignment to the given problem, or else to a new one.
    fn join_or_open(&self, problem: Option<Number>) -> Assignment {
        match problem {
            Some(number) => Assignment::new(number, Role::Peer),
            None => Assignment::first(self.problems.last + 1),
        }
    }

    /// Returns an open problem that is the same problem as a new finding.
    fn problem_of_same_problem(&self, finding: &Finding) -> Option<Number> {
        self.problem_explained_by(finding)
            .or_else(|| self.problem_made_worse_by(finding))
            .or_else(|| self.problem_of_counterpart(finding, self.now_unix_ms))
            .or_else(|| self.problem_of_other_port(finding))
            .or_else(|| self.first_critical_problem(finding))
    }

    /// Returns the oldest critical finding of the whole cluster.
    fn cluster_wide_record(&self) -> Option<&FindingRecord> {
        self.problems.open().find(|record| {
            record.is_cluster_wide()
                && !self.long_absent.contains(&record.id)
                && !self.problems.root_of(record).is_plan()
        })
    }

    /// Returns the cluster-wide problem that takes in a finding which began at this time.
    fn cluster_wide_problem_for(&self, finding: &Finding, since_unix_ms: i64) -> Option<Number> {
        if !is_acute(finding.rule) {
            return None;
        }

        let cluster_wide = self.cluster_wide_record()?;
        let before_ms = match finding.severity {
            Severity::Critical => FIRST_SIGN_MS,
            Severity::Warning | Severity::Info => 0,
        };

        let earliest_ms = cluster_wide.since_unix_ms().saturating_sub(before_ms);
        (since_unix_ms >= earliest_ms).then_some(cluster_wide.assignment.problem)
    }

    /// The open findings that are problems by themselves.
    fn root_records(&self) -> impl Iterator<Item = &FindingRecord> {
        let open = self.problems.open();
        open.filter(|record| !record.is_attached() && record.assignment.under.is_none())
    }

    /// The root findings that began recently enough to be the first sign of a larger problem.
    fn recent_root_records(&self) -> impl Iterator<Item = &FindingRecord> {
        self.root_records().filter(|record| {
            is_acute(record.rule)
                && is_recent(record.since_unix_ms(), FIRST_SIGN_MS, self.now_unix_ms)
        })
    }

    /// Returns a recent problem that the finding explains completely.
    fn problem_explained_by(&self, finding: &Finding) -> Option<Number> {
        if !is_acute(finding.rule) || finding.effects.is_empty() {
            return None;
        }

        self.recent_root_records()
            .map(|record| record.assignment.problem)
            .find(|number| self.explains_all_roots(finding, *number))
    }

    /// Whether the finding is the cause of every root finding of the problem.
    fn explains_all_roots(&self, finding: &Finding, problem: Number) -> bool {
        let (finder, problems) = (self.finder, self.problems);
        self.root_records()
            .filter(|record| record.assignment.problem == problem)
            .all(|record| finder.explains(finding, record, problems, self.past))
    }

    /// Returns the problem of a milder finding that this one replaces, as when a degraded bond
    /// loses its last port (test `degraded_bond_is_not_resolved_by_losing_its_last_port`).
    fn problem_made_worse_by(&self, finding: &Finding) -> Option<Number> {
        // A node or a cluster can have unrelated findings.
        if !is_acute(finding.rule) || matches!(finding.subject, Element::Cluster | Element::Node(_))
        {
            return None;
        }

        let milder = self.root_records().find(|record| {
            is_acute(record.rule)
                && record.subject == finding.subject
                && record.details.severity < finding.severity
                && record.finding(self.finder.findings).is_none()
        });
        milder.map(|record| record.assignment.problem)
    }

    /// Returns a problem in which another node got the same finding at about this time.
    fn problem_of_counterpart(&self, finding: &Finding, since_unix_ms: i64) -> Option<Number> {
        if finding.is_plan() || finding.subject.node().is_none() {
            return None;
        }

        // The loss of a further node is worse news, unless both went together.
        let is_loss = is_node_loss(finding);
        let window_ms = if is_loss {
            SAME_MOMENT_MS
        } else {
            counterpart_window_ms(finding)
        };

        for record in self.root_records() {
            if record.since_unix_ms().abs_diff(since_unix_ms) > window_ms {
                continue;
            }

            let mut other = record.finding(self.finder.findings);
            if other.is_none() && !is_loss {
                other = self.past.last_finding(record);
            }
            if other.is_some_and(|other| other.is_same_fault(finding)) {
                return Some(record.assignment.problem);
            }
        }
        None
    }

    /// Returns a critical problem in which another port of the node has just got the same finding,
    /// as when their cables are swapped or their card fails. The harm at this port can take longer
    /// to show (trial `net-cables-swapped`).
    fn problem_of_other_port(&self, finding: &Finding) -> Option<Number> {
        let Element::Iface(node, _) = &finding.subject else {
            return None;
        };

        for record in self.recent_root_records() {
            let is_alike =
                record.rule == finding.rule && record.details.severity == Severity::Critical;
            let is_on_node = matches!(&record.subject, Element::Iface(other, _) if other == node);
            let age_ms = record.since_unix_ms().abs_diff(self.now_unix_ms);
            if is_alike && is_on_node && age_ms <= SAME_MOMENT_MS {
                return Some(record.assignment.problem);
            }
        }
        None
    }

    /// Returns the critical problem with which a cluster-wide finding began.
    fn first_critical_problem(&self, finding: &Finding) -> Option<Number> {
        if !is_cluster_wide(finding.rule, &finding.subject, finding.severity) {
            return None;
        }

        let sign = self.recent_root_records().find(|record| {
            record.details.severity == Severity::Critical && !self.long_absent.contains(&record.id)
        });
        sign.map(|record| record.assignment.problem)
    }
}

impl FindingRecord {
    /// Returns the assignment of this finding if it must be in the given problem.
    pub(super) fn assignment_in(&self, problem: Number) -> Assignment {
        let role = match self.former {
            _ if self.assignment.problem == problem => self.assignment.role,
            Some(former) if former.problem == problem => former.role,
            _ => Role::Attached,
        };
        Assignment {
            problem,
            role,
            ..self.assignment
        }
    }
}

/// Whether the finding is critical and takes out a node or a corosync link.
fn is_node_loss(finding: &Finding) -> bool {
    let mut taken = finding.effects.iter();
    finding.severity == Severity::Critical
        && taken.any(|element| matches!(element, Element::Node(_) | Element::Knet { .. }))
}

/// How far apart the same finding can begin on two nodes and still be one problem. Slow sources
/// widen it.
fn counterpart_window_ms(finding: &Finding) -> u64 {
    let evidence = finding.evidence.iter();
    let interval_s = evidence.map(|seen| seen.family.read_every_s()).max();
    SAME_TIME_MS.saturating_add(interval_s.unwrap_or(0).saturating_mul(1_000))
}
