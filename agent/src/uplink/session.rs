//! One stream to one collector, as a state machine without I/O or a clock.
//!
//! The driver passes in events and the time, and takes the next message only when the transport has
//! room for it. Meanwhile the session holds only the latest reading of each kind and a position in
//! the on-disk event queue, so memory stays bounded.
//!
//! The protocol is defined in `fleet.proto`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use facts::report::read_error::ReadError;
use proto::fact::ReadFact;
use proto::v1;
use proto::v1::agent_message::Message;
use proto::v1::collector_message::Message as FromCollector;

use super::delta_encoder::DeltaEncoder;
use super::event_queue::EventQueue;
use crate::process::clock::ClockReading;
use crate::spool::SpoolItem;

/// The default heartbeat interval, and the limits for the one that the collector sets.
const HEARTBEAT: Duration = Duration::from_secs(2);
const MIN_HEARTBEAT_MS: u64 = 200;
const MAX_HEARTBEAT_MS: u64 = 60_000;
/// Every nth heartbeat also carries the age of each reading.
const AGES_EVERY: u64 = 5;
/// The default timeout for a silent collector. The stream ends once both this time and
/// `TIMEOUT_HEARTBEATS` heartbeat intervals have passed.
const TIMEOUT: Duration = Duration::from_secs(30);
const TIMEOUT_HEARTBEATS: u32 = 15;
/// The maximum number of unanswered heartbeats to remember.
const MAX_UNANSWERED: usize = 64;
/// Maximum number of the collector's probe requests that can be in progress at once.
pub const MAX_PROBES: usize = 8;

/// An invalid message from the collector. It ends the stream, because both sides disagree about the
/// state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    #[error("the collector answered before it said Welcome")]
    BeforeWelcome,
    #[error("the collector said Welcome twice")]
    WelcomeTwice,
    #[error("the collector has events up to {up_to}, which this spool has not sent")]
    KeptBeyondSpool { up_to: u64 },
    #[error("the collector acknowledges event {up_to}, which does not exist")]
    KeptUnmade { up_to: u64 },
    #[error("the collector acknowledges events of another spool")]
    OtherSpool,
    #[error("the collector answered heartbeat {number}, which was not sent to it")]
    AnswerUnsent { number: u64 },
}

/// An action that the session asks its caller to perform, since it does no I/O itself.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// The collector accepted the stream.
    Welcomed(v1::Welcome),
    /// The collector has stored all events up to this number on disk.
    Kept { up_to: u64 },
    /// The collector sent a probe. Pass the answer to [`Session::answer`].
    Probe(v1::Probe),
}

#[derive(Debug)]
enum SessionStage {
    /// Nothing has been sent yet.
    New,
    Greeted,
    Welcome,
}

/// The state machine of one stream. See the module documentation.
#[derive(Debug)]
pub struct Session {
    stage: SessionStage,
    hello: v1::Hello,
    encoder: DeltaEncoder,
    outbox: EventQueue,
    /// The collector cannot have this event, or a later one.
    first_unsent: u64,
    /// Whether the full report was sent. Only changes follow it.
    has_reported: bool,
    heartbeats: Heartbeats,
    answers: VecDeque<v1::ProbeAnswer>,
    open_probes: usize,
    dropped_announcements: u64,
    last_received: Duration,
    /// How long the collector may be silent before the stream ends, if the collector set such a
    /// limit.
    silence: Option<Duration>,
}

#[derive(Debug, Default)]
struct Heartbeats {
    every: Duration,
    due: Duration,
    number: u64,
    sent: VecDeque<(u64, Duration)>,
    round_trip: Duration,
    reported_dropped: v1::Dropped,
}

impl Session {
    /// Creates the session for a new stream. `hello` is the first message, and describes the
    /// on-disk event queue.
    pub fn new(hello: v1::Hello, now: ClockReading) -> Self {
        let outbox = EventQueue::new(hello.spool_id.clone(), hello.spool_next);
        Self {
            stage: SessionStage::New,
            hello,
            encoder: DeltaEncoder::default(),
            outbox,
            first_unsent: u64::MAX,
            has_reported: false,
            heartbeats: Heartbeats {
                every: HEARTBEAT,
                due: now.monotonic,
                ..Heartbeats::default()
            },
            answers: VecDeque::new(),
            open_probes: 0,
            dropped_announcements: 0,
            last_received: now.monotonic,
            silence: None,
        }
    }

    /// Records a new reading, whether or not its value changed.
    pub fn update_fact(&mut self, fact: Arc<ReadFact>) {
        self.encoder.update(fact);
    }

    /// Records that the on-disk event queue has grown. `next` is the number of its next record.
    pub fn spool_grew(&mut self, next: u64) {
        self.outbox.next = self.outbox.next.max(next);
    }

    /// Records that no stream has sent these events yet. A node that was rolled back can have written
    /// more of them since than it has lost, and the collector would take them for those that it has.
    pub fn nothing_sent_from(&mut self, number: u64) {
        self.first_unsent = number;
    }

