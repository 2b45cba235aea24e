//! Limits how often an interface that flaps makes the agent read the network again.
//!
//! Each interface has its own allowance, so one that flaps does not delay the news of another. No
//! flap goes uncounted, because the kernel counts carrier changes itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The time in which an interface earns one more undelayed change.
const PER_CHANGE: Duration = Duration::from_millis(250);
/// The allowance of an interface that has been quiet: 20 changes.
const ALLOWANCE: Duration = Duration::from_secs(5);
/// Changes beyond the allowance are reported once there has been none for this time.
const DELAY: Duration = Duration::from_secs(1);
/// The longest delay while they go on.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// Decides which changes are reported at once, and which are collected.
#[derive(Debug, Default)]
pub(super) struct Damper {
    /// When each recently changed interface has its full allowance again.
    rested_at: BTreeMap<u32, Instant>,
    /// When the oldest change that is not yet reported was noticed.
    pending_since: Option<Instant>,
    last_change: Option<Instant>,
}

impl Damper {
    /// Records that these interfaces changed. Returns whether a notice is due now.
    pub(super) fn record_changes(&mut self, changed: &BTreeSet<u32>, now: Instant) -> bool {
        self.rested_at.retain(|_, at| *at > now);
        let mut is_due = self.due().is_some_and(|due| due <= now);
        for index in changed {
            let rested_at = self.rested_at.entry(*index).or_insert(now);
            *rested_at += PER_CHANGE;
            is_due |= *rested_at <= now + ALLOWANCE;
            // Delayed changes count too, so an interface stays delayed while it flaps.
            *rested_at = (*rested_at).min(now + ALLOWANCE);
            self.pending_since.get_or_insert(now);
            self.last_change = Some(now);
        }
        self.pending_since.take_if(|_| is_due).is_some()
    }

    /// Returns when [`Self::record_changes`] must be called even if nothing else changes.
    pub(super) fn due(&self) -> Option<Instant> {
        Some((self.pending_since? + MAX_DELAY).min(self.last_change? + DELAY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets interface 1 change 100 times a second for 10 s. Returns the number of notices, and the
    /// time of the last change.
    fn flap(damper: &mut Damper) -> (usize, Instant) {
        let began = Instant::now();
        let at = |change: u64| began + Duration::from_millis(change * 10);
        let notices = (0..1000).filter(|&change| damper.record_changes(&[1].into(), at(change)));
        (notices.count(), at(999))
    }

    #[test]
    fn flapping_interface_is_reported_every_five_seconds() {
        assert_eq!(flap(&mut Damper::default()).0, 20 + 1);
    }

    #[test]
    fn last_change_of_a_flapping_interface_is_reported() {
        let mut damper = Damper::default();
        let (_, end) = flap(&mut damper);
        let due = damper.due().unwrap();
        assert!(due <= end + DELAY);
        assert!(damper.record_changes(&[].into(), due));
        assert_eq!(damper.due(), None);
        let later = due + DELAY;
        assert!(damper.record_changes(&[1].into(), later));
    }

    #[test]
    fn other_interface_is_reported_at_once() {
        let mut damper = Damper::default();
        let (_, end) = flap(&mut damper);
        assert!(!damper.record_changes(&[1].into(), end));
        assert!(damper.record_changes(&[1, 2].into(), end));
    }
}
