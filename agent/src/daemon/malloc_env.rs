//! Re-executes the agent with glibc settings that reduce its memory use.
//!
//! corosync's libraries allocate five 1 MiB buffers that are barely touched. At first glibc maps
//! them straight from the kernel. Once one is freed, it raises its mmap threshold, takes the next
//! ones from the heap and zeroes them: 5 MiB become resident after the first corosync restart. A
//! fixed threshold prevents that. The heap then shrinks so eagerly that each compressed message would
//! fetch its 300 kB from the kernel again, so that limit is raised.
//!
//! The short-lived threads also need neither an arena each (two are enough) nor a stack cache. All
//! this must be set in the environment before the program starts, since mallopt(3) would be a call
//! into C.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

const VARIABLE: &str = "GLIBC_TUNABLES";
const VALUE: &str = "glibc.malloc.mmap_threshold=131072:glibc.malloc.trim_threshold=524288:\
    glibc.malloc.arena_max=2:glibc.pthread.stack_cache_size=0";

/// Re-executes the program with the glibc settings in its environment, unless that variable is
/// already set. If `exec` fails, this returns and the agent uses a little more memory.
pub(super) fn reexec() {
    if env::var_os(VARIABLE).is_none() {
        let args = env::args_os().skip(1);
        // Use the real path, because the kernel names the process after it.
        let program = env::current_exe().unwrap_or_else(|_| "/proc/self/exe".into());
        // `exec` returns only on error.
        let _ = Command::new(program).args(args).env(VARIABLE, VALUE).exec();
    }
}
