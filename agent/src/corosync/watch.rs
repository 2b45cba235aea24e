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
use facts::reading::Reading;
use facts::report::Fact;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use super::backoff::CorosyncBackoff;
use super::connection::CorosyncConnection;
use super::error::CorosyncError;
use super::keys::MapPart;
use super::links::PeerLinks;
use super::supervisor::Life;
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
const NEWS: Token = Token(1);

pub(super) struct CorosyncWatch<S> {
    poll: Poll,
    events: Events,
    life: Arc<Life>,
    timeouts: Timeouts,
    sink: S,
    /// The last corosync state passed to the output callback (`sink`).
    reported: Reading<Corosync>,
}

impl<S: FnMut(Fact, Instant)> CorosyncWatch<S> {
    pub(super) fn new(poll: Poll, life: Arc<Life>, timeouts: Timeouts, sink: S) -> Self {
        Self {
            poll,
            events: Events::with_capacity(8),
            life,
            timeouts,
            sink,
            reported: Reading::NeverHeard,
        }
    }

    /// Runs until the supervisor is dropped.
    pub(super) fn run(mut self) {
        let mut pause = CorosyncBackoff::default();
        while !self.life.is_over() {
            self.life.sign(Duration::ZERO);
            let attended = catch_unwind(AssertUnwindSafe(|| {
                let mut connection = CorosyncConnection::open()?;
                pause = CorosyncBackoff::default();
                self.watch_connection(&mut connection)
            }));
            let away = match attended {
                Ok(Ok(())) => return,
                Ok(Err(away)) => away,
                Err(_) => CorosyncError::Here {
                    why: "the agent's corosync thread panicked; this is a bug in quorate-agent"
                        .to_owned(),
                },
            };
            self.report_unavailable(&away);
            self.rest(pause.next());
        }
    }

    fn report_unavailable(&mut self, away: &CorosyncError) {
        let noticed = Instant::now();
        self.life.sign(Duration::ZERO);
        let host = Host::live(&self.timeouts);
        let (reported, cmap) = if away.is_absence(&host) {
            (Reading::Absent, Reading::Absent)
        } else {
            let error = away.to_read_error(&host);
            (Reading::Failed(error.clone()), Reading::Failed(error))
        };
        if self.life.was_silent() || reported != self.reported {
            self.reported = reported.clone();
            self.hand_on(Fact::Corosync(reported), noticed);
            self.hand_on(Fact::Cmap(cmap), noticed);
        }
    }

    /// Passes `fact` to the output callback. Time spent blocked there does not count as a corosync
    /// stall.
    fn hand_on(&mut self, fact: Fact, noticed: Instant) {
        self.life.sign(UNLIMITED_WAIT);
        (self.sink)(fact, noticed);
        self.life.sign(Duration::ZERO);
    }

