//! Decides which incident a fault is part of.
//!
//! An effect is in the incident of its cause. A fault without a cause joins a cluster-wide critical
//! incident, or one that is the same problem. Only otherwise does it get the next number.

use std::collections::BTreeSet;

use super::cause::CauseFinder;
use super::past::FindingPast;
use super::{Fault, FaultId, Incidents, Number, Place, Role, is_acute, is_cluster_wide, is_recent};
use health::element::Element;
use judge::finding::{Finding, Severity};

/// An incident that began this recently can be the first sign of a cause, or of a cluster-wide fault.
const FIRST_SIGN_MS: i64 = 300_000;
/// The same finding on two nodes is one problem if it begins within this time, plus the interval at
/// which its facts are read.
const SAME_TIME_MS: u64 = 60_000;
/// Replaces `SAME_TIME_MS` for the loss of a node, and for the ports of one node.
const SAME_MOMENT_MS: u64 = 10_000;

pub(super) struct Placer<'a> {
    pub(super) incidents: &'a Incidents,
    pub(super) finder: &'a CauseFinder<'a>,
    pub(super) past: &'a FindingPast,
    /// The faults that have been absent for long enough to close. Some stay open because they flap.
    pub(super) long_absent: &'a BTreeSet<FaultId>,
    pub(super) now_unix_ms: i64,
}

