//! State shared by the tasks that talk to the collector: the latest readings, the on-disk event
//! queue, and the connection's status.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use facts::text::error_chain;
use jiff::Timestamp;
use proto::v1;
use serde::Serialize;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep_until, timeout};

use super::UplinkOptions;
use super::event_queue::MAX_BATCH_EVENTS;
use crate::host::{Host, Timeouts};
use crate::identity::enrolled::NodeEnrolment;
use crate::identity::enrolment_client::software;
use crate::probe::Prober;
use crate::process::lock::locked;
use crate::source::journal::follow::SharedSpool;
use crate::source::latest_facts::LatestFacts;
use crate::spool::{SpoolError, SpoolItem, SpoolRange};

/// How long the node's facts wait for a new spool.
const REPLACE_WITHIN: Duration = Duration::from_secs(5);

/// The state of the connection, as the agent's socket shows it.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct UplinkStatus {
    /// Whether this node is enrolled with a collector. Also `true` if its enrolment files cannot be
    /// read.
    pub(crate) is_enrolled: bool,
    /// The connected address, or `null` if not connected.
    pub(crate) connected_to: Option<String>,
    pub(crate) since: Option<Timestamp>,
    pub(crate) last_error: Option<String>,
    pub(crate) last_error_at: Option<Timestamp>,
    /// The collector has all events up to this number on its disk.
    pub(crate) acknowledged: u64,
    pub(crate) events_dropped: u64,
    /// The value of the `LatestFacts` update counter up to which all readings were passed to the
    /// connection.
    #[serde(skip)]
    handed: u64,
    #[serde(skip)]
    has_been_welcomed: bool,
}

/// State shared by the tasks that talk to the collector. Clones refer to the same state.
#[derive(Debug, Clone)]
pub(super) struct UplinkContext {
    pub(super) latest_facts: LatestFacts,
    /// The on-disk event queue, or `None` if events cannot be stored.
    pub(super) spool: Option<SharedSpool>,
    pub(super) spool_range: watch::Receiver<SpoolRange>,
    pub(super) prober: Prober,
    /// Notified when the enrolment could have changed and its files should be reread.
    pub(super) recheck: Arc<Notify>,
    pub(super) status: Arc<Mutex<UplinkStatus>>,
    /// Notified each time readings are passed to the connection, and on each disconnect.
    handed: watch::Sender<()>,
    root: PathBuf,
    timeouts: Timeouts,
    boot_id: String,
    instance: [u8; 16],
}

impl UplinkContext {
    pub(super) fn new(options: UplinkOptions) -> Self {
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        let instance = random_bytes();
        Self {
            spool_range: match &options.spool {
                Some(spool) => locked(spool).listen(),
                None => empty_range(instance),
            },
            prober: options.prober,
            latest_facts: options.latest_facts,
            spool: options.spool,
            recheck: Arc::default(),
            status: Arc::default(),
            handed: watch::Sender::new(()),
            root: options.root,
            timeouts: options.timeouts,
            boot_id: boot_id.unwrap_or_default().trim().to_owned(),
            instance,
        }
    }

    /// Returns a `Host` for reading this node's files. It shares its timeouts with all data
    /// sources.
    pub(super) fn host(&self) -> Host {
        Host::live_below(&self.root, &self.timeouts)
    }

    /// Builds the first message of a stream: this node's identity, and the range of events in its
    /// spool.
    pub(super) fn hello(&self, enrolled: &NodeEnrolment, spool: SpoolRange) -> v1::Hello {
        v1::Hello {
            cluster: Some(v1::Cluster {
                id: enrolled.about.cluster.as_str().to_owned(),
                name: enrolled.about.cluster_name.clone(),
            }),
            node: enrolled.about.node.as_str().to_owned(),
            agent: Some(software()),
            boot_id: self.boot_id.clone(),
            spool_id: spool.id.to_vec(),
            spool_first: spool.first,
            spool_next: spool.next,
            authority: Some(enrolled.about.authority.clone().into()),
            instance: self.instance.to_vec(),
        }
    }

    /// Replaces a spool that is older than what the collector has of it. If the disk allows no new one, this
    /// process's streams go on without events.
    pub(super) async fn replace_spool(&mut self) {
        let Some(spool) = self.spool.clone() else {
            return;
        };
        let why = "the old one went back in time, as after a rollback of the disk";
        let started = spawn_blocking(move || locked(&spool).start_again(why));
        if !matches!(timeout(REPLACE_WITHIN, started).await, Ok(Ok(Ok(())))) {
            tracing::warn!(
                "the spool went back in time and cannot be replaced, so no events are sent"
            );
            (self.spool, self.spool_range) = (None, empty_range(self.instance));
        }
    }

    /// Starts a task that waits until `not_before`, and reads one batch of events from number
    /// `from` on.
    pub(super) fn spawn_spool_read(
        &self,
        from: u64,
        not_before: tokio::time::Instant,
    ) -> JoinHandle<Result<Vec<SpoolItem>, SpoolError>> {
        let spool = self.spool.clone();
        tokio::spawn(async move {
            sleep_until(not_before).await;
            let Some(spool) = spool else {
                return Ok(Vec::new());
            };
            let read = spawn_blocking(move || locked(&spool).read_from(from, MAX_BATCH_EVENTS));
            // The task fails only if it panics.
            read.await.unwrap_or_else(|_| Ok(Vec::new()))
        })
    }

