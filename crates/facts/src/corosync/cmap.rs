//! Keys of corosync's map (man cmap_keys(8)), as `corosync-cmapctl` prints them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The field below `stats.knet.nodeX.linkY.` with the round-trip time of the last minute, in
/// microseconds. The running agent derives it; corosync has no such key.
pub const RECENT_LATENCY: &str = "recent_latency_us";
/// Like [`RECENT_LATENCY`], for the share of unanswered pings. Missing unless the loss is sustained.
pub const RECENT_LOSS: &str = "recent_loss_permille";

/// Every key of the map and of the statistics map, in order: `totem.cluster_name` -> `lab`.
///
/// In JSON one object: numbers as numbers, strings as strings, binary values that were not shown as
/// `null`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(from = "BTreeMap<Box<str>, CmapValue>")]
pub struct Cmap {
    /// Sorted. A clone of the map shares them.
    keys: Arc<[Box<str>]>,
    /// The values, in the same order as `keys`.
    values: Box<[CmapValue]>,
}

impl From<BTreeMap<Box<str>, CmapValue>> for Cmap {
    fn from(map: BTreeMap<Box<str>, CmapValue>) -> Self {
        let (keys, values): (Vec<_>, Vec<_>) = map.into_iter().unzip();
        Self {
            keys: keys.into(),
            values: values.into(),
        }
    }
}

impl<K: Into<Box<str>>> FromIterator<(K, CmapValue)> for Cmap {
    fn from_iter<I: IntoIterator<Item = (K, CmapValue)>>(entries: I) -> Self {
        let mut map = BTreeMap::new();
        map.extend(entries.into_iter().map(|(key, value)| (key.into(), value)));
        map.into()
    }
}

impl Serialize for Cmap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.entries())
    }
}

impl Cmap {
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (&str, &CmapValue)> {
        self.keys.iter().map(|key| &**key).zip(&self.values)
    }

    pub fn get(&self, key: &str) -> Option<&CmapValue> {
        let index = self
            .keys
            .binary_search_by(|known| (**known).cmp(key))
            .ok()?;
        self.values.get(index)
    }

    /// The text of a key of type `str`.
    pub fn text(&self, key: &str) -> Option<&str> {
        match self.get(key)? {
            CmapValue::Str(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value of an integer key, or `None` if it is negative.
    pub fn count(&self, key: &str) -> Option<u64> {
        self.get(key)?.as_count()
    }

    /// Returns the entries whose key starts with `prefix`, with the prefix removed.
    pub fn below<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a CmapValue)> + use<'a> {
        let first = self.keys.partition_point(|key| **key < *prefix);
        let end = self
            .keys
            .partition_point(|key| **key < *prefix || key.starts_with(prefix));
        let entries = self.keys.iter().zip(&self.values).take(end).skip(first);
        entries.filter_map(move |(key, value)| Some((key.get(prefix.len()..)?, value)))
    }
}

/// A typed value. Numbers read from JSON get the widest type that fits.
///
/// Most values are numbers. Strings use a thin pointer so that each value takes 16 bytes.
#[derive(Debug, Clone, PartialEq)]
pub enum CmapValue {
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    /// A float, stored as `f64` so that it displays as the tool printed it. Always finite.
    Flt(f64),
    Dbl(f64),
    Str(Arc<String>),
    /// A binary value, escaped as the tool prints it: `\x00\x1F`. `None` unless the tool was asked
    /// to show binary values.
    Bin(Option<Arc<String>>),
    /// A value of a type from a newer corosync, as printed.
    Other(Arc<String>),
}

impl CmapValue {
    /// Returns the value if it is a non-negative integer.
    pub fn as_count(&self) -> Option<u64> {
        match *self {
            Self::I8(number) => u64::try_from(number).ok(),
            Self::I16(number) => u64::try_from(number).ok(),
            Self::I32(number) => u64::try_from(number).ok(),
            Self::I64(number) => u64::try_from(number).ok(),
            Self::U8(number) => Some(number.into()),
            Self::U16(number) => Some(number.into()),
            Self::U32(number) => Some(number.into()),
            Self::U64(number) => Some(number),
            Self::Flt(_) | Self::Dbl(_) | Self::Str(_) | Self::Bin(_) | Self::Other(_) => None,
        }
    }
}

impl Serialize for CmapValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::I8(number) => serializer.serialize_i8(*number),
            Self::I16(number) => serializer.serialize_i16(*number),
            Self::I32(number) => serializer.serialize_i32(*number),
            Self::I64(number) => serializer.serialize_i64(*number),
            Self::U8(number) => serializer.serialize_u8(*number),
            Self::U16(number) => serializer.serialize_u16(*number),
            Self::U32(number) => serializer.serialize_u32(*number),
            Self::U64(number) => serializer.serialize_u64(*number),
            Self::Flt(number) | Self::Dbl(number) => serializer.serialize_f64(*number),
            Self::Str(text) | Self::Other(text) => serializer.serialize_str(text),
            Self::Bin(shown) => shown.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for CmapValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct AnyValue;

        impl Visitor<'_> for AnyValue {
            type Value = CmapValue;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a number, a string or null")
            }

            fn visit_i64<E: de::Error>(self, number: i64) -> Result<CmapValue, E> {
                Ok(CmapValue::I64(number))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<CmapValue, E> {
                Ok(CmapValue::U64(number))
            }

            fn visit_f64<E: de::Error>(self, number: f64) -> Result<CmapValue, E> {
                Ok(CmapValue::Dbl(number))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<CmapValue, E> {
                Ok(CmapValue::Str(text.to_owned().into()))
            }

            fn visit_unit<E: de::Error>(self) -> Result<CmapValue, E> {
                Ok(CmapValue::Bin(None))
            }
        }

        deserializer.deserialize_any(AnyValue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cmap_serializes_as_a_plain_json_object() {
        let keys = [
            ("a.count", CmapValue::U64(u64::MAX)),
            ("a.delta", CmapValue::I64(-1)),
            ("b.load", CmapValue::Dbl(0.5)),
            ("c.name", CmapValue::Str("lab".to_owned().into())),
            ("d.key", CmapValue::Bin(None)),
        ];
        let map = Cmap::from_iter(keys.map(|(key, value)| (key.to_owned(), value)));
        let json = r#"{"a.count":18446744073709551615,"a.delta":-1,"b.load":0.5,"c.name":"lab","d.key":null}"#;
        assert_eq!(serde_json::to_string(&map).unwrap(), json);
        assert_eq!(serde_json::from_str::<Cmap>(json).unwrap(), map);
        assert_eq!(map.count("a.delta"), None);
        let below: Vec<_> = map.below("a.").map(|(key, _)| key).collect();
        assert_eq!(below, ["count", "delta"]);
    }
}
