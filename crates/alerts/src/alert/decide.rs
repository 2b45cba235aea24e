//! Decides which alert messages to create, by comparing what each receiver should know with what it
//! was already sent.

use std::collections::BTreeSet;

use super::due::too_old;
use super::planner::{AlertInput, Update, updates};
use super::policy::Policy;
use super::progress::progress;
use super::weekly::weekly;
use super::{AlertStep, AlertTransition, Alerts, Owed};
use crate::incident::FaultId;

/// Returns the next changes to the alert state. Applying them can make more changes due, so call
/// this until it returns none.
pub fn decide(alerts: &Alerts, policy: &Policy, input: &AlertInput<'_>) -> Vec<AlertTransition> {
    let muted = alerts.muted_faults(input.incidents, input.findings, input.unix_ms);
    decide_without(&muted, alerts, policy, input)
}

/// Like [`decide`], but the caller says which faults are muted.
pub fn decide_without(
    muted: &BTreeSet<FaultId>,
    alerts: &Alerts,
    policy: &Policy,
    input: &AlertInput<'_>,
) -> Vec<AlertTransition> {
    if alerts.needs_clock(input.unix_ms) {
        let (at_unix_ms, step) = (input.unix_ms, AlertStep::ClockRead);
        return vec![AlertTransition { at_unix_ms, step }];
    }
    let mut steps = Vec::new();
    let mut pending: Vec<Owed> = Vec::new();
    let groups = input.incidents.groups(input.findings);
    for (receiver, routes) in policy.by_receiver() {
        for word in updates(
            alerts,
            receiver,
            &routes,
            input,
            &policy.page,
            &groups,
            muted,
        ) {
            add(&mut pending, receiver, word);
        }
    }
    match alerts.week {
        Some(_) => pending.extend(weekly(alerts, policy, input)),
        None if policy.weekly.is_some() => steps.push(AlertStep::WeekBegins),
        None => {}
    }
    pending.extend(progress(alerts, policy, input));
    steps.extend(too_old(alerts, input.incidents, input.unix_ms));
    let pending = pending.into_iter().zip(alerts.next_message()..);
    steps.extend(pending.map(|(pending, id)| AlertStep::Owed(Box::new(Owed { id, ..pending }))));
    let at_unix_ms = input.unix_ms;
    let transition = |step| AlertTransition { at_unix_ms, step };
    steps.into_iter().map(transition).collect()
}

/// Adds `word` to the pending messages. Identical updates for several receivers become one message.
fn add(pending: &mut Vec<Owed>, receiver: &str, word: Update) {
    let is_same = |other: &&mut Owed| {
        (other.head, &other.members, &other.group) == (word.head, &word.members, &word.group)
            && other.ends_quietly == word.ends_quietly
            && other.message == word.message
    };
    match pending.iter_mut().find(is_same) {
        Some(same) => drop(same.to.insert(receiver.to_owned())),
        None => pending.push(Owed {
            id: 0,
            to: BTreeSet::from([receiver.to_owned()]),
            head: word.head,
            members: word.members,
            group: word.group,
            ends_quietly: word.ends_quietly,
            message: word.message,
        }),
    }
}
