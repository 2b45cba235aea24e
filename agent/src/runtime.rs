//! The async runtime of a command that talks to a collector.

use tokio::runtime::{Builder, Runtime};

/// Maximum number of blocking threads. It exceeds the number of sources, so none waits for one that
/// hangs.
const MAX_THREADS: usize = 48;
/// Nothing here recurses deeply, and only touched pages cost memory.
const STACK_BYTES: usize = 512 << 10;

pub(crate) fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(MAX_THREADS)
        .thread_stack_size(STACK_BYTES)
        .thread_name("source")
        .build()
}
