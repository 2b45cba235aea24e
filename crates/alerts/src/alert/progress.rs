//! The messages about a rollout. They form one thread, and go to the receivers of the weekly message.

use std::collections::BTreeSet;

use super::message::{Message, MessageKind, printable, quorum_line};
use super::{AlertInput, Alerts, Owed, Policy};
use crate::incident::{FaultId, is_recent};
use health::element::Element;
use judge::finding::Severity;

/// A rollout's thread has its id above this one, which no fault reaches.
const FIRST_THREAD: FaultId = 1 << 60;
/// Older news is not sent to a receiver that was added since.
const NEWS_MS: i64 = 3_600_000;

/// Returns the latest news of the rollout, for the receivers that lack it.
pub(super) fn progress(alerts: &Alerts, policy: &Policy, input: &AlertInput<'_>) -> Option<Owed> {
    let rollout = input.rollout?;
    let news = rollout.news.as_ref();
    let news = news.filter(|it| is_recent(it.at_unix_ms, NEWS_MS, input.unix_ms))?;
    let (head, text) = (
        FIRST_THREAD.saturating_add(rollout.number),
        printable(&news.text),
    );
    let mut to = policy.weekly_receivers([input.cluster_name, input.cluster_id]);
    to.retain(|receiver| {
        alerts
            .thread(receiver, head)
            .is_none_or(|it| it.last.text != text)
    });
    if to.is_empty() {
        return None;
    }
    let message = Message {
        kind: MessageKind::Progress,
        cluster: input.cluster_name.to_owned(),
        cluster_id: input.cluster_id.to_owned(),
        incident: 0,
        fault: 0,
        severity: Severity::Info,
        rule: "rollout".to_owned(),
        subject: Element::Cluster.to_string(),
        text,
        began_unix_ms: rollout.began_unix_ms,
        at_unix_ms: input.unix_ms,
        quorum: quorum_line(input.votes),
        evidence: Vec::new(),
        explains: 0,
        alarms: BTreeSet::new(),
        cause: None,
        others: Vec::new(),
        remedy: Vec::new(),
        link: match policy.page.as_str() {
            "" => String::new(),
            page => format!("{page}/maintenance?cluster={}", input.cluster_id),
        },
    };
    Some(Owed {
        id: 0,
        to,
        head,
        members: BTreeSet::new(),
        group: String::new(),
        ends_quietly: true,
        message,
    })
}
