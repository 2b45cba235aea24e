//! Reads selected keys from corosync's two key-value maps (see cmap_keys(8)).
//!
//! Keys are selected because each costs a round trip and the map holds secrets (`totem.key`). Whole
//! branches are read only if their key names are not known in advance. The library's iterator does
//! not report errors, so it is used as little as possible.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use facts::corosync::cmap::CmapValue;
use facts::report::reading::ReadProblem;
use rust_corosync::{CsError, cmap};

use super::error::CorosyncError;
use crate::host::secret;

/// Prefixes of the keys that hold corosync's active configuration.
const CONFIGURED_BELOW: &[&str] = &[
    "nodelist.",
    "quorum.",
    "totem.interface.",
    "runtime.config.totem.",
];
const CONFIGURED: &[&str] = &[
    "totem.version",
    "totem.cluster_name",
    "totem.config_version",
    "totem.transport",
    "totem.secauth",
    "totem.crypto_cipher",
    "totem.crypto_hash",
    "totem.crypto_model",
    "totem.ip_version",
    "totem.link_mode",
    "totem.netmtu",
    "totem.knet_mtu",
    "totem.token",
    "totem.token_coefficient",
    "totem.token_retransmits_before_loss_const",
    "totem.consensus",
    "totem.block_unlisted_ips",
];
/// Prefix of keys that are never stored. They hold commands whose arguments may be secret.
const NEVER_BELOW: &str = "quorum.device.heuristics.exec_";

const MEMBERS_BELOW: &[&str] = &["runtime.members.", "runtime.votequorum."];

/// Link state fields below `stats.knet.nodeX.linkY.`.
const LINK_STATE: &[&str] = &["connected", "mtu"];
/// Link counter and measurement fields below `stats.knet.nodeX.linkY.`.
const LINK_MEASURES: &[&str] = &[
    "latency_ave",
    "latency_samples",
    "tx_ping_retries",
    "tx_ping_packets",
    "rx_pong_packets",
    "down_count",
    "tx_total_errors",
];
const RETRANSMITS: &str = "stats.srp.mcast_retx";
/// Number of scheduling misses that corosync remembers (`MAX_SCHEDMISS_EVENTS`). Their keys are
/// numbered without gaps.
const SCHEDMISSES: usize = 10;

/// Maximum number of keys read below one key prefix.
const MAX_BRANCH_KEYS: usize = 4096;
/// Maximum number of peer links read. Corosync allows eight each for a few hundred nodes.
const MAX_LINKS: usize = 1024;
/// Number of attempts, and the pause between them, while corosync is busy.
const TRIES: u32 = 4;
const BETWEEN_TRIES: Duration = Duration::from_millis(5);

/// A group of keys in corosync's maps that are read together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MapPart {
    Configuration,
    Members,
    LinkStates,
    Measures,
}

impl MapPart {
    /// Returns whether `key` belongs to this part.
    fn contains_key(self, key: &str) -> bool {
        match self {
            Self::Configuration => {
                CONFIGURED.contains(&key)
                    || CONFIGURED_BELOW
                        .iter()
                        .any(|branch| key.starts_with(branch))
            }
            Self::Members => MEMBERS_BELOW.iter().any(|branch| key.starts_with(branch)),
            Self::LinkStates => is_link_state(key),
            Self::Measures => key.starts_with("stats.") && !is_link_state(key),
        }
    }
}

fn is_link_state(key: &str) -> bool {
    key.starts_with("stats.knet.node")
        && key
            .rsplit_once('.')
            .is_some_and(|(_, field)| LINK_STATE.contains(&field))
}

/// A link to a peer: the peer's node id and the link's number.
pub(super) type PeerLink = (u32, u8);

/// The keys and values read so far from corosync's maps.
#[derive(Debug, Default)]
pub(super) struct Keys {
    pub(super) known: BTreeMap<String, CmapValue>,
    problems: Vec<(MapPart, ReadProblem)>,
}