    /// Records that the collector has all events up to this number, so the spool can free them.
    pub(super) fn acknowledge(&self, up_to: u64) {
        locked(&self.status).acknowledged = up_to;
        let (Some(spool), shared) = (self.spool.clone(), self.clone()) else {
            return;
        };
        spawn_blocking(move || {
            let freed = locked(&spool).acknowledge(up_to, Instant::now());
            shared.note_failure(freed.err());
        });
    }

    /// Records in the status that the collector at `address` has accepted the stream.
    pub(super) fn note_welcome(&self, address: &str, dropped: v1::Dropped) {
        let mut status = locked(&self.status);
        status.events_dropped = dropped.events;
        status.connected_to = Some(address.to_owned());
        status.since = Some(Timestamp::now());
        status.handed = 0;
        status.has_been_welcomed = true;
    }

    /// Whether any collector has accepted a stream of this process.
    pub(super) fn has_been_welcomed(&self) -> bool {
        locked(&self.status).has_been_welcomed
    }

    /// Records that all readings up to the update counter value `count` were passed to the
    /// transport.
    pub(super) fn note_facts_sent(&self, count: u64) {
        locked(&self.status).handed = count;
        self.handed.send_replace(());
    }

    /// Waits until all readings up to the update counter value `count` are sent, or the connection
    /// is gone.
    pub(super) async fn wait_until_facts_sent(&self, count: u64) {
        let mut handed = self.handed.subscribe();
        let is_behind =
            |status: &UplinkStatus| status.connected_to.is_some() && status.handed < count;
        while is_behind(&locked(&self.status)) {
            // This cannot fail, because the sender lives as long as `self`.
            let _ = handed.changed().await;
        }
    }

    pub(super) fn note_dropped(&self, dropped: v1::Dropped) {
        locked(&self.status).events_dropped = dropped.events;
    }

    pub(super) fn note_disconnected(&self) {
        {
            let mut status = locked(&self.status);
            (status.connected_to, status.since) = (None, None);
        }
        self.handed.send_replace(());
    }

    pub(super) fn note_failure<E: std::error::Error>(&self, why: Option<E>) {
        if let Some(why) = why {
            self.note_error(&why);
        }
    }

    /// Records an error, and logs it unless it repeats the previous one.
    pub(super) fn note_error(&self, why: &dyn std::error::Error) {
        let why = error_chain(why);
        let mut status = locked(&self.status);
        if status.last_error.as_ref() != Some(&why) {
            tracing::warn!("collector: {why}");
        }
        status.last_error = Some(why);
        status.last_error_at = Some(Timestamp::now());
    }

    pub(super) fn random(&self) -> u32 {
        let [a, b, c, d, ..] = random_bytes();
        u32::from_le_bytes([a, b, c, d])
    }
}

/// Describes the spool of an agent that has none.
fn empty_range(id: [u8; 16]) -> watch::Receiver<SpoolRange> {
    let range = SpoolRange {
        id,
        first: 1,
        next: 1,
        first_own: 1,
    };
    watch::channel(range).1
}

/// Returns 16 random bytes. Errors are ignored: without random numbers, TLS would not work either.
fn random_bytes() -> [u8; 16] {
    proto::random::bytes().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use facts::report::Fact;
    use facts::report::reading::Reading;
    use proto::fact::ReadFact;

    use super::*;
    use crate::probe::logins::LoginHandle;
    use crate::source::proxmox::pve_version::CounterChecks;
    use crate::source::wakes::Wakes;

    #[tokio::test]
    async fn waiting_for_data_to_be_sent_blocks_only_while_connected() {
        let latest_facts = LatestFacts::default();
        let shared = UplinkContext::new(UplinkOptions {
            state_dir: PathBuf::new(),
            root: PathBuf::from("/"),
            timeouts: Timeouts::new(Timeouts::FOR_REPORT),
            latest_facts: latest_facts.clone(),
            spool: None,
            prober: Prober::new(
                Timeouts::new(Timeouts::FOR_DAEMON),
                latest_facts.clone(),
                CounterChecks::default(),
                Wakes::default(),
                crate::probe::network_test::TesterHandle::default(),
                LoginHandle::default(),
            ),
        });
        shared.note_welcome("c:7460", v1::Dropped::default());
        latest_facts.post(ReadFact {
            fact: Arc::new(Fact::Power(Reading::Absent)),
            read_at_boottime_ms: 0,
        });
        let is_done = async || {
            let waiting = timeout(Duration::from_millis(50), shared.wait_until_facts_sent(1));
            waiting.await.is_ok()
        };
        assert!(!is_done().await);
        shared.note_facts_sent(1);
        assert!(is_done().await);
        shared.note_welcome("c:7460", v1::Dropped::default());
        assert!(!is_done().await);
        shared.note_disconnected();
        assert!(is_done().await);
    }
}
