//! Reports the collector's status to systemd, and withholds watchdog pings when a restart would
//! help.
//!
//! A restart fixes hangs in the program: deadlocked threads, a stuck or ended keeper (the task of
//! one cluster), or an ended database writer. A restart does not fix a disk. On a full, slow or
//! stalled disk the collector keeps monitoring, which is better than waiting for the disk at
//! startup. The writer therefore counts as hung only if a test write to the same disk succeeds.
//!
//! The collector's main task sends the ping after every keeper has responded. If any of them is
//! stuck, the pings stop.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use facts::name::identity::ClusterId;
use health::cluster::ConnectionState;
use systemd_service::Systemd;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::cluster::keeper::handle::Keeper;
use crate::cluster::registry::keepers::Keepers;
use crate::store::ledger::store::LedgerStore;
use crate::store::ledger::writer::Writer;

/// The interval of status updates if systemd's watchdog is off.
const STATUS_EVERY: Duration = Duration::from_secs(20);
/// How long a cluster's task (its keeper) has to respond before it counts as hung. It normally
/// takes milliseconds.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the database writer can spend on one job before it counts as stalled. A job at most
/// stores a few minutes of events or deletes a batch of old ones.
const WRITER_TIMEOUT: Duration = Duration::from_mins(15);
const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// The name of the temporary file that tests whether the disk accepts writes.
const TEST_FILE: &str = "tried-whether-the-disk-writes";

/// A hang that a restart would fix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CollectorHang {
    #[error("the task of cluster {cluster} is stuck for {} s", KEEPER_TIMEOUT.as_secs())]
    Keeper { cluster: ClusterId },
    #[error("the task of cluster {cluster} stopped")]
    KeeperEnded { cluster: ClusterId },
    #[error("the ledger's writer stopped")]
    WriterEnded,
    #[error(
        "the ledger's writer is stuck for {} minutes, although the disk works",
        WRITER_TIMEOUT.as_secs() / 60
    )]
    WriterHangs,
}

/// Sends readiness, status and watchdog notifications to systemd.
#[derive(Debug)]
pub(crate) struct SystemdWatchdog {
    systemd: Arc<Systemd>,
    keepers: Arc<Keepers>,
    ledger: Arc<LedgerStore>,
    can_write: watch::Receiver<bool>,
    writing: WriterWatch,
    disk: StateDisk,
    last_status: String,
}

impl SystemdWatchdog {
    pub(crate) fn new(
        systemd: Arc<Systemd>,
        keepers: Arc<Keepers>,
        ledger: Arc<LedgerStore>,
        state_dir: &Path,
    ) -> Self {
        Self {
            systemd,
            keepers,
            can_write: ledger.can_write(),
            ledger,
            writing: WriterWatch::default(),
            disk: StateDisk::new(state_dir),
            last_status: String::new(),
        }
    }

    /// Reports readiness, then keeps sending the status and watchdog pings. Never returns.
    pub(crate) async fn run(mut self) {
        if !self.systemd.is_available() {
            return std::future::pending().await;
        }

        self.last_status = self.status_line();
        self.systemd.ready(&self.last_status);

        let mut pace = interval(self.systemd.watchdog_interval().unwrap_or(STATUS_EVERY));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut before = None;
        loop {
            pace.tick().await;
            let hang = self.find_hang().await.err();
            match &hang {
                None => self.systemd.ping_watchdog(),
                Some(hang) if before.as_ref() != Some(hang) => tracing::error!(
                    "{hang}: this is a bug, please report it; systemd's watchdog will restart the collector"
                ),
                Some(_) => {}
            }
            before = hang;

            let status = self.status_line();
            if status != self.last_status {
                self.systemd.status(&status);
                self.last_status = status;
            }
        }
    }

    /// Returns an error if a cluster's task or the database writer hangs.
    async fn find_hang(&mut self) -> Result<(), CollectorHang> {
        if let Some(keepers) = self.keepers.try_list() {
            check_responsive(keepers).await?;
        }

        let writer = self.ledger.writer();
        if writer == Writer::Gone {
            return Err(CollectorHang::WriterEnded);
        }
        if self.writing.is_stalled(writer, Instant::now()) && self.disk.accepts_writes().await {
            return Err(CollectorHang::WriterHangs);
        }
        Ok(())
    }

    fn status_line(&self) -> String {
        let (mut clusters, mut nodes, mut connected) = (0, 0, 0);
        for (_, keeper) in self.keepers.try_list().unwrap_or_default() {
            let view = keeper.view();
            clusters += 1;
            nodes += view.nodes.len();
            connected += view
                .nodes
                .values()
                .filter(|node| node.connection == ConnectionState::Connected)
                .count();
        }
        status_line(clusters, (connected, nodes), *self.can_write.borrow())
    }
}

/// Formats the status line. `node_counts` is the number of connected nodes and the total.
fn status_line(clusters: usize, node_counts: (usize, usize), can_write: bool) -> String {
    let (connected, nodes) = node_counts;
    let watched = match clusters {
        0 => "Waiting for the first node to join".to_owned(),
        1 => format!("{connected} of {nodes} nodes report, in 1 cluster"),
        _ => format!("{connected} of {nodes} nodes report, in {clusters} clusters"),
    };
    if can_write {
        watched
    } else {
        format!(
            "{watched}; cannot write the ledger: events are not saved, and maintenance cannot begin"
        )
    }
}

