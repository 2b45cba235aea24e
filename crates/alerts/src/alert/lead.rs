//! Selects the *lead* of each fault group (a cause and its effects): the fault that an alert about
//! the group is mainly about.
//!
//! Any member that is not caused by planned maintenance can trigger the message, so a mild cause
//! never hides a worse effect.

use std::collections::BTreeSet;

use super::policy::Route;
use crate::incident::wait::has_outlasted_delay;
use crate::incident::{Fault, FaultGroup, FaultId, Incidents, Number};
use judge::finding::Finding;
use judge::rule::Urgency;

/// The fault that a receiver's message about one fault group is mainly about.
pub(super) struct Lead<'a> {
    pub(super) fault: &'a Fault,
    pub(super) route: &'a Route,
    /// The root cause of the group. `None` if `fault` is itself the root cause.
    pub(super) cause: Option<&'a Fault>,
    /// The group's unmuted faults with `Urgency::AtOnce`. Can include `fault`.
    pub(super) alarms: Vec<&'a Fault>,
    /// The start of the newest other effect that hurts guests and has outlasted its delay.
    pub(super) harm_since_unix_ms: Option<i64>,
}

/// Selects the lead of each group for one receiver, given its routes and the mutes.
pub(super) struct LeadSelector<'a> {
    pub(super) routes: &'a [&'a Route],
    pub(super) muted: &'a BTreeSet<FaultId>,
    /// The faults that the receiver was alerted about, in message threads that are still open.
    pub(super) in_threads: BTreeSet<FaultId>,
    pub(super) incidents: &'a Incidents,
    pub(super) findings: &'a [Finding],
    /// The name and the id of the cluster.
    pub(super) cluster: [&'a str; 2],
    pub(super) unix_ms: i64,
}

impl<'a> LeadSelector<'a> {
    pub(super) fn select(&self, groups: &[FaultGroup<'a>]) -> Vec<Lead<'a>> {
        groups
            .iter()
            .filter_map(|group| self.lead_of(group))
            .collect()
    }

    /// Returns the incidents whose cluster-wide faults are all muted or match no route.
    pub(super) fn suppressed_cluster_wide(&self) -> BTreeSet<Number> {
        let (mut all, mut routed) = (BTreeSet::new(), BTreeSet::new());
        for fault in self.incidents.open() {
            if !fault.is_cluster_wide() {
                continue;
            }
            all.insert(fault.place.incident);

            if self.route_for(fault).is_some() && !self.muted.contains(&fault.id) {
                routed.insert(fault.place.incident);
            }
        }
        all.difference(&routed).copied().collect()
    }

    /// Returns the group's worst fault that is unmuted, routed and due, or `None` if no fault needs
    /// a message.
    fn lead_of(&self, group: &FaultGroup<'a>) -> Option<Lead<'a>> {
        let cause = group.cause;
        let mut unmuted = Vec::from_iter(group.members());
        unmuted.retain(|fault| !self.muted.contains(&fault.id));

        let mut due = unmuted.clone();
        due.retain(|fault| self.route_for(fault).is_some() && self.is_due(fault));
        if due.is_empty() {
            return None;
        }

        // If a message is sent anyway, it can be about a cause that is too recent to trigger one.
        if unmuted.iter().any(|fault| fault.id == cause.id)
            && self.route_for(cause).is_some()
            && self.is_still_found(cause)
            && cause.rule.urgency > Urgency::WeakPoint
        {
            due.push(cause);
        }

        let fault = group.worst_of(due.into_iter())?;
        unmuted.retain(|other| other.rule.urgency == Urgency::AtOnce && self.is_news(other, fault));
        Some(Lead {
            fault,
            route: self.route_for(fault)?,
            cause: (fault.id != cause.id).then_some(cause),
            alarms: unmuted,
            harm_since_unix_ms: self.newest_harm_unix_ms(group, fault),
        })
    }

    /// Whether a fault adds to what the lead says. An effect does not if it is milder, or if it only
    /// confirms the harm to the lead's guests. What befalls the cluster itself is more than that harm.
    fn is_news(&self, fault: &Fault, lead: &Fault) -> bool {
        if fault.id == lead.id || fault.place.under.is_none() {
            return true;
        }
        if fault.said.severity < lead.said.severity {
            return false;
        }

        let hurt = &fault.text(self.findings).hurt;
        let told = &lead.text(self.findings).hurt;
        fault.can_follow_from_lost_nodes()
            || hurt.is_empty()
            || hurt.iter().any(|guest| !told.contains(guest))
    }

    fn newest_harm_unix_ms(&self, group: &FaultGroup<'a>, lead: &Fault) -> Option<i64> {
        let mut newest: Option<i64> = None;
        for effect in &group.effects {
            let hurts_guests = !effect.text(self.findings).hurt.is_empty();
            if effect.id != lead.id && hurts_guests && self.is_due(effect) {
                newest = newest.max(Some(effect.since_unix_ms()));
            }
        }
        newest
    }

    /// Whether the fault already has a message thread, or has lasted long enough to start one.
    fn is_due(&self, fault: &Fault) -> bool {
        let found = fault.finding(self.findings);
        self.in_threads.contains(&fault.id)
            || (has_outlasted_delay(fault, found, self.unix_ms) && self.is_still_found(fault))
    }

    /// Whether a rule still finds the fault. It stays open for a while after its problem has
    /// disappeared, and must not trigger an alert then.
    fn is_still_found(&self, fault: &Fault) -> bool {
        fault.is_history() || fault.finding(self.findings).is_some()
    }

    fn route_for(&self, fault: &Fault) -> Option<&'a Route> {
        let mut routes = self.routes.iter().copied();
        routes.find(|route| route.matches(fault, self.cluster, self.unix_ms))
    }
}
