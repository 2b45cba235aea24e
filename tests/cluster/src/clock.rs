//! Waits for slow events in a real cluster. The limits are not measurements; they only end a test
//! that will never pass.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The timeout for events that take seconds on an idle machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Polls `check` until it returns a value. The timeout error names `what`.
pub fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut check: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = check()? {
            return Ok(value);
        }
        if start.elapsed() > limit {
            bail!("timed out after {} s waiting for {what}", limit.as_secs());
        }
        thread::sleep(POLL_INTERVAL);
    }
}
