//! The keeper of a cluster: who said what, when, and which of the events are kept.
//!
//! Every stream has an [`intake`] that makes facts of messages, beside its socket; one [`state`] a cluster, which owns
//! the cluster's state, takes them in turn. Both are without I/O and clock, so that a simulation can drive them.
//! The [`actor`] gives the state its messages, its time and its ledger, and publishes a [`view`] that nobody changes.

pub mod fresh_answers;
pub mod handle;
pub mod hello;
pub mod intake;
pub mod last_heard;
pub mod late_events;
pub mod mailbox;
pub mod refusal;
pub mod state;
pub mod view;

mod actor;
mod authority;
mod clock;
mod compact;
mod events;
mod fact_limits;
mod node;
mod pending_steps;
mod questions;
mod queue;
pub(crate) mod rule_engine;
mod rule_schedule;
#[cfg(test)]
pub(crate) mod tests;

pub use actor::{LEDGER_FAILS, LEDGER_IS_BACK};
pub use model::cluster::Now;

/// Given by the collector to each stream, once; a later stream has a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Which collector this is for a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectorRole {
    /// The collector's id, a UUID.
    pub collector: String,
    pub epoch: u64,
    /// Of one of several members: the epoch at which it took the cluster. It counts in the ledger; agents do not hear of it.
    pub member_epoch: Option<u64>,
}

impl CollectorRole {
    /// The id and epoch that agents get.
    pub fn authority(&self) -> proto::v1::Authority {
        proto::v1::Authority {
            collector: self.collector.clone(),
            epoch: self.epoch,
        }
    }
}

/// How often a heartbeat is wanted.
pub const HEARTBEAT_MS: u32 = 2_000;
/// Heartbeats missed until a node is silent.
pub const MISSED_HEARTBEATS: u64 = 3;
/// A heartbeat is answered at once the first time, and then this often: each answer costs more than its bytes.
pub const ANSWER_EVERY_MS: u64 = 10_000;
/// A member answers more often, and its agents go to another one after so long a silence.
pub const MEMBER_ANSWERS_EVERY_MS: u64 = 4_000;
pub const MEMBER_SILENCE_MS: u32 = 8_000;
/// An agent that has heard nothing for longer hears nothing: three answers are missing.
pub const HEARS_NOTHING_AFTER_MS: u64 = 3 * ANSWER_EVERY_MS;
/// A stream that is silent for so long is ended: the machine at its other end may be gone.
pub const SILENT_STREAM_ENDS_MS: u64 = 30_000;
/// Clocks that differ by less are not worth a sentence.
pub const SKEW_WORTH_SAYING_MS: i64 = 1_000;

/// The largest event, encoded; an agent's spool takes none of more than 60 KiB.
pub const MAX_EVENT_BYTES: usize = 64 << 10;
/// Events in one message; an agent sends 256.
pub const MAX_EVENTS: usize = 4_096;
/// Events of one stream that wait for the ledger. A stream with more is not read from.
pub const MAX_WAITING_EVENTS: usize = 2_000;
/// And their bytes.
pub const MAX_WAITING_BYTES: usize = 8 << 20;
/// Events in one decision.
pub const MAX_EVENTS_APPENDED: usize = 1_000;
/// And their bytes.
pub const MAX_BYTES_APPENDED: usize = 8 << 20;
/// An append that takes longer is treated as one that fails: streams are read from, their events are not taken.
pub const LEDGER_SLOW_MS: u64 = 3_000;
/// Until a failed append is tried again.
pub const LEDGER_AGAIN_MS: u64 = 1_000;
/// How long an answer to a question is waited for.
pub const ANSWER_WITHIN_MS: u64 = 30_000;
/// The word of one node alone, that another collector decides, holds for so long: by then another node must say the same.
pub const LONE_WORD_MS: u64 = 600_000;
/// And is not listened to again for so long.
pub const LONE_WORD_AGAIN_MS: u64 = 86_400_000;
/// Questions to one node that wait for an answer.
pub const MAX_QUESTIONS: usize = 8;

/// After a change the rules run within this time, however large the cluster is.
pub const LOOK_EVERY_MS: u64 = 100;
/// And this often while seconds count.
pub const LOOK_AGAIN_MS: u64 = 500;
/// Steps of incidents that wait for the ledger. With more, the rules look and nothing is decided.
pub const MAX_WAITING_STEPS: usize = 10_000;
/// What a cloned identity is known by: so many times within so long the stream went over between the same two.
pub const CLONE_TIMES: u32 = 3;
pub const CLONE_WITHIN_MS: u64 = 60_000;
/// How long that is said after the last time.
pub const CLONE_SAID_MS: u64 = 600_000;
/// How long it is said that a node which left the nodelist still speaks, after the last time.
pub const LEFT_SAID_MS: u64 = 600_000;
