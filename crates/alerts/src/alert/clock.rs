//! Keeps reminders and mutes right when the wall clock is set back.
//!
//! A transition that is older than the one before it reveals the jump, and the stored times move back
//! by as much. A jump forwards needs nothing: it only makes alerts go out sooner.

use super::Alerts;

/// A smaller step back does not count as a jump.
pub const CLOCK_TOLERANCE_MS: i64 = 1_000;

impl Alerts {
    /// Whether the time must be recorded: the clock was set back, or a mute has expired that a jump
    /// could otherwise bring back.
    pub(super) fn must_record_time(&self, now: i64) -> bool {
        self.backward_jump_ms(now).is_some()
            || self.mutes.values().any(|mute| mute.until_unix_ms <= now)
    }

    /// Returns how far the wall clock was set back since the last transition, if beyond the
    /// tolerance.
    fn backward_jump_ms(&self, now: i64) -> Option<i64> {
        let back_ms = self.clock_unix_ms.saturating_sub(now);
        (back_ms > CLOCK_TOLERANCE_MS).then_some(back_ms)
    }

    /// Records the time. Drops expired mutes, or moves the stored times back with the clock.
    pub(super) fn record_time(&mut self, now: i64) {
        let Some(back_ms) = self.backward_jump_ms(now) else {
            self.clock_unix_ms = self.clock_unix_ms.max(now);
            self.mutes.retain(|_, mute| now < mute.until_unix_ms);
            return;
        };

        self.clock_unix_ms = now;
        for thread in self.threads.values_mut() {
            thread.notified_unix_ms = thread.notified_unix_ms.saturating_sub(back_ms);
        }
        for mute in self.mutes.values_mut() {
            mute.until_unix_ms = mute.until_unix_ms.saturating_sub(back_ms);
        }
        if let Some(week) = &mut self.week {
            week.since_unix_ms = week.since_unix_ms.min(now);
        }
    }
}
