//! The collector's async runtime.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

/// The number of live tasks above which idle threads pause to batch work: about 2,000 agents, at
/// three tasks each.
const MANY_TASKS: usize = 6_000;
const GATHER_FOR: Duration = Duration::from_millis(4);

pub(crate) fn start() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .on_thread_park(gather_work)
        .build()
}

/// Runs a future that can be absent. Without one, this never completes.
pub(crate) async fn run_if_some<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// Delays an idle thread so that work accumulates, if there are thousands of agents. Waking a
/// thread costs as much as handling a heartbeat.
fn gather_work() {
    if Handle::try_current().is_ok_and(|runtime| runtime.metrics().num_alive_tasks() > MANY_TASKS) {
        std::thread::sleep(GATHER_FOR);
    }
}
