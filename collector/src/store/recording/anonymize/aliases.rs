//! Gives each name and address one alias for a whole export.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use facts::name::is_guest_interface;
use facts::network::bridge::station_of;

use super::patterns::{match_dashed_address, match_ip_address, match_mac_address};

const VOCABULARY: &str = include_str!("vocabulary.txt");
/// A longer number in a name is an account, a serial number or a ticket, unless it is a guest's id.
const MAX_PUBLIC_DIGITS: usize = 4;

/// Ranges with a meaning, which no address enters or leaves: the first 16 bits and the length.
const IPV4_RANGES: &[(u16, u32)] = &[
    (0x0000, 8),
    (0x0a00, 8),
    (0x7f00, 8),
    (0xa9fe, 16),
    (0xac10, 12),
    (0xc0a8, 16),
    (0xe000, 3),
];
const IPV6_RANGES: &[(u16, u32)] = &[(0x0000, 16), (0xfc00, 7), (0xfe80, 64), (0xff00, 16)];

#[derive(Debug)]
pub(super) struct Aliases {
    /// A hash function with a random key, which is never written down.
    key: RandomState,
    vocabulary: HashSet<&'static str>,
    /// Names and their aliases, sorted by name.
    nodes: Vec<(String, String)>,
    words: HashMap<String, String>,
    taken: HashSet<String>,
    /// The hash of each hardware address, and that of its alias. Rules compare hashes with addresses.
    stations: HashMap<u64, u32>,
}

impl Aliases {
    pub(super) fn new(nodes: &BTreeSet<String>) -> Self {
        let mut aliases = Self {
            key: RandomState::new(),
            vocabulary: VOCABULARY.split_whitespace().collect(),
            nodes: Vec::new(),
            words: HashMap::new(),
            taken: HashSet::new(),
            stations: HashMap::new(),
        };

        // A node called `backup` cannot be told from the keyword, and keeps its name. The aliases
        // of the others are chosen to sort around it.
        let has_keyword = nodes.iter().any(|node| aliases.is_keyword(node));
        let mut stem = if has_keyword { "0-" } else { "" }.to_owned();
        let width = nodes.len().to_string().len();
        for (node, number) in nodes.iter().filter(|node| !node.is_empty()).zip(1..) {
            if aliases.is_keyword(node) {
                stem = format!("{node}-");
            } else if node.parse::<IpAddr>().is_err() {
                aliases.replace(node);
                let alias = format!("{stem}node-{number:0width$}");
                aliases.nodes.push((node.clone(), alias));
            }
        }
        aliases
    }

    pub(super) fn digest(&self, value: impl Hash) -> u32 {
        u32::try_from(self.key.hash_one(value) >> 32).unwrap_or_default()
    }

    pub(super) fn hash(&self, hash: u64) -> u32 {
        let station = self.stations.get(&hash).copied();
        station.unwrap_or_else(|| self.digest(hash))
    }

    /// Whether `text` has only words of the vocabulary, single letters and numbers.
    pub(super) fn is_public(&self, text: &str) -> bool {
        let lower = text.to_lowercase();
        let mut words = lower.split(|letter: char| !letter.is_alphabetic());
        words.all(|word| word.len() <= 1 || self.vocabulary.contains(word))
    }

    fn is_keyword(&self, node: &str) -> bool {
        // Corosync's keys contain `node1` and so on.
        let is_number = node.trim_start_matches("node").parse::<u32>().is_ok();
        is_number || (self.is_public(node) && !node.contains(char::is_numeric))
    }