impl Keys {
    /// Rereads one group of keys and returns whether any of them changed.
    pub(super) fn read(
        &mut self,
        maps: &Maps,
        part: MapPart,
        links: &[PeerLink],
    ) -> Result<bool, CorosyncError> {
        let mut reader = KeyReader {
            maps,
            found: BTreeMap::new(),
            problems: Vec::new(),
        };
        match part {
            MapPart::Configuration => {
                reader.read_branches(CONFIGURED_BELOW)?;
                for key in CONFIGURED {
                    reader.read_setting(key)?;
                }
            }
            MapPart::Members => reader.read_branches(MEMBERS_BELOW)?,
            MapPart::LinkStates => reader.read_links(links, LINK_STATE)?,
            MapPart::Measures => {
                reader.read_statistic(RETRANSMITS.to_owned())?;
                reader.read_links(links, LINK_MEASURES)?;
                reader.read_schedmisses()?;
            }
        }

        let KeyReader {
            found, problems, ..
        } = reader;
        let is_unchanged = self
            .known
            .iter()
            .filter(|(key, _)| part.contains_key(key))
            .eq(&found);

        self.known.retain(|key, _| !part.contains_key(key));
        self.known.extend(found);
        self.problems.retain(|(of, _)| *of != part);
        self.problems
            .extend(problems.into_iter().map(|problem| (part, problem)));
        Ok(!is_unchanged)
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = ReadProblem> {
        self.problems.iter().map(|(_, problem)| problem.clone())
    }
}

/// Handles to corosync's two key-value maps: `icmap` for configuration and state, `stats` for
/// statistics.
pub(super) struct Maps {
    pub(super) icmap: cmap::Handle,
    pub(super) stats: cmap::Handle,
}

impl Maps {
    pub(super) fn open() -> Result<Self, CorosyncError> {
        let open = |map| cmap::initialize(map).map_err(CorosyncError::on_connect("cmap"));
        Ok(Self {
            icmap: open(cmap::Map::Icmap)?,
            stats: open(cmap::Map::Stats)?,
        })
    }

    /// Reads an unsigned number from the main map. Returns `None` if the key is missing.
    pub(super) fn read_count(&self, key: &str) -> Result<Option<u64>, CorosyncError> {
        let value = retry_while_busy(|| cmap::get(&self.icmap, key));
        let value = none_if_missing(value).map_err(CorosyncError::lost("cmap_get"))?;
        Ok(value.and_then(|value| convert_value(&value)?.as_count()))
    }
}

struct KeyReader<'a> {
    maps: &'a Maps,
    found: BTreeMap<String, CmapValue>,
    problems: Vec<ReadProblem>,
}

impl KeyReader<'_> {
    /// Reads all keys of the main map that start with one of these prefixes.
    fn read_branches(&mut self, branches: &[&str]) -> Result<(), CorosyncError> {
        for branch in branches {
            let before = self.found.len();
            for entry in entries_with_prefix(&self.maps.icmap, branch)? {
                if self.found.len() - before >= MAX_BRANCH_KEYS {
                    let why =
                        format!("it holds more than {MAX_BRANCH_KEYS} keys; the rest is not read");
                    self.problems.push(ReadProblem::whole(branch, why));
                    break;
                }
                self.insert_unless_secret(entry.key_name(), convert_value(entry.data()));
            }
        }

        // The iterator also ends silently if corosync exits, so check that it still answers.
        self.maps.read_count("totem.version")?;
        Ok(())
    }

    fn insert_unless_secret(&mut self, key: &str, value: Option<CmapValue>) {
        if key.starts_with(NEVER_BELOW) || secret::names_a_secret(key) {
            return;
        }
        if let Some(value) = value {
            self.found.insert(key.to_owned(), value);
        }
    }

    /// Reads one key of the main map into `found`, if it exists.
    fn read_setting(&mut self, key: &str) -> Result<(), CorosyncError> {
        let value = match retry_while_busy(|| cmap::get(&self.maps.icmap, key)) {
            // Fetch long values with the iterator, because `cmap::get` requests only 16 bytes. Run
            // the iterator to its end: corosync keeps an unfinished one until the connection
            // closes.
            Err(CsError::CsErrInvalidParam) => entries_with_prefix(&self.maps.icmap, key)?
                .filter(|entry| entry.key_name() == key)
                .last()
                .and_then(|entry| convert_value(entry.data())),
            value => self.convert_or_record(key, value)?,
        };
        self.insert_unless_secret(key, value);
        Ok(())
    }

    /// Reads one key of the statistics map and returns whether it exists.
    fn read_statistic(&mut self, key: String) -> Result<bool, CorosyncError> {
        let value = retry_while_busy(|| cmap::get(&self.maps.stats, &key));
        let value = self.convert_or_record(&key, value)?;
        let exists = value.is_some();
        if let Some(value) = value {
            self.found.insert(key, value);
        }
        Ok(exists)
    }

    /// Converts the result of reading `key`. A busy or refusing corosync is recorded as a problem,
    /// and gives `None` like a missing key.
    fn convert_or_record(
        &mut self,
        key: &str,
        value: rust_corosync::Result<cmap::Data>,
    ) -> Result<Option<CmapValue>, CorosyncError> {
        match none_if_missing(value) {
            Ok(value) => Ok(value.as_ref().and_then(convert_value)),
            Err(error @ (CsError::CsErrTryAgain | CsError::CsErrInvalidParam)) => {
                let why = format!("corosync did not report it: {error}");
                self.problems.push(ReadProblem::whole(key, why));
                Ok(None)
            }
            Err(error) => Err(CorosyncError::lost("cmap_get")(error)),
        }
    }

    /// Reads these fields of knet's statistics for each link.
    fn read_links(&mut self, links: &[PeerLink], fields: &[&str]) -> Result<(), CorosyncError> {
        if links.len() > MAX_LINKS {
            let why = format!("there are more than {MAX_LINKS} links; the rest is not read");
            self.problems.push(ReadProblem::whole("stats.knet", why));
        }

        for (node_id, link) in links.iter().take(MAX_LINKS) {
            for field in fields {
                self.read_statistic(format!("stats.knet.node{node_id}.link{link}.{field}"))?;
            }
        }
        Ok(())
    }

    /// Reads the time and the length of each pause in which corosync was not scheduled.
    fn read_schedmisses(&mut self) -> Result<(), CorosyncError> {
        for number in 0..SCHEDMISSES {
            if !self.read_statistic(format!("stats.schedmiss.{number}.timestamp"))? {
                break;
            }
            self.read_statistic(format!("stats.schedmiss.{number}.delay"))?;
        }
        Ok(())
    }
}

