//! The collector's threads.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

/// About 2,000 agents: each has three tasks.
const MANY_TASKS: usize = 6_000;
const GATHER_FOR: Duration = Duration::from_millis(4);

pub(crate) fn start() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .on_thread_park(gather_work)
        .build()
}

/// To wake a thread costs as much as a heartbeat. With thousands of agents, an idle thread lets some of them come together.
fn gather_work() {
    if Handle::try_current().is_ok_and(|runtime| runtime.metrics().num_alive_tasks() > MANY_TASKS) {
        std::thread::sleep(GATHER_FOR);
    }
}
