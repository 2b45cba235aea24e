//! Tracks the progress of the ledger's writer, to decide whether a restart would help.
//!
//! Jobs are counted, not timed. The caller compares two samples using its own clock.

/// The state of the ledger's writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// The writer is idle.
    Idle,
    /// The writer is busy with the job of this number. Each job has a new number.
    Busy(u64),
    /// The writer thread has ended, which never happens in normal operation.
    Gone,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::store::ledger::database::SqlLedger;

    #[tokio::test]
    async fn each_job_has_a_new_number() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Arc::new(SqlLedger::open(&dir.path().join("ledger.db")).unwrap());
        for number in 1..=2 {
            while ledger.writer() != Writer::Idle {
                tokio::task::yield_now().await;
            }
            let same = Arc::clone(&ledger);
            let during = ledger.write(move |_| Ok(same.writer())).await;
            assert_eq!(during.unwrap(), Writer::Busy(number));
        }
    }
}
