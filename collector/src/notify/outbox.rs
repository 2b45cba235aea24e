//! The pending messages of one receiver: those of all clusters, taken from the keepers' views, and
//! those about the collector itself.
//!
//! Nothing here needs to survive a restart: a message is pending until the ledger records its
//! delivery.
//!
//! A delivered or abandoned message is remembered until its result is on *disk*. While the ledger
//! is slow, a view can run ahead of the disk and fall back after a partial write. Relying on the
//! view alone would send a message twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerts::alert::{Alerts, Message, MessageId, MessageKind, PendingMessage};
use alerts::problem::Number;
use facts::name::identity::ClusterId;
use judge::finding::Severity;

use crate::cluster::keeper::view::ClusterView;

/// The cluster that a message is about, or `None` for a fault of the collector itself.
pub(super) type Origin = Option<ClusterId>;

/// Identifies a message. The time is included because ids are reused after a lost decision.
type MessageKey = (Origin, MessageId, i64);

/// The next message to one receiver.
#[derive(Debug, Clone)]
pub(crate) struct NextMessage {
    pub(crate) cluster: Origin,
    /// The pending message whose key is used.
    pub(crate) alert: Arc<PendingMessage>,
    /// Older pending messages of the thread that this one stands for.
    pub(super) replaced: Vec<Arc<PendingMessage>>,
    /// The newest content that was decided for the thread.
    pub(super) message: Message,
    /// Whether the end of the problem is pending too.
    pub(super) is_over: bool,
    /// How often the thread has become worse.
    pub(super) worsenings: u32,
    /// The receipt of the thread's first message.
    pub(crate) first: Option<String>,
    pub(crate) is_recorded: bool,
}

/// One receiver's outbox.
#[derive(Debug)]
pub(crate) struct Outbox {
    receiver: String,
    /// The alerts about the collector itself.
    own: Arc<Alerts>,
    /// Messages that were delivered or abandoned, but that the ledger still lists as pending.
    settled: BTreeSet<MessageKey>,
    /// Receipts that the ledger does not show yet.
    receipts: BTreeMap<(Origin, Number), String>,
    /// Threads whose next message keeps failing.
    demoted: BTreeMap<(Origin, Number), Demotion>,
    /// The last turn that [`Self::demote`] assigned.
    last_turn: u64,
    /// Whether the next attempt goes by turn first, and by priority second.
    goes_by_turn: bool,
}

#[derive(Debug, Default)]
struct Demotion {
    /// The position in the retry order; lower goes first. Threads that are not demoted have 0.
    turn: u64,
    /// Whether the thread already got its normal position back once. If it fails again while others
    /// get through, its message is at fault.
    was_restored: bool,
}

/// The priority of a thread, highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// A pending message announces a critical problem that is still open.
    Critical,
    /// Any other message about a critical problem, such as its end.
    CriticalUpdate,
    Normal,
}

impl Priority {
    /// The priority of a thread after one more pending message.
    fn including(self, message: &Message) -> Self {
        match (message.kind, message.severity) {
            (kind, _) if kind.is_end() && self == Self::Critical => Self::CriticalUpdate,
            (_, Severity::Info | Severity::Warning) => self,
            (kind, _) if kind.is_end() => self.min(Self::CriticalUpdate),
            (MessageKind::Changed | MessageKind::Located, _) => self.min(Self::CriticalUpdate),
            _ => Self::Critical,
        }
    }
}

/// The place of a thread in the outbox. The lowest one goes first.
type SortKey = (u64, Priority, u64);

/// The alerts of one origin.
#[derive(Clone, Copy)]
struct Queue<'a> {
    cluster: Option<&'a ClusterId>,
    alerts: &'a Alerts,
    on_disk: &'a Alerts,
    is_recorded: bool,
    is_sending: bool,
}

impl Queue<'_> {
    fn key(&self, alert: &PendingMessage) -> MessageKey {
        (self.cluster.cloned(), alert.id, alert.message.at_unix_ms)
    }
}

/// Returns the alert queue of each cluster, and then that of the collector itself.
fn queues<'a>(own: &'a Alerts, views: &'a [Arc<ClusterView>]) -> impl Iterator<Item = Queue<'a>> {
    let own = Queue {
        cluster: None,
        alerts: own,
        on_disk: own,
        is_recorded: true,
        is_sending: true,
    };
    let clusters = views.iter().map(|view| Queue {
        cluster: Some(&view.cluster),
        alerts: &view.alerts,
        on_disk: &view.alerts_kept,
        is_recorded: view.are_alerts_kept,
        is_sending: view.sends_alerts(),
    });
    clusters.chain([own])
}

