//! Waits for slow events in a real cluster. The limits are not measurements; they only end a test
//! that will never pass.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The timeout for events that take seconds on an idle machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);

/// Polls `look` until it returns a value. The timeout error names `what`.
pub fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let begun = Instant::now();
    loop {
        if let Some(seen) = look()? {
            return Ok(seen);
        }
        if begun.elapsed() > limit {
            bail!("waited {} s in vain for {what}", limit.as_secs());
        }
        thread::sleep(BETWEEN_LOOKS);
    }
}
