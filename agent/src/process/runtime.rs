//! The async runtime of a command that talks to a collector.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// Maximum number of blocking threads. It exceeds the number of data sources, so a hanging source
/// never delays another.
const MAX_THREADS: usize = 48;
/// Stack size of each runtime thread. It can be small, because nothing recurses deeply.
const STACK_BYTES: usize = 512 << 10;
/// The time after which an idle thread ends. Many sources are read together once a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(70);

pub(crate) fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(MAX_THREADS)
        .thread_stack_size(STACK_BYTES)
        .thread_keep_alive(KEEP_ALIVE)
        .thread_name("source")
        .build()
}
