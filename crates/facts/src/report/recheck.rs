//! A fault is confirmed by reading it again. The agent repeats a reading that shows trouble, and the
//! collector waits for that before it opens a problem.

use std::time::Duration;

use crate::corosync::conf::CorosyncConfFiles;
use crate::proxmox::ceph::{Ceph, HealthStatus};
use crate::report::Fact;
use crate::report::reading::Reading;
use crate::system::boot::Boot;

const FIRST_PAUSE_MS: u64 = 1_000;
/// The longest pause while the trouble is new.
const RECHECK_MS: u64 = 15_000;
/// The time for which trouble is new. It can be a start or a restart until then.
const NEW_MS: u64 = 120_000;
/// The pause for older trouble is this fraction of its age.
const AGE_PER_PAUSE: u64 = 4;

/// The schedule of extra readings for one source. The pauses grow, so lasting trouble costs nothing.
#[derive(Debug, Clone, Default)]
pub struct Recheck {
    /// When the trouble began or last got worse.
    since_ms: u64,
    troubles: usize,
    /// Whether `troubles` includes a failure of the whole reading.
    has_failed: bool,
}

impl Recheck {
    /// Returns the time until this reading must be repeated. `None` if it shows no trouble.
    pub fn pause(&mut self, fact: &Fact, now_ms: u64) -> Option<Duration> {
        // A failure is worse than the faults that the reading showed before.
        let has_failed = fact.read_state().failed.is_some();
        let troubles = if has_failed {
            self.troubles + usize::from(!self.has_failed)
        } else {
            fact.faults() + fact.read_state().problems.len()
        };
        if troubles > self.troubles {
            self.since_ms = now_ms;
        }

        // New trouble that comes and goes in part does not start the schedule again.
        let age_ms = now_ms.saturating_sub(self.since_ms);
        if troubles > self.troubles || troubles == 0 || age_ms >= NEW_MS {
            self.troubles = troubles;
            self.has_failed = has_failed;
        }

        let pause_ms = match age_ms {
            0..NEW_MS => (age_ms + FIRST_PAUSE_MS).min(RECHECK_MS),
            _ => age_ms / AGE_PER_PAUSE,
        };
        (troubles > 0).then(|| Duration::from_millis(pause_ms))
    }
}

impl Fact {
    /// Counts the faults in this fact that only another reading can show to be over. A failed
    /// reading counts as one.
    pub fn faults(&self) -> usize {
        if self.read_state().failed.is_some() {
            return 1;
        }

        match self {
            Self::Time(reading) => count_if_known(reading, |clock| {
                usize::from(clock.synchronised == Some(false))
            }),
            Self::Storage(reading) => count_if_known(reading, |storage| {
                let jobs = storage.replication.iter().flatten();
                storage.inactive.as_ref().map_or(0, Vec::len)
                    + jobs.filter(|job| job.keeps_failing()).count()
            }),
            Self::Ceph(reading) => count_if_known(reading, Ceph::faults),
            Self::Boot(reading) => count_if_known(reading, Boot::faults),
            Self::CorosyncConf(reading) => count_if_known(reading, |files| files.faults()),
            Self::Rehearsal(reading) => count_if_known(reading, |tried| {
                tried.rejections.len() + tried.blocked.len()
            }),
            // These are read often, or as soon as they change.
            Self::Bonds(_)
            | Self::Links(_)
            | Self::Bridges(_)
            | Self::Routes(_)
            | Self::Interfaces(_)
            | Self::Ovs(_)
            | Self::Corosync(_)
            | Self::Cmap(_)
            | Self::Quorumtool(_)
            | Self::Members(_)
            | Self::Ha(_)
            | Self::Guests(_)
            | Self::Tasks(_)
            | Self::Packages(_)
            | Self::Journal(_)
            | Self::Power(_) => 0,
            // These are averages or change slowly, so another reading would say the same.
            Self::Host(_) | Self::Lldp(_) | Self::Certificates(_) => 0,
            // These are the agent's own results.
            Self::Agent(_) | Self::Tests(_) | Self::GuestPorts(_) | Self::Logins(_) => 0,
            // These count only together, and a guest that loses its answers has the filters read.
            Self::GuestTraffic(_) | Self::Filters(_) => 0,
        }
    }
}

fn count_if_known<T>(reading: &Reading<T>, faults: impl FnOnce(&T) -> usize) -> usize {
    reading.known().map_or(0, faults)
}

