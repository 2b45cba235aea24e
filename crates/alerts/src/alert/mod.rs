//! Alerts about problems: one thread per problem, never lost and never repeated.
//!
//! [`Alerts`] holds the pending messages, each receiver's message threads and the mutes. Only
//! [`AlertTransition`]s change it, and it is stored as [`AlertRecord`]s.
//! [`decide()`] computes the next transitions from the problems and the operator's [`Policy`]. It
//! is stateless and compares what each receiver should know with what it was sent. A route whose
//! hours begin, a mute that ends and a new receiver therefore need no special case.

mod clock;
mod compose;
mod decide;
mod delayed;
mod deliveries;
mod lead;
mod message;
mod mute;
mod planner;
mod policy;
mod progress;
mod record;
#[cfg(test)]
mod tests;
mod unsent;
mod weekly;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::problem::{Number, RETURN_MS, RecordId};
use health::state::{Harm, HurtGuest};
use judge::finding::Severity;
use weekly::Week;

pub use clock::CLOCK_TOLERANCE_MS;
pub use decide::{decide, decide_with_muted};
pub use deliveries::AlertDelivery;
pub use health::words::format_duration;
pub use message::{Alarm, Message, MessageKind, MessageLine, cut};
pub use mute::{Mute, MuteRefusal, MuteRequest, NewMute};
pub use planner::AlertInput;
pub use policy::{Policy, Route, Times};
pub use record::AlertRecord;

/// The limit of pending messages per receiver. More are created once some have been delivered.
/// Critical messages have the same limit of their own, so that warnings cannot keep them out.
pub const MAX_PENDING: usize = 1_000;
/// The limit of alarms that a thread remembers.
const MAX_ALARMS: usize = 500;
/// How long an ended message thread is kept. It exceeds both the time in which a problem can
/// reopen and the delay of its final message.
const FORGOTTEN_AFTER_MS: i64 = 2 * RETURN_MS;
/// The age at which an undelivered message is dropped as too old to be useful.
pub const GIVEN_UP_AFTER_MS: i64 = 7 * 86_400_000;

/// A message's sequence number within its cluster.
pub type MessageId = u64;

/// One timestamped change to the alert state. Times are the collector's wall clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertTransition {
    pub at_unix_ms: i64,
    pub step: AlertStep,
}

