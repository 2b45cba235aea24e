//! What one receiver is owed, in all clusters, as the keepers' views show it. Nothing is kept here that must outlive the
//! collector: what is not said to have arrived is owed.
//!
//! What was settled is remembered until the *disk* shows it. While the ledger is slow a view shows more than is on the disk, and
//! less again when part of it has come there: by the view alone a message would go out twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::identity::ClusterId;
use model::alert::{Alerts, MessageId, MessageKind, Owed};
use model::incident::Number;

use crate::keeper::view::ClusterView;

/// Which message: ids are given again where a decision was lost, moments are not.
type Key = (ClusterId, MessageId, i64);

/// The next message to one receiver.
#[derive(Debug, Clone)]
pub(crate) struct NextMessage {
    pub(crate) cluster: ClusterId,
    pub(crate) owed: Arc<Owed>,
    /// Of the thread's first message.
    pub(crate) first: Option<String>,
    pub(crate) is_recorded: bool,
}

/// One receiver's outbox.
#[derive(Debug)]
pub(crate) struct Outbox {
    receiver: String,
    /// Arrived or given up, and the ledger does not show it yet.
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

    /// The oldest message that is owed, whichever cluster it is of; within a cluster in the order in which they were decided.
    /// Demoted threads come last.
    pub(crate) fn next(&mut self, views: &[Arc<ClusterView>]) -> Option<NextMessage> {
        self.forget(views);
        let (view, owed) = self
            .heads(views)
            .min_by_key(|(view, owed)| (self.turn(view, owed), owed.message.at_unix_ms))?;
        Some(NextMessage {
            cluster: view.cluster.clone(),
            owed: Arc::clone(owed),
            first: self.first(view, owed.head, owed.message.kind),
            is_recorded: view.are_alerts_kept,
        })
    }

    /// The clusters that the next `count` messages can be of.
    pub(super) fn next_clusters(
        &self,
        views: &[Arc<ClusterView>],
        count: usize,
    ) -> BTreeSet<ClusterId> {
        let mut heads = Vec::from_iter(self.heads(views));
        heads.sort_by_key(|(view, owed)| (self.turn(view, owed), owed.message.at_unix_ms));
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
                    let owed = view.alerts.owed_to(&self.receiver);
                    owed.filter(|owed| !self.settled.contains(&key(view, owed)))
                };
                let next = pending()
                    .find(|owed| self.turn(view, owed) == 0)
                    .or_else(|| pending().min_by_key(|owed| self.turn(view, owed)))?;
                Some((&**view, next))
            })
    }

    fn turn(&self, view: &ClusterView, owed: &Owed) -> u64 {
        let demotion = self.demoted.get(&(view.cluster.clone(), owed.head));
        demotion.map_or(0, |demotion| demotion.turn)
    }

    /// Those of which it remembers something. [`Self::next`] needs their views.
    pub(super) fn clusters(&self) -> impl Iterator<Item = &ClusterId> {
        let settled = self.settled.iter().map(|(cluster, ..)| cluster);
        let threads = self.receipts.keys().chain(self.demoted.keys());
        settled.chain(threads.map(|(cluster, _)| cluster))
    }

    /// Those that need not be said any more.
    pub(super) fn overtaken(&self, views: &[Arc<ClusterView>]) -> Vec<(ClusterId, Arc<Owed>)> {
        let of_view = |view: &Arc<ClusterView>| {
            let overtaken = view.alerts.overtaken(&self.receiver);
            let new = overtaken.filter(|owed| !self.settled.contains(&key(view, owed)));
            new.map(|owed| (view.cluster.clone(), Arc::clone(owed)))
                .collect::<Vec<_>>()
        };
        let decided = views.iter().filter(|view| view.sends_alerts());
        decided.flat_map(of_view).collect()
    }

    pub(crate) fn settle(&mut self, cluster: &ClusterId, owed: &Owed, receipt: Option<&str>) {
        let key = (cluster.clone(), owed.id, owed.message.at_unix_ms);
        self.settled.insert(key);
        self.demoted.remove(&(cluster.clone(), owed.head));
        if let Some(receipt) = receipt {
            let thread = (cluster.clone(), owed.head);
            self.receipts
                .entry(thread)
                .or_insert_with(|| receipt.to_owned());
        }
    }

    /// Moves the thread of a message behind all others. It is not delayed while nothing else is pending.
    pub(super) fn demote(&mut self, failed: &NextMessage) {
        self.last_turn += 1;
        let thread = (failed.cluster.clone(), failed.owed.head);
        self.demoted.entry(thread).or_default().turn = self.last_turn;
    }

    pub(super) fn was_demoted(&self, next: &NextMessage) -> bool {
        let thread = (next.cluster.clone(), next.owed.head);
        self.demoted.contains_key(&thread)
    }

    /// Gives demoted threads their place back after a delivery, because an outage may be all that they suffered from. Each gets this
    /// chance once.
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

    /// What the ledger shows by now.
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

fn key(view: &ClusterView, owed: &Owed) -> Key {
    (view.cluster.clone(), owed.id, owed.message.at_unix_ms)
}
