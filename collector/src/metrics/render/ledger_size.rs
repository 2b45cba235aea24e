//! Measures the ledger's files in the background, so that a hanging disk delays no request.

use std::fs::metadata;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const EVERY: Duration = Duration::from_secs(10);
/// The timeout for one measurement. After it, the size is reported as unknown.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The suffix of SQLite's write-ahead log.
const LOG: &str = "-wal";

/// Publishes the size periodically, for as long as the future is polled.
pub(super) async fn measure_periodically(ledger: PathBuf, size: watch::Sender<Option<u64>>) {
    loop {
        let ledger = ledger.clone();
        let mut measuring = spawn_blocking(move || size_on_disk_bytes(&ledger));
        let found = match timeout(TIMEOUT, &mut measuring).await {
            Ok(measured) => measured,
            Err(_) => {
                size.send_replace(None);
                // Do not start a second measurement while one hangs.
                measuring.await
            }
        };
        size.send_replace(found.ok().flatten());
        sleep(EVERY).await;
    }
}

/// Returns the size of the ledger and its log, or `None` if the ledger is inaccessible.
fn size_on_disk_bytes(ledger: &Path) -> Option<u64> {
    let file = metadata(ledger).ok()?.len();
    let mut log = ledger.as_os_str().to_owned();
    log.push(LOG);
    // The log exists only after recent writes.
    let log = metadata(log).map_or(0, |log| log.len());
    Some(file.saturating_add(log))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_includes_write_ahead_log_and_is_unknown_without_a_ledger_file() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = dir.path().join("ledger.db");
        assert_eq!(size_on_disk_bytes(&ledger), None);
        std::fs::write(&ledger, [0; 100]).unwrap();
        assert_eq!(size_on_disk_bytes(&ledger), Some(100));
        std::fs::write(dir.path().join("ledger.db-wal"), [0; 20]).unwrap();
        assert_eq!(size_on_disk_bytes(&ledger), Some(120));
    }
}
