//! Tracks which facts a collector has received, and selects what to send next.
//!
//! If one kind of data changes ten times while nothing can be sent, only its latest state is sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use facts::report::Family;
use facts::report::measure::{self, SendDelay};
use facts::report::read_error::{ReadError, ReadErrorKind};
use prost::Message as _;
use proto::fact::{ReadFact, family_to_wire};
use proto::v1;

/// Minimum interval between sending fluctuating measurements, which are batched.
pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const QUARTER_HOUR: Duration = Duration::from_secs(900);
/// Maximum size of one reading. A larger one is replaced by a "too large" error. For comparison,
/// the interfaces of a node with 500 guests take 1.2 MiB.
pub(super) const MAX_FACT_BYTES: usize = 3 << 20;
/// Number of bytes at which a message is full. Further readings go into the next message, because a
/// collector rejects a message of 5 MiB.
pub(super) const MAX_FACTS_BYTES: usize = 1 << 20;

/// Tracks, for each kind of data, what was last sent to the collector and what is pending.
#[derive(Debug, Default)]
pub(super) struct DeltaEncoder {
    families: BTreeMap<Family, Slot>,
    minute_at: Duration,
    quarter_hour_at: Duration,
}

/// The sending state of one kind of data.
#[derive(Debug)]
struct Slot {
    latest: Arc<ReadFact>,
    /// The fact as it was last sent.
    last_sent: Option<Arc<ReadFact>>,
    /// How long sending `latest` may be delayed, or `None` if it holds nothing new.
    due: Option<SendDelay>,
}

impl DeltaEncoder {
    /// Stores the newest reading of its family, and decides how soon it must be sent.
    pub(super) fn update(&mut self, latest: Arc<ReadFact>) {
        let family = latest.fact.family();
        let last_sent = self
            .families
            .remove(&family)
            .and_then(|before| before.last_sent);
        let due = match &last_sent {
            // The newest readings of Ceph outweigh those of other nodes, so an unchanged one is news too.
            _ if family == Family::Ceph && latest.fact.read_state().known => {
                Some(SendDelay::AtOnce)
            }
            Some(last_sent) => measure::send_delay(&last_sent.fact, &latest.fact),
            None => Some(SendDelay::AtOnce),
        };
        self.families.insert(
            family,
            Slot {
                latest,
                last_sent,
                due,
            },
        );
    }

    /// Returns all facts for a full report. Facts that do not fit follow as changes.
    pub(super) fn report(&mut self, now: Duration) -> Vec<v1::Fact> {
        for slot in self.families.values_mut() {
            slot.due = Some(SendDelay::AtOnce);
        }
        self.minute_at = now + MINUTE;
        self.quarter_hour_at = now + QUARTER_HOUR;
        self.changes(now)
    }

    /// Returns the changed facts that are due. Empty if the collector is up to date or all changes
    /// can wait.
    pub(super) fn changes(&mut self, now: Duration) -> Vec<v1::Fact> {
        let due = self.longest_due_delay(now);
        let (mut facts, mut bytes) = (Vec::new(), 0);
        for slot in self.families.values_mut() {
            if !slot.has_due_change(due) {
                continue;
            }
            if bytes >= MAX_FACTS_BYTES {
                // The message is full. The remaining readings stay pending, and their deadlines do
                // not move.
                return facts;
            }
            let fact = slot.next_delta();
            bytes += fact.as_ref().map_or(0, v1::Fact::encoded_len);
            facts.extend(fact);
        }

        if due >= SendDelay::Minute {
            self.minute_at = now + MINUTE;
        }
        if due >= SendDelay::QuarterHour {
            self.quarter_hour_at = now + QUARTER_HOUR;
        }
        facts
    }

    pub(super) fn has_due_change(&self, now: Duration) -> bool {
        let due = self.longest_due_delay(now);
        self.families.values().any(|slot| slot.has_due_change(due))
    }

    /// Returns whether a change other than a fluctuating measurement is waiting to be sent.
    pub(super) fn has_urgent_change(&self) -> bool {
        self.families
            .values()
            .any(|slot| slot.has_due_change(SendDelay::AtOnce))
    }

    /// Returns when the next measurements are due, if any are waiting.
    pub(super) fn wakes_at(&self) -> Option<Duration> {
        let waits = |due| self.families.values().any(|slot| slot.has_due_change(due));
        let minute = waits(SendDelay::Minute).then_some(self.minute_at);
        let quarter_hour = waits(SendDelay::QuarterHour).then_some(self.quarter_hour_at);
        [minute, quarter_hour].into_iter().flatten().min()
    }

    /// Returns each kind of data that has been read, and the age of its latest reading in seconds,
    /// rounded up.
    pub(super) fn ages(&self, boottime_ms: u64) -> (Vec<i32>, Vec<u32>) {
        let (mut families, mut ages_s) = (Vec::new(), Vec::new());
        for (family, slot) in &self.families {
            // The collector has an outdated value, which must not look fresh if the stream ends
            // before the change arrives.
            if slot.has_due_change(SendDelay::AtOnce) {
                continue;
            }
            let age_ms = boottime_ms.saturating_sub(slot.latest.read_at_boottime_ms);
            families.push(i32::from(family_to_wire(*family)));
            ages_s.push(u32::try_from(age_ms.div_ceil(1000)).unwrap_or(u32::MAX));
        }
        (families, ages_s)
    }

    /// Returns the longest class of delay that has run out at `now`. Changes of that class and of
    /// shorter ones are sent.
    fn longest_due_delay(&self, now: Duration) -> SendDelay {
        if now >= self.quarter_hour_at {
            SendDelay::QuarterHour
        } else if now >= self.minute_at {
            SendDelay::Minute
        } else {
            SendDelay::AtOnce
        }
    }
}

impl Slot {
    fn has_due_change(&self, due: SendDelay) -> bool {
        self.due.is_some_and(|delay| delay <= due)
    }

    /// Marks the latest reading as sent, and returns it for the wire. One that is too large becomes
    /// an error.
    fn next_delta(&mut self) -> Option<v1::Fact> {
        self.due = None;
        self.last_sent = Some(Arc::clone(&self.latest));

        let mut fact = self.latest.to_wire()?;
        let bytes = fact.encoded_len();
        if bytes > MAX_FACT_BYTES {
            let detail =
                format!("too large to send: {bytes} bytes, and the limit is {MAX_FACT_BYTES}");
            let error = ReadError::new(ReadErrorKind::TooLarge, detail);
            fact.state = Some(v1::fact::State::Failed(error.into()));
        }
        Some(fact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_ceph_is_sent_at_once() {
        let fact = Family::Ceph.known("{}", jiff::Timestamp::UNIX_EPOCH, Vec::new());
        let (fact, mut encoder) = (Arc::new(fact.unwrap()), DeltaEncoder::default());
        for read_at_boottime_ms in [1, 2] {
            encoder.update(Arc::new(ReadFact {
                fact: Arc::clone(&fact),
                read_at_boottime_ms,
            }));
            assert_eq!(encoder.changes(Duration::ZERO).len(), 1);
        }
    }
}
