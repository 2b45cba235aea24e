//! Starts and stops the delivery workers, one per receiver.
//!
//! A configuration reload replaces all workers. The new workers take over the messages that are not
//! confirmed as delivered.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::alert::Policy;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::Transport;
use super::health::DeliveryHealth;
use super::heartbeat::{Heartbeat, HeartbeatConditions};
use super::outbox::Outbox;
use super::receivers::OpenReceiver;
use super::worker::Worker;
use crate::clusters::keepers::Keepers;
use crate::keeper::handle::ClustersWithPendingAlerts;

use crate::grpc::receivers::Receivers;

/// The receivers and the policy.
#[derive(Debug)]
pub(crate) struct DeliveryConfig {
    pub(crate) receivers: Vec<OpenReceiver>,
    pub(crate) policy: Policy,
    pub(crate) heartbeat: Option<Heartbeat>,
}

#[derive(Debug)]
pub(crate) struct DeliveryService {
    pub(crate) keepers: Arc<Keepers>,
    pub(crate) transport: Transport,
    pub(crate) health: Arc<DeliveryHealth>,
    /// Whether the ledger can be written.
    pub(crate) can_write: watch::Receiver<bool>,
}

impl DeliveryService {
    /// Returns a function that reports the current health of all receivers.
    pub(crate) fn receivers(&self) -> Receivers {
        let health = Arc::clone(&self.health);
        Arc::new(move || health.all())
    }

    /// Delivers alerts using the latest configuration from `orders`. When the channel closes,
    /// finishes the messages in flight and returns.
    pub(crate) async fn run(self, mut orders: mpsc::Receiver<DeliveryConfig>) {
        let awaits = self.keepers.alert_news();
        let mut outboxes = BTreeMap::new();
        let mut next = orders.recv().await;
        while let Some(given) = next {
            let workers = self.begin(given, &mut outboxes, &awaits).await;
            next = orders.recv().await;
            // Stop all old workers before starting new ones, so that no message is sent twice at
            // once.
            outboxes = workers.end().await;
        }
    }

    async fn begin(
        &self,
        orders: DeliveryConfig,
        outboxes: &mut BTreeMap<String, Outbox>,
        news: &watch::Receiver<ClustersWithPendingAlerts>,
    ) -> WorkerSet {
        self.keepers.alert_by(Arc::new(orders.policy)).await;
        let names = orders.receivers.iter();
        self.health
            .are(names.map(|receiver| (receiver.name.as_str(), receiver.kind)));
        let (stop, stops) = watch::channel(false);
        let mut workers = JoinSet::new();
        for receiver in orders.receivers {
            let name = receiver.name.clone();
            let outbox = outboxes.remove(&name);
            let outbox = outbox.unwrap_or_else(|| Outbox::new(&name));
            let worker = Worker {
                receiver,
                keepers: Arc::clone(&self.keepers),
                transport: self.transport.clone(),
                health: Arc::clone(&self.health),
                news: news.clone(),
                stops: stops.clone(),
            };
            workers.spawn(async move { (name, worker.run(outbox).await) });
        }
        let mut heart = JoinSet::new();
        if let Some(heartbeat) = orders.heartbeat {
            heart.spawn(self.body().beat(heartbeat));
        }
        WorkerSet {
            stop,
            workers,
            heart,
        }
    }

    fn body(&self) -> HeartbeatConditions {
        HeartbeatConditions {
            keepers: Arc::clone(&self.keepers),
            transport: self.transport.clone(),
            health: Arc::clone(&self.health),
            can_write: self.can_write.clone(),
        }
    }
}

/// The workers and the heartbeat task of one configuration.
struct WorkerSet {
    stop: watch::Sender<bool>,
    workers: JoinSet<(String, Outbox)>,
    heart: JoinSet<()>,
}

impl WorkerSet {
    /// Waits for the messages in flight and returns the outboxes. The next workers need them to
    /// avoid resending messages whose delivery is not on disk yet.
    async fn end(mut self) -> BTreeMap<String, Outbox> {
        self.heart.abort_all();
        self.stop.send_replace(true);
        let mut outboxes = BTreeMap::new();
        while let Some(ended) = self.workers.join_next().await {
            match ended {
                Ok((name, outbox)) => drop(outboxes.insert(name, outbox)),
                Err(error) => tracing::error!("alert worker crashed: {error}"),
            }
        }
        outboxes
    }
}