impl AlertTransition {
    /// The id of the affected message, or 0 if the step is not about a message.
    pub fn message(&self) -> MessageId {
        match &self.step {
            AlertStep::Pending(pending) => pending.id,
            AlertStep::Delivered { id, .. }
            | AlertStep::GivenUp { id, .. }
            | AlertStep::Overtaken { id, .. } => *id,
            AlertStep::Muted(_)
            | AlertStep::Unmuted(_)
            | AlertStep::ClockRead
            | AlertStep::WeekBegins => 0,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlertStep {
    /// A new message is pending.
    Pending(Box<PendingMessage>),
    /// The message was delivered. `receipt` is the receiver's own id for it.
    Delivered {
        id: MessageId,
        receiver: String,
        receipt: Option<String>,
    },
    /// The message will never be delivered.
    GivenUp {
        id: MessageId,
        receiver: String,
        why: String,
    },
    /// The message is dropped because a newer one about the same cause is pending for the same
    /// receiver.
    Overtaken { id: MessageId, receiver: String },
    /// Begins a mute, which replaces earlier ones of the same problem.
    Muted(Box<Mute>),
    /// Ends the mutes with these numbers early.
    Unmuted(BTreeSet<Number>),
    /// Starts the period that the cluster's first weekly summary covers.
    WeekBegins,
    /// Only records the time, so that a clock that is set back can be recognized.
    ClockRead,
}

/// A pending message and its receivers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingMessage {
    pub id: MessageId,
    pub to: BTreeSet<String>,
    /// The finding that started the message thread. It identifies the thread.
    pub head: RecordId,
    /// The leading findings of all that the thread covers.
    pub members: BTreeSet<RecordId>,
    /// Whether the thread ends without a notification.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_quietly: bool,
    pub message: Message,
}

/// The state of a message thread: the messages about one problem that one receiver got.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Thread {
    pub members: BTreeSet<RecordId>,
    /// The members at the last notification. Edits have added the others.
    pub notified: BTreeSet<RecordId>,
    /// The newest alarms that were listed since the thread last opened.
    pub alarms: BTreeSet<Alarm>,
    /// The guests that notifications have named since the thread last opened.
    pub hurt: BTreeSet<(u32, Harm)>,
    pub ends_quietly: bool,
    /// The highest severity sent since the thread last opened.
    pub severity: Severity,
    /// The last message.
    pub last: Arc<Message>,
    /// The time of the last notification. Editing a message notifies nobody.
    pub notified_unix_ms: i64,
    pub is_over: bool,
    /// Whether it has had its message about a cause that was found later.
    #[serde(default)]
    pub is_located: bool,
    /// The number of `Worse` messages.
    pub worsenings: u32,
    /// The receipt of the thread's first message.
    pub receipt: Option<String>,
}

/// All pending and sent alerts of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Alerts {
    last_message: MessageId,
    pending: BTreeMap<MessageId, Arc<PendingMessage>>,
    threads: BTreeMap<(String, RecordId), Thread>,
    deliveries: BTreeMap<RecordId, Vec<AlertDelivery>>,
    mutes: BTreeMap<Number, Mute>,
    /// The alerts since the last weekly summary. `None` if the summary has never been enabled.
    week: Option<Week>,
    /// The time of the last transition.
    clock_unix_ms: i64,
    /// The total number of messages given up.
    pub given_up: u64,
}

impl Thread {
    /// Whether a notification said that the guest suffers at least this much.
    fn has_told_of(&self, hurt: &HurtGuest) -> bool {
        // The worst harm sorts first.
        let as_bad = self.hurt.range(..=(hurt.guest.id, hurt.harm)).next_back();
        as_bad.is_some_and(|(id, _)| *id == hurt.guest.id)
    }
}

impl PendingMessage {
    /// Creates a message that is about no problem. It gets its id later.
    fn without_records(to: BTreeSet<String>, head: RecordId, message: Message) -> Self {
        Self {
            id: 0,
            to,
            head,
            members: BTreeSet::new(),
            ends_quietly: true,
            message,
        }
    }

    /// The idempotency key of this message for one receiver. It is stable across retries and
    /// collector restarts. It includes the time, because message ids are reused after the database
    /// is restored from a backup.
    pub fn key(&self, receiver: &str) -> String {
        let at = self.message.at_unix_ms;
        format!("{}-{at}-{}-{receiver}", self.thread(), self.id)
    }

    /// The id shared by all messages of the thread.
    pub fn thread(&self) -> String {
        thread(&self.message.cluster_id, self.head)
    }
}

/// Builds the globally unique id of a thread.
pub fn thread(cluster_id: &str, head: RecordId) -> String {
    let letters = cluster_id.chars().filter(char::is_ascii_alphanumeric);
    format!("{}-{head}", letters.collect::<String>())
}

impl Alerts {
    /// Creates an empty set whose message ids start after `last_message`.
    pub fn after(last_message: MessageId) -> Self {
        Self {
            last_message,
            ..Self::default()
        }
    }

    pub fn next_message(&self) -> MessageId {
        self.last_message.saturating_add(1)
    }

    /// The messages that are pending for at least one receiver, oldest first.
    pub fn pending(&self) -> impl Iterator<Item = &Arc<PendingMessage>> {
        self.pending.values()
    }

    /// Whether the message with this id and timestamp is still pending for `receiver`.
    pub fn is_pending(&self, id: MessageId, at_unix_ms: i64, receiver: &str) -> bool {
        self.pending.get(&id).is_some_and(|pending| {
            pending.message.at_unix_ms == at_unix_ms && pending.to.contains(receiver)
        })
    }

