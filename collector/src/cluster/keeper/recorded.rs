//! The recorded form of the values that the keeper holds as protocol messages.

use proto::v1::{self, event::Event};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

#[derive(Serialize, Deserialize)]
pub(super) struct RecordedEvent {
    number: u64,
    last: u64,
    event: Content,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Journal(Value),
    Change(Value),
    JournalGap(Value),
    /// The event only takes up its numbers.
    Missing,
}

impl RecordedEvent {
    pub(super) fn new(wire: v1::Event, last: u64) -> Self {
        let content = match wire.event {
            Some(Event::JournalJson(json)) => json.parse().map(Content::Journal),
            Some(Event::ChangeJson(json)) => json.parse().map(Content::Change),
            Some(Event::JournalGapJson(json)) => json.parse().map(Content::JournalGap),
            Some(Event::Missing(_) | Event::Passed(_)) | None => Ok(Content::Missing),
        };
        Self {
            number: wire.number,
            last,
            event: content.unwrap_or(Content::Missing),
        }
    }

    pub(super) fn into_wire(self) -> v1::Event {
        let event = match self.event {
            Content::Journal(value) => Event::JournalJson(value.to_string()),
            Content::Change(value) => Event::ChangeJson(value.to_string()),
            Content::JournalGap(value) => Event::JournalGapJson(value.to_string()),
            Content::Missing => Event::Missing(v1::MissingEvents {
                last: self.last,
                count: self.last.saturating_add(1).saturating_sub(self.number),
            }),
        };
        v1::Event {
            number: self.number,
            event: Some(event),
        }
    }
}

pub(super) fn dropped<'de, D: Deserializer<'de>>(from: D) -> Result<Option<v1::Dropped>, D::Error> {
    #[derive(Deserialize)]
    struct Counts {
        events: u64,
        announcements: u64,
    }

    let counts = Option::<Counts>::deserialize(from)?;
    Ok(counts.map(|counts| v1::Dropped {
        events: counts.events,
        announcements: counts.announcements,
    }))
}

/// An authority as a pair of the collector's id and its epoch.
pub(super) mod authority {
    use proto::v1::Authority;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        authority: &Option<Authority>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let pair = authority
            .as_ref()
            .map(|named| (&named.collector, named.epoch));
        pair.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Authority>, D::Error> {
        let pair = Option::deserialize(from)?;
        Ok(pair.map(|(collector, epoch)| Authority { collector, epoch }))
    }
}
