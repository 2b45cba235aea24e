//! Selects the *lead* of each incident group (a cause and its effects): the incident that the alert
//! message is mainly about.
//!
//! Any member that is not caused by planned maintenance can trigger the message, so a mild cause
//! never hides a worse effect.

use std::collections::{BTreeMap, BTreeSet};

use super::Silence;
use super::due::lasts;
use super::policy::Route;
use crate::incident::{Incident, IncidentGroup, Incidents, Number};
use judge::finding::Finding;
use judge::rule::{RuleInput, Urgency};

/// The incident that a receiver's message about one incident group is mainly about.
pub(super) struct Lead<'a> {
    pub(super) incident: &'a Incident,
    pub(super) route: &'a Route,
    /// The root cause of the group. `None` if `incident` is itself the root cause.
    pub(super) cause: Option<&'a Incident>,
    /// The number of effects in the group.
    pub(super) effects: usize,
    /// The group's unsilenced incidents with `Urgency::AtOnce`. Can include `incident`.
    pub(super) alarms: Vec<&'a Incident>,
}

#[derive(Default)]
pub(super) struct Leads<'a> {
    pub(super) by_number: BTreeMap<Number, Lead<'a>>,
    /// Maps each open incident that is not a lead to the incident that represents it in messages:
    /// its group's lead, or else its root cause.
    pub(super) represented_by: BTreeMap<Number, Number>,
}

/// Selects the main incident of each group for one receiver, given its routes and the silences.
pub(super) struct LeadSelector<'a> {
    pub(super) routes: &'a [&'a Route],
    /// The silences in force.
    pub(super) silences: Vec<&'a Silence>,
    /// The incidents that the receiver was alerted about, in message threads that are still open.
    pub(super) in_threads: BTreeSet<Number>,
    pub(super) incidents: &'a Incidents,
    pub(super) findings: &'a [Finding],
    /// The name and the id of the cluster.
    pub(super) cluster: [&'a str; 2],
    pub(super) unix_ms: i64,
}

impl<'a> LeadSelector<'a> {
    pub(super) fn select(&self, groups: &[IncidentGroup<'a>]) -> Leads<'a> {
        let mut leads = Leads::default();
        let found: BTreeSet<_> = self.findings.iter().map(Finding::key).collect();
        // An incident stays open for a while after its problem has disappeared. It must not trigger
        // an alert during that time.
        let is_there = |one: &Incident| {
            one.rule.input == RuleInput::LateEvents || found.contains(&(one.rule, &one.subject))
        };
        for group in groups {
            let lead = self.lead(group, is_there);
            let number = lead
                .as_ref()
                .map_or(group.cause, |lead| lead.incident)
                .number;
            let others = group.members().chain(group.planned.iter().copied());
            let others = others.filter(|other| other.number != number);
            leads
                .represented_by
                .extend(others.map(|other| (other.number, number)));
            leads.by_number.extend(lead.map(|lead| (number, lead)));
        }
        leads
    }

    fn lead(
        &self,
        group: &IncidentGroup<'a>,
        is_there: impl Fn(&Incident) -> bool,
    ) -> Option<Lead<'a>> {
        let cause = group.cause;
        let audible: Vec<&Incident> = group
            .members()
            .filter(|one| !self.is_silenced(one, cause))
            .collect();
        let is_due = |one: &Incident| {
            self.in_threads.contains(&one.number)
                || (is_there(one) && lasts(one, self.incidents, self.unix_ms))
        };
        let routed = || {
            audible
                .iter()
                .copied()
                .filter(|one| self.route(one).is_some())
        };
        if !routed().any(is_due) {
            return None;
        }
        // If a message is sent anyway, it can be about a cause that is too recent to trigger one.
        let is_named_cause = |one: &Incident| {
            one.number == cause.number && is_there(one) && one.rule.urgency > Urgency::WeakPoint
        };
        let incident = group.worst_of(routed().filter(|one| is_due(one) || is_named_cause(one)))?;
        let is_alarm = |one: &&Incident| one.rule.urgency == Urgency::AtOnce;
        Some(Lead {
            incident,
            route: self.route(incident)?,
            cause: (incident.number != cause.number).then_some(cause),
            effects: group.effects.len() + group.planned.len(),
            alarms: audible.iter().copied().filter(is_alarm).collect(),
        })
    }

    /// Whether a silence matches `incident` or its `cause`. Silencing the cause does not silence
    /// effects that are more severe than it or have `Urgency::AtOnce`.
    fn is_silenced(&self, incident: &Incident, cause: &Incident) -> bool {
        let fits = |one: &Incident| self.silences.iter().any(|silence| silence.fits(one));
        let is_minor = incident.rule.urgency < Urgency::AtOnce
            && incident.said.severity <= cause.said.severity;
        fits(incident) || (is_minor && fits(cause))
    }

    fn route(&self, incident: &Incident) -> Option<&'a Route> {
        let mut routes = self.routes.iter().copied();
        routes.find(|route| route.fits(incident, self.cluster, self.unix_ms))
    }
}