    pub(super) fn replace(&mut self, text: &str) -> String {
        let mut result = String::new();
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            let (length, alias) = match (self.address_or_node(rest), first_word(rest)) {
                (Some(found), _) => found,
                (None, "") => (letter.len_utf8(), letter.to_string()),
                (None, word) => (word.len(), self.word(word)),
            };
            result.push_str(&alias);
            rest = rest.get(length..).unwrap_or_default();
        }
        result
    }

    /// Returns the length and the alias of what `text` begins with.
    fn address_or_node(&mut self, text: &str) -> Option<(usize, String)> {
        if let Some(uuid) = text.get(..36)
            && uuid.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && uuid.split('-').all(is_hex)
        {
            return Some((uuid.len(), self.hex(uuid)));
        }
        if let Some(length) = match_mac_address(text) {
            let address = text.get(..length)?;
            let alias = self.mac(address)?;
            let station = |text: &str| Some(station_of(&text.parse().ok()?));
            let link = station(address).map(u64::from).zip(station(&alias));
            self.stations.extend(link);
            return Some((length, alias));
        }
        if let Some((length, address)) = match_ip_address(text) {
            let suffix = text.get(length..)?.strip_prefix('/');
            let prefix_len = suffix.and_then(|suffix| first_word(suffix).parse().ok());
            let alias = match self.ip(address.parse().ok()?, prefix_len)? {
                IpAddr::V4(alias) if text.starts_with(':') => alias.to_ipv6_mapped().into(),
                alias => alias,
            };
            return Some((length, alias.to_string()));
        }
        if let Some((length, address)) = match_dashed_address(text) {
            let alias = self.ip(address.into(), None)?;
            return Some((length, alias.to_string().replace('.', "-")));
        }

        // From the end, so that `web-2` is tried before `web`.
        for (node, alias) in self.nodes.iter().rev() {
            if text.strip_prefix(node).map(first_word) == Some("") {
                return Some((node.len(), alias.clone()));
            }
        }
        None
    }

    /// Keeps the length, for interface names, and a short number at the end, for `uplink*`.
    fn word(&mut self, word: &str) -> String {
        if word.len() >= 8 && is_hex(word) {
            return self.hex(word);
        }
        let mut numbers = word.split(char::is_alphabetic);
        let has_long_number = word.contains(char::is_alphabetic)
            && numbers.any(|number| number.len() > MAX_PUBLIC_DIGITS);
        if self.is_public(word) && (!has_long_number || is_guest_interface(word)) {
            return word.to_owned();
        }

        let stem = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let (stem, number) = match word.strip_prefix(stem) {
            Some(number) if number.len() <= MAX_PUBLIC_DIGITS => (stem.to_lowercase(), number),
            _ => (word.to_lowercase(), ""),
        };
        let mut alias = match self.words.get(&stem) {
            Some(alias) => alias.clone(),
            None => self.add_word(stem),
        };
        if word.contains(char::is_uppercase) {
            alias.make_ascii_uppercase();
        }
        alias + number
    }

    fn add_word(&mut self, word: String) -> String {
        let mut attempt = 0;
        loop {
            // The alias grows only when those of its length are used up.
            let mut alias = String::new();
            for index in 0..word.len() + attempt / 1_000 {
                let letter = self.digest((&word, attempt, index)) % 26;
                alias.extend(char::from_digit(10 + letter, 36));
            }
            if alias != word && !self.is_public(&alias) && self.taken.insert(alias.clone()) {
                self.words.insert(word, alias.clone());
                return alias;
            }
            attempt += 1;
        }
    }

    /// Ignores separators, because the journal writes a boot's UUID without them.
    fn hex(&self, text: &str) -> String {
        let digits = text.to_ascii_lowercase().replace([':', '-'], "");
        let seed = self.key.hash_one(digits);
        let mut alias = String::new();
        let mut index = 0;
        for letter in text.chars() {
            if letter.is_ascii_hexdigit() {
                alias.extend(char::from_digit(self.digest((seed, index)) % 16, 16));
                index += 1;
            } else {
                alias.push(letter);
            }
        }
        alias
    }

    /// Keeps the multicast and local bits, and the last byte, so that neighbours stay neighbours.
    fn mac(&self, text: &str) -> Option<String> {
        if let Some(digits) = text.strip_prefix("enx") {
            return Some(format!("enx{}", self.mac(digits)?));
        }
        let (start, last) = text.split_at_checked(text.len().checked_sub(2)?)?;
        let well_known = "00:00:00:00:00: ff:ff:ff:ff:ff: 01:80:c2:00:00: 00:00:5e:00:01:";
        if well_known.split(' ').any(|known| known == start) {
            return Some(text.to_owned());
        }

        let flags = u8::from_str_radix(text.get(..2)?, 16).ok()? & 0b11;
        Some(format!("a{flags}{}{last}", self.hex(start).get(2..)?))
    }

    fn ip(&self, address: IpAddr, prefix_len: Option<u32>) -> Option<IpAddr> {
        match address {
            _ if address.is_loopback() || address.is_unspecified() => Some(address),
            // Multicast, broadcast and netmasks.
            IpAddr::V4(v4) if v4 >= Ipv4Addr::new(224, 0, 0, 0) => Some(address),
            IpAddr::V4(v4) => {
                let bits =
                    self.permute(u128::from(v4.to_bits()) << 96, 24, IPV4_RANGES, prefix_len);
                Some(Ipv4Addr::from_bits(u32::try_from(bits >> 96).ok()?).into())
            }
            IpAddr::V6(v6) => {
                let bits = self.permute(v6.to_bits(), 120, IPV6_RANGES, prefix_len);
                Some(Ipv6Addr::from_bits(bits).into())
            }
        }
    }

    /// Flips each of the first `count` bits depending on those before it, as Crypto-PAn does. Two
    /// aliases then share as many leading bits as their addresses.
    fn permute(
        &self,
        bits: u128,
        count: u32,
        ranges: &[(u16, u32)],
        prefix_len: Option<u32>,
    ) -> u128 {
        // The host bits of a network stay zero.
        let network_len = prefix_len.filter(|length| bits.unbounded_shl(*length) == 0);
        let mut fixed = 0;
        for (start, length) in ranges {
            let shared = (bits ^ (u128::from(*start) << 112)).leading_zeros();
            fixed = fixed.max((shared + 1).min(*length));
        }

        let mut alias = bits;
        for index in fixed..count.min(network_len.unwrap_or(count)) {
            // The first bit always flips, so that no address is its own alias.
            if index == fixed || self.digest((index, bits.unbounded_shr(128 - index))) % 2 == 1 {
                alias ^= 1 << (127 - index);
            }
        }
        alias
    }
}

fn first_word(text: &str) -> &str {
    let mut words = text.split(|letter: char| !letter.is_alphanumeric());
    words.next().unwrap_or_default()
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