impl Outbox {
    pub(crate) fn new(receiver: &str) -> Self {
        Self {
            receiver: receiver.to_owned(),
            own: Arc::default(),
            settled: BTreeSet::new(),
            receipts: BTreeMap::new(),
            demoted: BTreeMap::new(),
            last_turn: 0,
            goes_by_turn: false,
        }
    }

    pub(super) fn set_own_alerts(&mut self, own: Arc<Alerts>) {
        self.own = own;
    }

    /// Returns the first pending message of the thread with the highest priority. Among equals,
    /// the oldest goes first, and demoted threads come last.
    pub(crate) fn next(&mut self, views: &[Arc<ClusterView>]) -> Option<NextMessage> {
        self.forget_recorded(views);
        let (_, queue, alert) = self
            .next_per_origin(views)
            .min_by_key(|(sort_key, _, alert)| (*sort_key, alert.message.at_unix_ms))?;
        Some(self.merge_thread(queue, alert))
    }

    /// Merges the first pending message of a thread with those that follow it, up to an end.
    ///
    /// The result has the key of the newest one that notifies. An earlier attempt may have arrived
    /// unconfirmed, and a receiver that drops repeated keys must not drop the worse news.
    fn merge_thread(&self, queue: Queue<'_>, oldest: &Arc<PendingMessage>) -> NextMessage {
        let (mut alert, mut replaced) = (Arc::clone(oldest), Vec::new());
        let (mut content, mut kind) = (&oldest.message, oldest.message.kind);
        let mut is_over = false;
        for later in self.unsent(queue) {
            if oldest.message.kind.is_end() {
                break;
            }
            if later.head != oldest.head || later.id <= oldest.id {
                continue;
            }

            let later_kind = later.message.kind;
            if later_kind.is_end() {
                is_over = later_kind != MessageKind::Joined;
                break;
            }
            content = &later.message;
            if later_kind != MessageKind::Changed {
                replaced.push(std::mem::replace(&mut alert, Arc::clone(later)));
            }
            if kind == MessageKind::More && later_kind == MessageKind::Worse {
                kind = later_kind;
            }
        }

        let thread = queue.alerts.thread(&self.receiver, alert.head);
        let receipt = thread
            .and_then(|thread| thread.receipt.as_ref())
            .or_else(|| self.receipts.get(&(queue.cluster.cloned(), alert.head)));
        NextMessage {
            cluster: queue.cluster.cloned(),
            alert,
            replaced,
            message: Message {
                kind,
                ..content.clone()
            },
            is_over,
            worsenings: thread.map_or(0, |thread| thread.worsenings),
            first: receipt.filter(|_| kind != MessageKind::Opened).cloned(),
            is_recorded: queue.is_recorded,
        }
    }

    /// Returns the clusters that the next `count` messages can belong to.
    pub(super) fn next_clusters(
        &self,
        views: &[Arc<ClusterView>],
        count: usize,
    ) -> BTreeSet<ClusterId> {
        let mut heads = Vec::from_iter(self.next_per_origin(views));
        heads.sort_by_key(|(sort_key, _, alert)| (*sort_key, alert.message.at_unix_ms));
        heads
            .iter()
            .take(count)
            .filter_map(|(_, queue, _)| queue.cluster.cloned())
            .collect()
    }

    /// The queue's pending messages for this receiver, without those that were just delivered or
    /// abandoned.
    fn unsent<'a>(&'a self, queue: Queue<'a>) -> impl Iterator<Item = &'a Arc<PendingMessage>> {
        let pending = queue.alerts.pending_for(&self.receiver);
        pending.filter(move |alert| queue.is_sending && !self.settled.contains(&queue.key(alert)))
    }