/// Returns an error if a keeper has ended or does not respond.
pub(crate) async fn check_responsive(
    keepers: Vec<(ClusterId, Keeper)>,
) -> Result<(), CollectorHang> {
    let mut checks = JoinSet::new();
    for (cluster, keeper) in keepers {
        checks.spawn(async move {
            match timeout(KEEPER_TIMEOUT, keeper.is_responsive()).await {
                Ok(true) => Ok(()),
                // Not a hang: the cluster's task was stopped on purpose, to hand the cluster to
                // another machine.
                Ok(false) if keeper.is_stopped() => Ok(()),
                Ok(false) => Err(CollectorHang::KeeperEnded { cluster }),
                Err(_) => Err(CollectorHang::Keeper { cluster }),
            }
        });
    }
    while let Some(check) = checks.join_next().await {
        // These tasks do not panic and are never aborted.
        check.unwrap_or(Ok(()))?;
    }
    Ok(())
}

/// Tracks how long the database writer has been on the same job.
#[derive(Debug, Default)]
struct WriterWatch {
    job: Option<(u64, Instant)>,
}

impl WriterWatch {
    /// Records the writer's state, and returns whether it has been on the same job for
    /// `WRITER_TIMEOUT`.
    fn is_stalled(&mut self, writer: Writer, now: Instant) -> bool {
        let Writer::Busy(job) = writer else {
            self.job = None;
            return false;
        };
        match self.job {
            Some((before, since)) if before == job => {
                now.saturating_duration_since(since) >= WRITER_TIMEOUT
            }
            _ => {
                self.job = Some((job, now));
                false
            }
        }
    }
}

/// Tests whether the disk of the state directory accepts writes.
#[derive(Debug)]
struct StateDisk {
    file: PathBuf,
    time_limit: Duration,
    /// The test write that is still running. There is never more than one.
    trial: Option<JoinHandle<bool>>,
}

impl StateDisk {
    fn new(state_dir: &Path) -> Self {
        Self {
            file: state_dir.join(TEST_FILE),
            time_limit: DISK_TIMEOUT,
            trial: None,
        }
    }

    /// Whether a file can be written and synced to the disk within the timeout.
    async fn accepts_writes(&mut self) -> bool {
        let file = self.file.clone();
        let trial = self
            .trial
            .get_or_insert_with(|| spawn_blocking(move || write_test_file(&file).is_ok()));
        let Ok(tried) = timeout(self.time_limit, trial).await else {
            return false;
        };
        self.trial = None;
        tried.unwrap_or(false)
    }
}

fn write_test_file(file: &Path) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut opened = std::fs::File::create(file)?;
    opened.write_all(b"quorate")?;
    opened.sync_all()?;
    std::fs::remove_file(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    const TICK: Duration = Duration::from_millis(1);

    #[test]
    fn writer_is_late_only_if_one_job_stalls() {
        let mut writing = WriterWatch::default();
        let began = Instant::now();
        let late = began + WRITER_TIMEOUT;
        assert!(!writing.is_stalled(Writer::Busy(1), began));
        assert!(!writing.is_stalled(Writer::Busy(1), late - TICK));
        // The writer is slow, but it makes progress.
        assert!(!writing.is_stalled(Writer::Busy(2), late));
        assert!(writing.is_stalled(Writer::Busy(2), late + WRITER_TIMEOUT));
        assert!(!writing.is_stalled(Writer::Idle, late + WRITER_TIMEOUT));
        assert!(!writing.is_stalled(Writer::Busy(2), late + WRITER_TIMEOUT));
    }

    #[tokio::test]
    async fn disk_check_fails_if_write_fails() {
        let dir = tempfile::tempdir().unwrap();
        assert!(StateDisk::new(dir.path()).accepts_writes().await);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(
            !StateDisk::new(&dir.path().join("gone"))
                .accepts_writes()
                .await
        );
    }

    /// A FIFO without a reader simulates a stalled disk: opening it blocks.
    #[tokio::test]
    async fn stalled_disk_gets_only_one_test_write() {
        let dir = tempfile::tempdir().unwrap();
        let mut disk = StateDisk::new(dir.path());
        disk.time_limit = Duration::from_millis(20);
        let mode = nix::sys::stat::Mode::S_IRWXU;
        nix::unistd::mkfifo(&disk.file, mode).unwrap();
        assert!(!disk.accepts_writes().await);
        assert!(!disk.accepts_writes().await);
        // The disk recovers, and the single test write completes.
        let path = disk.file.clone();
        let mut text = String::new();
        let read = std::thread::spawn(move || {
            use std::io::Read as _;
            std::fs::File::open(path)
                .unwrap()
                .read_to_string(&mut text)
                .unwrap();
            text
        });
        assert_eq!(read.join().unwrap(), "quorate");
    }

    #[test]
    fn status_shows_connected_nodes_and_ledger_failure() {
        expect!["Waiting for the first node to join"].assert_eq(&status_line(0, (0, 0), true));
        expect!["3 of 4 nodes report, in 1 cluster"].assert_eq(&status_line(1, (3, 4), true));
        expect!["9 of 12 nodes report, in 2 clusters; cannot write the ledger: events are not saved, and maintenance cannot begin"].assert_eq(&status_line(2, (9, 12), false));
    }
}