fn entries_with_prefix(
    map: &cmap::Handle,
    prefix: &str,
) -> Result<cmap::CmapIntoIter, CorosyncError> {
    let started = retry_while_busy(|| cmap::CmapIterStart::new(map, prefix));
    Ok(started
        .map_err(CorosyncError::lost("cmap_iter_init"))?
        .into_iter())
}

/// Retries `call` a few times while corosync is busy.
pub(super) fn retry_while_busy<T>(
    call: impl Fn() -> rust_corosync::Result<T>,
) -> rust_corosync::Result<T> {
    for _ in 1..TRIES {
        match call() {
            Err(CsError::CsErrTryAgain) => thread::sleep(BETWEEN_TRIES),
            answer => return answer,
        }
    }
    call()
}

fn none_if_missing<T>(value: rust_corosync::Result<T>) -> rust_corosync::Result<Option<T>> {
    match value {
        Ok(value) => Ok(Some(value)),
        Err(CsError::CsErrNotExist) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Converts a value from corosync's library. Returns `None` if the library does not support its
/// type.
fn convert_value(data: &cmap::Data) -> Option<CmapValue> {
    use cmap::Data;
    Some(match data {
        Data::Int8(number) => CmapValue::I64((*number).into()),
        Data::UInt8(number) => CmapValue::U64((*number).into()),
        Data::Int16(number) => CmapValue::I64((*number).into()),
        Data::UInt16(number) => CmapValue::U64((*number).into()),
        Data::Int32(number) => CmapValue::I64((*number).into()),
        Data::UInt32(number) => CmapValue::U64((*number).into()),
        Data::Int64(number) => CmapValue::I64(*number),
        Data::UInt64(number) => CmapValue::U64(*number),
        Data::Float(number) => float_value(f64::from(*number)),
        Data::Double(number) => float_value(*number),
        // Trim trailing blanks, as in `r(0) ip(10.20.0.11) `, so that the value equals the one
        // parsed from the command-line tool.
        Data::String(text) => CmapValue::Str(text.trim_end().to_owned().into()),
        Data::Binary(_) => CmapValue::Bin,
        Data::Unknown => return None,
    })
}

/// Wraps a number. NaN and infinity become text, because JSON has neither.
fn float_value(number: f64) -> CmapValue {
    if number.is_finite() {
        CmapValue::Dbl(number)
    } else {
        CmapValue::Str(number.to_string().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_belongs_to_exactly_one_map_part() {
        let parts = [
            MapPart::Configuration,
            MapPart::Members,
            MapPart::LinkStates,
            MapPart::Measures,
        ];
        for key in [
            "totem.cluster_name",
            "nodelist.node.0.name",
            "runtime.config.totem.token",
            "runtime.members.1.ip",
            "runtime.votequorum.two_node",
            "stats.knet.node2.link1.connected",
            "stats.knet.node2.link1.latency_ave",
            "stats.srp.mcast_retx",
            "stats.schedmiss.0.delay",
        ] {
            let count = parts.iter().filter(|part| part.contains_key(key)).count();
            assert_eq!(count, 1, "{key}");
        }
    }
}
