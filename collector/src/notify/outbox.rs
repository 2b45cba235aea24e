//! The pending messages of one receiver across all clusters, taken from the keepers' views.
//!
//! Nothing here needs to survive a restart: a message is pending until the ledger records its
//! delivery.
//!
//! A settled message is remembered until its result is on *disk*. While the ledger is slow, a view
//! can run ahead of the disk and fall back after a partial write. Relying on the view alone would
//! send a message twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::identity::ClusterId;
use model::alert::{Alerts, MessageId, MessageKind, Owed};
use model::incident::Number;

use crate::keeper::view::ClusterView;

/// Identifies a message. The time is included because ids are reused after a lost decision.
type Key = (ClusterId, MessageId, i64);

/// The next message to one receiver.
#[derive(Debug, Clone)]
pub(crate) struct NextMessage {
    pub(crate) cluster: ClusterId,
    pub(crate) alert: Arc<Owed>,
    /// The receipt of the thread's first message.
    pub(crate) first: Option<String>,
    pub(crate) is_recorded: bool,
}

/// One receiver's outbox.
#[derive(Debug)]
pub(crate) struct Outbox {
    receiver: String,
    /// Messages that were delivered or abandoned, but that the ledger still lists as pending.
    settled: BTreeSet<Key>,
    /// Receipts that the ledger does not show yet.
    receipts: BTreeMap<(ClusterId, Number), String>,
    /// Threads whose next message keeps failing.
    demoted: BTreeMap<(ClusterId, Number), Demotion>,
    /// The last turn that [`Self::demote`] assigned.
    last_turn: u64,
}

#[derive(Debug, Default)]
struct Demotion {
    /// Threads with a lower turn go first. Those that are not demoted have turn 0.
    turn: u64,
    /// The thread got its place back once. If it fails again although others get through, its message is poisoned.
    was_restored: bool,
}

impl Outbox {
    pub(crate) fn new(receiver: &str) -> Self {
        Self {
            receiver: receiver.to_owned(),
            settled: BTreeSet::new(),
            receipts: BTreeMap::new(),
            demoted: BTreeMap::new(),
            last_turn: 0,
        }
    }

    /// Returns the oldest pending message of any cluster. Within a cluster, messages keep the order
    /// of their decisions. Demoted threads come last.
    pub(crate) fn next(&mut self, views: &[Arc<ClusterView>]) -> Option<NextMessage> {
        self.forget(views);
        let (view, alert) = self
            .heads(views)
            .min_by_key(|(view, alert)| (self.turn(view, alert), alert.message.at_unix_ms))?;
        Some(NextMessage {
            cluster: view.cluster.clone(),
            alert: Arc::clone(alert),
            first: self.first(view, alert.head, alert.message.kind),
            is_recorded: view.are_alerts_kept,
        })
    }

    /// Returns the clusters that the next `count` messages can belong to.
    pub(super) fn next_clusters(
        &self,
        views: &[Arc<ClusterView>],
        count: usize,
    ) -> BTreeSet<ClusterId> {
        let mut heads = Vec::from_iter(self.heads(views));
        heads.sort_by_key(|(view, alert)| (self.turn(view, alert), alert.message.at_unix_ms));
        heads
            .iter()
            .take(count)
            .map(|(view, _)| view.cluster.clone())
            .collect()
    }

