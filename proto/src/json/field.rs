//! Serializers for fields whose JSON form differs from their Rust type. Only generated code calls
//! them.

use jiff::Timestamp;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// A plain, `optional` or `repeated` field with values of type `T`.
pub(crate) trait ProtoField<T> {
    /// Serializes the field with `convert` applied to each value.
    fn serialize_as<U: Serialize, S: Serializer>(
        &self,
        convert: impl Fn(&T) -> U,
        serializer: S,
    ) -> Result<S::Ok, S::Error>;
}

impl<T> ProtoField<T> for T {
    fn serialize_as<U: Serialize, S: Serializer>(
        &self,
        convert: impl Fn(&T) -> U,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        convert(self).serialize(serializer)
    }
}

impl<T> ProtoField<T> for Option<T> {
    fn serialize_as<U: Serialize, S: Serializer>(
        &self,
        convert: impl Fn(&T) -> U,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        self.as_ref().map(convert).serialize(serializer)
    }
}

impl<T> ProtoField<T> for Vec<T> {
    fn serialize_as<U: Serialize, S: Serializer>(
        &self,
        convert: impl Fn(&T) -> U,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(convert))
    }
}

/// Serializes an enum's number as the name of its value. A number from a newer version counts as
/// unspecified.
pub(crate) fn word<E: TryFrom<i32> + Default + Serialize, S: Serializer>(
    field: &impl ProtoField<i32>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    field.serialize_as(
        |number| E::try_from(*number).unwrap_or_default(),
        serializer,
    )
}

/// Serializes Unix milliseconds as an RFC 3339 time.
pub(crate) fn unix_ms<S: Serializer>(
    field: &impl ProtoField<i64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    field.serialize_as(|ms| clamped_timestamp(*ms), serializer)
}

/// Serializes Unix seconds as an RFC 3339 time.
pub(crate) fn unix_s<S: Serializer>(
    field: &impl ProtoField<i64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    field.serialize_as(
        |seconds| clamped_timestamp(seconds.saturating_mul(1000)),
        serializer,
    )
}

/// Clamps a time to the years that RFC 3339 can express.
fn clamped_timestamp(unix_ms: i64) -> Timestamp {
    const YEAR_0_UNIX_MS: i64 = -62_167_219_200_000;
    Timestamp::from_millisecond(unix_ms.max(YEAR_0_UNIX_MS)).unwrap_or(Timestamp::MAX)
}

/// Embeds JSON text as a value. Text that is not valid JSON stays a string.
pub(crate) fn embedded<S: Serializer>(
    field: &impl ProtoField<String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let parse = |text: &String| serde_json::from_str(text).unwrap_or_else(|_| Value::from(&**text));
    field.serialize_as(parse, serializer)
}

/// Serializes bytes as hexadecimal digits.
pub(crate) fn hex<S: Serializer>(
    field: &impl ProtoField<Vec<u8>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    field.serialize_as(|bytes| crate::hex::to_hex(bytes), serializer)
}
