//! Helpers for tests: polling, and network namespaces.

use std::process::Command;
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, unshare};

/// Time limit for polling. It is generous, because it only has to end a test that will never pass.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls `check` until it succeeds. Panics with its last error on timeout.
#[track_caller]
pub(crate) fn wait_for<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match check() {
            Ok(value) => return value,
            Err(last) => std::thread::sleep(next_pause(start, &last)),
        }
    }
}

/// Polls `condition` until it is true. Panics on timeout.
#[track_caller]
pub(crate) fn wait_until(mut condition: impl FnMut() -> bool) {
    wait_for(|| condition().then_some(()).ok_or_else(String::new));
}

/// Like [`wait_until`], but does not block the runtime.
pub(crate) async fn wait_until_async(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        tokio::time::sleep(next_pause(start, "")).await;
    }
}

/// Returns the delay before the next poll, or panics on timeout. The delay grows with the time
/// waited, because some checks start a process.
#[track_caller]
fn next_pause(start: Instant, last: &str) -> Duration {
    let waited = start.elapsed();
    assert!(waited < TIMEOUT, "timed out after {TIMEOUT:?} {last}");
    (waited / 10).clamp(Duration::from_millis(5), Duration::from_millis(200))
}

/// Runs `work` in a new network namespace.
pub(crate) fn in_namespace(work: impl FnOnce() + Send + 'static) {
    let done = std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        work();
    });
    done.join().unwrap();
}

/// Runs an `ip` or `bridge` command line in this thread's namespace.
#[track_caller]
pub(crate) fn run(line: &str) {
    let mut words = line.split_whitespace();
    let done = Command::new(words.next().unwrap()).args(words).output();
    let done = done.unwrap();
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{line}: {errors}");
}
