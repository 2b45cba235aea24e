//! Finds a flood in a port's counters: suddenly, far more small frames arrive than leave.
//!
//! That is what a loop looks like from any port of its network. The kernel's standard counters have
//! none for broadcasts. A connection is no flood: its large frames go one way, and its small ones answer them.

use std::num::NonZeroU64;

use facts::system::host::PortTraffic;
use serde::{Deserialize, Serialize};

use super::Now;

/// A switch with storm control lets about twice as many frames a second pass. The first reading covers
/// only a part of a flood, and would otherwise make it look usual.
const MIN_FRAMES_PER_S: u64 = 50;
const EBB_FRAMES_PER_S: u64 = 10;
/// The largest mean size of the frames in a flood. Most broadcasts have under 100 bytes.
const MAX_MEAN_BYTES: u64 = 600;
/// A flood has this many times the port's usual surplus.
const TIMES_USUAL: u64 = 5;
/// A surplus that has lasted this long is the port's usual one.
const BECOMES_USUAL_MS: u64 = 3_600_000;
/// The time for which a measurement is valid. Agents report their counters every minute.
const VALID_MS: u64 = 150_000;

/// A port's surplus of small frames per second: those that arrive, less those that leave.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Surplus {
    /// The moving average outside floods.
    usual: Option<u64>,
    flood: Option<Flood>,
    /// The latest reading, if it is high enough for a flood. It may be usual for this port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Flood {
    since_ms: u64,
    measured_ms: u64,
    frames_per_s: u64,
}

impl Surplus {
    /// Updates the usual surplus and the flood state from two readings of the port's counters that
    /// are `seconds` apart. `uptime_s` is the node's uptime at the second.
    pub(super) fn learn(
        &mut self,
        was: &PortTraffic,
        is: &PortTraffic,
        seconds: NonZeroU64,
        uptime_s: u64,
        now: Now,
    ) {
        let received = is.rx_packets.saturating_sub(was.rx_packets);
        let sent = is.tx_packets.saturating_sub(was.tx_packets);
        let bytes = is.rx_bytes.saturating_sub(was.rx_bytes);

        // A loop swells and ebbs, and nodes answer its frames. So a flood ends only well below its start.
        let (max_sent, min_frames_per_s) = match self.flood {
            Some(_) => (received - received / 6, EBB_FRAMES_PER_S),
            None => (received / 2, MIN_FRAMES_PER_S),
        };
        let is_one_sided = sent <= max_sent && bytes / MAX_MEAN_BYTES <= received;
        let frames_per_s = match is_one_sided {
            true => (received - sent) / seconds,
            false => 0,
        };

        // The collector can start during a loop. The usual surplus cannot exceed the mean of all
        // frames that have arrived since the node's boot.
        let since_boot = is.rx_packets / uptime_s.max(1);
        let usual = *self.usual.get_or_insert(frames_per_s.min(since_boot));

        let earlier = self.flood.take();
        self.high = (frames_per_s >= min_frames_per_s).then_some(frames_per_s);
        if self.high.is_none() || frames_per_s / TIMES_USUAL < usual {
            // A minute weighs a quarter. During trouble, agents report every few seconds.
            let parts = (240 / seconds).max(4);
            self.usual = Some(usual - usual / parts + frames_per_s / parts);
            return;
        }

        let since_ms = earlier.map_or(now.mono_ms, |flood| flood.since_ms);
        if now.mono_ms.saturating_sub(since_ms) >= BECOMES_USUAL_MS {
            self.usual = Some(frames_per_s);
            return;
        }
        self.flood = Some(Flood {
            since_ms,
            measured_ms: now.mono_ms,
            frames_per_s,
        });
    }

    /// Returns the frames per second, if the port is flooded now.
    pub fn flood(&self, now: Now) -> Option<u64> {
        let flood = self.flood?;
        let is_valid = now.mono_ms.saturating_sub(flood.measured_ms) <= VALID_MS;
        is_valid.then_some(flood.frames_per_s)
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.usual.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::iface;

    /// One minute of traffic: the frames per second that arrive, their size, and those that leave.
    type Minute = (u64, u64, u64);

    const IDLE: Minute = (20, 150, 20);
    const STORM: Minute = (5_000, 64, 40);

    fn flood_after(minutes: &[Minute]) -> Option<u64> {
        let counters = |(received, bytes, sent): Minute| PortTraffic {
            name: iface("eno1"),
            rx_bytes: received * bytes * 60,
            tx_bytes: 0,
            rx_packets: received * 60,
            tx_packets: sent * 60,
            rx_missed: 0,
        };

        let mut surplus = Surplus::default();
        let mut now = Now {
            mono_ms: 0,
            unix_ms: 0,
        };
        for minute in minutes {
            now.mono_ms += 60_000;
            let seconds = NonZeroU64::new(60).unwrap();
            surplus.learn(&counters((0, 0, 0)), &counters(*minute), seconds, 60, now);
        }
        surplus.flood(now)
    }

    #[test]
    fn flood_begins_and_ends() {
        assert_eq!(flood_after(&[IDLE, STORM, STORM]), Some(4_960));
        assert_eq!(flood_after(&[IDLE, STORM, IDLE]), None);
    }

    #[test]
    fn limited_flood_shows_whenever_it_begins() {
        for part in 0..=100 {
            let minutes = [IDLE, (20 + part, 64, 20), (120, 64, 20)];
            assert_eq!(flood_after(&minutes), Some(100), "{part} %");
        }
    }

    #[test]
    fn connections_are_no_flood() {
        let restore = (80_000, 1_500, 4_000);
        let backup = (4_000, 66, 80_000);
        let requests = (30_000, 120, 25_000);
        for minute in [restore, backup, requests] {
            assert_eq!(flood_after(&[IDLE, minute]), None, "{minute:?}");
        }
    }

    #[test]
    fn usual_broadcasts_are_no_flood() {
        let (noisy, noisier) = ((400, 64, 20), (900, 64, 20));
        assert_eq!(flood_after(&[noisy, noisier]), None);
        assert!(flood_after(&[noisy, STORM]).is_some());

        let hour = [[IDLE].as_slice(), &[STORM; 62]].concat();
        assert_eq!(flood_after(&hour), None);
    }
}
