//! Decides which alert messages to create, by comparing what each receiver should know with what it
//! was already sent.

use std::collections::BTreeSet;

use super::planner::{AlertInput, plan_updates};
use super::policy::Policy;
use super::progress::due_rollout_message;
use super::unsent::give_up_overdue;
use super::weekly::due_weekly_message;
use super::{AlertStep, AlertTransition, Alerts, PendingMessage};
use crate::problem::RecordId;

/// Returns the next changes to the alert state. Applying them can make more changes due, so call
/// this until it returns none.
pub fn decide(alerts: &Alerts, policy: &Policy, input: &AlertInput<'_>) -> Vec<AlertTransition> {
    let muted = alerts.muted_records(input.problems, input.findings, input.unix_ms);
    decide_with_muted(&muted, alerts, policy, input)
}

/// Like [`decide`], but the caller says which findings are muted.
pub fn decide_with_muted(
    muted: &BTreeSet<RecordId>,
    alerts: &Alerts,
    policy: &Policy,
    input: &AlertInput<'_>,
) -> Vec<AlertTransition> {
    if alerts.must_record_time(input.unix_ms) {
        let (at_unix_ms, step) = (input.unix_ms, AlertStep::ClockRead);
        return vec![AlertTransition { at_unix_ms, step }];
    }

    let mut steps = Vec::new();
    let mut messages = problem_messages(muted, alerts, policy, input);
    if alerts.week.is_some() {
        messages.extend(due_weekly_message(alerts, policy, input));
    } else if policy.weekly.is_some() {
        steps.push(AlertStep::WeekBegins);
    }
    messages.extend(due_rollout_message(alerts, policy, input));

    steps.extend(give_up_overdue(alerts, input.problems, input.unix_ms));
    for (message, id) in messages.into_iter().zip(alerts.next_message()..) {
        steps.push(AlertStep::Pending(Box::new(PendingMessage {
            id,
            ..message
        })));
    }

    let at_unix_ms = input.unix_ms;
    steps
        .into_iter()
        .map(|step| AlertTransition { at_unix_ms, step })
        .collect()
}

/// Returns the new messages about problems, for all receivers. They have no ids yet.
fn problem_messages(
    muted: &BTreeSet<RecordId>,
    alerts: &Alerts,
    policy: &Policy,
    input: &AlertInput<'_>,
) -> Vec<PendingMessage> {
    let groups = input.problems.groups(input.findings);
    let page = &policy.page;

    let mut messages = Vec::new();
    for (receiver, routes) in policy.routes_by_receiver() {
        for update in plan_updates(alerts, receiver, &routes, input, page, &groups, muted) {
            add_update(&mut messages, receiver, update);
        }
    }
    messages
}

/// Adds `update` to the messages. Identical updates for several receivers become one message.
fn add_update(messages: &mut Vec<PendingMessage>, receiver: &str, mut update: PendingMessage) {
    for queued in messages.iter_mut() {
        if queued.head == update.head
            && queued.members == update.members
            && queued.ends_quietly == update.ends_quietly
            && queued.message == update.message
        {
            queued.to.insert(receiver.to_owned());
            return;
        }
    }

    update.to.insert(receiver.to_owned());
    messages.push(update);
}
