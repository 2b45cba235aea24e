//! Starts and stops the delivery workers, one per receiver.
//!
//! A configuration reload replaces all workers. The new workers take over the messages that are not
//! confirmed as delivered. Each receiver is opened on its own, so a broken one affects no other.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::Policy;
use facts::text::error_chain;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::health::DeliveryHealth;
use super::outbox::Outbox;
use super::own::heartbeat::Heartbeat;
use super::own::self_check::SelfCheck;
use super::receivers::OpenReceiver;
use super::worker::Worker;
use super::{ReceiverTables, Transport};
use crate::cluster::registry::keepers::Keepers;

use crate::api::receivers::Receivers;

/// The pause before a receiver is opened again. It is also the time after which one that is still
/// being opened counts as disabled.
const REOPEN_AFTER: Duration = Duration::from_secs(3);

/// The receivers and the policy.
#[derive(Debug)]
pub(crate) struct DeliveryConfig {
    pub(crate) receivers: ReceiverTables,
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
    pub(crate) has_reload_failed: watch::Receiver<bool>,
    /// From the start. A reload does not clear it, because it applies only some of the settings.
    pub(crate) has_ignored_settings: bool,
    /// The directory in which the collector's own problems are saved, if any.
    pub(crate) state_dir: Option<PathBuf>,
    pub(crate) collector_id: String,
    /// The name of this member. Empty for a single collector.
    pub(crate) member: String,
}

impl DeliveryService {
    /// Returns a function that reports the current health of all receivers.
    pub(crate) fn receivers(&self) -> Receivers {
        let health = Arc::clone(&self.health);
        Arc::new(move || health.all())
    }

    /// Delivers alerts using the latest configuration from `configs`. When the channel closes,
    /// finishes the messages in flight and returns.
    pub(crate) async fn run(self, mut configs: mpsc::Receiver<DeliveryConfig>) {
        let mut next = configs.recv().await;
        let Some(first) = &next else { return };
        let policy = watch::Sender::new(Arc::new(first.policy.clone()));
        let check = SelfCheck {
            keepers: Arc::clone(&self.keepers),
            health: Arc::clone(&self.health),
            can_write: self.can_write.clone(),
            has_reload_failed: self.has_reload_failed.clone(),
            has_ignored_settings: self.has_ignored_settings,
            policy: policy.subscribe(),
        };

        let delivering = async {
            let mut outboxes = BTreeMap::new();
            while let Some(config) = next {
                policy.send_replace(Arc::new(config.policy.clone()));
                let workers = self.start_workers(config, &mut outboxes, &check);
                next = configs.recv().await;
                // Stop all old workers before starting new ones, so that no message is sent twice at
                // once.
                outboxes = workers.stop().await;
            }
        };
        tokio::select! {
            () = delivering => {}
            () = check.clone().run(self.state_dir.as_deref(), &self.collector_id, &self.member) => {}
        }
    }

    /// Starts one supervised worker per receiver, with its previous outbox if it has one, and the
    /// heartbeat.
    fn start_workers(
        &self,
        config: DeliveryConfig,
        outboxes: &mut BTreeMap<String, Outbox>,
        check: &SelfCheck,
    ) -> WorkerSet {
        let tables = Arc::new(config.receivers);
        let rows = tables.named();
        self.health
            .set_receivers(rows.iter().map(|row| (row.name, row.kind)));

        let (stop, stops) = watch::channel(false);
        let mut workers = JoinSet::new();
        for row in &rows {
            let name = row.name.to_owned();
            let outbox = outboxes.remove(&name);
            let outbox = outbox.unwrap_or_else(|| Outbox::new(&name));
            let supervisor = Supervisor {
                name: name.clone(),
                tables: Arc::clone(&tables),
                keepers: Arc::clone(&self.keepers),
                transport: self.transport.clone(),
                health: Arc::clone(&self.health),
                stops: stops.clone(),
                state_dir: self.state_dir.clone(),
            };
            workers.spawn(async move { (name, supervisor.run(outbox).await) });
        }

        // A stuck keeper can block this task, but not the workers.
        let mut background = JoinSet::new();
        let (check, transport) = (check.clone(), self.transport.clone());
        background.spawn(async move {
            check.keepers.set_policy(Arc::new(config.policy)).await;
            if let Some(heartbeat) = config.heartbeat {
                // After this, each receiver is either open or disabled.
                sleep(REOPEN_AFTER * 2).await;
                heartbeat.run(&check, &transport).await;
            }
        });

        WorkerSet {
            stop,
            workers,
            background,
        }
    }
}

