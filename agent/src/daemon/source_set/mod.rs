//! Starts all inputs of the agent: the polled sources, the threads that report by themselves, and
//! the listeners that wake them.

#[cfg(feature = "libcorosync")]
mod corosync;
mod journal;
mod pmxcfs;

use std::io;
use std::time::{Duration, Instant};

use facts::report::read_error::ReadError;
use facts::report::{Fact, Family};
use jiff::Timestamp;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::daemon::files;
use crate::daemon::hub::{HubEvent, MAX_WAITING};
use crate::daemon::limits::Limits;
use crate::daemon::sampler::Sampler;
use crate::host::Timeouts;
use crate::host::netlink;
use crate::probe::guest_ports::{GuestPortWatcher, note_changed};
use crate::probe::logins::LoginTester;
use crate::probe::network_test::Tester;
use crate::process::clock::boottime_ms_at;
use crate::source::journal::follow::{JournalSettings, SharedSpool};
use crate::source::proxmox::pve_version::CounterChecks;
use crate::source::wakes::Wakes;
use crate::source::{self, SOURCES, Wake};

/// Delay before reopening a listener whose socket failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The time in which Ceph's monitors elect a leader. OSDs count as down after twice that.
const CEPH_NOTICES: Duration = Duration::from_secs(15);
/// The kinds of data that dedicated threads or tasks deliver, so that they need no polling.
const PUSHED_FAMILIES: &[Family] = &[
    #[cfg(feature = "libcorosync")]
    Family::Corosync,
    #[cfg(feature = "libcorosync")]
    Family::Cmap,
    Family::Journal,
    Family::Tests,
    Family::GuestPorts,
    Family::GuestTraffic,
    Family::Logins,
];

pub(super) const LOST_ANNOUNCEMENTS: &str =
    "announcements of the kernel lost, and asked for instead";

/// The settings of a [`SourceSet`].
pub(crate) struct SourceSetOptions {
    pub(crate) timeouts: Timeouts,
    /// The kinds of data that the configuration says not to read.
    pub(crate) disabled: Vec<Family>,
    pub(crate) journal: JournalSettings,
    pub(crate) spool: Option<SharedSpool>,
    pub(crate) limits: Limits,
    pub(crate) counter_checks: CounterChecks,
    pub(crate) wakes: Wakes,
    pub(crate) tester: Tester,
    pub(crate) guest_ports: GuestPortWatcher,
    pub(crate) logins: LoginTester,
}

/// All sources of the running agent. Their events arrive in the order observed.
#[derive(Debug)]
pub(crate) struct SourceSet {
    events: mpsc::Receiver<HubEvent>,
    disabled: Vec<Family>,
    /// Those of `disabled` that have not been reported as such yet.
    unannounced: Vec<Family>,
}

impl SourceSet {
    /// Starts all data sources. Must be called within a tokio runtime.
    pub(crate) fn open(options: SourceSetOptions) -> io::Result<Self> {
        let (timeouts, wakes, limits) = (options.timeouts, options.wakes, options.limits);
        let (sender, events) = mpsc::channel(MAX_WAITING);
        let is_wanted = |family: &Family| !options.disabled.contains(family);

        // Start the listeners first, so that no change during the first readings is missed.
        tokio::spawn(wake_on_network_changes(wakes.clone(), limits.clone()));
        files::listen(wakes.clone(), limits)?;
        if is_wanted(&Family::Routes) {
            let wakes = wakes.clone();
            source::network::routes::listen(move || wakes.wake(Wake::Routes))?;
        }
        if is_wanted(&Family::Ovs) {
            let wakes = wakes.clone();
            tokio::spawn(source::network::ovs::listen(move |kind| wakes.wake(kind)));
        }
        tokio::spawn(wake_ceph_after_membership(wakes.clone()));
        tokio::spawn(pmxcfs::poll_counters(
            timeouts.clone(),
            wakes.clone(),
            options.counter_checks,
        ));

        // A single thread delivers both the corosync state and its raw key-value map.
        #[cfg(feature = "libcorosync")]
        if is_wanted(&Family::Corosync) || is_wanted(&Family::Cmap) {
            corosync::start(timeouts.clone(), &wakes, sender.clone())?;
        }
        if is_wanted(&Family::Journal) {
            journal::follow(
                options.journal,
                options.spool,
                wakes.clone(),
                sender.clone(),
            )?;
        }

        if is_wanted(&Family::Tests) {
            let sender = sender.clone();
            // Sending fails only while the agent stops.
            let publish = move |fact| drop(sender.blocking_send(fact_now(fact)));
            options.tester.start(publish)?;
        }
        if is_wanted(&Family::GuestPorts) {
            tokio::spawn(report_guest_ports(options.guest_ports, sender.clone()));
        }
        if is_wanted(&Family::Logins) {
            tokio::spawn(report_logins(options.logins, sender.clone()));
        }

        let sampler = Sampler::new(timeouts, wakes, sender);
        for source in SOURCES {
            if is_wanted(&source.family) && !PUSHED_FAMILIES.contains(&source.family) {
                sampler.begin(source);
            }
        }
        Ok(Self {
            events,
            unannounced: options.disabled.clone(),
            disabled: options.disabled,
        })
    }

