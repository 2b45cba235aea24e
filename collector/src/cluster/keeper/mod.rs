//! The keeper: the task that owns one cluster's state, tracks its nodes' reports and persists their
//! events.
//!
//! Each stream has a [`decoder`] that decodes messages into facts. Each cluster has one [`state`]
//! that processes them round-robin. Neither does I/O or reads a clock, so a simulation can drive
//! them. The [`actor`] supplies the state with messages, time and the ledger, and publishes an
//! immutable [`view`].

pub mod decoder;
pub mod fresh_answers;
pub mod handle;
pub mod hello;
pub mod late_events;
pub mod mailbox;
pub mod refusal;
pub mod state;
pub mod view;

mod actor;
mod authority;
mod clock;
mod events;
mod fact_limits;
mod node;
pub(crate) mod pending_steps;
mod questions;
mod queue;
mod recorded;
mod recorder;
pub(crate) mod rule_engine;
mod rule_schedule;
#[cfg(test)]
pub(crate) mod tests;

use serde::{Deserialize, Serialize};

pub use actor::{LEDGER_FAILS, LEDGER_IS_BACK};
pub use health::cluster::Now;

/// A unique stream id. Later streams have higher ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamId(pub u64);

/// The epoch of a member that stands in for a cluster's owner. Every owner's is higher, so the ledger
/// refuses what it writes.
pub(crate) const STAND_IN_EPOCH: u64 = 0;

/// This collector's identity and epochs for a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CollectorRole {
    /// The collector's id, a UUID.
    pub collector: String,
    pub epoch: u64,
    /// With several collectors (members), the epoch at which this one took over the cluster. The
    /// ledger uses it; agents never see it.
    pub member_epoch: Option<u64>,
}

impl CollectorRole {
    /// Returns the collector id and epoch that are sent to agents.
    pub fn authority(&self) -> proto::v1::Authority {
        proto::v1::Authority {
            collector: self.collector.clone(),
            epoch: self.epoch,
        }
    }
}

/// The heartbeat interval requested from agents.
pub const HEARTBEAT_MS: u32 = 2_000;
/// The number of missed heartbeats after which a node is silent.
pub const MISSED_HEARTBEATS: u64 = 3;
/// The interval at which an agent's heartbeats are answered; the first is answered at once. Answers
/// are rare because their transport overhead exceeds their payload.
pub const ANSWER_EVERY_MS: u64 = 10_000;
/// The interval at which heartbeats are answered in a group of several collectors. It is shorter
/// because agents switch to another collector after `MEMBER_SILENCE_MS` without an answer.
pub const MEMBER_ANSWERS_EVERY_MS: u64 = 4_000;
pub const MEMBER_SILENCE_MS: u32 = 8_000;
/// How long an agent's heartbeats can go unanswered before it is reported as receiving nothing.
pub const NOT_RECEIVING_AFTER_MS: u64 = 3 * ANSWER_EVERY_MS;
/// How long a stream can be silent before it is closed, because the machine may be gone.
pub const SILENT_STREAM_ENDS_MS: u64 = 30_000;

/// The maximum size of an encoded event. An agent stores events of at most 60 KiB.
pub const MAX_EVENT_BYTES: usize = 64 << 10;
/// The limit of events per message. An agent sends up to 256.
pub const MAX_EVENTS: usize = 4_096;
/// The limit of queued events per stream. A stream that reaches it is paused.
pub const MAX_WAITING_EVENTS: usize = 2_000;
/// The limit of queued event bytes per stream.
pub const MAX_WAITING_BYTES: usize = 8 << 20;
/// The most events in one append to the ledger.
pub const MAX_EVENTS_APPENDED: usize = 1_000;
/// The most bytes of events in one append to the ledger.
pub const MAX_BYTES_APPENDED: usize = 8 << 20;
/// How long an append can take before the ledger counts as failing. Paused streams are then read
/// again, but events that do not fit into their queue are dropped.
pub const LEDGER_SLOW_MS: u64 = 3_000;
/// The delay before a failed append is retried.
pub const LEDGER_AGAIN_MS: u64 = 1_000;
/// The timeout for a question to a node.
pub const ANSWER_WITHIN_MS: u64 = 30_000;
/// How long a single node's report of a rival collector counts without confirmation by another
/// node.
pub const LONE_CONTEST_MS: u64 = 600_000;
/// How long until the same node's unconfirmed report of a rival collector counts again.
pub const LONE_CONTEST_COOLDOWN_MS: u64 = 86_400_000;
/// The limit of unanswered questions per node.
pub const MAX_QUESTIONS: usize = 8;

/// The maximum delay between a change and the next run of the rules, for any cluster size.
pub const MAX_RULE_DELAY_MS: u64 = 100;
/// The interval between runs of the rules while a node is silent or in maintenance.
pub const URGENT_RULE_INTERVAL_MS: u64 = 500;
/// The number of steps that can wait for the ledger. Beyond it, their history is dropped, and only
/// the current state of problems and alerts remains.
pub const MAX_WAITING_STEPS: usize = 10_000;
/// An identity counts as cloned if its stream returns this often to an agent that it had left,
/// within `CLONE_WITHIN_MS`.
pub const CLONE_TIMES: usize = 3;
pub const CLONE_WITHIN_MS: u64 = 60_000;
/// How long a cloned identity is reported after the last switch.
pub const CLONE_REPORTED_FOR_MS: u64 = 600_000;
/// How long a node that left the nodelist is reported after its last connection attempt.
pub const DEPARTED_REPORTED_FOR_MS: u64 = 600_000;
