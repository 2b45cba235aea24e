//! A wrapper around prost's codec that decompresses agent messages and limits their field count.
//!
//! An empty fact takes two bytes on the wire but far more in memory. With only a size limit, one
//! agent could exhaust the collector's memory.

use std::any::{Any, TypeId};
use std::fmt::Display;
use std::io::Read as _;
use std::marker::PhantomData;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use prost::Message;
use prost::bytes::Buf as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::v1::AgentMessage;
use crate::v1::agent_message::Message::Packed;

/// The size limit of an agent's message, both before and after decompression.
pub const MAX_MESSAGE_BYTES: usize = 5 << 20;
/// The minimum size at which a message is compressed.
const PACK_FROM_BYTES: usize = 200;
/// The initial size of a stream's two buffers. They grow as needed.
const BUFFER_BYTES: usize = 256;
const YIELD_BYTES: usize = 32 << 10;

/// The maximum number of protobuf fields in a message, including nested messages. For scale, 4,096
/// events have 20,000 fields.
pub const MAX_FIELDS: usize = 100_000;
/// The nesting depth up to which fields are counted. Real messages are shallower.
const MAX_DEPTH: u32 = 8;

/// The codec that the generated code uses.
#[derive(Debug, Clone)]
pub struct BoundedCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for BoundedCodec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(ProstDecoder::default())
    }
}

#[derive(Debug, Clone)]
pub struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // Only agent messages need the field limit: other requests are short, and a collector's
        // responses are trusted.
        if TypeId::of::<U>() == TypeId::of::<AgentMessage>() {
            check_fields(buffer.chunk())?;
        }

        let mut decoded = self.0.decode(buffer)?;
        if let Some(Some(message)) =
            (&mut decoded as &mut dyn Any).downcast_mut::<Option<AgentMessage>>()
            && let Some(Packed(packed)) = &message.message
        {
            *message = unpack(packed)?;
        }
        Ok(decoded)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}

/// Compresses a message, unless it is too short to benefit.
pub fn pack(message: AgentMessage) -> AgentMessage {
    if message.encoded_len() < PACK_FROM_BYTES {
        return message;
    }

    let (plain, mut packed) = (message.encode_to_vec(), Vec::new());
    match DeflateEncoder::new(plain.as_slice(), Compression::default()).read_to_end(&mut packed) {
        Ok(_) => AgentMessage {
            boottime_ms: 0,
            message: Some(Packed(packed)),
        },
        Err(_) => message,
    }
}

/// Decompresses and decodes an agent's message, within the limits on size and field count.
fn unpack(packed: &[u8]) -> Result<AgentMessage, Status> {
    let mut plain = Vec::new();
    DeflateDecoder::new(packed)
        .take(MAX_MESSAGE_BYTES as u64 + 1)
        .read_to_end(&mut plain)
        .map_err(unpack_error)?;
    if plain.len() > MAX_MESSAGE_BYTES {
        return Err(Status::out_of_range(format!(
            "the message is too large: it unpacks to more than {MAX_MESSAGE_BYTES} bytes"
        )));
    }

    check_fields(&plain)?;
    AgentMessage::decode(plain.as_slice()).map_err(unpack_error)
}

fn unpack_error(error: impl Display) -> Status {
    Status::invalid_argument(format!("packed: {error}"))
}

/// Rejects an encoded message with more than [`MAX_FIELDS`] fields.
pub fn check_fields(message: &[u8]) -> Result<(), Status> {
    let count = count_fields(message, MAX_DEPTH);
    if count > MAX_FIELDS {
        let why = format!("the message is too large: {count} fields are more than {MAX_FIELDS}");
        return Err(Status::out_of_range(why));
    }
    Ok(())
}

/// Counts fields up to the first decoding error. Strings are treated as nested messages, which soon
/// fail to decode.
fn count_fields(mut message: &[u8], depth: u32) -> usize {
    let mut count = 0;
    while let Ok((tag, wire_type)) = decode_key(&mut message) {
        count += 1;
        if wire_type != WireType::LengthDelimited {
            if skip_field(wire_type, tag, &mut message, DecodeContext::default()).is_err() {
                break;
            }
            continue;
        }

        let length = decode_varint(&mut message).ok();
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some((inner, rest)) = length.and_then(|length| message.split_at_checked(length)) else {
            break;
        };
        if depth > 0 {
            count += count_fields(inner, depth - 1);
        }
        message = rest;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;
    use crate::v1::agent_message::Message as Said;

    fn check(payload: Said, is_accepted: bool) {
        let message = AgentMessage {
            boottime_ms: 1,
            message: Some(payload),
        };
        let checked = check_fields(&message.encode_to_vec());
        assert_eq!(checked.is_ok(), is_accepted, "{checked:?}");
    }

    #[test]
    fn rejects_message_with_too_many_fields() {
        let facts = vec![v1::Fact::default(); 200_000];
        let report = v1::Report { facts };
        check(Said::Report(report), false);
        let problems = vec![v1::ReadProblem::default(); 200_000];
        let known = v1::Known {
            problems,
            ..v1::Known::default()
        };
        let fact = v1::Fact {
            state: Some(v1::fact::State::Known(known)),
            ..v1::Fact::default()
        };
        let delta = v1::Delta {
            facts: vec![fact],
            ..v1::Delta::default()
        };
        check(Said::Delta(delta), false);
    }

    #[test]
    fn accepts_message_with_long_texts() {
        let event = |number| v1::Event {
            number,
            event: Some(v1::event::Event::JournalJson("{\"a\":[1,2]}".repeat(100))),
        };
        let events = v1::Events {
            spool_id: vec![1; 16],
            events: (1..=4_096).map(event).collect(),
        };
        check(Said::Events(events), true);
    }

    #[test]
    fn limits_also_apply_to_compressed_messages() {
        use crate::v1::{Fact, Report, agent_message};
        let through = |inner| {
            let message = AgentMessage {
                boottime_ms: 7,
                message: Some(inner),
            };
            let Some(Packed(packed)) = pack(message.clone()).message else {
                panic!("not packed")
            };
            unpack(&packed)
                .map(|back| back == message)
                .map_err(|status| status.code())
        };
        let report = |facts| {
            agent_message::Message::Report(Report {
                facts: vec![Fact::default(); facts],
            })
        };
        assert_eq!(through(report(200)), Ok(true));
        assert_eq!(through(report(MAX_FIELDS)), Err(tonic::Code::OutOfRange));
        assert_eq!(
            through(Packed(vec![0; MAX_MESSAGE_BYTES])),
            Err(tonic::Code::OutOfRange)
        );
        assert!(unpack(b"\xff\xff").is_err());
    }
}
