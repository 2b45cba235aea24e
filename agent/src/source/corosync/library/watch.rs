//! The thread that watches corosync.
//!
//! The thread sleeps until a notification arrives or the next poll is due. Polls are paced by their
//! cost: each round trip is a context switch here and another in corosync.

use std::collections::HashMap;
use std::os::fd::RawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::corosync::Corosync;
use facts::report::Fact;
use facts::report::reading::Reading;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use super::backoff::CorosyncBackoff;
use super::connection::{CorosyncConnection, CorosyncReadings};
use super::error::{CorosyncError, running_pid};
use super::keys::MapPart;
use super::links::PeerLinks;
use super::supervisor::Heartbeat;
use crate::host::{Host, Timeouts};

/// Link poll interval. Corosync sends no notification when a link goes down, but its log line wakes
/// this thread at once.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Replaces `POLL_INTERVAL` after a change.
const SETTLING_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of peers checked per poll. Larger clusters are checked round-robin.
const MAX_PEERS_PER_POLL: usize = 8;
/// Interval for reading counters and knet measurements, and for resending all facts.
const MEASURE_EVERY: Duration = Duration::from_secs(30);
/// Replaces `MEASURE_EVERY` after a lost ping, to tell a sustained loss from a short outage sooner.
const MEASURE_LOSS_EVERY: Duration = Duration::from_secs(10);
/// Number of links whose statistics can be read at the normal interval. With more links the
/// interval grows, to keep the cost constant.
const LINKS_PER_INTERVAL: usize = 16;
/// Interval for rereading the configuration, in case a notification was missed.
const CONFIGURATION_EVERY: Duration = Duration::from_secs(300);
/// Minimum time between two readings, because changes come in bursts.
const BETWEEN_READINGS: Duration = Duration::from_millis(100);
/// How long after a change every poll rereads corosync's state. Parts of a change can become
/// visible only after its notification.
const SETTLING: Duration = Duration::from_secs(3);

/// A practically unlimited deadline for this thread, used while the output callback (`sink`)
/// blocks.
const UNLIMITED_WAIT: Duration = Duration::from_secs(7 * 24 * 3600);

pub(super) const WAKE: Token = Token(0);
const NOTIFICATION: Token = Token(1);

pub(super) struct CorosyncWatch<S> {
    poll: Poll,
    events: Events,
    heartbeat: Arc<Heartbeat>,
    timeouts: Timeouts,
    sink: S,
    /// The last corosync state passed to the output callback (`sink`).
    reported: Reading<Corosync>,
    /// The process at the other end of the connection.
    pid: Option<u32>,
}

impl<S: FnMut(Fact, Instant)> CorosyncWatch<S> {
    pub(super) fn new(poll: Poll, heartbeat: Arc<Heartbeat>, timeouts: Timeouts, sink: S) -> Self {
        Self {
            poll,
            events: Events::with_capacity(8),
            heartbeat,
            timeouts,
            sink,
            reported: Reading::NeverHeard,
            pid: None,
        }
    }

    /// Runs until the supervisor is dropped.
    pub(super) fn run(mut self) {
        let mut backoff = CorosyncBackoff::default();
        while !self.heartbeat.is_stopped() {
            self.heartbeat.beat(Duration::ZERO);
            let result = catch_unwind(AssertUnwindSafe(|| {
                let mut connection = CorosyncConnection::open()?;
                backoff = CorosyncBackoff::default();
                self.watch_connection(&mut connection)
            }));

            let error = match result {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error,
                Err(_) => CorosyncError::Here {
                    why: "the agent's corosync thread panicked; this is a bug in quorate-agent"
                        .to_owned(),
                },
            };
            self.report_unavailable(&error);
            self.wait_to_reconnect(backoff.next_delay());
        }
    }

    /// Reports corosync as absent or failed, unless the last report already says so.
    fn report_unavailable(&mut self, error: &CorosyncError) {
        let noticed = Instant::now();
        self.heartbeat.beat(Duration::ZERO);
        let host = Host::live(&self.timeouts);
        let CorosyncReadings { corosync, cmap } = CorosyncReadings::unavailable(error, &host);

        if self.heartbeat.take_reported_stall() || corosync != self.reported {
            self.reported = corosync.clone();
            self.send(Fact::Corosync(corosync), noticed);
            self.send(Fact::Cmap(cmap), noticed);
        }
    }

    /// Passes `fact` to the output callback. Time spent blocked there does not count as a corosync
    /// stall.
    fn send(&mut self, fact: Fact, noticed: Instant) {
        self.heartbeat.beat(UNLIMITED_WAIT);
        (self.sink)(fact, noticed);
        self.heartbeat.beat(Duration::ZERO);
    }

