//! Selects the *lead* of each finding group (a cause and its effects): the finding that an alert about
//! the group is mainly about.
//!
//! Any member that is not caused by planned maintenance can trigger the message, so a mild cause
//! never hides a worse effect.
//!
//! A route that a VPN has captured is only a warning, but it can cost a node its quorum. The
//! message must then lead with the quorum (scenario `warning-costs-quorum`).

use std::collections::BTreeSet;

use super::AlertInput;
use super::policy::Route;
use crate::problem::wait::has_outlasted_delay;
use crate::problem::{FindingRecord, Number, RecordGroup, RecordId};
use judge::rule::Urgency;

/// The finding that a receiver's message about one finding group is mainly about.
pub(super) struct Lead<'a> {
    pub(super) record: &'a FindingRecord,
    pub(super) route: &'a Route,
    /// The root cause of the group. `None` if `record` is itself the root cause.
    pub(super) cause: Option<&'a FindingRecord>,
    /// The group's unmuted findings with `Urgency::AtOnce`. Can include `record`.
    pub(super) alarms: Vec<&'a FindingRecord>,
    /// The start of the newest other effect that hurts guests and has outlasted its delay.
    pub(super) harm_since_unix_ms: Option<i64>,
}

/// Selects the lead of each group for one receiver, given its routes and the mutes.
pub(super) struct LeadSelector<'a> {
    pub(super) routes: &'a [&'a Route],
    pub(super) muted: &'a BTreeSet<RecordId>,
    /// The findings that the receiver was alerted about, in message threads that are still open.
    pub(super) in_threads: BTreeSet<RecordId>,
    pub(super) input: &'a AlertInput<'a>,
}

impl<'a> LeadSelector<'a> {
    pub(super) fn select(&self, groups: &[RecordGroup<'a>]) -> Vec<Lead<'a>> {
        groups
            .iter()
            .filter_map(|group| self.lead_of(group))
            .collect()
    }

    /// Returns the problems whose cluster-wide findings are all muted or match no route.
    pub(super) fn suppressed_cluster_wide(&self) -> BTreeSet<Number> {
        let (mut all, mut routed) = (BTreeSet::new(), BTreeSet::new());
        for record in self.input.problems.open() {
            if !record.is_cluster_wide() {
                continue;
            }
            all.insert(record.assignment.problem);

            if self.route_for(record).is_some() && !self.muted.contains(&record.id) {
                routed.insert(record.assignment.problem);
            }
        }
        all.difference(&routed).copied().collect()
    }

    /// Returns the group's worst finding that is unmuted, routed and due, or `None` if no finding needs
    /// a message.
    fn lead_of(&self, group: &RecordGroup<'a>) -> Option<Lead<'a>> {
        let cause = group.cause;
        let mut unmuted = Vec::from_iter(group.members());
        unmuted.retain(|record| !self.muted.contains(&record.id));

        let mut due = unmuted.clone();
        due.retain(|record| self.route_for(record).is_some() && self.is_due(record));
        if due.is_empty() {
            return None;
        }

        // If a message is sent anyway, it can be about a cause that is too recent to trigger one.
        if unmuted.iter().any(|record| record.id == cause.id)
            && self.route_for(cause).is_some()
            && self.is_still_found(cause)
            && cause.rule.urgency > Urgency::WeakPoint
        {
            due.push(cause);
        }

        let record = group.worst_of(due.into_iter())?;
        unmuted
            .retain(|other| other.rule.urgency == Urgency::AtOnce && self.is_news(other, record));
        Some(Lead {
            record,
            route: self.route_for(record)?,
            cause: (record.id != cause.id).then_some(cause),
            alarms: unmuted,
            harm_since_unix_ms: self.newest_harm_unix_ms(group, record),
        })
    }

    /// Whether a finding adds to what the lead says. An effect does not if it is milder, or if it only
    /// confirms the harm to the lead's guests. What befalls the cluster itself is more than that harm.
    fn is_news(&self, record: &FindingRecord, lead: &FindingRecord) -> bool {
        if record.id == lead.id || record.assignment.under.is_none() {
            return true;
        }
        if record.details.severity < lead.details.severity {
            return false;
        }

        let hurt = &record.news(self.input.findings).hurt;
        let told = &lead.news(self.input.findings).hurt;
        record.can_follow_from_lost_nodes()
            || hurt.is_empty()
            || hurt.iter().any(|guest| !told.contains(guest))
    }

    fn newest_harm_unix_ms(&self, group: &RecordGroup<'a>, lead: &FindingRecord) -> Option<i64> {
        let mut newest: Option<i64> = None;
        for effect in &group.effects {
            let hurts_guests = !effect.news(self.input.findings).hurt.is_empty();
            if effect.id != lead.id && hurts_guests && self.is_due(effect) {
                newest = newest.max(Some(effect.since_unix_ms()));
            }
        }
        newest
    }

    /// Whether the finding already has a message thread, or has lasted long enough to start one.
    fn is_due(&self, record: &FindingRecord) -> bool {
        let found = record.finding(self.input.findings);
        self.in_threads.contains(&record.id)
            || (has_outlasted_delay(record, found, self.input.unix_ms)
                && self.is_still_found(record))
    }

    /// Whether a rule still finds the finding. It stays open for a while after its problem has
    /// disappeared, and must not trigger an alert then. A cable that is out for 5 s opens a
    /// problem, and sends nothing (scenario `guest-cut-off-briefly`).
    fn is_still_found(&self, record: &FindingRecord) -> bool {
        record.is_history() || record.finding(self.input.findings).is_some()
    }

    fn route_for(&self, record: &FindingRecord) -> Option<&'a Route> {
        let cluster = [self.input.cluster_name, self.input.cluster_id];
        let mut routes = self.routes.iter().copied();
        routes.find(|route| route.matches(record, cluster, self.input.unix_ms))
    }
}