impl Ceph {
    /// Counts the daemons that are down, and each other kind of trouble once.
    pub fn faults(&self) -> usize {
        let monitors = self.monitors_down().map_or(0, |down| down.len());
        let osds = self.osds_down.as_ref().map_or(0, Vec::len);

        let status = self.health.as_ref().and_then(|all| all.status.as_ref());
        let is_error = status == Some(&HealthStatus::Err);
        let is_blocked = self.blocked_pgs() > Some(0);
        let is_slow = self.slow_heartbeats.iter().any(|slow| !slow.is_empty());
        monitors + osds + usize::from(is_error) + usize::from(is_blocked) + usize::from(is_slow)
    }
}

impl Boot {
    /// Counts the full file systems and the required mounts without a device.
    fn faults(&self) -> usize {
        let file_systems = self.file_systems.iter().flatten();
        let full = file_systems.filter(|file_system| file_system.is_full());
        full.count() + self.deviceless_mounts.len()
    }
}

impl CorosyncConfFiles {
    /// Counts the checks and the lookups of names that have failed.
    fn faults(&self) -> usize {
        let Some(start) = &self.start else {
            return 0;
        };

        let rings = start.ring_names.values().filter(|found| found.is_none());
        let host = start.host.iter().filter(|host| host.address.is_none());
        rings.count() + host.count() + start.errors.len()
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::report::Family;
    use crate::report::read_error::ReadError;
    use crate::report::reading::ReadProblem;

    fn clock(is_synchronised: bool, problems: usize) -> Fact {
        let json = format!(r#"{{"synchronised":{is_synchronised}}}"#);
        let problems = vec![ReadProblem::whole("chronyc", "no answer"); problems];
        let fact = Family::Time.known(&json, Timestamp::UNIX_EPOCH, problems);
        fact.unwrap()
    }

    /// Returns the seconds at which the facts are read, in turn, within this time.
    fn readings(facts: &[Fact], within_s: u64) -> Vec<u64> {
        let mut recheck = Recheck::default();
        let (mut seconds, mut now_ms) = (Vec::new(), 0);
        for fact in facts.iter().cycle() {
            let pause = recheck.pause(fact, now_ms).unwrap();
            now_ms += u64::try_from(pause.as_millis()).unwrap();
            if now_ms > within_s * 1_000 {
                break;
            }
            seconds.push(now_ms / 1_000);
        }
        seconds
    }

    #[test]
    fn every_kind_of_trouble_is_read_again() {
        let failed = Family::Packages.failed(ReadError::other("broken"));
        for fact in [clock(false, 0), clock(true, 1), failed] {
            assert_eq!(readings(&[fact], 60), [1, 3, 7, 15, 30, 45, 60]);
        }
    }

    #[test]
    fn healthy_and_absent_are_not_read_again() {
        for fact in [clock(true, 0), Family::Ceph.absent()] {
            assert_eq!(Recheck::default().pause(&fact, 0), None);
        }
    }

    #[test]
    fn lasting_trouble_backs_off() {
        assert!(readings(&[clock(false, 0)], 86_400).len() < 50);
        assert!(readings(&[clock(false, 1), clock(false, 0)], 3_600).len() < 360);
    }

    #[test]
    fn failure_after_lasting_trouble_starts_again() {
        let failed = Family::Time.failed(ReadError::other("broken"));
        let mut recheck = Recheck::default();
        recheck.pause(&clock(false, 1), 0);

        let pause = recheck.pause(&failed, 86_400_000);
        assert_eq!(pause, Some(Duration::from_secs(1)));
        assert!(readings(&[failed, clock(false, 1)], 3_600).len() < 600);
    }

    #[test]
    fn worse_or_new_trouble_starts_again() {
        let mut recheck = Recheck::default();
        let mut pause_s = |fact: Fact, second: u64| {
            let pause = recheck.pause(&fact, second * 1_000);
            pause.map(|pause| pause.as_secs())
        };

        assert_eq!(pause_s(clock(false, 0), 0), Some(1));
        assert_eq!(pause_s(clock(false, 0), 400), Some(100));
        assert_eq!(pause_s(clock(false, 1), 500), Some(1));
        assert_eq!(pause_s(clock(true, 0), 501), None);
        assert_eq!(pause_s(clock(false, 0), 600), Some(1));
    }
}