    /// Waits before the next connection attempt. A wake-up ends the wait early.
    fn wait_to_reconnect(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        while !self.heartbeat.is_stopped() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.wait(left) == Ok(WakeReason::Requested) {
                return;
            }
        }
    }

    /// Watches one connection until corosync goes away (an error) or the supervisor is dropped.
    fn watch_connection(
        &mut self,
        connection: &mut CorosyncConnection,
    ) -> Result<(), CorosyncError> {
        self.pid = running_pid(&Host::live(&self.timeouts));
        connection.subscribe_to_changes()?;
        let fds = connection.notification_fds()?;

        let result = self
            .register(&fds)
            .and_then(|()| self.watch_registered(connection));

        for fd in fds {
            // Ignore the result: this fails only for a descriptor that was never registered.
            let _ = self.poll.registry().deregister(&mut SourceFd(&fd));
        }
        result
    }

    fn register(&self, fds: &[RawFd]) -> Result<(), CorosyncError> {
        for fd in fds {
            self.poll
                .registry()
                .register(&mut SourceFd(fd), NOTIFICATION, Interest::READABLE)
                .map_err(|error| CorosyncError::local(&error))?;
        }
        Ok(())
    }

    /// Reads corosync's state whenever a notification, a request or a poll calls for it, until the
    /// supervisor stops or the connection fails.
    fn watch_registered(
        &mut self,
        connection: &mut CorosyncConnection,
    ) -> Result<(), CorosyncError> {
        let mut schedule = Schedule::new(Instant::now());
        connection.reread_keys(MapPart::Configuration)?;
        for peer in connection.peers() {
            schedule.seen.insert(peer, connection.poll_peer(peer)?);
        }
        self.publish(connection, ReadPlan::everything(), schedule.last_read)?;
        // Process the notifications that arrived before the descriptors were registered.
        schedule.dispatch(connection, Instant::now())?;

        while !self.heartbeat.is_stopped() {
            let wait = schedule
                .next_wake()
                .saturating_duration_since(Instant::now());
            let woken = self.wait(wait)?;
            let now = Instant::now();
            match woken {
                WakeReason::Notification => schedule.dispatch(connection, now)?,
                WakeReason::Requested => {
                    schedule.dispatch(connection, now)?;
                    schedule.request_read(now);
                }
                WakeReason::Timeout => {}
            }

            if self.heartbeat.take_reported_stall() {
                schedule.request_read(now);
                schedule.plan = ReadPlan::everything();
            }

            schedule.plan_due_reads(connection, now)?;
            if let Some((plan, noticed)) = schedule.take_plan(now) {
                let changed = self.publish(connection, plan, noticed)?;
                schedule.record_read(Instant::now(), changed);
            }
        }
        Ok(())
    }

    /// Sleeps for at most `wait` and returns the reason for waking.
    fn wait(&mut self, wait: Duration) -> Result<WakeReason, CorosyncError> {
        self.heartbeat.beat(wait);
        let polled = self.poll.poll(&mut self.events, Some(wait));
        self.heartbeat.beat(Duration::ZERO);
        match polled {
            Ok(()) => {}
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {
                return Ok(WakeReason::Timeout);
            }
            Err(error) => return Err(CorosyncError::local(&error)),
        }

        if self.events.iter().any(|event| event.token() == WAKE) {
            return Ok(WakeReason::Requested);
        }
        if !self.events.is_empty() {
            return Ok(WakeReason::Notification);
        }
        Ok(WakeReason::Timeout)
    }

    /// Reads the data selected by `plan` and sends what changed. If statistics were read, sends
    /// both the cluster state and the raw map. Returns whether anything changed.
    fn publish(
        &mut self,
        connection: &mut CorosyncConnection,
        plan: ReadPlan,
        noticed: Instant,
    ) -> Result<bool, CorosyncError> {
        let mut changed = false;
        for (part, is_wanted) in [
            (MapPart::Configuration, plan.configuration),
            (MapPart::Members, plan.state),
            (MapPart::LinkStates, plan.state || plan.measures),
        ] {
            changed |= is_wanted && connection.reread_keys(part)?;
        }
        if plan.measures {
            connection.reread_statistics()?;
        }

        let mut readings = connection.readings()?;
        if let Reading::Known { value, .. } = &mut readings.corosync {
            value.pid = self.pid;
        }

        let is_new = !is_same_ignoring_time(&self.reported, &readings.corosync);
        if is_new || plan.measures {
            self.reported = readings.corosync.clone();
            self.send(Fact::Corosync(readings.corosync), noticed);
        }
        if changed || plan.measures {
            self.send(Fact::Cmap(readings.cmap), noticed);
        }
        Ok(is_new || changed)
    }
}

/// Returns the time between two reads of the statistics: shorter after lost pings, longer with many
/// links.
fn measure_interval(connection: &CorosyncConnection) -> Duration {
    let every = if connection.has_lost_pings() {
        MEASURE_LOSS_EVERY
    } else {
        MEASURE_EVERY
    };
    let share = connection.link_count().div_ceil(LINKS_PER_INTERVAL).max(1);
    every * u32::try_from(share).unwrap_or(u32::MAX)
}

