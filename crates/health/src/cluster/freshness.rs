//! Age limits for readings.
//!
//! An agent's heartbeats report how long ago it last finished reading each kind of fact, changed or
//! not. A source that hangs is reported as failed long before its reading is too old, so the limit
//! only catches readings that are no longer reported at all.

use facts::report::Family;
use facts::report::MISSING_EVERY_S;

/// The time allowed for the agent to read a fact and to report it in its next heartbeat.
const ANSWERED_WITHIN_S: u64 = 60;

/// Returns the age after which a fact of this kind counts as stale. The limit tolerates two missed
/// readings.
pub const fn limit_ms(family: Family) -> u64 {
    let every_s = family.read_every_s();
    let every_s = if every_s < MISSING_EVERY_S {
        MISSING_EVERY_S
    } else {
        every_s
    };
    (every_s * 3 + ANSWERED_WITHIN_S) * 1_000
}
