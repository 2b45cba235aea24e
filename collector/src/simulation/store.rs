//! A ledger in memory that can fail, and the log of what the collector has stored and sent.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use facts::name::identity::ClusterId;

use super::faults::{StoreFault, Timeline};
use crate::store::ledger::decision::{Decision, LedgerEvent, LedgerRecord, LedgerStep, Revision};
use crate::store::ledger::testing::{Faults, Memory};
use crate::store::ledger::{
    AppendOutcome, EventsWanted, Ledger, LedgerError, Newest, NewestWanted, Snapshot,
};

/// Faults per thousand requests.
const FLAKY: Faults = Faults {
    conflict: 100,
    unknown_done: 150,
    unknown_lost: 150,
    unknown_late: 150,
    not_leader: 0,
    unreadable: 200,
};

const ERRATIC: Faults = Faults {
    conflict: 50,
    unknown_done: 80,
    unknown_lost: 80,
    unknown_late: 80,
    not_leader: 0,
    unreadable: 80,
};
const SLOWEST_ERRATIC_MS: u64 = 2_000;

pub(super) enum Observation {
    /// The store has confirmed a decision.
    Stored(Arc<Decision>),
    /// The receiver has accepted a message.
    Message(serde_json::Value),
}

/// The observations that nobody has taken yet, with their times. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Log(Arc<Mutex<Vec<(u64, Observation)>>>);

impl Log {
    pub(super) fn push(&self, at_ms: u64, observation: Observation) {
        self.0.lock().unwrap().push((at_ms, observation));
    }

    pub(super) fn take(&self) -> Vec<(u64, Observation)> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

pub(super) struct FailingStore {
    pub(super) fault: Option<(StoreFault, Range<u64>)>,
    pub(super) timeline: Timeline,
    /// Outlives the collector.
    pub(super) content: Arc<Memory>,
    /// Takes the place of a ledger that is lost.
    pub(super) replacement: Memory,
    pub(super) log: Log,
}

impl FailingStore {
    /// Applies the current fault to a request, and returns the ledger that answers it.
    async fn reach(&self, is_write: bool) -> Result<&Memory, LedgerError> {
        let now_ms = self.timeline.now_ms();
        self.content.set_faults(Faults::default());
        let store = self.fault.as_ref();
        let Some((fault, during)) = store.filter(|(_, during)| during.start <= now_ms) else {
            return Ok(&self.content);
        };
        match *fault {
            StoreFault::Lost if during.end <= now_ms => return Ok(&self.replacement),
            _ if during.end <= now_ms => {}
            StoreFault::Unwritable if !is_write => {}
            StoreFault::Unreachable | StoreFault::Lost | StoreFault::Unwritable => {
                let why = format!("{fault:?}");
                return Err(LedgerError::Closed { why });
            }
            StoreFault::Hangs => self.timeline.sleep_until(during.end).await,
            StoreFault::Slow(delay_ms) => self.timeline.sleep_until(now_ms + delay_ms).await,
            StoreFault::Flaky => self.content.set_faults(FLAKY),
            StoreFault::Erratic if now_ms == self.timeline.start_ms => {}
            StoreFault::Erratic => {
                let delay_ms = fastrand::u64(0..=SLOWEST_ERRATIC_MS);
                self.timeline.sleep_until(now_ms + delay_ms).await;
                self.content.set_faults(ERRATIC);
            }
        }
        Ok(&self.content)
    }
}

impl std::fmt::Debug for FailingStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FailingStore").finish_non_exhaustive()
    }
}

#[tonic::async_trait]
impl Ledger for FailingStore {
    async fn append(
        &self,
        cluster: &ClusterId,
        expected: Revision,
        epoch: u64,
        decision: Arc<Decision>,
    ) -> AppendOutcome {
        let outcome = match self.reach(true).await {
            Ok(ledger) => ledger.append_now(cluster, expected, epoch, &decision),
            Err(error) => AppendOutcome::Unknown {
                why: error.to_string(),
            },
        };
        if matches!(outcome, AppendOutcome::Ok(_)) {
            let now_ms = self.timeline.now_ms();
            self.log.push(now_ms, Observation::Stored(decision));
        }
        outcome
    }

    async fn read(
        &self,
        cluster: &ClusterId,
        after: Revision,
    ) -> Result<Vec<LedgerRecord>, LedgerError> {
        self.reach(false).await?.read_now(cluster, after)
    }

    async fn snapshot(&self, cluster: &ClusterId) -> Result<Snapshot, LedgerError> {
        self.reach(false).await?.snapshot_now(cluster)
    }

    async fn events(&self, wanted: &EventsWanted) -> Result<Vec<LedgerEvent>, LedgerError> {
        self.reach(false).await?.events_now(wanted)
    }

    async fn steps(&self, cluster: &ClusterId, after: u64) -> Result<Vec<LedgerStep>, LedgerError> {
        self.reach(false).await?.steps_now(cluster, after)
    }

    async fn newest(&self, wanted: &NewestWanted) -> Result<Newest, LedgerError> {
        self.reach(false).await?.newest_now(wanted)
    }
}