    /// Adds `count` events lost on earlier streams to the total of lost events.
    pub fn missed_before(&mut self, count: u64) {
        self.outbox.missing += count;
    }

    /// Sets the number of kernel notifications lost since the process started.
    pub fn announcements_dropped(&mut self, count: u64) {
        self.dropped_announcements = count;
    }

    /// Returns the event number at which the caller should read the on-disk queue, if a read is
    /// needed. No further read is requested until [`Self::add_items`] or [`Self::spool_read_failed`]
    /// is called.
    pub fn wants_events(&mut self, now: ClockReading) -> Option<u64> {
        if !self.is_welcomed() {
            return None;
        }
        self.outbox.start_read(now.monotonic)
    }

    /// Accepts the items read from the spool.
    pub fn add_items(&mut self, items: Vec<SpoolItem>) {
        self.outbox.add_items(items);
    }

    /// Records that the spool could not be read.
    pub fn spool_read_failed(&mut self, now: ClockReading) {
        self.outbox.read_failed(now.monotonic);
    }

    /// Queues the answer to a probe.
    pub fn answer(&mut self, answer: v1::ProbeAnswer) {
        self.open_probes = self.open_probes.saturating_sub(1);
        self.answers.push_back(answer);
    }

    /// Handles a message from the collector. Unknown messages come from a newer version and are
    /// ignored.
    pub fn take(
        &mut self,
        message: v1::CollectorMessage,
        now: ClockReading,
    ) -> Result<Option<Effect>, ProtocolError> {
        self.last_received = now.monotonic;
        let Some(received) = message.message else {
            return Ok(None);
        };
        if !matches!(received, FromCollector::Welcome(_)) && !self.is_welcomed() {
            return Err(ProtocolError::BeforeWelcome);
        }

        match received {
            FromCollector::Welcome(welcome) => self.handle_welcome(welcome, now).map(Some),
            FromCollector::HeartbeatAnswer(answer) => self
                .handle_heartbeat_answer(answer.number, now)
                .map(|()| None),
            FromCollector::EventsKept(kept) => self.handle_kept(&kept).map(Some),
            FromCollector::Probe(probe) => Ok(self.handle_probe(probe)),
        }
    }

    fn is_welcomed(&self) -> bool {
        matches!(self.stage, SessionStage::Welcome)
    }

    /// Accepts the collector's `Welcome`: resumes after its last stored event, and adopts its
    /// timing.
    fn handle_welcome(
        &mut self,
        welcome: v1::Welcome,
        now: ClockReading,
    ) -> Result<Effect, ProtocolError> {
        match self.stage {
            SessionStage::New => return Err(ProtocolError::BeforeWelcome),
            SessionStage::Greeted => self.stage = SessionStage::Welcome,
            SessionStage::Welcome => return Err(ProtocolError::WelcomeTwice),
        }

        let up_to = welcome.events_kept_up_to;
        if !self.outbox.resume_after(up_to) || up_to >= self.first_unsent {
            return Err(ProtocolError::KeptBeyondSpool { up_to });
        }

        self.heartbeats.every = match u64::from(welcome.heartbeat_ms) {
            0 => HEARTBEAT,
            ms => Duration::from_millis(ms.clamp(MIN_HEARTBEAT_MS, MAX_HEARTBEAT_MS)),
        };
        self.heartbeats.due = now.monotonic + self.heartbeats.every;
        let silence = Duration::from_millis(welcome.silence_ms.into());
        self.silence = (silence > self.heartbeats.every).then_some(silence.min(TIMEOUT));
        Ok(Effect::Welcomed(welcome))
    }

    /// Measures the round trip of the answered heartbeat. Fails if it was never sent.
    fn handle_heartbeat_answer(
        &mut self,
        number: u64,
        now: ClockReading,
    ) -> Result<(), ProtocolError> {
        if number > self.heartbeats.number || number == 0 {
            return Err(ProtocolError::AnswerUnsent { number });
        }

        let sent = &mut self.heartbeats.sent;
        while let Some((sent_number, sent_at)) =
            sent.pop_front_if(|(sent_number, _)| *sent_number <= number)
        {
            if sent_number == number {
                self.heartbeats.round_trip = now.monotonic.saturating_sub(sent_at);
            }
        }
        Ok(())
    }

    /// Frees the events that the collector has stored. Fails if they are not from this spool.
    fn handle_kept(&mut self, kept: &v1::EventsKept) -> Result<Effect, ProtocolError> {
        if kept.spool_id != self.outbox.spool_id {
            return Err(ProtocolError::OtherSpool);
        }
        let up_to = kept.up_to;
        if !self.outbox.acknowledge(up_to) {
            return Err(ProtocolError::KeptUnmade { up_to });
        }
        let up_to = self.outbox.kept_up_to();
        Ok(Effect::Kept { up_to })
    }

