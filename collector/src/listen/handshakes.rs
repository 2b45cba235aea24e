//! Tracks the TLS handshakes in flight.
//!
//! A new handshake is always accepted. At a limit the oldest one is evicted, from the same address
//! if that address has used up its share. An honest client finishes in milliseconds. A handshake
//! that is held open on purpose soon becomes the oldest, so even thousands of them lock nobody out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// The maximum number of concurrent TLS handshakes.
pub(super) const MAX_HANDSHAKES: usize = 4_096;
/// The maximum number of concurrent handshakes from one address. It is high because a test machine
/// can run 2,000 agents that all reconnect at once.
pub(super) const MAX_PER_ADDRESS: usize = 3_072;

/// Returns the part of an address that a client cannot cheaply change: for IPv6, the first 64 bits.
pub(crate) fn source(address: SocketAddr) -> IpAddr {
    match address.ip().to_canonical() {
        IpAddr::V6(ip) => {
            let network = ip.to_bits() & !u128::from(u64::MAX);
            Ipv6Addr::from_bits(network).into()
        }
        ip => ip,
    }
}

#[derive(Debug)]
pub(super) struct Handshakes<T> {
    max: usize,
    max_per_client: usize,
    next: u64,
    open: BTreeMap<u64, (IpAddr, T)>,
    by_source: BTreeMap<IpAddr, BTreeSet<u64>>,
}

impl<T> Handshakes<T> {
    pub(super) fn new(max: usize, max_per_client: usize) -> Self {
        Self {
            max,
            max_per_client,
            next: 0,
            open: BTreeMap::new(),
            by_source: BTreeMap::new(),
        }
    }

    /// Returns the id that the next handshake will get.
    pub(super) fn next_number(&self) -> u64 {
        self.next
    }

    /// Registers a handshake and returns the one that it evicts, if any.
    pub(super) fn register(&mut self, from: IpAddr, handshake: T) -> Option<T> {
        let from_same_source = self.by_source.get(&from);
        let victim = match from_same_source {
            Some(same) if same.len() >= self.max_per_client => same.first().copied(),
            _ if self.open.len() >= self.max => self.oldest(),
            _ => None,
        };
        let victim = victim.and_then(|number| self.remove(number));

        self.open.insert(self.next, (from, handshake));
        self.by_source.entry(from).or_default().insert(self.next);
        self.next += 1;
        victim
    }

    /// Removes a handshake that succeeded or failed.
    pub(super) fn remove(&mut self, number: u64) -> Option<T> {
        let (from, handshake) = self.open.remove(&number)?;
        if let Some(same) = self.by_source.get_mut(&from) {
            same.remove(&number);
            if same.is_empty() {
                self.by_source.remove(&from);
            }
        }
        Some(handshake)
    }

    /// Evicts the oldest handshake, to free a file descriptor.
    pub(super) fn drop_oldest(&mut self) -> Option<T> {
        self.oldest().and_then(|number| self.remove(number))
    }

    fn oldest(&self) -> Option<u64> {
        self.open.first_key_value().map(|(number, _)| *number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(text: &str) -> IpAddr {
        source(SocketAddr::new(text.parse().unwrap(), 1))
    }

    #[test]
    fn per_address_limit_evicts_only_handshakes_of_that_address() {
        let mut handshakes = Handshakes::new(4, 3);
        assert_eq!(handshakes.register(from("192.0.2.1"), "good"), None);
        for slow in ["slow 1", "slow 2", "slow 3"] {
            assert_eq!(handshakes.register(from("192.0.2.2"), slow), None);
        }
        assert_eq!(
            handshakes.register(from("192.0.2.2"), "slow 4"),
            Some("slow 1")
        );
        assert_eq!(handshakes.remove(0), Some("good"));
        assert_eq!(handshakes.remove(0), None);
    }

    #[test]
    fn total_limit_evicts_the_oldest_handshake() {
        let mut handshakes = Handshakes::new(2, 2);
        assert_eq!(handshakes.register(from("192.0.2.1"), 1), None);
        assert_eq!(handshakes.register(from("192.0.2.2"), 2), None);
        assert_eq!(handshakes.register(from("192.0.2.3"), 3), Some(1));
        assert_eq!(handshakes.drop_oldest(), Some(2));
        assert_eq!(handshakes.next_number(), 3);
    }

    #[test]
    fn ipv6_prefix_counts_as_one_address() {
        assert_eq!(from("2001:db8::1"), from("2001:db8::ffff:1"));
        assert_ne!(from("2001:db8::1"), from("2001:db8:0:1::1"));
        assert_eq!(from("::ffff:192.0.2.1"), from("192.0.2.1"));
    }
}