    /// The messages to send to `receiver`, in order. Omits changes and reminders that a newer
    /// message in their thread supersedes; see [`Self::superseded`].
    pub fn pending_for(&self, receiver: &str) -> impl Iterator<Item = &Arc<PendingMessage>> {
        self.pending()
            .filter(move |pending| pending.to.contains(receiver))
            .filter(move |pending| !self.is_superseded(pending, receiver))
    }

    /// The pending messages for `receiver` that a newer one supersedes.
    pub fn superseded(&self, receiver: &str) -> impl Iterator<Item = &Arc<PendingMessage>> {
        self.pending()
            .filter(move |pending| pending.to.contains(receiver))
            .filter(move |pending| self.is_superseded(pending, receiver))
    }

    /// Whether this is an edit or a reminder, and a newer message of its thread is pending too.
    fn is_superseded(&self, pending: &PendingMessage, receiver: &str) -> bool {
        let kind = pending.message.kind;
        if !matches!(kind, MessageKind::Changed | MessageKind::Reminder) {
            return false;
        }

        self.pending
            .range(pending.id.saturating_add(1)..)
            .any(|(_, later)| later.head == pending.head && later.to.contains(receiver))
    }

    /// Returns the receiver's message thread that was started by the finding `head`.
    pub fn thread(&self, receiver: &str, head: RecordId) -> Option<&Thread> {
        self.threads.get(&(receiver.to_owned(), head))
    }