    /// Accepts a probe request. If too many probes are in progress, it gets an error answer, or no
    /// answer if the answer queue is full too.
    fn handle_probe(&mut self, probe: v1::Probe) -> Option<Effect> {
        if self.open_probes < MAX_PROBES {
            self.open_probes += 1;
            return Some(Effect::Probe(probe));
        }
        if self.answers.len() < MAX_PROBES * 2 {
            let why = format!("{MAX_PROBES} questions are open; ask again when they are answered");
            self.answers.push_back(v1::ProbeAnswer {
                id: probe.id,
                answer: Some(v1::probe_answer::Answer::Failed(
                    ReadError::other(why).into(),
                )),
            });
        }
        None
    }

    /// Returns how long the collector has been silent, if that exceeds the timeout.
    pub fn silent_for(&self, now: ClockReading) -> Option<Duration> {
        let silent = now.monotonic.saturating_sub(self.last_received);
        (silent >= self.silence_timeout()).then_some(silent)
    }

    fn silence_timeout(&self) -> Duration {
        self.silence
            .unwrap_or(TIMEOUT.max(self.heartbeats.every * TIMEOUT_HEARTBEATS))
    }

    /// Returns whether [`Self::next`] could have a message.
    pub fn has_message(&self, now: ClockReading) -> bool {
        match self.stage {
            SessionStage::New => true,
            SessionStage::Greeted => false,
            SessionStage::Welcome => {
                !self.has_reported
                    || now.monotonic >= self.heartbeats.due
                    || !self.answers.is_empty()
                    || self.encoder.has_due_change(now.monotonic)
                    || self.outbox.has_batch()
            }
        }
    }

    /// Returns when the session next needs attention, if nothing happens earlier.
    pub fn wakes_at(&self) -> Duration {
        let silence = self.last_received + self.silence_timeout();
        if !self.is_welcomed() {
            return silence;
        }

        [self.encoder.wakes_at(), self.outbox.wakes_at()]
            .into_iter()
            .flatten()
            .fold(silence.min(self.heartbeats.due), Duration::min)
    }

    /// Returns the next message. Call this only when the transport has room.
    pub fn next(&mut self, now: ClockReading) -> Option<v1::AgentMessage> {
        let message = match self.stage {
            SessionStage::New => {
                self.stage = SessionStage::Greeted;
                Message::Hello(self.hello.clone())
            }
            SessionStage::Greeted => return None,
            SessionStage::Welcome => self.next_of_open_stream(now)?,
        };
        Some(v1::AgentMessage {
            boottime_ms: now.boottime_ms,
            message: Some(message),
        })
    }

    /// Returns the most urgent pending message. Signs of life go first, and events last, because
    /// there can be many.
    fn next_of_open_stream(&mut self, now: ClockReading) -> Option<Message> {
        if !self.has_reported {
            self.has_reported = true;
            let facts = self.encoder.report(now.monotonic);
            return Some(Message::Report(v1::Report { facts }));
        }
        if now.monotonic >= self.heartbeats.due {
            return Some(Message::Heartbeat(self.heartbeat(now)));
        }

        if self.encoder.has_due_change(now.monotonic) {
            let only_measures = !self.encoder.has_urgent_change();
            let facts = self.encoder.changes(now.monotonic);
            if !facts.is_empty() {
                return Some(Message::Delta(v1::Delta {
                    facts,
                    only_measures,
                }));
            }
        }

        // Probe answers come after pending readings, so that the collector already has the data
        // read for the probe.
        if let Some(answer) = self.answers.pop_front() {
            return Some(Message::ProbeAnswer(answer));
        }
        self.outbox.take_batch().map(Message::Events)
    }

    /// Builds the next heartbeat, and schedules the one after it.
    fn heartbeat(&mut self, now: ClockReading) -> v1::Heartbeat {
        let dropped = self.dropped();
        let unanswered = now.monotonic.saturating_sub(self.last_received);

        let beats = &mut self.heartbeats;
        beats.number += 1;
        // Wait at least half an interval, so that a late heartbeat is not followed by a burst.
        beats.due = (beats.due + beats.every).max(now.monotonic + beats.every / 2);
        if beats.sent.len() >= MAX_UNANSWERED {
            beats.sent.pop_front();
        }
        beats.sent.push_back((beats.number, now.monotonic));

        let has_ages = beats.number.is_multiple_of(AGES_EVERY);
        let (aged, age_s) = if has_ages {
            self.encoder.ages(now.boottime_ms)
        } else {
            (Vec::new(), Vec::new())
        };

        let has_dropped_more = dropped != beats.reported_dropped;
        beats.reported_dropped = dropped;

        v1::Heartbeat {
            number: beats.number,
            unix_ms: now.unix_ms,
            round_trip_us: u32::try_from(beats.round_trip.as_micros()).unwrap_or(u32::MAX),
            unanswered_ms: u32::try_from(unanswered.as_millis()).unwrap_or(u32::MAX),
            aged,
            age_s,
            dropped: has_dropped_more.then_some(dropped),
        }
    }

    /// Returns how many events and kernel notifications were lost before they reached this
    /// collector.
    pub fn dropped(&self) -> v1::Dropped {
        v1::Dropped {
            events: self.outbox.missing,
            announcements: self.dropped_announcements,
        }
    }
}

#[cfg(test)]
mod tests;
