//! Age limits for readings.
//!
//! An agent's heartbeats report how long ago it last finished reading each family, changed or not.
//! A source that hangs is reported as failed long before its reading is too old, so the limit only
//! catches readings that are no longer reported at all.

use facts::report::Family;
use facts::report::MISSING_EVERY_S;

/// Time allowed for the source to answer and for the next heartbeat to report it.
const ANSWERED_WITHIN_S: u64 = 60;

/// Returns the maximum age of a fresh reading of this family. Two readings can be missed.
pub const fn limit_ms(family: Family) -> u64 {
    let every_s = family.read_every_s();
    let every_s = if every_s < MISSING_EVERY_S {
        MISSING_EVERY_S
    } else {
        every_s
    };
    (every_s * 3 + ANSWERED_WITHIN_S) * 1_000
}
