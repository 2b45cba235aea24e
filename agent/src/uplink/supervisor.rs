//! Follows the enrolment on disk: connects when it appears, reconnects when it changes, and
//! disconnects when it is removed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep_until;

use super::context::UplinkContext;
use super::link::CollectorLink;
use crate::identity::enrolled::NodeEnrolment;
use crate::process::lock::locked;
use crate::process::tick;

/// Interval between rereads of the enrolment files.
const REREAD_INTERVAL: Duration = Duration::from_secs(10);

struct RunningUplink {
    enrolled: watch::Sender<Arc<NodeEnrolment>>,
    /// The task that runs the connection. Dropping the set aborts it.
    _task: JoinSet<()>,
}

pub(super) async fn run(state_dir: PathBuf, shared: UplinkContext) {
    if let Some(spool) = shared.spool.clone() {
        // The connection does not wait for this: a writer can hold the spool on a disk that hangs.
        let status = Arc::clone(&shared.status);
        spawn_blocking(move || {
            let acknowledged = locked(&spool).acknowledged();
            let mut status = locked(&status);
            status.acknowledged = status.acknowledged.max(acknowledged);
        });
    }

    let mut running = None;
    loop {
        let state_dir = state_dir.clone();
        let loaded = spawn_blocking(move || NodeEnrolment::load(&state_dir)).await;
        locked(&shared.status).is_enrolled = !matches!(loaded, Ok(Ok(None)));
        match loaded {
            Ok(Ok(Some(enrolled))) => follow(&shared, enrolled, &mut running),
            Ok(Ok(None)) => {
                running = None;
                shared.note_disconnected();
            }
            // An open stream stays open while the files cannot be read.
            Ok(Err(error)) => shared.note_error(&error),
            Err(_) => {}
        }

        tokio::select! {
            () = sleep_until(tick::after(REREAD_INTERVAL)) => {}
            () = shared.recheck.notified() => {}
        }
    }
}

/// Starts the connection to the collector, or passes the current enrolment to the running one.
fn follow(shared: &UplinkContext, enrolled: NodeEnrolment, running: &mut Option<RunningUplink>) {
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
        shared: shared.clone(),
        enrolled: receiver,
        missed: 0,
    };
    let mut task = JoinSet::new();
    task.spawn(link.run());
    *running = Some(RunningUplink {
        enrolled,
        _task: task,
    });
}