    /// The next message of each origin. Within one, the order of decisions counts, not their time.
    fn next_per_origin<'a>(
        &'a self,
        views: &'a [Arc<ClusterView>],
    ) -> impl Iterator<Item = (SortKey, Queue<'a>, &'a Arc<PendingMessage>)> {
        queues(&self.own, views).filter_map(move |queue| self.next_in_queue(queue))
    }

    /// Returns the first pending message of the queue's most urgent thread.
    fn next_in_queue<'a>(
        &'a self,
        queue: Queue<'a>,
    ) -> Option<(SortKey, Queue<'a>, &'a Arc<PendingMessage>)> {
        let mut threads = BTreeMap::new();
        for alert in self.unsent(queue) {
            let thread = threads.entry(alert.head);
            let (priority, _) = thread.or_insert((Priority::Normal, alert));
            *priority = priority.including(&alert.message);
        }

        threads
            .into_values()
            .map(|(priority, alert)| (self.sort_key(queue, alert, priority), queue, alert))
            .min_by_key(|(sort_key, _, alert)| (*sort_key, alert.id))
    }

    /// Returns the position of the message's thread in the sending order; the lowest goes first.
    fn sort_key(&self, queue: Queue<'_>, alert: &PendingMessage, priority: Priority) -> SortKey {
        let demotion = self.demoted.get(&(queue.cluster.cloned(), alert.head));
        let turn = demotion.map_or(0, |demotion| demotion.turn);
        (if self.goes_by_turn { turn } else { 0 }, priority, turn)
    }

    /// Returns the clusters that the outbox has state for. [`Self::next`] needs their views.
    pub(super) fn tracked_clusters(&self) -> impl Iterator<Item = &ClusterId> {
        let settled = self.settled.iter().map(|(cluster, ..)| cluster);
        let threads = self.receipts.keys().chain(self.demoted.keys());
        settled.chain(threads.map(|(cluster, _)| cluster)).flatten()
    }

    /// Returns the pending messages that are obsolete and need not be sent.
    pub(super) fn superseded(
        &self,
        views: &[Arc<ClusterView>],
    ) -> Vec<(Origin, Arc<PendingMessage>)> {
        let mut all = Vec::new();
        for queue in queues(&self.own, views).filter(|queue| queue.is_sending) {
            for alert in queue.alerts.superseded(&self.receiver) {
                if !self.settled.contains(&queue.key(alert)) {
                    all.push((queue.cluster.cloned(), Arc::clone(alert)));
                }
            }
        }
        all
    }

    /// Marks a message as delivered or abandoned, so that it is not sent again before the ledger
    /// records that.
    pub(crate) fn settle<'a>(
        &mut self,
        cluster: impl Into<Option<&'a ClusterId>>,
        alert: &PendingMessage,
        receipt: Option<&str>,
    ) {
        let cluster = cluster.into().cloned();
        let key = (cluster.clone(), alert.id, alert.message.at_unix_ms);
        self.settled.insert(key);
        let thread = (cluster, alert.head);
        self.demoted.remove(&thread);
        if let Some(receipt) = receipt {
            self.receipts
                .entry(thread)
                .or_insert_with(|| receipt.to_owned());
        }
    }

    /// Moves the thread of a message behind all others of its priority. It is not delayed while nothing else is pending.
    pub(super) fn demote(&mut self, failed: &NextMessage) {
        self.last_turn += 1;
        let thread = (failed.cluster.clone(), failed.alert.head);
        self.demoted.entry(thread).or_default().turn = self.last_turn;
    }

    /// Lets every second attempt after a failure ignore priorities, so that a poisoned critical
    /// message does not block all warnings. Under a rate limit, priority alone decides.
    pub(super) fn alternate_order(&mut self, is_rate_limited: bool) {
        self.goes_by_turn = !self.goes_by_turn && !is_rate_limited;
    }

    pub(super) fn was_demoted(&self, next: &NextMessage) -> bool {
        let thread = (next.cluster.clone(), next.alert.head);
        self.demoted.contains_key(&thread)
    }

    /// Restores the order of demoted threads after a delivery, because they may only have failed
    /// due to an outage. Each thread gets this chance once.
    pub(super) fn restore_order(&mut self) {
        self.goes_by_turn = false;
        for demotion in self.demoted.values_mut() {
            if !std::mem::replace(&mut demotion.was_restored, true) {
                demotion.turn = 0;
            }
        }
    }

    /// Drops the state that the ledger has recorded by now.
    fn forget_recorded(&mut self, views: &[Arc<ClusterView>]) {
        let queues = queues(&self.own, views).map(|queue| (queue.cluster, queue));
        let queues: BTreeMap<_, _> = queues.collect();
        let receiver = &self.receiver;

        self.settled.retain(|(cluster, id, at)| {
            queues.get(&cluster.as_ref()).is_some_and(|queue| {
                let is_to_come = *id >= queue.on_disk.next_message();
                is_to_come || queue.on_disk.is_pending(*id, *at, receiver)
            })
        });

        self.demoted.retain(|(cluster, _), _| {
            let queue = queues.get(&cluster.as_ref());
            queue.is_some_and(|queue| queue.alerts.pending_for(receiver).next().is_some())
        });

        self.receipts.retain(|(cluster, head), _| {
            let Some(queue) = queues.get(&cluster.as_ref()) else {
                return false;
            };
            match queue.on_disk.thread(receiver, *head) {
                Some(thread) => thread.receipt.is_none(),
                None => queue.alerts.thread(receiver, *head).is_some(),
            }
        });
    }
}