impl Placer<'_> {
    /// Places a finding that opens a fault. `earlier` is its recently closed fault.
    pub(super) fn place_new(&self, finding: &Finding, earlier: Option<&Fault>) -> Place {
        let cause = self
            .finder
            .current_or_past_cause(finding, self.incidents, self.past)
            .and_then(|id| self.incidents.get(id));

        // The incident that takes the fault in, as an effect or as a bystander.
        let host = match cause {
            Some(cause) => Some(cause.place.incident),
            // The cause of a cluster-wide fault is no bystander, and keeps the incident after it.
            None => self
                .cluster_wide_incident_for(finding, self.now_unix_ms)
                .filter(|number| self.incident_explained_by(finding) != Some(*number)),
        };
        let own_place = earlier
            .filter(|fault| !fault.is_attached())
            .map(|fault| fault.place);

        let place = match (host, own_place) {
            (Some(host), Some(own)) if host == own.incident => own,
            (Some(host), _) => Place::new(host, Role::Attached),
            (None, Some(own)) => own,
            (None, None) => self.join_or_open(self.incident_of_same_problem(finding)),
        };
        Place {
            under: cause.map(|cause| cause.id),
            ..place
        }
    }

    /// Returns where an open fault belongs now. One that is ending stays in its incident.
    pub(super) fn place_open(&self, fault: &Fault, is_ending: bool) -> Place {
        let root = self.incidents.root_of(fault);
        if root.id != fault.id {
            return fault.place_in(root.place.incident);
        }

        let found = fault.finding(self.finder.findings);
        let cluster_wide = found
            .and_then(|finding| self.cluster_wide_incident_for(finding, fault.since_unix_ms()));
        if let Some(cluster_wide) = cluster_wide {
            return fault.place_in(cluster_wide);
        }

        if !fault.is_attached() || is_ending || self.is_in_cluster_wide_incident(fault) {
            return fault.place;
        }

        // It has outlasted what it was attached to.
        if let Some(former) = fault.former {
            return former;
        }
        let last = self.past.last_finding(fault);
        let counterpart =
            last.and_then(|last| self.incident_of_counterpart(last, fault.since_unix_ms()));
        self.join_or_open(counterpart)
    }

    fn is_in_cluster_wide_incident(&self, fault: &Fault) -> bool {
        is_acute(fault.rule)
            && self
                .cluster_wide_fault()
                .is_some_and(|cluster_wide| cluster_wide.place.incident == fault.place.incident)
    }

    /// Returns a place in the given incident, or else in a new one.
    fn join_or_open(&self, incident: Option<Number>) -> Place {
        match incident {
            Some(number) => Place::new(number, Role::Peer),
            None => Place::first(self.incidents.last + 1),
        }
    }

    /// Returns an open incident that is the same problem as a new finding.
    fn incident_of_same_problem(&self, finding: &Finding) -> Option<Number> {
        self.incident_explained_by(finding)
            .or_else(|| self.incident_made_worse_by(finding))
            .or_else(|| self.incident_of_counterpart(finding, self.now_unix_ms))
            .or_else(|| self.incident_of_other_port(finding))
            .or_else(|| self.precursor_incident(finding))
    }

    /// Returns the oldest critical fault of the whole cluster.
    fn cluster_wide_fault(&self) -> Option<&Fault> {
        self.incidents.open().find(|fault| {
            fault.is_cluster_wide()
                && !self.long_absent.contains(&fault.id)
                && !self.incidents.root_of(fault).is_plan()
        })
    }

    /// Returns the cluster-wide incident that takes in a finding which began at this time.
    fn cluster_wide_incident_for(&self, finding: &Finding, since_unix_ms: i64) -> Option<Number> {
        if !is_acute(finding.rule) {
            return None;
        }

        let cluster_wide = self.cluster_wide_fault()?;
        let before_ms = match finding.severity {
            Severity::Critical => FIRST_SIGN_MS,
            Severity::Warning | Severity::Info => 0,
        };

        let earliest_ms = cluster_wide.since_unix_ms().saturating_sub(before_ms);
        (since_unix_ms >= earliest_ms).then_some(cluster_wide.place.incident)
    }

    /// The open faults that are problems by themselves.
    fn root_faults(&self) -> impl Iterator<Item = &Fault> {
        let open = self.incidents.open();
        open.filter(|fault| !fault.is_attached() && fault.place.under.is_none())
    }

    /// The root faults that began recently enough to be the first sign of a larger problem.
    fn recent_root_faults(&self) -> impl Iterator<Item = &Fault> {
        self.root_faults().filter(|fault| {
            is_acute(fault.rule)
                && is_recent(fault.since_unix_ms(), FIRST_SIGN_MS, self.now_unix_ms)
        })
    }

    /// Returns a recent incident that the finding explains completely.
    fn incident_explained_by(&self, finding: &Finding) -> Option<Number> {
        if !is_acute(finding.rule) || finding.effects.is_empty() {
            return None;
        }

        self.recent_root_faults()
            .map(|fault| fault.place.incident)
            .find(|number| self.explains_all_roots(finding, *number))
    }

    /// Whether the finding is the cause of every root fault of the incident.
    fn explains_all_roots(&self, finding: &Finding, incident: Number) -> bool {
        let (finder, incidents) = (self.finder, self.incidents);
        self.root_faults()
            .filter(|fault| fault.place.incident == incident)
            .all(|fault| finder.explains(finding, fault, incidents, self.past))
    }

    /// Returns the incident of a milder fault that this one replaces, as when a degraded bond loses
    /// its last port.
    fn incident_made_worse_by(&self, finding: &Finding) -> Option<Number> {
        // A node or a cluster can have unrelated faults.
        if !is_acute(finding.rule) || matches!(finding.subject, Element::Cluster | Element::Node(_))
        {
            return None;
        }

        let milder = self.root_faults().find(|fault| {
            is_acute(fault.rule)
                && fault.subject == finding.subject
                && fault.said.severity < finding.severity
                && fault.finding(self.finder.findings).is_none()
        });
        milder.map(|fault| fault.place.incident)
    }

    /// Returns an incident in which another node got the same finding at about this time.
    fn incident_of_counterpart(&self, finding: &Finding, since_unix_ms: i64) -> Option<Number> {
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

        for fault in self.root_faults() {
            if fault.since_unix_ms().abs_diff(since_unix_ms) > window_ms {
                continue;
            }

            let mut other = fault.finding(self.finder.findings);
            if other.is_none() && !is_loss {
                other = self.past.last_finding(fault);
            }
            if other.is_some_and(|other| other.is_same_fault(finding)) {
                return Some(fault.place.incident);
            }
        }
        None
    }

    /// Returns a critical incident in which another port of the node has just got the same finding, as
    /// when their cables are swapped or their card fails. The harm at this port can take longer to show.
    fn incident_of_other_port(&self, finding: &Finding) -> Option<Number> {
        let Element::Iface(node, _) = &finding.subject else {
            return None;
        };

        for fault in self.recent_root_faults() {
            let is_alike = fault.rule == finding.rule && fault.said.severity == Severity::Critical;
            let is_on_node = matches!(&fault.subject, Element::Iface(other, _) if other == node);
            let age_ms = fault.since_unix_ms().abs_diff(self.now_unix_ms);
            if is_alike && is_on_node && age_ms <= SAME_MOMENT_MS {
                return Some(fault.place.incident);
            }
        }
        None
    }

    /// Returns the critical incident with which a cluster-wide fault began.
    fn precursor_incident(&self, finding: &Finding) -> Option<Number> {
        if !is_cluster_wide(finding.rule, &finding.subject, finding.severity) {
            return None;
        }

        let sign = self.recent_root_faults().find(|fault| {
            fault.said.severity == Severity::Critical && !self.long_absent.contains(&fault.id)
        });
        sign.map(|fault| fault.place.incident)
    }
}

impl Fault {
    /// Returns the place of this fault if it must be in the given incident.
    pub(super) fn place_in(&self, incident: Number) -> Place {
        let role = match self.former {
            _ if self.place.incident == incident => self.place.role,
            Some(former) if former.incident == incident => former.role,
            _ => Role::Attached,
        };
        Place {
            incident,
            role,
            ..self.place
        }
    }
}

/// Whether the finding is critical and takes out a node or a corosync link.
fn is_node_loss(finding: &Finding) -> bool {
    let mut taken = finding.effects.iter();
    finding.severity == Severity::Critical
        && taken.any(|element| matches!(element, Element::Node(_) | Element::Knet { .. }))
}

/// How far apart the same finding can begin on two nodes and still be one incident. Slow sources
/// widen it.
fn counterpart_window_ms(finding: &Finding) -> u64 {
    let evidence = finding.evidence.iter();
    let interval_s = evidence.map(|seen| seen.family.read_every_s()).max();
    SAME_TIME_MS.saturating_add(interval_s.unwrap_or(0).saturating_mul(1_000))
}