    /// Waits before the next connection attempt. A wake-up ends the wait early.
    fn rest(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        while !self.life.is_over() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.wait(left) == Ok(WakeReason::BySomebody) {
                return;
            }
        }
    }

    /// Watches one connection until corosync goes away (an error) or the supervisor is dropped.
    fn watch_connection(
        &mut self,
        connection: &mut CorosyncConnection,
    ) -> Result<(), CorosyncError> {
        connection.track()?;
        let fds = connection.fds()?;
        let attended = self
            .register(&fds)
            .and_then(|()| self.watch_registered(connection));
        for fd in fds {
            // Ignore the result: this fails only for a descriptor that was never registered.
            let _ = self.poll.registry().deregister(&mut SourceFd(&fd));
        }
        attended
    }

    fn register(&self, fds: &[RawFd]) -> Result<(), CorosyncError> {
        fds.iter()
            .try_for_each(|fd| {
                let registry = self.poll.registry();
                registry.register(&mut SourceFd(fd), NEWS, Interest::READABLE)
            })
            .map_err(|error| CorosyncError::here(&error))
    }

    fn watch_registered(
        &mut self,
        connection: &mut CorosyncConnection,
    ) -> Result<(), CorosyncError> {
        let mut round = Round::new(Instant::now());
        connection.read(MapPart::Configuration)?;
        round.poll_all_peers(connection)?;
        self.publish(connection, ReadPlan::everything(), round.began)?;
        // Process the notifications that arrived before the descriptors were registered.
        round.take_news(connection, Instant::now())?;
        while !self.life.is_over() {
            let wait = round.next().saturating_duration_since(Instant::now());
            let woken = self.wait(wait)?;
            let now = Instant::now();
            match woken {
                WakeReason::ByNews => round.take_news(connection, now)?,
                WakeReason::BySomebody => {
                    round.take_news(connection, now)?;
                    round.notice(now);
                }
                WakeReason::AtItsTime => {}
            }
            if self.life.was_silent() {
                round.notice(now);
                round.want = ReadPlan::everything();
            }
            round.come_due(connection, now)?;
            if let Some((want, noticed)) = round.take_want(now) {
                let changed = self.publish(connection, want, noticed)?;
                round.schedule(Instant::now(), changed);
            }
        }
        Ok(())
    }

    /// Sleeps for at most `wait` and returns the reason for waking.
    fn wait(&mut self, wait: Duration) -> Result<WakeReason, CorosyncError> {
        self.life.sign(wait);
        let polled = self.poll.poll(&mut self.events, Some(wait));
        self.life.sign(Duration::ZERO);
        match polled {
            Ok(()) => {}
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {
                return Ok(WakeReason::AtItsTime);
            }
            Err(error) => return Err(CorosyncError::here(&error)),
        }
        let tokens = || self.events.iter().map(|event| event.token());
        Ok(if tokens().any(|token| token == WAKE) {
            WakeReason::BySomebody
        } else if tokens().any(|token| token == NEWS) {
            WakeReason::ByNews
        } else {
            WakeReason::AtItsTime
        })
    }

    /// Reads the data selected by `want` and sends what changed. If statistics were read, sends
    /// both the cluster state and the raw map. Returns whether anything changed.
    fn publish(
        &mut self,
        connection: &mut CorosyncConnection,
        want: ReadPlan,
        noticed: Instant,
    ) -> Result<bool, CorosyncError> {
        let mut changed = false;
        for (part, is_wanted) in [
            (MapPart::Configuration, want.configuration),
            (MapPart::Members, want.state),
            (MapPart::LinkStates, want.state || want.measures),
        ] {
            changed |= is_wanted && connection.read(part)?;
        }
        if want.measures {
            connection.measure()?;
        }
        let answer = connection.answer()?;
        let is_new = !is_same(&self.reported, &answer.corosync);
        if is_new || want.measures {
            self.reported = answer.corosync.clone();
            self.hand_on(Fact::Corosync(answer.corosync), noticed);
        }
        if changed || want.measures {
            self.hand_on(Fact::Cmap(answer.cmap), noticed);
        }
        Ok(is_new || changed)
    }
}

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
fn is_same(one: &Reading<Corosync>, other: &Reading<Corosync>) -> bool {
    match (one, other) {
        (
            Reading::Known {
                value, problems, ..
            },
            Reading::Known {
                value: other,
                problems: others,
                ..
            },
        ) => value == other && problems == others,
        _ => one == other,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WakeReason {
    AtItsTime,
    ByNews,
    BySomebody,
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
struct Round {
    began: Instant,
    next_poll: Instant,
    /// When the statistics were last due. Each poll checks whether they are due again.
    measured: Instant,
    configuration: Instant,
    settled: Instant,
    last_read: Instant,
    want: ReadPlan,
    /// When the event that triggered the pending read was noticed.
    noticed: Option<Instant>,
    seen: HashMap<u32, Option<PeerLinks>>,
    turn: usize,
}

impl Round {
    fn new(now: Instant) -> Self {
        Self {
            began: now,
            next_poll: now + POLL_INTERVAL,
            measured: now,
            configuration: now + CONFIGURATION_EVERY,
            settled: now + SETTLING,
            last_read: now,
            want: ReadPlan::default(),
            noticed: None,
            seen: HashMap::new(),
            turn: 0,
        }
    }

    fn next(&self) -> Instant {
        let reading = self.noticed.map(|_| self.last_read + BETWEEN_READINGS);
        let next = self.next_poll.min(self.configuration);
        reading.map_or(next, |reading| reading.min(next))
    }

    fn notice(&mut self, now: Instant) {
        self.want.state = true;
        self.noticed.get_or_insert(now);
    }

    fn take_news(
        &mut self,
        connection: &mut CorosyncConnection,
        now: Instant,
    ) -> Result<(), CorosyncError> {
        let notifications = connection.dispatch()?;
        if notifications.anything {
            self.notice(now);
            self.settled = now + SETTLING;
        }
        self.want.configuration |= notifications.configuration;
        Ok(())
    }

    fn come_due(
        &mut self,
        connection: &CorosyncConnection,
        now: Instant,
    ) -> Result<(), CorosyncError> {
        if now >= self.next_poll {
            self.next_poll = now + POLL_INTERVAL;
            if self.poll_next_peers(connection)? || now < self.settled {
                self.notice(now);
            }
        }
        if now >= self.measured + measure_interval(connection) {
            self.measured = now;
            self.want.measures = true;
            self.noticed.get_or_insert(now);
        }
        if now >= self.configuration {
            self.configuration = now + CONFIGURATION_EVERY;
            self.want.configuration = true;
            self.notice(now);
        }
        Ok(())
    }

    /// Returns what to read next and when the need was noticed, if enough time has passed since the
    /// last read.
    fn take_want(&mut self, now: Instant) -> Option<(ReadPlan, Instant)> {
        if now < self.last_read + BETWEEN_READINGS {
            return None;
        }
        let noticed = self.noticed.take()?;
        Some((std::mem::take(&mut self.want), noticed))
    }

    fn schedule(&mut self, now: Instant, changed: bool) {
        self.last_read = now;
        if changed {
            self.settled = now + SETTLING;
        }
        if now < self.settled {
            self.next_poll = self.next_poll.min(now + SETTLING_POLL_INTERVAL);
        }
    }

    fn poll_all_peers(&mut self, connection: &CorosyncConnection) -> Result<(), CorosyncError> {
        for peer in connection.peers() {
            self.seen.insert(peer, connection.poll_peer(peer)?);
        }
        Ok(())
    }

    /// Polls the next peers in turn and returns whether any of their links changed.
    fn poll_next_peers(&mut self, connection: &CorosyncConnection) -> Result<bool, CorosyncError> {
        let peers = connection.peers();
        let count = peers.len().min(MAX_PEERS_PER_POLL);
        let turns = peers.iter().cycle().skip(self.turn).take(count);
        let mut changed = false;
        for &peer in turns {
            let seen = connection.poll_peer(peer)?;
            let before = self.seen.insert(peer, seen.clone());
            changed |= before != Some(seen);
        }
        self.turn = (self.turn + count).checked_rem(peers.len()).unwrap_or(0);
        self.seen.retain(|peer, _| peers.contains(peer));
        Ok(changed)
    }
}