/// Compares two readings, ignoring their timestamps.
fn is_same_ignoring_time(old: &Reading<Corosync>, new: &Reading<Corosync>) -> bool {
    if let Reading::Known {
        value, problems, ..
    } = old
        && let Reading::Known {
            value: new_value,
            problems: new_problems,
            ..
        } = new
    {
        return value == new_value && problems == new_problems;
    }
    old == new
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WakeReason {
    Timeout,
    Notification,
    Requested,
}

/// Selects which of corosync's data to read next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct ReadPlan {
    configuration: bool,
    state: bool,
    measures: bool,
}

impl ReadPlan {
    fn everything() -> Self {
        Self {
            configuration: true,
            state: true,
            measures: true,
        }
    }
}

/// The polling schedule for one connection to corosync.
struct Schedule {
    next_poll: Instant,
    /// When the statistics were last due. Each poll checks whether they are due again.
    measured: Instant,
    next_configuration: Instant,
    settled: Instant,
    last_read: Instant,
    plan: ReadPlan,
    /// When the event that triggered the pending read was noticed.
    noticed: Option<Instant>,
    seen: HashMap<u32, Option<PeerLinks>>,
    next_peer: usize,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self {
            next_poll: now + POLL_INTERVAL,
            measured: now,
            next_configuration: now + CONFIGURATION_EVERY,
            settled: now + SETTLING,
            last_read: now,
            plan: ReadPlan::default(),
            noticed: None,
            seen: HashMap::new(),
            next_peer: 0,
        }
    }

    /// Returns when the next poll or the pending read is due.
    fn next_wake(&self) -> Instant {
        let next = self.next_poll.min(self.next_configuration);
        if self.noticed.is_some() {
            return next.min(self.last_read + BETWEEN_READINGS);
        }
        next
    }

    fn request_read(&mut self, now: Instant) {
        self.plan.state = true;
        self.noticed.get_or_insert(now);
    }

    /// Processes corosync's pending notifications, and plans the reads that they call for.
    fn dispatch(
        &mut self,
        connection: &mut CorosyncConnection,
        now: Instant,
    ) -> Result<(), CorosyncError> {
        let notifications = connection.dispatch()?;
        if notifications.anything {
            self.request_read(now);
            self.settled = now + SETTLING;
        }
        self.plan.configuration |= notifications.configuration;
        Ok(())
    }

    /// Polls the peers if that is due, and adds to the plan each periodic read whose time has come.
    fn plan_due_reads(
        &mut self,
        connection: &CorosyncConnection,
        now: Instant,
    ) -> Result<(), CorosyncError> {
        if now >= self.next_poll {
            self.next_poll = now + POLL_INTERVAL;
            if self.poll_next_peers(connection)? || now < self.settled {
                self.request_read(now);
            }
        }

        if now >= self.measured + measure_interval(connection) {
            self.measured = now;
            self.plan.measures = true;
            self.noticed.get_or_insert(now);
        }

        if now >= self.next_configuration {
            self.next_configuration = now + CONFIGURATION_EVERY;
            self.plan.configuration = true;
            self.request_read(now);
        }
        Ok(())
    }

    /// Returns what to read next and when the need was noticed, if enough time has passed since the
    /// last read.
    fn take_plan(&mut self, now: Instant) -> Option<(ReadPlan, Instant)> {
        if now < self.last_read + BETWEEN_READINGS {
            return None;
        }
        let noticed = self.noticed.take()?;
        Some((std::mem::take(&mut self.plan), noticed))
    }

    /// Notes that a read has ended. After a change, polls are more frequent for a while.
    fn record_read(&mut self, now: Instant, changed: bool) {
        self.last_read = now;
        if changed {
            self.settled = now + SETTLING;
        }
        if now < self.settled {
            self.next_poll = self.next_poll.min(now + SETTLING_POLL_INTERVAL);
        }
    }

    /// Polls the next peers in turn and returns whether any of their links changed.
    fn poll_next_peers(&mut self, connection: &CorosyncConnection) -> Result<bool, CorosyncError> {
        let peers = connection.peers();
        let count = peers.len().min(MAX_PEERS_PER_POLL);
        let turns = peers.iter().cycle().skip(self.next_peer).take(count);

        let mut changed = false;
        for &peer in turns {
            let seen = connection.poll_peer(peer)?;
            let before = self.seen.insert(peer, seen.clone());
            changed |= before != Some(seen);
        }

        self.next_peer = (self.next_peer + count)
            .checked_rem(peers.len())
            .unwrap_or(0);
        self.seen.retain(|peer, _| peers.contains(peer));
        Ok(changed)
    }
}
