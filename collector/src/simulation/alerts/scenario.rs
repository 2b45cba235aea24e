//! The faults of one run. All times are milliseconds since its start.

use std::ops::Range;

use fastrand::Rng;

use crate::simulation::faults::{Faults, ReceiverFault, StoreFault};

const HOUR_MS: i64 = 3_600_000;
const NEVER: u64 = u64::MAX;
/// The least time for which the last run of a collector without a store sees the loss.
const SEEN_FOR_MS: u64 = 20_000;

/// A false report from the last of three agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lie {
    RepeatsHealthyReport,
    /// Thousands of weak points.
    Flood,
    /// A newer nodelist that lacks the other nodes and has invented ones.
    BogusNodelist,
}

#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) nodes: u32,
    /// The time without quorum. Each node is alone then.
    pub(super) loss: Range<u64>,
    /// Whether the honest nodes but the first are dead during the loss, rather than cut off from corosync.
    pub(super) nodes_die: bool,
    /// The time between a crash of the collector and its restart.
    pub(super) downtime: Option<Range<u64>>,
    pub(super) faults: Faults,
    pub(super) lie: Option<Lie>,
    /// The number of agents that name another collector.
    pub(super) contesting_nodes: u32,
}

impl Scenario {
    pub(super) fn new(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let lie = match rng.u32(0..1_000) {
            0 => Some(Lie::Flood),
            1..=100 => Some(Lie::RepeatsHealthyReport),
            101..=200 => Some(Lie::BogusNodelist),
            _ => None,
        };
        let nodes = if lie.is_some() { 3 } else { rng.u32(2..=3) };
        let lost_ms = rng.u64(1_000..10_000);
        let mut scenario = Self {
            seed,
            nodes,
            loss: lost_ms..lost_ms + SEEN_FOR_MS + rng.u64(0..10_000),
            nodes_die: rng.u8(0..4) == 0,
            downtime: None,
            faults: Faults::default(),
            lie,
            contesting_nodes: rng.u32(1..=nodes) * u32::from(rng.u8(0..5) == 0),
        };
        let has_store_fault = rng.u8(0..3) > 0;
        if rng.u8(0..5) < 2 {
            let latest_ms = scenario.loss.end + if has_store_fault { 0 } else { 35_000 };
            let crash_ms = rng.u64(500..latest_ms);
            let back_ms = crash_ms + rng.u64(0..5_000);
            scenario.downtime = Some(crash_ms..back_ms);
            if has_store_fault || crash_ms < lost_ms + SEEN_FOR_MS {
                scenario.loss.end = scenario.loss.end.max(back_ms + SEEN_FOR_MS);
            }
        }
        scenario.faults.store = has_store_fault.then(|| scenario.store_fault(rng));
        scenario.faults.receiver = rng.bool().then(|| scenario.receiver_fault(rng));
        for _ in 0..rng.u8(0..=2) {
            let size_ms = rng.i64(-12 * HOUR_MS..12 * HOUR_MS);
            let at_ms = rng.u64(0..scenario.loss.end + 35_000);
            scenario.faults.jumps.push((at_ms, size_ms));
        }
        scenario
    }

    fn store_fault(&self, rng: &mut Rng) -> (StoreFault, Range<u64>) {
        let fault = match rng.u8(0..7) {
            0 | 1 => StoreFault::Unreachable,
            2 => StoreFault::Lost,
            3 => StoreFault::Unwritable,
            4 => StoreFault::Hangs,
            5 => StoreFault::Slow(rng.u64(100..2_000)),
            _ => StoreFault::Flaky,
        };
        let from_ms = match rng.u8(0..3) {
            _ if fault == StoreFault::Lost => self.last_start_ms(),
            0 => self.last_start_ms(),
            1 => 0,
            _ => rng.u64(0..self.loss.end),
        };
        let until_ms = match rng.u8(0..4) {
            0 => NEVER,
            _ => from_ms + rng.u64(1_000..70_000),
        };
        (fault, from_ms..until_ms)
    }

    fn receiver_fault(&self, rng: &mut Rng) -> (ReceiverFault, Range<u64>) {
        let fault = match rng.u8(0..4) {
            0 => ReceiverFault::RateLimited(rng.u64(1..30)),
            1 => ReceiverFault::Unavailable,
            2 => ReceiverFault::ConnectionRefused,
            _ => ReceiverFault::Hangs,
        };
        let from_ms = rng.u64(0..self.loss.start + 2_000);
        (fault, from_ms..from_ms + rng.u64(1_000..80_000))
    }

    /// The times during which the collector runs.
    pub(super) fn runs(&self) -> Vec<Range<u64>> {
        let first = self.downtime.iter().map(|down| 0..down.start);
        first.chain(Some(self.last_start_ms()..NEVER)).collect()
    }

    pub(super) fn last_start_ms(&self) -> u64 {
        self.downtime.as_ref().map_or(0, |down| down.end)
    }

    /// The time at which a failed store is back with its content.
    pub(super) fn store_back_ms(&self) -> Option<u64> {
        let (fault, during) = self.faults.store.as_ref()?;
        (*fault != StoreFault::Lost && during.end != NEVER).then_some(during.end)
    }

    /// Returns `due_ms + within_ms`, or a later time if the receiver fails before then.
    pub(super) fn deadline_ms(&self, due_ms: u64, within_ms: u64) -> u64 {
        let deadline_ms = due_ms + within_ms;
        let receiver = self.faults.receiver.as_ref();
        let Some((fault, during)) = receiver.filter(|(_, during)| during.start <= deadline_ms)
        else {
            return deadline_ms;
        };
        let retry_after_ms = match fault {
            ReceiverFault::RateLimited(seconds) => seconds * 1_000,
            _ => 0,
        };
        deadline_ms.max(during.end + retry_after_ms + super::ALERT_WITHIN_MS)
    }
}
