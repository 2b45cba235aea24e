//! Tracks open connections by owner (certificate or address), so that a client that loses access
//! can be disconnected at once, with all its streams.
//!
//! A new connection is always accepted. At a limit the oldest one is evicted, from the same owner if
//! that owner has used up its share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use jiff::Timestamp;
use tokio::sync::oneshot;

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

/// One open connection.
#[derive(Debug)]
struct OpenConnection {
    /// The serial of the client's certificate, or the address of an unauthenticated client.
    owner: String,
    address: SocketAddr,
    not_after: Option<Timestamp>,
    /// Dropping this sender closes the connection.
    _close: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    next: u64,
    open: BTreeMap<u64, OpenConnection>,
    by_owner: BTreeSet<(String, u64)>,
    by_expiry: BTreeSet<(Timestamp, u64)>,
}

impl ConnectionTable {
    fn insert(&mut self, open: OpenConnection) -> u64 {
        let number = self.next;
        self.next += 1;
        self.by_owner.insert((open.owner.clone(), number));
        if let Some(until) = open.not_after {
            self.by_expiry.insert((until, number));
        }
        self.open.insert(number, open);
        number
    }

    /// Closes a connection and returns its peer address.
    fn remove(&mut self, number: u64) -> Option<SocketAddr> {
        let open = self.open.remove(&number)?;
        self.by_owner.remove(&(open.owner, number));
        if let Some(until) = open.not_after {
            self.by_expiry.remove(&(until, number));
        }
        Some(open.address)
    }

    fn remove_all(&mut self, numbers: &[u64]) -> Vec<SocketAddr> {
        numbers
            .iter()
            .filter_map(|number| self.remove(*number))
            .collect()
    }

    /// Returns the ids of an owner's connections, oldest first.
    fn owned_by(&self, owner: &str) -> Vec<u64> {
        let own = self
            .by_owner
            .range((owner.to_owned(), 0)..=(owner.to_owned(), u64::MAX));
        own.map(|(_, number)| *number).collect()
    }
}

/// The open connections of one listener.
#[derive(Debug)]
pub struct Connections {
    max: usize,
    max_per_client: usize,
    table: Mutex<ConnectionTable>,
}

/// A guard that removes its connection from the table when dropped.
#[derive(Debug)]
pub(crate) struct ConnectionEntry {
    number: u64,
    connections: Arc<Connections>,
}

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        self.connections.table().remove(self.number);
    }
}

impl ConnectionEntry {
    pub(super) fn number(&self) -> u64 {
        self.number
    }
}

impl Connections {
    pub fn new(max: usize, max_per_client: usize) -> Arc<Self> {
        Arc::new(Self {
            max,
            max_per_client,
            table: Mutex::default(),
        })
    }

    /// Registers a connection. Returns its guard, a receiver that completes when the connection
    /// must close, and the address of another connection if one was evicted to make room.
    pub(crate) fn enter(
        self: &Arc<Self>,
        owner: String,
        address: SocketAddr,
        not_after: Option<Timestamp>,
    ) -> (ConnectionEntry, oneshot::Receiver<()>, Option<SocketAddr>) {
        let (close, closed) = oneshot::channel();
        let mut table = self.table();

        let owned = table.owned_by(&owner);
        let to_evict = if owned.len() >= self.max_per_client {
            owned.first().copied()
        } else if table.open.len() >= self.max {
            table.open.first_key_value().map(|(number, _)| *number)
        } else {
            None
        };
        let evicted = to_evict.and_then(|number| table.remove(number));

        let open = OpenConnection {
            owner,
            address,
            not_after,
            _close: close,
        };
        let number = table.insert(open);
        let entry = ConnectionEntry {
            number,
            connections: Arc::clone(self),
        };
        (entry, closed, evicted)
    }

    /// Returns the distinct owners (certificate serials or addresses) of open connections.
    pub fn owners(&self) -> Vec<String> {
        let table = self.table();
        let mut owners: Vec<String> = table
            .by_owner
            .iter()
            .map(|(owner, _)| owner.clone())
            .collect();
        owners.dedup();
        owners
    }

    /// Closes all connections of an owner and returns their peer addresses.
    pub fn close(&self, owner: &str) -> Vec<SocketAddr> {
        let mut table = self.table();
        let own = table.owned_by(owner);
        table.remove_all(&own)
    }

    /// Closes the connections whose certificate has expired and returns their peer addresses.
    pub fn close_expired(&self, now: Timestamp) -> Vec<SocketAddr> {
        let mut table = self.table();
        let expired = table.by_expiry.range(..=(now, u64::MAX));
        let expired = Vec::from_iter(expired.map(|(_, number)| *number));
        table.remove_all(&expired)
    }

    pub(super) fn close_one(&self, number: u64) -> Vec<SocketAddr> {
        self.table().remove_all(&[number])
    }

    /// Closes the oldest connection and returns its peer address.
    pub(super) fn close_oldest(&self) -> Option<SocketAddr> {
        let mut table = self.table();
        let oldest = *table.open.keys().next()?;
        table.remove(oldest)
    }

    pub fn count(&self) -> usize {
        self.table().open.len()
    }

    fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(port: u16) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], port))
    }

    fn is_closed(closed: &mut oneshot::Receiver<()>) -> bool {
        closed.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    #[test]
    fn connection_closes_when_certificate_expires() {
        let connections = Connections::new(10, 10);
        let at = |second| Timestamp::from_second(second).unwrap();
        let (_place, mut soon, _) = connections.enter("a".to_owned(), from(1), Some(at(100)));
        let (_place, mut later, _) = connections.enter("b".to_owned(), from(2), Some(at(200)));
        assert_eq!(connections.close_expired(at(99)), []);
        assert_eq!(connections.close_expired(at(100)), [from(1)]);
        assert!(is_closed(&mut soon) && !is_closed(&mut later));
        assert_eq!(connections.owners(), ["b"]);
    }

    #[test]
    fn oldest_connection_is_evicted_when_a_limit_is_reached() {
        let connections = Connections::new(3, 2);
        let mut places = Vec::new();
        let mut enter = |owner: &str, port| {
            let (place, _, victim) = connections.enter(owner.to_owned(), from(port), None);
            places.push(place);
            victim
        };
        assert_eq!(enter("a", 1), None);
        assert_eq!(enter("b", 2), None);
        assert_eq!(enter("b", 3), None);
        assert_eq!(enter("b", 4), Some(from(2)));
        assert_eq!(enter("c", 5), Some(from(1)));
        assert_eq!(connections.count(), 3);
        assert_eq!(connections.close_oldest(), Some(from(3)));
        places.clear();
        assert_eq!(connections.count(), 0);
    }

    #[test]
    fn ipv6_prefix_counts_as_one_address() {
        let of = |text: &str| source(SocketAddr::new(text.parse().unwrap(), 1));
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_eq!(of("::ffff:192.0.2.1"), of("192.0.2.1"));
    }
}
