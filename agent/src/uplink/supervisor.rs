//! Follows the enrolment on disk: connects when it appears, reconnects when it changes, and
//! disconnects when it is removed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::context::{UplinkContext, locked};
use super::link::CollectorLink;
use crate::identity::enrolled::NodeEnrolment;
use crate::identity::join_file::JoinFile;
use crate::identity::membership::ClusterMembership;
use crate::identity::renewal::Renewal;
use crate::join::by_invitation;

/// Interval between rereads of the enrolment files.
const EVERY: Duration = Duration::from_secs(10);
/// How often to check whether the node must join again.
const RETURN_EVERY: Duration = Duration::from_secs(60);
/// The delay before retrying a failed join. It is long, because a person may have to approve the
/// node first.
const AFTER_REFUSAL: Duration = Duration::from_secs(180);

pub(super) struct UplinkSupervisor {
    pub(super) state_dir: PathBuf,
    pub(super) shared: UplinkContext,
}

struct RunningUplink {
    enrolled: watch::Sender<Arc<NodeEnrolment>>,
    /// The task that runs the connection. Dropping the set aborts it.
    _task: JoinSet<()>,
}

impl UplinkSupervisor {
    pub(super) async fn mind(self) {
        if let Some(spool) = self.shared.spool.clone() {
            let acknowledged = spawn_blocking(move || locked(&spool).acknowledged()).await;
            locked(&self.shared.status).acknowledged = acknowledged.unwrap_or(0);
        }
        let mut running = None;
        let mut returning = JoinSet::new();
        let mut return_at = Instant::now();
        loop {
            let state_dir = self.state_dir.clone();
            let loaded = spawn_blocking(move || NodeEnrolment::load(&state_dir)).await;
            locked(&self.shared.status).is_enrolled = !matches!(loaded, Ok(Ok(None)));
            match loaded {
                Ok(Ok(Some(enrolled))) => {
                    if return_at <= Instant::now() && returning.is_empty() {
                        self.come_back(enrolled.clone(), &mut returning);
                    }
                    self.follow(enrolled, &mut running);
                }
                Ok(Ok(None)) => {
                    running = None;
                    self.shared.note_end();
                }
                // An open stream stays open while the files cannot be read.
                Ok(Err(error)) => self.shared.note(&error),
                Err(_) => {}
            }
            tokio::select! {
                () = sleep(EVERY) => {}
                Some(failed) = returning.join_next() => {
                    let failed = failed.unwrap_or(true);
                    let pause = if failed { AFTER_REFUSAL } else { RETURN_EVERY };
                    return_at = Instant::now() + pause;
                }
                () = self.shared.recheck.notified() => {}
            }
        }
    }

    /// Starts a task that enrols this node again, using the invitation in `/etc/pve`, if its
    /// certificate is no longer valid. That happens after months without power, a restore of the
    /// collector, or a move to another cluster. The task returns `true` on failure.
    fn come_back(&self, known: NodeEnrolment, returning: &mut JoinSet<bool>) {
        let (state_dir, shared) = (self.state_dir.clone(), self.shared.clone());
        returning.spawn_blocking(move || {
            let host = shared.host();
            // An unreadable file is retried at the next check.
            let file = JoinFile::read(&host).ok().flatten();
            let now = Timestamp::now();
            let cluster = file.as_ref().map_or(&known.cluster, |file| &file.cluster);
            if !shared.was_refused() && known.is_good_in(cluster, now) {
                return false;
            }
            let say = |enrolled: &NodeEnrolment, _: &ClusterMembership| {
                let name = &enrolled.cluster_name;
                vec![format!("this node is enrolled in {name} again")]
            };
            let lines = match by_invitation(&host, &state_dir, None, true, say) {
                Ok(lines) if !lines.is_empty() => lines,
                Ok(_) => {
                    tracing::warn!(
                        "this node's certificate is no longer valid, and /etc/pve has no invitation: run \
                         `quorate-agent join` with a new token"
                    );
                    return true;
                }
                Err(error) => {
                    tracing::warn!(
                        "this node's certificate is no longer valid, and it cannot join again: {error:#}"
                    );
                    return true;
                }
            };
            lines.iter().for_each(|line| tracing::info!("{line}"));
            shared.recheck.notify_one();
            false
        });
    }

    /// Starts the connection to the collector, or passes the current enrolment to the running one.
    fn follow(&self, enrolled: NodeEnrolment, running: &mut Option<RunningUplink>) {
        if let Some(link) = running {
            link.enrolled.send_if_modified(|known| {
                let is_new = enrolled.needs_new_stream(known);
                *known = Arc::new(enrolled);
                is_new
            });
            return;
        }
        let (enrolled, receiver) = watch::channel(Arc::new(enrolled));
        let link = CollectorLink {
            shared: self.shared.clone(),
            enrolled: receiver,
            renewal: Renewal::default(),
            missed: 0,
        };
        let mut task = JoinSet::new();
        task.spawn(link.keep_up());
        *running = Some(RunningUplink {
            enrolled,
            _task: task,
        });
    }
}
