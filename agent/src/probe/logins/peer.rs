//! The limit on the logins at one node. Times are milliseconds since boot.

use std::net::IpAddr;

use facts::proxmox::logins::{Login, PAUSE_MINUTES, RETRY_MINUTES, REUSE_MINUTES};
use serde::{Deserialize, Serialize};

/// The shortest pause between two logins. A result counts as fresh for that long.
const MIN_PAUSE_MS: u64 = 10_000;
/// The pause is at least this many times as long as the login took, which spares a busy node.
const PAUSE_FACTOR: u64 = 5;
/// The time in which a verdict reads what its request has found.
const VERDICT_MS: u64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) address: IpAddr,
    pub(super) migration_network: Option<String>,
}

/// The state of the logins at one other node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Peer {
    /// `None` while no guest can move there.
    target: Option<Target>,
    result: Option<Login>,
    ended_ms: u64,
    /// No login begins before this time, whatever a collector asks, except for one retry.
    paused_until_ms: u64,
    /// Whether the last login began within a long pause. The next one then waits for all of its own.
    #[serde(default)]
    is_retry: bool,
    /// Until then, a verdict lacks the login that it asked for. An old success must not stand in.
    missed_until_ms: u64,
    /// The target and the start of the login that is under way.
    #[serde(skip)]
    running: Option<(Target, u64)>,
}

impl Peer {
    /// Forgets the result if the node has left, or has another address. A pause goes on, and so does
    /// the failure that explains it.
    pub(super) fn set_target(&mut self, target: Option<Target>, now_ms: u64) {
        if self.target != target && !self.has_long_pause(now_ms) {
            self.result = None;
        }
        self.target = target;
    }

    /// Handles a verdict's request. Returns the target if a login must begin.
    pub(super) fn request(
        &mut self,
        is_allowed: bool,
        must_be_fresh: bool,
        now_ms: u64,
    ) -> Option<Target> {
        let is_retry = must_be_fresh
            && self.has_long_pause(now_ms)
            && !self.is_retry
            && now_ms >= self.ended_ms + RETRY_MINUTES * 60_000;
        let is_paused = now_ms < self.paused_until_ms && !is_retry;
        // Each login that hangs can leave a process behind, so no amount of checks repeats one.
        let has_hung = self.result.as_ref().is_some_and(Login::may_hang);
        let is_recent = now_ms < self.ended_ms + REUSE_MINUTES * 60_000;
        let can_reuse = !must_be_fresh && (is_recent || has_hung);
        if self.is_running() || (self.result.is_some() && (is_paused || can_reuse)) {
            return None;
        }

        if is_paused || !is_allowed {
            self.missed_until_ms = now_ms + VERDICT_MS;
            return None;
        }

        self.running = Some((self.target.clone()?, now_ms));
        self.is_retry = is_retry;
        self.target.clone()
    }

    /// Stores the result of a login, and begins the pause.
    pub(super) fn end(&mut self, result: Login, now_ms: u64) {
        let Some((tested, began_ms)) = self.running.take() else {
            return;
        };
        self.result = Some(result);
        self.ended_ms = now_ms;
        self.missed_until_ms = 0;

        let pause_ms = match self.has_risky_failure() {
            true => PAUSE_MINUTES * 60_000,
            false => MIN_PAUSE_MS.max(PAUSE_FACTOR * now_ms.saturating_sub(began_ms)),
        };
        self.paused_until_ms = now_ms + pause_ms;

        // The result belongs to the tested target, which can be outdated.
        let current = self.target.replace(tested);
        self.set_target(current, now_ms);
    }

