//! Decides when to log in at one node, and whether the last result still counts. Times are
//! milliseconds since boot.

use std::net::IpAddr;

use facts::logins::{BAN_PAUSE_MINUTES, Login};
use serde::{Deserialize, Serialize};

/// A login that works is repeated after this time for each other node. So a node receives two tests
/// an hour, in a cluster of any size.
const INTERVAL_PER_PEER_MS: u64 = 1_800_000;
/// The pause after a failure begins with the first, and doubles up to the second.
const FIRST_RETRY_MS: u64 = 10_000;
const MAX_RETRY_MS: u64 = 900_000;
/// sshd's `PerSourcePenalties` add up, unless the 5 s for one failure are over before the next.
const PENALTY_MS: u64 = 6_000;
const BAN_PAUSE_MS: u64 = BAN_PAUSE_MINUTES * 60_000;
/// However often the collector asks, this many tests run in a row, and then one in `REFILL_MS`.
const MAX_BURST: u64 = 20;
const REFILL_MS: u64 = 60_000;
/// A success of this age still counts while its repetition is late. Otherwise a node with slow
/// logins would never have a result for a verdict.
const FRESH_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) address: IpAddr,
    pub(super) migration_network: Option<String>,
}

/// The state of the tests with one other node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Peer {
    /// `None` while no guest can move there.
    target: Option<Target>,
    pub(super) result: Option<Login>,
    ended_ms: u64,
    due_ms: u64,
    retry_ms: u64,
    /// When a whole burst is allowed again.
    refilled_ms: u64,
    /// Whether a verdict waits for a test that has not begun.
    #[serde(skip)]
    is_requested: bool,
    #[serde(skip)]
    running: Option<Target>,
}

impl Peer {
    /// Forgets the result if the node has left, or has another address.
    pub(super) fn set_target(&mut self, target: Option<Target>) {
        if self.target == target {
            return;
        }

        self.target = target;
        self.due_ms = 0;
        self.retry_ms = 0;
        if !self.is_paused() {
            self.result = None;
        }
    }

    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Returns the target if a test must begin now. A request that exceeds the limits is dropped.
    pub(super) fn begin(&mut self, now_ms: u64) -> Option<Target> {
        if self.running.is_some() {
            return None;
        }

        let is_due =
            std::mem::take(&mut self.is_requested) || (now_ms >= self.due_ms && !self.is_paused());
        if !is_due || !self.is_allowed(now_ms) {
            return None;
        }

        self.running = Some(self.target.clone()?);
        self.refilled_ms = self.refilled_ms.max(now_ms) + REFILL_MS;
        self.running.clone()
    }

    /// Returns whether the pause after a failure is over, and the rate limit permits another test.
    fn is_allowed(&self, now_ms: u64) -> bool {
        let pause_ms = match &self.result {
            Some(Login::Fails(failure)) if failure.is_paused => BAN_PAUSE_MS,
            Some(Login::Fails(_)) => PENALTY_MS,
            Some(Login::Works) | None => 0,
        };
        now_ms >= self.ended_ms + pause_ms
            && self.refilled_ms + REFILL_MS <= now_ms + MAX_BURST * REFILL_MS
    }

    /// Stores the result of a test, and schedules the next. `peers` is the number of other nodes.
    pub(super) fn end(&mut self, result: Login, peers: u64, now_ms: u64) {
        if result == Login::Works {
            self.retry_ms = 0;
            self.due_ms = now_ms + peers * INTERVAL_PER_PEER_MS;
        } else {
            self.retry_ms = (self.retry_ms * 2).clamp(FIRST_RETRY_MS, MAX_RETRY_MS);
            self.due_ms = now_ms + self.retry_ms;
        }
        self.result = Some(result);
        self.ended_ms = now_ms;

        // The result belongs to the tested target, which can be outdated.
        let current = std::mem::replace(&mut self.target, self.running.take());
        self.set_target(current);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_requested || self.running.is_some()
    }

    /// Forgets an old success whose repetition has not ended, because a verdict cannot wait for it
    /// any longer.
    pub(super) fn discard_stale_success(&mut self, now_ms: u64) {
        if self.is_busy() && self.result == Some(Login::Works) && now_ms > self.ended_ms + FRESH_MS
        {
            self.result = None;
            self.due_ms = 0;
        }
    }

    /// Returns whether tests are suspended, because another failed login could get this node
    /// banned.
    pub(super) fn is_paused(&self) -> bool {
        matches!(&self.result, Some(Login::Fails(failure)) if failure.is_paused)
    }

    pub(super) fn is_paused_at(&self, now_ms: u64) -> bool {
        self.is_paused() && now_ms.abs_diff(self.ended_ms) < BAN_PAUSE_MS
    }
}

#[cfg(test)]
mod tests {
    use facts::logins::{FailureKind, LoginFailure};

    use super::*;

    fn target() -> Target {
        Target {
            address: [10, 10, 0, 2].into(),
            migration_network: None,
        }
    }

    fn denied(is_paused: bool) -> Login {
        Login::Fails(LoginFailure {
            is_paused,
            ..LoginFailure::new(FailureKind::Denied, "no")
        })
    }

    fn reboot(peer: &mut Peer) {
        peer.set_target(None);
        peer.set_target(Some(target()));
    }

    fn running() -> Peer {
        let mut peer = Peer::default();
        peer.set_target(Some(target()));
        peer.begin(0).unwrap();
        peer
    }

    /// Returns the seconds of an hour at which the first test is repeated.
    fn repetitions(result: &Login, each_second: fn(&mut Peer)) -> Vec<u64> {
        let mut peer = running();
        peer.end(result.clone(), 2, 0);

        let mut seconds = Vec::new();
        for second in 1..=3_600 {
            each_second(&mut peer);
            if peer.begin(second * 1_000).is_some() {
                peer.end(result.clone(), 2, second * 1_000);
                seconds.push(second);
            }
            assert!(!peer.is_busy());
        }
        seconds
    }

    #[test]
    fn background_tests_are_rare() {
        assert_eq!(repetitions(&Login::Works, |_| ()), [3_600]);
        let retries = repetitions(&denied(false), |_| ());
        assert_eq!(retries, [10, 30, 70, 150, 310, 630, 1_270, 2_170, 3_070]);
    }

    #[test]
    fn collector_cannot_choose_the_login_rate() {
        let tests = repetitions(&Login::Works, Peer::request);
        assert_eq!((tests[0], tests.len()), (1, 79));
        assert_eq!(repetitions(&denied(false), Peer::request)[..3], [6, 12, 18]);
    }

    #[test]
    fn only_a_late_request_ends_the_pause_before_a_ban() {
        assert_eq!(repetitions(&denied(true), Peer::request), [1_860]);
        assert!(repetitions(&denied(true), reboot).is_empty());
        assert!(repetitions(&denied(true), |_| ()).is_empty());
    }

    #[test]
    fn reboot_leaves_no_failure() {
        let mut peer = running();
        peer.end(denied(false), 2, 0);
        reboot(&mut peer);
        assert_eq!(peer.result, None);

        peer.begin(1).unwrap();
        peer.set_target(None);
        peer.end(denied(false), 2, 2);
        assert_eq!((peer.begin(60_000), peer.result), (None, None));
    }

    #[test]
    fn late_test_voids_an_old_success() {
        let mut peer = running();
        peer.end(Login::Works, 2, 0);
        peer.request();

        peer.discard_stale_success(FRESH_MS);
        assert_eq!(peer.result, Some(Login::Works));
        peer.discard_stale_success(FRESH_MS + 1);
        assert_eq!(peer.result, None);
    }
}
