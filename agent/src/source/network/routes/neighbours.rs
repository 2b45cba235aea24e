//! The history of one neighbour entry, reduced to what stays the same on a healthy network.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use facts::name::hardware_address::HardwareAddress;

use crate::host::netlink::routing::NeighbourState;

/// How long a replaced hardware address is remembered.
const RIVAL_WINDOW: Duration = Duration::from_secs(300);
const MAX_REPLACED: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Neighbour {
    pub(super) is_gateway: bool,
    pub(super) mac: Option<HardwareAddress>,
    pub(super) has_failed: bool,
    /// The index of the bridge port on which `mac` was last seen. It outlasts the bridge's entry,
    /// which expires when the neighbour is quiet.
    pub(super) bridge_port: Option<u32>,
    /// The address in the last notification. A read can be ahead of the notifications, and mixing
    /// the two would make one change look like three.
    announced: Option<HardwareAddress>,
    replaced: VecDeque<(HardwareAddress, Instant)>,
}

impl Neighbour {
    /// Applies the state that a read returned.
    pub(super) fn apply_state(&mut self, state: &NeighbourState) {
        match state {
            NeighbourState::Valid(mac) => {
                if self.mac.replace(mac.clone()).as_ref() != Some(mac) {
                    self.bridge_port = None;
                }
                self.announced.get_or_insert_with(|| mac.clone());
                self.has_failed = false;
            }
            NeighbourState::Failed => self.has_failed = true,
            NeighbourState::Asked | NeighbourState::Undecided => {}
        }
    }

    /// Applies a notification, and returns whether it changed anything.
    pub(super) fn apply_notification(&mut self, state: &NeighbourState, now: Instant) -> bool {
        let before = (self.announced.clone(), self.has_failed);
        self.apply_state(state);
        if let NeighbourState::Valid(mac) = state
            && let Some(old) = self.announced.replace(mac.clone())
            && old != *mac
        {
            self.replaced.truncate(MAX_REPLACED - 1);
            self.replaced.push_front((old, now));
        }
        before != (self.announced.clone(), self.has_failed)
    }

    /// Returns the hardware addresses that have recently alternated for this IP address, sorted. A
    /// single change does not count.
    pub(super) fn rivals(&self, now: Instant) -> Vec<HardwareAddress> {
        let mut turns: Vec<&HardwareAddress> = Vec::new();
        for (mac, replaced_at) in &self.replaced {
            if now.saturating_duration_since(*replaced_at) <= RIVAL_WINDOW {
                turns.push(mac);
            }
        }
        turns.extend(self.announced.as_ref());

        // Addresses alternate only if one of them has come back.
        let distinct = BTreeSet::from_iter(turns.iter().copied());
        if distinct.len() == turns.len() {
            return Vec::new();
        }
        distinct.into_iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid(last: u8) -> NeighbourState {
        NeighbourState::Valid(HardwareAddress::from_bytes(&[2, 0, 0, 0, 0, last]).unwrap())
    }

    /// Counts the rivals at `at_s`, after notifications of a second and an address each.
    fn rivals(notices: &[(u64, u8)], at_s: u64) -> usize {
        let start = Instant::now();
        let mut neighbour = Neighbour::default();
        for (second, last) in notices {
            neighbour.apply_notification(&valid(*last), start + Duration::from_secs(*second));
        }
        neighbour.rivals(start + Duration::from_secs(at_s)).len()
    }

    #[test]
    fn rivals_need_an_address_that_returns_within_five_minutes() {
        assert_eq!(rivals(&[(0, 1), (10, 2), (20, 2)], 20), 0);
        assert_eq!(rivals(&[(0, 1), (10, 2), (20, 3)], 20), 0);
        assert_eq!(rivals(&[(0, 1), (1000, 2), (1010, 1)], 1010), 2);
        assert_eq!(rivals(&[(0, 1), (1000, 2), (1010, 1)], 1301), 0);
        assert_eq!(rivals(&[(0, 1), (10, 2), (400, 1)], 400), 0);
    }

    #[test]
    fn read_ahead_of_notifications_creates_no_rivals() {
        let (mut neighbour, now) = (Neighbour::default(), Instant::now());
        neighbour.apply_state(&valid(1));
        neighbour.apply_state(&valid(2));
        neighbour.apply_notification(&valid(1), now);
        neighbour.apply_notification(&valid(2), now);
        assert_eq!(neighbour.rivals(now), []);
    }

    #[test]
    fn failure_lasts_until_the_entry_is_valid() {
        let (mut neighbour, now) = (Neighbour::default(), Instant::now());
        assert!(neighbour.apply_notification(&valid(1), now));
        assert!(!neighbour.apply_notification(&valid(1), now));
        assert!(neighbour.apply_notification(&NeighbourState::Failed, now));
        assert!(!neighbour.apply_notification(&NeighbourState::Undecided, now));
        assert!(neighbour.has_failed && neighbour.mac.is_some());
        assert!(neighbour.apply_notification(&valid(1), now));
        assert!(!neighbour.has_failed);
    }
}