    /// Waits for the next event from any source. The sources keep running until the runtime stops.
    pub(crate) async fn next(&mut self) -> Option<HubEvent> {
        // A disabled source fails, so that its data counts as unknown rather than as nonexistent.
        if let Some(family) = self.unannounced.pop() {
            let why = "it is switched off in the agent's configuration (sources.disabled)";
            return Some(fact_now(family.failed(ReadError::other(why))));
        }

        loop {
            // Some threads deliver two families, of which one can be disabled.
            let event = self.events.recv().await?;
            if !self.disabled.contains(&event.fact.family()) {
                return Some(event);
            }
        }
    }
}

/// Has Ceph read when it has noticed that a node left or joined. An earlier reading would show the
/// old state, or time out during the election.
async fn wake_ceph_after_membership(wakes: Wakes) {
    let mut membership = wakes.listen(&[Wake::Membership]);
    loop {
        membership.woken().await;
        for _ in 0..2 {
            sleep(CEPH_NOTICES).await;
            wakes.wake(Wake::Ceph);
        }
    }
}

async fn report_guest_ports(mut watcher: GuestPortWatcher, events: mpsc::Sender<HubEvent>) {
    loop {
        for fact in watcher.next().await {
            if events.send(fact_now(fact)).await.is_err() {
                return;
            }
        }
    }
}

async fn report_logins(mut logins: LoginTester, events: mpsc::Sender<HubEvent>) {
    while events.send(fact_now(logins.next().await)).await.is_ok() {}
}

/// Wakes the network sources on each netlink notification, and reopens the socket if it fails.
async fn wake_on_network_changes(wakes: Wakes, limits: Limits) {
    loop {
        let mut overruns = 0;
        netlink::listen(
            |notice| {
                let newly_lost = notice.overruns.saturating_sub(overruns);
                limits.hit(LOST_ANNOUNCEMENTS, newly_lost);
                overruns = notice.overruns;
                note_changed(None);
                wakes.wake(Wake::Network);
            },
            |indexes| {
                note_changed(Some(indexes));
                wakes.wake(Wake::GuestPorts);
            },
        )
        .await;
        limits.hit(
            "the kernel's announcements could not be heard for a moment",
            1,
        );
        // After the pause, wake the sources to pick up any missed changes.
        sleep(RETRY_DELAY).await;
        note_changed(None);
        wakes.wake(Wake::Network);
    }
}

/// Wraps `fact` in an event whose read counts as started now.
pub(super) fn fact_now(fact: Fact) -> HubEvent {
    fact_event(fact, Instant::now())
}

fn fact_event(fact: Fact, began: Instant) -> HubEvent {
    HubEvent {
        fact: Box::new(fact),
        began_boottime_ms: boottime_ms_at(began),
        at: Timestamp::now(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn membership_change_wakes_ceph_twice() {
        let wakes = Wakes::default();
        let mut ceph = wakes.listen(&[Wake::Ceph]);
        tokio::spawn(wake_ceph_after_membership(wakes.clone()));
        sleep(CEPH_NOTICES).await;

        wakes.wake(Wake::Membership);
        let (changed, mut seconds) = (tokio::time::Instant::now(), Vec::new());
        while tokio::time::timeout(CEPH_NOTICES * 9, ceph.woken())
            .await
            .is_ok()
        {
            seconds.push(changed.elapsed().as_secs());
        }
        assert_eq!(seconds, [15, 30]);
    }
}
