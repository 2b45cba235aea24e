//! Waiting for file descriptors with a deadline.

use std::io;
use std::time::Instant;

use nix::errno::Errno;
use nix::poll::{PollFd, PollTimeout, poll};

/// Waits at most until `until`, and returns whether any of `fds` is ready. A signal ends the wait early.
pub(crate) fn poll_until(fds: &mut [PollFd<'_>], until: Instant) -> io::Result<bool> {
    let left = until.saturating_duration_since(Instant::now());
    // Round up: a timeout of zero would spin during the last millisecond.
    let timeout = PollTimeout::try_from(left.as_nanos().div_ceil(1_000_000));
    match poll(fds, timeout.unwrap_or(PollTimeout::MAX)) {
        Err(Errno::EINTR) => Ok(false),
        ready => Ok(ready? > 0),
    }
}
