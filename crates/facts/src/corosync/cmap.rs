//! Keys of corosync's map (man cmap_keys(8)), as `corosync-cmapctl` prints them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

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

/// A value in the widest type that fits. JSON cannot tell corosync's narrower types apart.
///
/// Most values are numbers. Strings use a thin pointer so that each value takes 16 bytes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum CmapValue {
    U64(u64),
    I64(i64),
    /// Always finite.
    Dbl(f64),
    /// A string, or else a value as the tool prints it, such as the binary `\x00\x1F`.
    Str(Arc<String>),
    /// A binary value that is not shown.
    Bin,
}

impl CmapValue {
    /// Returns the value if it is a non-negative integer.
    pub fn as_count(&self) -> Option<u64> {
        match *self {
            Self::U64(number) => Some(number),
            Self::I64(number) => u64::try_from(number).ok(),
            Self::Dbl(_) | Self::Str(_) | Self::Bin => None,
        }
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
            ("d.key", CmapValue::Bin),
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
