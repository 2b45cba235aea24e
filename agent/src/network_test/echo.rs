//! Echo tests: UDP packets to a closed port, which the other node's kernel answers with ICMP.
//!
//! Unlike `ping`, this needs no capability and no sysctl. Unlike an echo service, it opens no port,
//! and works while the other agent is stopped. The answer is small, so each node tests one direction.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::thread::sleep;
use std::time::Duration;

use facts::name::NodeName;
use facts::network_tests::{Delivery, Echo};
use ipnet::IpNet;
use nix::libc::EMSGSIZE;

use super::profile::{PARTNERS, Profile};
use super::socket;
use crate::source::routes::is_neighbour;

const MAX_TARGETS: usize = 64;
/// The number of full-size packets that must get lost. Linux answers only six packets in a burst.
const ATTEMPTS: u32 = 4;
/// The number of small packets that must pass meanwhile, to show that the size is the reason.
const ENOUGH_SMALL: u32 = 3;
const TIMEOUT: Duration = Duration::from_millis(75);
/// The time in which a healthy network answers.
const USUAL: Duration = Duration::from_millis(5);
const SMALL_PAYLOAD: usize = 8;

/// Chooses the addresses to test: in each of the node's networks, those of the next peers that have
/// one there. The destinations that the node reaches through a router count as one more network.
pub(super) fn targets(
    own: &BTreeSet<IpNet>,
    routed: &BTreeSet<IpAddr>,
    peers: &[(&NodeName, &Profile)],
) -> Vec<(NodeName, IpAddr)> {
    let networks = BTreeSet::from_iter(own.iter().map(IpNet::trunc));
    let mut targets = Vec::new();
    for network in networks.iter().map(Some).chain([None]) {
        let is_in = |address: &IpAddr| match network {
            Some(network) => network.contains(address),
            None => routed.contains(address) && !networks.iter().any(|it| it.contains(address)),
        };
        // A container engine gives its bridge the same address on every node.
        let is_target = |it: &&IpAddr| is_in(it) && own.iter().all(|own| own.addr() != **it);
        let found = peers.iter().filter_map(|(name, profile)| {
            let address = profile.addresses.iter().find(is_target)?;
            Some(((*name).clone(), *address))
        });
        targets.extend(found.take(PARTNERS));
    }
    targets.sort();
    targets.dedup();
    targets.truncate(MAX_TARGETS);
    targets
}

/// The latest results.
#[derive(Debug, Default)]
pub(super) struct Echoes {
    pub(super) results: Vec<Echo>,
    /// The addresses that have answered since the agent started.
    answered: BTreeSet<IpAddr>,
}

impl Echoes {
    pub(super) fn has_failure(&self) -> bool {
        let mut deliveries = self.results.iter().filter_map(|echo| echo.delivery);
        deliveries.any(|delivery| delivery != Delivery::Passed)
    }

    /// Forgets the addresses that no node has any more.
    pub(super) fn retain(&mut self, exists: impl Fn(&IpAddr) -> bool) {
        self.answered.retain(exists);
    }

    /// Tests all targets at once. Takes 5 ms if all answer, and 0.6 s otherwise.
    pub(super) fn run(&mut self, targets: Vec<(NodeName, IpAddr)>) {
        let open = |(peer, destination)| Path::open(peer, destination).ok();
        let mut paths = Vec::from_iter(targets.into_iter().filter_map(open));
        for is_large in (0..ATTEMPTS).flat_map(|_| [true, false]) {
            let pending = paths.iter_mut().filter(|it| !it.count.has_passed);
            pending.for_each(|path| path.send(is_large));
            // A small packet always gets its whole time, so that late answers cannot all fall to them.
            for pause in [USUAL, TIMEOUT - USUAL] {
                if paths.iter().any(|it| !it.count.has_passed) {
                    sleep(pause);
                    paths.iter_mut().for_each(|path| path.poll(is_large));
                }
            }
        }
        self.conclude(paths);
    }

    fn conclude(&mut self, paths: Vec<Path>) {
        let before = std::mem::take(&mut self.results);
        for Path { echo, count, .. } in paths {
            let Some(delivery) = count.delivery() else {
                let earlier = before.iter().find(|it| it.destination == echo.destination);
                self.results.extend(earlier.cloned());
                continue;
            };
            if count.is_forbidden {
                self.answered.remove(&echo.destination);
            } else if delivery != Delivery::Lost {
                self.answered.insert(echo.destination);
            }
            let delivery = self
                .answered
                .contains(&echo.destination)
                .then_some(delivery);
            let mut echo = Echo { delivery, ..echo };
            echo.is_filtered =
                !echo.is_answered() && is_neighbour(echo.destination).unwrap_or(false);
            self.results.push(echo);
        }
    }
}

