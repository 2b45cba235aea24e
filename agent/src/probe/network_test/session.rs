//! The time in which a node sends and receives test frames. Packet sockets exist only that long.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::name::{IfaceName, LinkNumber};
use facts::network::PortId;
use facts::network::active_tests::Stop;
use facts::proof::endpoints::Endpoint;
use facts::report::{Facts as _, Family};

use super::frames::Frame;
use super::socket::{HEADER_BYTES, PortSocket};
use super::{Snapshot, TestError};
use crate::source::latest_facts::LatestFacts;

/// A port sends this many frames, and then pauses. That limits jumbo frames to 36 Mbit/s.
const BATCH_FRAMES: usize = 5;
pub(super) const PACE: Duration = Duration::from_millis(10);
/// The interval at which links are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The time after which a session ends, unless the collector continues it.
const MAX_DURATION: Duration = Duration::from_secs(60);
/// The maximum number of different frames that a port stores, and that it reads at once.
const MAX_FRAMES: usize = 16_384;

#[derive(Debug)]
struct Port {
    socket: PortSocket,
    aggregate: Option<IfaceName>,
    received: BTreeSet<([u8; HEADER_BYTES], usize)>,
}

/// Reads the kernel's count of a port's carrier changes.
pub(super) fn carrier_changes(port: &IfaceName) -> Option<String> {
    std::fs::read_to_string(format!("/sys/class/net/{port}/carrier_changes")).ok()
}

pub(super) fn has_carrier(port: &IfaceName) -> bool {
    let carrier = std::fs::read_to_string(format!("/sys/class/net/{port}/carrier"));
    carrier.is_ok_and(|carrier| carrier.trim() == "1")
}

/// The links that must survive a test.
#[derive(Debug)]
struct Links {
    /// The kernel's count of carrier changes for each port. It also shows a short loss.
    carriers: BTreeMap<IfaceName, Option<String>>,
    /// Each corosync link with a node that is connected on it.
    connections: BTreeSet<(LinkNumber, u32)>,
}

impl Links {
    fn read<'a>(ports: impl Iterator<Item = &'a IfaceName>, latest_facts: &LatestFacts) -> Self {
        let facts = Snapshot::of(latest_facts, &[Family::Corosync]);
        let links = facts
            .corosync()
            .and_then(|corosync| corosync.links.as_ref());

        let mut connections = BTreeSet::new();
        for link in links.into_iter().flatten() {
            for peer in link.peers.iter().flatten() {
                if peer.connected == Some(true) {
                    connections.insert((link.link, peer.node_id));
                }
            }
        }

        Self {
            carriers: ports
                .map(|port| (port.clone(), carrier_changes(port)))
                .collect(),
            connections,
        }
    }

    fn first_lost_link_since(&self, before: &Self) -> Option<Stop> {
        for (port, count) in &before.carriers {
            if self.carriers.get(port) != Some(count) {
                return Some(Stop::Carrier(port.clone()));
            }
        }

        let (link, _) = before.connections.difference(&self.connections).next()?;
        Some(Stop::Corosync(*link))
    }
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) run: u64,
    /// The ports that may send. Other members of their bonds only receive.
    pub(super) senders: BTreeSet<IfaceName>,
    /// The ports of all nodes that take part. Empty until the frames are sent.
    pub(super) listening: BTreeSet<PortId>,
    ports: BTreeMap<IfaceName, Port>,
    latest_facts: LatestFacts,
    links: Links,
    ends_at: Instant,
    links_checked_at: Instant,
}

impl Session {
    /// Begins to receive on `senders`, and to watch the ports of all `endpoints`.
    pub(super) fn open(
        run: u64,
        senders: BTreeSet<IfaceName>,
        endpoints: &[Endpoint],
        latest_facts: &LatestFacts,
    ) -> Result<Self, TestError> {
        let mut aggregate_of = BTreeMap::new();
        for endpoint in endpoints {
            aggregate_of.insert(&endpoint.port, &endpoint.aggregate);
        }
        let links = Links::read(aggregate_of.keys().copied(), latest_facts);
        if links.carriers.values().any(Option::is_none) {
            return Err(TestError::Unknown("the state of a port"));
        }

        let mut sending_bonds: BTreeSet<IfaceName> = BTreeSet::new();
        for sender in &senders {
            if let Some(Some(bond)) = aggregate_of.get(sender) {
                sending_bonds.insert(bond.clone());
            }
        }

        let mut ports = BTreeMap::new();
        for (name, aggregate) in aggregate_of {
            let is_in_sending_bond = aggregate
                .as_ref()
                .is_some_and(|bond| sending_bonds.contains(bond));
            if is_in_sending_bond || senders.contains(name) {
                let port = Port {
                    socket: PortSocket::open(name.as_str()).map_err(TestError::from_open_error)?,
                    aggregate: aggregate.clone(),
                    received: BTreeSet::new(),
                };
                ports.insert(name.clone(), port);
            }
        }

        Ok(Self {
            run,
            senders,
            listening: BTreeSet::new(),
            ports,
            latest_facts: latest_facts.clone(),
            links,
            ends_at: Instant::now() + MAX_DURATION,
            links_checked_at: Instant::now(),
        })
    }

