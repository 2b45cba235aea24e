//! Decodes one stream's messages into facts.
//!
//! This runs in the stream's task, not in the actor: parsing time grows with untrusted input, and
//! other streams must not wait for it.
//!
//! A fact that cannot be parsed becomes `Failed` with the reason, and the stream continues. An
//! invalid message ends the stream. Nothing may be skipped instead: the next heartbeat would confirm
//! the outdated value.

use std::error::Error as _;
use std::sync::Arc;

use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::{Fact, Family};
use prost::Message as _;
use proto::fact::{BadFact, ReadFact};
use proto::v1;
use serde::{Deserialize, Serialize};
use v1::agent_message::Message;
use v1::event::Event;

use super::Now;
use super::fact_limits::{FactSizes, MAX_FACTS, memory_bytes};
use super::hello::{MAX_NUMBER, check_uptime};
use super::late_events::LateEventKind;
use super::recorded::RecordedEvent;
use super::refusal::StreamRefusal;
use super::{MAX_EVENT_BYTES, MAX_EVENTS};
use crate::store::ledger::decision::SpoolId;

/// A decoded message from an agent, ready to be applied to the cluster's state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ArrivedMessage {
    /// The arrival time, before any queueing.
    pub at: Now,
    /// The node's uptime when it sent the message.
    pub boottime_ms: u64,
    pub decoded: DecodedMessage,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DecodedMessage {
    Facts(FactsMessage),
    Heartbeat(HeartbeatMessage),
    Events(Vec<NewEvent>),
    Answer {
        id: u64,
        answer: Result<String, ReadError>,
    },
    /// An unknown message from a newer agent.
    Nothing,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FactsMessage {
    /// Whether this is a full report, which replaces all earlier facts.
    pub is_whole: bool,
    pub only_measures: bool,
    pub facts: Vec<DecodedFact>,
    /// The number of facts of a kind that this version does not know.
    pub unknown: u32,
    /// The number of facts that exceed a size limit.
    pub too_large: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DecodedFact {
    #[serde(flatten)]
    pub fact: ReadFact,
    pub is_understood: bool,
    /// The fact's estimated memory use.
    pub bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatMessage {
    pub number: u64,
    pub unix_ms: i64,
    pub round_trip_us: u32,
    pub unanswered_ms: u32,
    /// The age of each kind of fact, in seconds. Empty before the stream's full report.
    pub ages_s: Vec<(Family, u32)>,
    #[serde(default, deserialize_with = "super::recorded::dropped")]
    pub dropped: Option<v1::Dropped>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(into = "RecordedEvent", try_from = "RecordedEvent")]
pub struct NewEvent {
    pub number: u64,
    pub last: u64,
    pub event: v1::Event,
    /// Set if the event should be reported when it arrives late.
    pub worth: Option<LateEventKind>,
    /// Whether the event exceeds the size limit. If so, only a "missing event" marker is stored.
    pub is_too_large: bool,
}

impl From<NewEvent> for RecordedEvent {
    fn from(new: NewEvent) -> Self {
        Self::new(new.event, new.last)
    }
}

impl TryFrom<RecordedEvent> for NewEvent {
    type Error = StreamRefusal;

    fn try_from(recorded: RecordedEvent) -> Result<Self, StreamRefusal> {
        check_event(recorded.into_wire())
    }
}

/// The state of one stream's decoding.
#[derive(Debug)]
pub struct StreamDecoder {
    version: String,
    spool: SpoolId,
    /// Until the full report, the collector has only the facts of an earlier stream.
    has_report: bool,
    sizes: FactSizes,
}

impl StreamDecoder {
    pub fn new(version: String, spool: SpoolId) -> Self {
        Self {
            version,
            spool,
            has_report: false,
            sizes: FactSizes::default(),
        }
    }

    /// Validates and decodes one message of the agent, which arrived at `at`.
    pub fn take(
        &mut self,
        message: v1::AgentMessage,
        at: Now,
    ) -> Result<ArrivedMessage, StreamRefusal> {
        let boottime_ms = check_uptime(message.boottime_ms)?;
        let decoded = match message.message {
            Some(Message::Hello(_)) => return Err(StreamRefusal::SecondHello),
            Some(Message::Report(report)) => {
                check_fact_count("report.facts", &report.facts)?;
                self.has_report = true;
                self.sizes.clear();
                DecodedMessage::Facts(FactsMessage {
                    is_whole: true,
                    ..self.decode_facts(report.facts, boottime_ms)
                })
            }
            Some(Message::Delta(delta)) => {
                check_fact_count("delta.facts", &delta.facts)?;
                if !self.has_report {
                    return Err(StreamRefusal::field("delta", "a report must come first"));
                }
                DecodedMessage::Facts(FactsMessage {
                    only_measures: delta.only_measures,
                    ..self.decode_facts(delta.facts, boottime_ms)
                })
            }
            Some(Message::Heartbeat(heartbeat)) => {
                DecodedMessage::Heartbeat(self.decode_heartbeat(&heartbeat)?)
            }
            Some(Message::Events(events)) => DecodedMessage::Events(self.decode_events(events)?),
            Some(Message::ProbeAnswer(answer)) => DecodedMessage::Answer {
                id: answer.id,
                answer: match answer.answer {
                    Some(v1::probe_answer::Answer::Json(json)) => Ok(json),
                    Some(v1::probe_answer::Answer::Failed(error)) => Err(error.into()),
                    None => Err(malformed("the answer is empty")),
                },
            },
            Some(Message::Packed(_)) => {
                return Err(StreamRefusal::field("packed", "it is compressed twice"));
            }
            None => DecodedMessage::Nothing,
        };
        Ok(ArrivedMessage {
            at,
            boottime_ms,
            decoded,
        })
    }

    /// Decodes facts, and counts those that are of an unknown kind or too large.
    fn decode_facts(&mut self, sent: Vec<v1::Fact>, sent_ms: u64) -> FactsMessage {
        let mut facts = FactsMessage::default();
        for wire in sent {
            let Ok(family) = proto::fact::family(wire.family) else {
                facts.unknown = facts.unknown.saturating_add(1);
                continue;
            };
            let bytes = memory_bytes(&wire);
            let decoded = match self.sizes.try_record(family, bytes) {
                Ok(()) => self.parse_fact(family, wire, sent_ms, bytes),
                Err(why) => {
                    facts.too_large += 1;
                    DecodedFact::too_large(family, why, wire.read_at_boottime_ms.min(sent_ms))
                }
            };
            facts.facts.push(decoded);
        }
        facts
    }

    /// Parses a fact. An invalid one becomes a failed reading with the reason.
    fn parse_fact(
        &self,
        family: Family,
        wire: v1::Fact,
        sent_ms: u64,
        bytes: usize,
    ) -> DecodedFact {
        let about = format!(
            "what the agent (version {}) says of {}",
            self.version,
            family.key()
        );
        let read_ms = wire.read_at_boottime_ms;
        if read_ms > sent_ms {
            let why =
                format!("{about} was read at {read_ms} ms, after it was sent, at {sent_ms} ms");
            return failed_fact(family, malformed(why), sent_ms);
        }

        match ReadFact::try_from(wire) {
            Ok(read) => DecodedFact {
                is_understood: read.fact.read_state().mismatches().next().is_none(),
                fact: ReadFact {
                    // Vectors over-allocate during parsing. A clone has no spare capacity.
                    fact: Arc::new(Fact::clone(&read.fact)),
                    ..read
                },
                bytes,
            },
            Err(error) => {
                let why = match (&error, error.source()) {
                    (BadFact::Value { .. }, Some(source)) => source.to_string(),
                    _ => error.to_string(),
                };
                failed_fact(
                    family,
                    malformed(format!("{about} is not understood: {why}")),
                    read_ms,
                )
            }
        }
    }

    fn decode_heartbeat(&self, wire: &v1::Heartbeat) -> Result<HeartbeatMessage, StreamRefusal> {
        if wire.aged.len() != wire.age_s.len() {
            let why = format!("{} ages of {} families", wire.age_s.len(), wire.aged.len());
            return Err(StreamRefusal::field("heartbeat.age_s", why));
        }
        if jiff::Timestamp::from_millisecond(wire.unix_ms).is_err() {
            let why = format!("{} ms since 1970 is not a valid time", wire.unix_ms);
            return Err(StreamRefusal::field("heartbeat.unix_ms", why));
        }

        let mut ages_s = Vec::new();
        if self.has_report {
            for (number, age_s) in wire.aged.iter().zip(&wire.age_s) {
                if let Ok(family) = proto::fact::family(*number) {
                    ages_s.push((family, *age_s));
                }
            }
        }

        Ok(HeartbeatMessage {
            number: wire.number,
            unix_ms: wire.unix_ms,
            round_trip_us: wire.round_trip_us,
            unanswered_ms: wire.unanswered_ms,
            ages_s,
            dropped: wire.dropped,
        })
    }

    fn decode_events(&self, wire: v1::Events) -> Result<Vec<NewEvent>, StreamRefusal> {
        if wire.spool_id != self.spool.0 {
            let why = "it is not the one in hello; begin a new stream for a new spool";
            return Err(StreamRefusal::field("events.spool_id", why));
        }
        if wire.events.len() > MAX_EVENTS {
            let why = format!("{} are more than {MAX_EVENTS}", wire.events.len());
            return Err(StreamRefusal::field("events.events", why));
        }

        wire.events.into_iter().map(check_event).collect()
    }
}

impl DecodedFact {
    /// Creates the placeholder for a fact that was too large to parse or store.
    pub(super) fn too_large(family: Family, why: String, read_at_boottime_ms: u64) -> Self {
        Self {
            is_understood: true,
            ..failed_fact(
                family,
                ReadError::new(ReadErrorKind::TooLarge, why),
                read_at_boottime_ms,
            )
        }
    }
}

/// Checks an event's numbers. An event that is too large is replaced with a "missing event" marker.
fn check_event(mut event: v1::Event) -> Result<NewEvent, StreamRefusal> {
    let number = event.number;
    let is_too_large = event.encoded_len() > MAX_EVENT_BYTES;
    if is_too_large {
        let (last, count) = (number, 1);
        event.event = Some(Event::Missing(v1::MissingEvents { last, count }));
    }

    let last = match &event.event {
        Some(Event::Missing(missing)) => missing.last,
        Some(_) | None => number,
    };
    if number == 0 || last < number || last > MAX_NUMBER {
        let why = format!("{number} to {last} is not a valid range of event numbers");
        return Err(StreamRefusal::field("events.number", why));
    }

    let worth = LateEventKind::from_event(&event);
    Ok(NewEvent {
        number,
        last,
        event,
        worth,
        is_too_large,
    })
}

fn check_fact_count(field: &'static str, facts: &[v1::Fact]) -> Result<(), StreamRefusal> {
    if facts.len() > MAX_FACTS {
        let why = format!("{} are more than {MAX_FACTS}", facts.len());
        return Err(StreamRefusal::field(field, why));
    }
    Ok(())
}

fn malformed(detail: impl Into<String>) -> ReadError {
    ReadError::new(ReadErrorKind::Malformed, detail)
}

fn failed_fact(family: Family, error: ReadError, read_at_boottime_ms: u64) -> DecodedFact {
    let bytes = error.detail.len();
    let fact = ReadFact {
        fact: Arc::new(family.failed(error)),
        read_at_boottime_ms,
    };
    DecodedFact {
        fact,
        is_understood: false,
        bytes,
    }
}