/// The answers on one path.
#[derive(Debug, Default)]
struct Count {
    has_passed: bool,
    small: u32,
    /// Whether a router has asked for smaller packets. That is no fault, and the next round obeys.
    is_too_large: bool,
    /// Whether the node's own firewall stops the packets. With REJECT it also answers them.
    is_forbidden: bool,
}

impl Count {
    /// Returns `None` if the answers allow no conclusion.
    fn delivery(&self) -> Option<Delivery> {
        match self.small {
            _ if self.is_forbidden => Some(Delivery::Lost),
            _ if self.has_passed => Some(Delivery::Passed),
            _ if self.is_too_large => None,
            0 => Some(Delivery::Lost),
            small => (small >= ENOUGH_SMALL).then_some(Delivery::SmallOnly),
        }
    }
}

/// Both sizes use one socket, so that a bond sends them over the same port.
struct Path {
    socket: UdpSocket,
    echo: Echo,
    count: Count,
}

impl Path {
    fn open(peer: NodeName, destination: IpAddr) -> io::Result<Self> {
        let (socket, mtu) = socket::udp_to(destination)?;
        let (source, bytes) = (socket.local_addr()?.ip(), mtu.min(u16::MAX.into()));
        let echo = Echo::new(Some(peer), source, destination, bytes);
        let count = Count::default();
        Ok(Self {
            socket,
            echo,
            count,
        })
    }

    fn send(&mut self, is_large: bool) {
        let headers = if self.echo.destination.is_ipv4() {
            28
        } else {
            48
        };
        let payload = match is_large {
            true => self.echo.bytes.saturating_sub(headers) as usize,
            false => SMALL_PAYLOAD,
        };
        // Other errors leave the packet unanswered.
        if let Err(error) = self.socket.send(&vec![0; payload]) {
            self.count.is_too_large |= error.raw_os_error() == Some(EMSGSIZE);
            self.count.is_forbidden |= error.kind() == ErrorKind::PermissionDenied;
        }
    }

    fn poll(&mut self, is_large: bool) {
        let Ok(Some(error)) = self.socket.take_error() else {
            return;
        };
        match error.kind() {
            ErrorKind::ConnectionRefused if is_large => self.count.has_passed = true,
            ErrorKind::ConnectionRefused => self.count.small += 1,
            _ => self.count.is_too_large |= error.raw_os_error() == Some(EMSGSIZE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn targets_are_the_next_two_peers_in_each_shared_network() {
        let own = ["10.0.0.1/24", "10.40.0.1/24", "172.17.0.1/16"];
        let own = BTreeSet::from(own.map(|it| it.parse::<IpNet>().unwrap()));
        let peers = [
            ("b", "10.0.0.2 172.17.0.1 192.0.2.2"),
            ("c", "10.0.0.3 10.99.0.3"),
            ("d", "10.0.0.4 10.40.0.4"),
        ];
        let peers = peers.map(|(name, addresses)| {
            let addresses = addresses.split(' ').map(ip).collect();
            let frames = None;
            (
                NodeName::new(name).unwrap(),
                Profile {
                    addresses,
                    frames,
                    ..Profile::default()
                },
            )
        });
        let peers = Vec::from_iter(peers.iter().map(|(name, profile)| (name, profile)));
        let found = targets(&own, &[ip("10.99.0.3")].into(), &peers);
        let found = Vec::from_iter(found.iter().map(|(_, address)| address.to_string()));
        assert_eq!(found, ["10.0.0.2", "10.0.0.3", "10.99.0.3", "10.40.0.4"]);
    }

    #[test]
    fn size_is_blamed_only_if_most_small_packets_pass() {
        let delivery = |small, is_too_large| {
            let count = Count {
                small,
                is_too_large,
                ..Count::default()
            };
            count.delivery()
        };
        assert_eq!(delivery(0, false), Some(Delivery::Lost));
        assert_eq!(delivery(2, false), None);
        assert_eq!(delivery(3, false), Some(Delivery::SmallOnly));
        assert_eq!(delivery(4, true), None);
    }

    #[test]
    fn own_firewall_makes_a_path_untested() {
        // REJECT answers the packet, and DROP does not.
        for has_passed in [true, false] {
            let mut echoes = Echoes::default();
            echoes.answered.insert(ip("127.0.0.1"));
            let mut path = Path::open(NodeName::new("b").unwrap(), ip("127.0.0.1")).unwrap();
            path.count.has_passed = has_passed;
            path.count.is_forbidden = true;
            echoes.conclude(vec![path]);
            assert_eq!(echoes.results[0].delivery, None);
        }
    }

    #[test]
    fn kernel_answers_without_any_capability() {
        let mut echoes = Echoes::default();
        echoes.run(vec![(NodeName::new("b").unwrap(), ip("127.0.0.1"))]);
        assert_eq!(echoes.results[0].delivery, Some(Delivery::Passed));
    }
}