    /// Returns what to report. A failure stands until another login has ended.
    pub(super) fn state(&self, now_ms: u64) -> Option<Login> {
        self.target.as_ref()?;

        match &self.result {
            Some(Login::Fails(_)) => self.result.clone(),
            _ if self.is_running() => Some(Login::Unfinished),
            _ if now_ms < self.missed_until_ms => None,
            Some(_) if now_ms < self.paused_until_ms + VERDICT_MS => Some(Login::Works),
            Some(_) => Some(Login::Worked),
            None => Some(Login::Untried),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the last login failed in a way that must not be repeated soon.
    pub(super) fn has_risky_failure(&self) -> bool {
        matches!(&self.result, Some(Login::Fails(failure)) if failure.kind.needs_pause())
    }

    /// Whether the pause after such a failure still lasts.
    pub(super) fn has_long_pause(&self, now_ms: u64) -> bool {
        self.has_risky_failure() && (self.ended_ms..self.paused_until_ms).contains(&now_ms)
    }
}

#[cfg(test)]
mod tests {
    use facts::proxmox::logins::{FailureKind, LoginFailure};

    use super::*;

    fn fails(kind: FailureKind) -> Login {
        Login::Fails(LoginFailure::new(kind, "no"))
    }

    fn reboot(peer: &mut Peer) {
        peer.set_target(None, peer.ended_ms);
        peer.set_target(
            Some(Target {
                address: [10, 10, 0, 2].into(),
                migration_network: None,
            }),
            peer.ended_ms,
        );
    }

    fn after(result: Login) -> Peer {
        let mut peer = Peer::default();
        reboot(&mut peer);
        peer.request(true, false, 0).unwrap();
        peer.end(result, 0);
        peer
    }

    /// Asks in each second of an hour, and returns those in which a login begins.
    fn logins(result: &Login, must_be_fresh: bool, each_second: fn(&mut Peer)) -> Vec<u64> {
        let mut peer = after(result.clone());
        let mut seconds = Vec::new();
        for second in 1..=3_600 {
            each_second(&mut peer);
            if peer.request(true, must_be_fresh, second * 1_000).is_some() {
                peer.end(result.clone(), second * 1_000);
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn checks_cause_six_logins_an_hour() {
        for result in [
            Login::Works,
            fails(FailureKind::Unreachable),
            fails(FailureKind::Output),
        ] {
            assert_eq!(logins(&result, false, |_| ()).len(), 6);
        }
    }

    #[test]
    fn collector_cannot_choose_the_login_rate() {
        assert_eq!(logins(&Login::Works, true, |_| ())[..3], [10, 20, 30]);
        assert_eq!(logins(&Login::Works, true, reboot)[..3], [10, 20, 30]);
    }

    #[test]
    fn refusal_or_hang_is_tried_twice_in_half_an_hour_at_most() {
        use FailureKind::{Denied, Hangs, HostKey, Inconclusive, Other};

        for kind in [Denied, Hangs, HostKey, Inconclusive, Other] {
            assert_eq!(logins(&fails(kind), true, |_| ()), [660, 2_520, 3_180]);
            assert_eq!(logins(&fails(kind), true, reboot), [660, 2_520, 3_180]);
        }
        // An ordinary check leaves the retry to somebody who has repaired the login.
        assert_eq!(logins(&fails(Denied), false, |_| ()), [1_860]);
    }

    #[test]
    fn checks_never_repeat_a_login_that_hung() {
        assert!(logins(&fails(FailureKind::Hangs), false, |_| ()).is_empty());
    }

    #[test]
    fn reboot_leaves_no_failure() {
        let mut peer = after(fails(FailureKind::Unreachable));
        reboot(&mut peer);
        assert_eq!(peer.state(0), Some(Login::Untried));

        peer.request(true, false, 60_000).unwrap();
        peer.set_target(None, 0);
        peer.end(fails(FailureKind::Unreachable), 61_000);
        assert_eq!(peer.result, None);
    }

    #[test]
    fn late_login_voids_an_old_success_and_serves_the_next_verdict() {
        let mut peer = after(Login::Works);
        assert_eq!(peer.state(60_000), Some(Login::Worked));

        peer.request(true, true, 60_000).unwrap();
        assert_eq!(peer.request(true, true, 66_000), None);
        assert_eq!(peer.state(66_000), Some(Login::Unfinished));

        peer.end(Login::Works, 68_000);
        assert_eq!(peer.request(true, true, 98_000), None);
        assert_eq!(peer.state(98_000), Some(Login::Works));
    }

    #[test]
    fn skipped_login_is_no_success() {
        let mut peer = after(Login::Works);
        assert_eq!(peer.request(false, true, 60_000), None);
        assert_eq!(peer.state(61_000), None);
    }
}