    /// The next message of each cluster.
    fn heads<'a>(
        &'a self,
        views: &'a [Arc<ClusterView>],
    ) -> impl Iterator<Item = (&'a ClusterView, &'a Arc<Owed>)> {
        views
            .iter()
            .filter(|view| view.sends_alerts())
            .filter_map(|view| {
                let pending = || {
                    let alert = view.alerts.owed_to(&self.receiver);
                    alert.filter(|alert| !self.settled.contains(&key(view, alert)))
                };
                let next = pending()
                    .find(|alert| self.turn(view, alert) == 0)
                    .or_else(|| pending().min_by_key(|alert| self.turn(view, alert)))?;
                Some((&**view, next))
            })
    }

    fn turn(&self, view: &ClusterView, alert: &Owed) -> u64 {
        let demotion = self.demoted.get(&(view.cluster.clone(), alert.head));
        demotion.map_or(0, |demotion| demotion.turn)
    }

    /// Returns the clusters that the outbox has state for. [`Self::next`] needs their views.
    pub(super) fn clusters(&self) -> impl Iterator<Item = &ClusterId> {
        let settled = self.settled.iter().map(|(cluster, ..)| cluster);
        let threads = self.receipts.keys().chain(self.demoted.keys());
        settled.chain(threads.map(|(cluster, _)| cluster))
    }

    /// Returns the pending messages that are obsolete and need not be sent.
    pub(super) fn overtaken(&self, views: &[Arc<ClusterView>]) -> Vec<(ClusterId, Arc<Owed>)> {
        let of_view = |view: &Arc<ClusterView>| {
            let overtaken = view.alerts.overtaken(&self.receiver);
            let new = overtaken.filter(|alert| !self.settled.contains(&key(view, alert)));
            new.map(|alert| (view.cluster.clone(), Arc::clone(alert)))
                .collect::<Vec<_>>()
        };
        let decided = views.iter().filter(|view| view.sends_alerts());
        decided.flat_map(of_view).collect()
    }

    pub(crate) fn settle(&mut self, cluster: &ClusterId, alert: &Owed, receipt: Option<&str>) {
        let key = (cluster.clone(), alert.id, alert.message.at_unix_ms);
        self.settled.insert(key);
        self.demoted.remove(&(cluster.clone(), alert.head));
        if let Some(receipt) = receipt {
            let thread = (cluster.clone(), alert.head);
            self.receipts
                .entry(thread)
                .or_insert_with(|| receipt.to_owned());
        }
    }

    /// Moves the thread of a message behind all others. It is not delayed while nothing else is pending.
    pub(super) fn demote(&mut self, failed: &NextMessage) {
        self.last_turn += 1;
        let thread = (failed.cluster.clone(), failed.alert.head);
        self.demoted.entry(thread).or_default().turn = self.last_turn;
    }

    pub(super) fn was_demoted(&self, next: &NextMessage) -> bool {
        let thread = (next.cluster.clone(), next.alert.head);
        self.demoted.contains_key(&thread)
    }

    /// Restores the order of demoted threads after a delivery, because they may only have failed
    /// due to an outage. Each thread gets this chance once.
    pub(super) fn restore_order(&mut self) {
        for demotion in self.demoted.values_mut() {
            if !std::mem::replace(&mut demotion.was_restored, true) {
                demotion.turn = 0;
            }
        }
    }

    fn first(&self, view: &ClusterView, head: Number, kind: MessageKind) -> Option<String> {
        if kind == MessageKind::Opened {
            return None;
        }
        let kept = view.alerts.thread(&self.receiver, head);
        let kept = kept.and_then(|thread| thread.receipt.clone());
        kept.or_else(|| self.receipts.get(&(view.cluster.clone(), head)).cloned())
    }

    /// Drops the state that the ledger has recorded by now.
    fn forget(&mut self, views: &[Arc<ClusterView>]) {
        let views: BTreeMap<&ClusterId, &ClusterView> =
            views.iter().map(|view| (&view.cluster, &**view)).collect();
        let receiver = &self.receiver;
        self.settled.retain(|(cluster, id, at)| {
            views.get(cluster).is_some_and(|view| {
                let is_to_come = *id >= view.alerts_kept.next_message();
                is_to_come || view.alerts_kept.owes(*id, *at, receiver)
            })
        });
        self.demoted.retain(|(cluster, _), _| {
            let view = views.get(cluster);
            view.is_some_and(|view| view.alerts.owed_to(receiver).next().is_some())
        });
        self.receipts.retain(|(cluster, head), _| {
            let thread = |alerts: &Alerts| {
                let thread = alerts.thread(receiver, *head);
                thread.map(|thread| thread.receipt.is_some())
            };
            views.get(cluster).is_some_and(|view| {
                let is_on_disk = thread(&view.alerts_kept);
                is_on_disk == Some(false)
                    || (is_on_disk.is_none() && thread(&view.alerts).is_some())
            })
        });
    }
}

fn key(view: &ClusterView, alert: &Owed) -> Key {
    (view.cluster.clone(), alert.id, alert.message.at_unix_ms)
}