    /// Fails if a port's carrier has changed, or a corosync link was lost, since the session began.
    fn check_links(&mut self) -> Result<(), TestError> {
        self.links_checked_at = Instant::now();
        let now = Links::read(self.links.carriers.keys(), &self.latest_facts);
        match now.first_lost_link_since(&self.links) {
            Some(stop) => Err(TestError::Stopped(stop)),
            None => Ok(()),
        }
    }

    /// Extends the session for the turn of another port. Fails if a link was lost.
    pub(super) fn extend(&mut self) -> Result<(), TestError> {
        self.ends_at = Instant::now() + MAX_DURATION;
        self.check_links()
    }

    /// Stores the frames that have arrived, and checks the links if that is due.
    pub(super) fn poll(&mut self) -> Result<(), TestError> {
        if self.links_checked_at.elapsed() >= WATCH_INTERVAL {
            self.check_links()?;
        }
        if Instant::now() > self.ends_at {
            return Err(TestError::NoRun);
        }

        for port in self.ports.values_mut() {
            let mut count = 0;
            while let Some(frame) = port.socket.receive()? {
                port.received.insert(frame);
                count += 1;
                if port.received.len().max(count) > MAX_FRAMES {
                    return Err(TestError::Overrun);
                }
            }
        }
        Ok(())
    }

    /// Goes on receiving frames and watching the links for `duration`.
    pub(super) fn wait(&mut self, duration: Duration) -> Result<(), TestError> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            sleep(WATCH_INTERVAL);
            self.poll()?;
        }
        Ok(())
    }

    /// Sends frames on one port, and goes on receiving and watching the links.
    pub(super) fn send(&mut self, name: &IfaceName, frames: &[Frame]) -> Result<(), TestError> {
        for batch in frames.chunks(BATCH_FRAMES) {
            self.poll()?;

            let port = self.ports.get(name).ok_or(TestError::NoRun)?;
            for frame in batch {
                port.socket.send(&frame.to_wire())?;
            }
            sleep(PACE);
        }
        Ok(())
    }

    /// Returns the error that ends a session. A lost link counts more than what it caused.
    pub(super) fn root_cause(&mut self, error: TestError) -> TestError {
        match error {
            // Nothing was sent for a long time.
            TestError::NoRun => error,
            error => self.check_links().err().unwrap_or(error),
        }
    }

    /// Reads the last frames. Fails if any may have been lost inside this node.
    pub(super) fn finish(&mut self) -> Result<(), TestError> {
        self.check_links()?;
        self.poll()?;
        for port in self.ports.values() {
            if port.socket.has_dropped()? {
                return Err(TestError::Overrun);
            }
        }
        Ok(())
    }

    /// Whether the frame has arrived on this port, or on one that the switch may use instead.
    pub(super) fn has_received(&self, name: &IfaceName, frame: &Frame) -> bool {
        let aggregate = self
            .ports
            .get(name)
            .and_then(|port| port.aggregate.as_ref());
        self.ports.iter().any(|(other, port)| {
            let is_equal =
                other == name || (aggregate.is_some() && port.aggregate.as_ref() == aggregate);
            is_equal && port.received.contains(&frame.as_received())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_lost_link_is_a_stop_but_a_new_connection_is_not() {
        let port = IfaceName::new("nic0").unwrap();
        let links = |changes: Option<&str>, nodes: &[u32]| Links {
            carriers: [(port.clone(), changes.map(str::to_owned))].into(),
            connections: nodes.iter().map(|node| (1, *node)).collect(),
        };
        let lost = |now: Links| now.first_lost_link_since(&links(Some("2"), &[2, 3]));
        assert_eq!(lost(links(Some("2"), &[2, 3, 4])), None);
        assert_eq!(lost(links(Some("2"), &[2])), Some(Stop::Corosync(1)));
        for changes in [Some("4"), None] {
            assert_eq!(lost(links(changes, &[])), Some(Stop::Carrier(port.clone())));
        }
    }
}
