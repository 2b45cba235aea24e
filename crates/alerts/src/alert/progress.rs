//! The messages about a rollout. They form one thread, and go to the receivers of the weekly message.

use super::message::{Message, MessageKind, sanitize_line, sanitize_news};
use super::{AlertInput, Alerts, PendingMessage, Policy};
use crate::problem::{RecordId, is_recent};

/// A rollout's thread has its id above this one, which no finding reaches.
const FIRST_THREAD: RecordId = 1 << 60;
/// Older news is not sent to a receiver that was added since.
const NEWS_MS: i64 = 3_600_000;

/// Returns the latest news of the rollout, for the receivers that lack it.
pub(super) fn due_rollout_message(
    alerts: &Alerts,
    policy: &Policy,
    input: &AlertInput<'_>,
) -> Option<PendingMessage> {
    let rollout = input.rollout?;
    let news = rollout.news.as_ref()?;
    if !is_recent(news.at_unix_ms, NEWS_MS, input.unix_ms) {
        return None;
    }

    let head = FIRST_THREAD.saturating_add(rollout.number);
    let progress = sanitize_news(&news.progress);
    let mut to = policy.weekly_receivers([input.cluster_name, input.cluster_id]);
    to.retain(|receiver| {
        let thread = alerts.thread(receiver, head);
        thread.is_none_or(|thread| thread.last.news != progress)
    });
    if to.is_empty() {
        return None;
    }

    let mut message = Message::about_cluster(MessageKind::Progress, "rollout", progress, input);
    if let Some(obstacle) = &news.obstacle {
        let lines = [
            obstacle.title(),
            obstacle.cause_line(),
            obstacle.step_line(),
        ];
        let lines = lines.iter().filter(|line| !line.is_empty());
        message.others = lines.map(|line| sanitize_line(line)).collect();
    }
    message.began_unix_ms = rollout.began_unix_ms;
    if !policy.page.is_empty() {
        message.link = format!("{}/maintenance?cluster={}", policy.page, input.cluster_id);
    }
    Some(PendingMessage::without_records(to, head, message))
}