/// Keeps one receiver's worker running.
struct Supervisor {
    name: String,
    tables: Arc<ReceiverTables>,
    keepers: Arc<Keepers>,
    transport: Transport,
    health: Arc<DeliveryHealth>,
    stops: watch::Receiver<bool>,
    state_dir: Option<PathBuf>,
}

impl Supervisor {
    /// Opens the receiver and runs its worker until it is stopped, restarting it after a panic.
    /// Returns the outbox for the next worker.
    async fn run(self, mut outbox: Outbox) -> Outbox {
        let mut stops = self.stops.clone();
        let mut pause = Duration::ZERO;
        loop {
            let receiver = tokio::select! {
                receiver = self.open_with_retries(pause) => Arc::new(receiver),
                _ = stops.wait_for(|stops| *stops) => return outbox,
            };
            self.health
                .set_destination(&receiver, self.state_dir.as_deref());

            let worker = Worker {
                receiver,
                keepers: Arc::clone(&self.keepers),
                transport: self.transport.clone(),
                health: Arc::clone(&self.health),
                news: self.keepers.alert_news(),
                stops: self.stops.clone(),
            };
            match tokio::spawn(worker.run(outbox)).await {
                Ok(outbox) => return outbox,
                Err(error) => {
                    tracing::error!(receiver = self.name, "alert worker crashed: {error}")
                }
            }

            let why = "its worker crashed; this is a bug, please report it";
            self.health.record_failure(&self.name, why, false);
            outbox = Outbox::new(&self.name);
            pause = REOPEN_AFTER;
        }
    }

    /// Waits for `pause`, and then tries to open the receiver until that succeeds.
    async fn open_with_retries(&self, mut pause: Duration) -> OpenReceiver {
        loop {
            sleep(pause).await;
            pause = REOPEN_AFTER;

            let (tables, name) = (Arc::clone(&self.tables), self.name.clone());
            // A secret can be on a file system that hangs, such as /etc/pve.
            let mut opening = spawn_blocking(move || {
                let rows = tables.named();
                let row = rows.iter().find(|row| row.name == name)?;
                Some(row.open())
            });
            let opened = match timeout(REOPEN_AFTER, &mut opening).await {
                Ok(opened) => opened,
                Err(_) => {
                    self.disable("reading its files hangs");
                    opening.await
                }
            };

            match opened.ok().flatten() {
                Some(Ok(receiver)) => {
                    if self.health.record_opened(&self.name) {
                        tracing::info!(receiver = self.name, "receiver enabled again");
                    }
                    return receiver;
                }
                Some(Err(error)) => self.disable(&error_chain(&error)),
                None => self.disable("opening it crashed; this is a bug, please report it"),
            }
        }
    }

    fn disable(&self, why: &str) {
        if self.health.record_disabled(&self.name, why) {
            tracing::error!(receiver = self.name, "receiver disabled, retrying: {why}");
        }
    }
}

/// The tasks of one configuration.
struct WorkerSet {
    stop: watch::Sender<bool>,
    workers: JoinSet<(String, Outbox)>,
    /// Passes the policy to the keepers, and then sends heartbeats.
    background: JoinSet<()>,
}

impl WorkerSet {
    /// Waits for the messages in flight and returns the outboxes. The next workers need them to
    /// avoid resending messages whose delivery is not on disk yet.
    async fn stop(mut self) -> BTreeMap<String, Outbox> {
        self.background.shutdown().await;
        self.stop.send_replace(true);
        let mut outboxes = BTreeMap::new();
        while let Some(ended) = self.workers.join_next().await {
            outboxes.extend(ended.ok());
        }
        outboxes
    }
}