    /// Returns a receiver's message threads, each with the finding that started it.
    pub fn threads_of<'a>(
        &'a self,
        receiver: &'a str,
    ) -> impl Iterator<Item = (RecordId, &'a Thread)> {
        let first = (receiver.to_owned(), RecordId::MIN);
        let last = (receiver.to_owned(), RecordId::MAX);
        self.threads
            .range(first..=last)
            .map(|((_, head), thread)| (*head, thread))
    }

    /// Applies one transition. An invalid one, such as for an unknown message, changes nothing.
    pub fn apply(&mut self, transition: &AlertTransition) {
        let at = transition.at_unix_ms;
        self.record_time(at);

        match &transition.step {
            AlertStep::Pending(pending) => self.add_pending(pending, at),
            AlertStep::Delivered {
                id,
                receiver,
                receipt,
            } => self.mark_delivered(*id, receiver, receipt.as_ref(), at),
            AlertStep::GivenUp { id, receiver, why } => self.give_up(*id, receiver, why, at),
            AlertStep::Overtaken { id, receiver } => {
                self.remove_pending(*id, receiver);
            }
            AlertStep::Muted(mute) => {
                self.mutes.retain(|_, old| !old.is_replaced_by(mute));
                self.mutes.insert(mute.problem, Mute::clone(mute));
            }
            AlertStep::Unmuted(numbers) => self.mutes.retain(|number, _| !numbers.contains(number)),
            AlertStep::WeekBegins => self.begin_week(at),
            AlertStep::ClockRead => {}
        }
    }

    /// Queues a new message, and updates its receivers' threads and the weekly summary.
    fn add_pending(&mut self, pending: &PendingMessage, at: i64) {
        self.last_message = self.last_message.max(pending.id);
        self.pending.insert(pending.id, Arc::new(pending.clone()));
        if pending.message.kind == MessageKind::Weekly {
            self.begin_week(at);
            return;
        }

        let message = Arc::new(pending.message.clone());
        for receiver in &pending.to {
            self.update_thread(receiver, pending, &message, at);
        }

        if message.kind == MessageKind::Progress {
            // The thread of a rollout lasts until the next rollout begins.
            self.threads.retain(|(_, head), thread| {
                *head == pending.head || thread.last.kind != MessageKind::Progress
            });
            return;
        }

        if let Some(week) = &mut self.week {
            week.heads.insert(pending.head);
            week.alerted.extend(&pending.members);
        }
        self.forget_ended_threads(at);
    }

    /// Drops the threads that ended so long ago that their problems cannot come back.
    fn forget_ended_threads(&mut self, at: i64) {
        let heads = self.pending.values().map(|pending| pending.head);
        let undelivered = LazyCell::new(|| heads.collect::<BTreeSet<_>>());

        self.threads.retain(|(_, head), thread| {
            !thread.is_over
                || at < thread.last.at_unix_ms.saturating_add(FORGOTTEN_AFTER_MS)
                || undelivered.contains(head)
        });
    }

    /// Starts the period of the next weekly summary. Problems in open threads count as already
    /// reported.
    fn begin_week(&mut self, at: i64) {
        let open = self.threads.values().filter(|thread| !thread.is_over);
        self.week = Some(Week {
            since_unix_ms: at,
            heads: BTreeSet::new(),
            alerted: open.flat_map(|thread| thread.members.clone()).collect(),
        });
    }

    /// Makes `message` the last one of the receiver's thread, and creates the thread if it is new.
    fn update_thread(
        &mut self,
        receiver: &str,
        pending: &PendingMessage,
        message: &Arc<Message>,
        at: i64,
    ) {
        let key = (receiver.to_owned(), pending.head);
        let hurt = message.news.hurt.iter();
        let mut thread = Thread {
            members: pending.members.clone(),
            notified: pending.members.clone(),
            alarms: message.alarms.clone(),
            hurt: hurt.map(|hurt| (hurt.guest.id, hurt.harm)).collect(),
            ends_quietly: pending.ends_quietly,
            severity: message.severity,
            last: Arc::clone(message),
            notified_unix_ms: at,
            is_over: message.kind.is_end(),
            is_located: message.kind == MessageKind::Located,
            worsenings: (message.kind == MessageKind::Worse).into(),
            receipt: None,
        };

        if let Some(before) = self.threads.remove(&key) {
            thread.receipt = before.receipt;
            thread.worsenings = thread.worsenings.saturating_add(before.worsenings);
            if !matches!(message.kind, MessageKind::Opened | MessageKind::Again) {
                thread.severity = thread.severity.max(before.severity);
                thread.is_located |= before.is_located;
                thread.alarms.extend(before.alarms);
                thread.hurt.extend(&before.hurt);
            }
            if matches!(
                message.kind,
                MessageKind::Changed | MessageKind::Located | MessageKind::Joined
            ) {
                thread.notified_unix_ms = before.notified_unix_ms;
                thread.notified = before.notified;
                thread.hurt = before.hurt;
            }
        }

        while thread.alarms.len() > MAX_ALARMS {
            thread.alarms.pop_first();
        }
        self.threads.insert(key, thread);
    }

    /// Records a delivery. The receipt of a thread's first message is kept for later edits and
    /// replies.
    fn mark_delivered(&mut self, id: MessageId, receiver: &str, receipt: Option<&String>, at: i64) {
        let Some(pending) = self.remove_pending(id, receiver) else {
            return;
        };
        self.record_delivery(&pending, receiver, at, None);

        let is_first = pending.message.kind == MessageKind::Opened;
        if let Some(thread) = self.threads.get_mut(&(receiver.to_owned(), pending.head))
            && (is_first || thread.receipt.is_none())
        {
            thread.receipt = receipt.cloned();
        }
    }

    fn give_up(&mut self, id: MessageId, receiver: &str, why: &str, at: i64) {
        if let Some(pending) = self.remove_pending(id, receiver) {
            self.record_delivery(&pending, receiver, at, Some(why));
            self.given_up = self.given_up.saturating_add(1);
        }
    }

    /// Removes `receiver` from a pending message. Returns the message if it was pending there.
    fn remove_pending(&mut self, id: MessageId, receiver: &str) -> Option<Arc<PendingMessage>> {
        let pending = self.pending.get_mut(&id)?;
        if !Arc::make_mut(pending).to.remove(receiver) {
            return None;
        }

        let pending = Arc::clone(pending);
        if pending.to.is_empty() {
            self.pending.remove(&id);
        }
        Some(pending)
    }
}
