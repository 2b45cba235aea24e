//! The polling helper for these tests.

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// How long `wait_until` polls before it panics. Generous, because only a failing test waits this
/// long.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Polls `check` until it returns a value. The panic on timeout names `what`.
pub(crate) async fn wait_until<T>(what: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            if let Some(value) = check().await {
                return value;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let result = timeout(TIMEOUT, polling).await;
    result.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}
