//! The results of a node's active network tests, and the steps in which a collector runs them.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, LinkNumber, NodeName, VlanId};
use crate::network::link::Link;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkTests {
    /// The latest round of echo tests from this node.
    pub echoes: Vec<Echo>,
    /// `None` unless root has enabled frame tests on this node.
    pub frames: Option<FrameTests>,
    /// The running guests whose own frames come back, each with the bridge port at which they arrive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub returned_guests: Vec<(u32, IfaceName)>,
}

/// The result for the small and the full-size packets on one path, after several attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delivery {
    Lost,
    SmallOnly,
    /// A part of the packets keeps getting lost.
    Lossy,
    Passed,
}

impl Delivery {
    /// Names the packets that get lost. `None` if the test has passed.
    pub fn lost_packets(self) -> Option<&'static str> {
        match self {
            Self::Lost => Some("all packets"),
            Self::SmallOnly => Some("large packets"),
            Self::Lossy => Some("some packets"),
            Self::Passed => None,
        }
    }
}

/// An echo test to another node, a storage server or a gateway. Its figures cover both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo {
    /// `None` for a storage server or a gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<NodeName>,
    /// The bridge, if both addresses are link-local: that of an overlay, or one that only guests use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridge: Option<IfaceName>,
    pub source: IpAddr,
    pub destination: IpAddr,
    /// The size that `delivery` is about, with the IP header. That is the MTU, unless a server has a smaller one.
    pub bytes: u32,
    /// `None` if the path cannot be measured, usually because a firewall drops the packets.
    pub delivery: Option<Delivery>,
    /// Whether the test got no answer, although the destination answers ARP or neighbour discovery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filtered: bool,
    /// Whether the test got no answer, and neither did ARP or neighbour discovery. No firewall explains that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unresolved: bool,
    /// The largest packet that gets an answer. `None` while the search for it goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest_bytes: Option<u32>,
    /// The recent share of lost packets, among those that are not too large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_permille: Option<u32>,
    /// The shortest round trip of the latest round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency_us: Option<u32>,
    /// The latest rounds, the newest first. Those without any answer are included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rounds: Vec<EchoRound>,
}

/// The packets of one round, without those that a size limit or a server's rate limit explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EchoRound {
    /// The time from the round to the reading.
    pub age_s: u32,
    pub sent: u32,
    pub lost: u32,
}

impl EchoRound {
    /// Whether the round got no answer at all.
    pub fn is_silent(self) -> bool {
        self.sent > 0 && self.lost >= self.sent
    }
}

impl Echo {
    /// Creates a test without a result.
    pub fn new(peer: Option<NodeName>, source: IpAddr, destination: IpAddr, bytes: u32) -> Self {
        Self {
            peer,
            bridge: None,
            source,
            destination,
            bytes,
            delivery: None,
            is_filtered: false,
            is_unresolved: false,
            largest_bytes: None,
            loss_permille: None,
            latency_us: None,
            rounds: Vec::new(),
        }
    }

    /// Returns the test's bridge, if it has a tunnel among the sender's `links`.
    pub fn overlay(&self, links: &[Link]) -> Option<&IfaceName> {
        let bridge = self.bridge.as_ref()?;
        let mut ports = links.iter().filter(|link| link.master == self.bridge);
        ports.any(Link::is_tunnel).then_some(bridge)
    }

    /// Whether a recent round has lost packets, on a path that can be measured.
    pub fn has_lossy_round(&self) -> bool {
        self.delivery.is_some() && self.rounds.iter().any(|round| round.lost > 0)
    }

    pub fn is_answered(&self) -> bool {
        self.delivery
            .is_some_and(|delivery| delivery != Delivery::Lost)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FrameTests {
    /// The ports in use that have a link.
    pub ports: Vec<TestPort>,
    pub stopped: Option<Stop>,
    /// The port that lost its link in a test, until it has one again.
    pub shut_port: Option<IfaceName>,
    /// The latest results for the frames that other nodes sent to this one.
    pub arrivals: Vec<Arrival>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestPort {
    pub name: IfaceName,
    /// The source address of the port's test frames.
    pub mac: HardwareAddress,
    /// The port's bond, if the switch can deliver a frame to any port of it.
    pub aggregate: Option<IfaceName>,
    /// Whether root allows tests although the cluster cannot spare the port.
    pub is_named: bool,
    /// Whether a test frame has ever arrived here.
    pub has_received: bool,
}

/// The event that stopped frame tests until root enables them again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stop {
    Carrier(IfaceName),
    Corosync(LinkNumber),
    /// The agent ended during the turn of this port.
    Unfinished(IfaceName),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Carrier(port) => write!(f, "{port} lost its link during a test"),
            Self::Corosync(link) => write!(f, "corosync link {link} lost a node during a test"),
            Self::Unfinished(port) => write!(f, "the test of {port} did not finish"),
        }
    }
}

/// Small and full-size frames from one port to another, in each of some VLANs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    pub from: (NodeName, IfaceName),
    pub to: (NodeName, IfaceName),
    /// The payload of the full-size frames.
    pub bytes: u32,
    /// `None` stands for untagged frames.
    pub vlans: Vec<Option<VlanId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    pub flow: Flow,
    pub delivery: Delivery,
    /// The share of the flow's small frames that was lost. `None` if too few were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss_permille: Option<u32>,
    /// Whether the result is from the latest run, younger than [`Self::RECENT_S`], and the receiving
    /// port has kept its link since. Any other pass proves nothing.
    pub is_recent: bool,
}

impl Arrival {
    pub const RECENT_S: u64 = 600;
}

/// A collector's request to an agent. It can only select among the ports and nodes that the agent
/// knows from its own files.
///
/// A run is `Announce` for each port, `Listen` on all nodes, `Send` for each port, and at last
/// `Finish`. Each step ends before the next begins. So a frame that was sent and is not there at the
/// end is lost, however slow an agent is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Reads the learnt addresses and runs the echo tests now.
    Echo,
    /// Shows the switches the test address of one port.
    Announce { port: IfaceName },
    /// Receives frames on these ports. The answer lists those that do.
    Listen {
        run: u64,
        ports: BTreeSet<IfaceName>,
    },
    /// Confirms before each `Send` that the node still listens, and has lost no link.
    Continue { run: u64 },
    /// Sends frames from one port to some of the listening ones. The answer lists the flows.
    Send {
        run: u64,
        port: IfaceName,
        listening: BTreeSet<(NodeName, IfaceName)>,
    },
    /// Replaces the results for the ports of `senders` that took part with those of their flows to
    /// this node.
    Finish {
        run: u64,
        senders: BTreeSet<NodeName>,
        flows: Vec<Flow>,
    },
}

/// An agent's answer to a [`Step`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StepAnswer {
    pub listening: BTreeSet<IfaceName>,
    pub flows: Vec<Flow>,
}
