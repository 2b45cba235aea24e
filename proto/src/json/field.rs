//! Serializers for fields whose JSON form differs from their Rust type. Only generated code calls
//! them.

use jiff::Timestamp;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// A plain, `optional` or `repeated` field with values of type `T`.
pub(crate) trait ProtoField<T> {
    /// Returns the field with `convert` applied to each value.
    fn converted<U: Serialize>(&self, convert: impl Fn(&T) -> U) -> impl Serialize;
}

impl<T> ProtoField<T> for T {
    fn converted<U: Serialize>(&self, convert: impl Fn(&T) -> U) -> impl Serialize {
        convert(self)
    }
}

impl<T> ProtoField<T> for Option<T> {
    fn converted<U: Serialize>(&self, convert: impl Fn(&T) -> U) -> impl Serialize {
        self.as_ref().map(convert)
    }
}

impl<T> ProtoField<T> for Vec<T> {
    fn converted<U: Serialize>(&self, convert: impl Fn(&T) -> U) -> impl Serialize {
        Vec::from_iter(self.iter().map(convert))
    }
}

/// Serializes an enum's number as the name of its value. A number from a newer version counts as
/// unspecified.
pub(crate) fn word<E: TryFrom<i32> + Default + Serialize, S: Serializer>(
    field: &impl ProtoField<i32>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let words = field.converted(|number| E::try_from(*number).unwrap_or_default());
    words.serialize(serializer)
}

/// Serializes Unix milliseconds as an RFC 3339 time.
pub(crate) fn unix_ms<S: Serializer>(
    field: &impl ProtoField<i64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let times = field.converted(|ms| clamped_timestamp(*ms));
    times.serialize(serializer)
}

/// Serializes Unix seconds as an RFC 3339 time.
pub(crate) fn unix_s<S: Serializer>(
    field: &impl ProtoField<i64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let times = field.converted(|seconds| clamped_timestamp(seconds.saturating_mul(1000)));
    times.serialize(serializer)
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
    field.converted(parse).serialize(serializer)
}

/// Serializes bytes as hexadecimal digits.
pub(crate) fn hex<S: Serializer>(
    field: &impl ProtoField<Vec<u8>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let digits = field.converted(|bytes| crate::hex::to_hex(bytes));
    digits.serialize(serializer)
}
