//! Faults: what is wrong, where, and who saw it.
//!
//! A fault has no severity and no effects. [`crate::state`] derives those, and [`crate::words`]
//! describes it.

use facts::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::report::Family;

use crate::cluster::RememberedValue;
use crate::element::Element;
use crate::topology::PortId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub at: PortId,
    pub kind: Kind,
    /// The readings that show it. It is over only when they have been repeated.
    pub witnesses: Vec<(NodeName, Family)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// `driver_error` quotes the kernel, if the card's driver has complained.
    NoLink {
        is_disabled: bool,
        driver_error: Option<String>,
    },
    Hung(Hang),
    /// A port, or a bond with all these `ports`, keeps losing its link.
    Flaps {
        changes: Rate,
        ports: Vec<IfaceName>,
    },
    HalfDuplex,
    Errors(Errors),
    /// The card's buffers are full.
    Overflows {
        per_minute: u64,
    },
    Slow {
        mbps: u32,
        usual_mbps: u32,
        than: Than,
    },

    LacksPorts(PortCount),
    /// The bond keeps changing its active port, although no port flaps.
    FailsOver(Rate),
    Unmonitored,

    /// One port gets no answer to LACP, while others of its bond do.
    PortUnanswered(LacpWait),
    BondUnanswered {
        ports: Vec<IfaceName>,
        wait: LacpWait,
    },
    /// The bond's ports do not form one group, so these carry nothing.
    LacpSplit {
        idle: Vec<IfaceName>,
        partners: Vec<HardwareAddress>,
    },
    /// LACP cannot agree on a port. One of its two ends has this state, in which no frames pass.
    Churned {
        port_state: u32,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    pub times: u64,
    pub window_ms: u64,
}

/// The recent hangs of one card. Its link stays up, so only the kernel's log shows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hang {
    pub rate: Rate,
    pub last_line: String,
    /// How long ago the card was reset or got its link back. `None` if it still hangs.
    pub reset_ago_ms: Option<i64>,
}

/// A port's frames of the last ten minutes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Errors {
    pub damaged: u64,
    pub unsent: u64,
    /// Whether they are too small a share of its traffic to slow it down.
    pub are_rare: bool,
}

/// What a port's speed is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Than {
    Before,
    ItsBond,
    OtherNodes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortCount {
    pub working: usize,
    pub needed: usize,
    /// The ports that it should have. Without a configuration, the lost ones have no names.
    pub all: usize,
    pub down: Vec<IfaceName>,
    /// They have a link, but LACP does not let the bond use them.
    pub refused: Vec<IfaceName>,
    pub missing: Vec<IfaceName>,
}

impl PortCount {
    pub fn is_enough(&self) -> bool {
        self.working >= self.needed
    }
}

/// How long a port without an answer may still be waiting for one, from the shortest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LacpWait {
    /// It had a partner and kept its link, so LACP has already waited.
    Over,
    /// Its state cannot be read, and a restarted switch answers with its next frame.
    OneFrame,
    /// A new link shows a timeout until it has a partner.
    ThreeFrames,
}

impl Fault {
    pub(crate) fn new(node: &NodeName, interface: &IfaceName, kind: Kind, seen_in: Family) -> Self {
        Self {
            at: (node.clone(), interface.clone()),
            kind,
            witnesses: vec![(node.clone(), seen_in)],
        }
    }

    pub fn element(&self) -> Element {
        let (node, interface) = self.at.clone();
        Element::Iface(node, interface)
    }

    /// Returns the ports at which a fault of a bond shows.
    pub fn ports(&self) -> Vec<&IfaceName> {
        match &self.kind {
            Kind::LacksPorts(count) => count
                .down
                .iter()
                .chain(&count.refused)
                .chain(&count.missing)
                .collect(),
            Kind::Flaps { ports, .. }
            | Kind::BondUnanswered { ports, .. }
            | Kind::LacpSplit { idle: ports, .. } => ports.iter().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns what a collector must remember to find the fault again after its restart.
    pub fn remembered_value(&self) -> Option<RememberedValue> {
        let (_, name) = self.at.clone();
        match self.kind {
            Kind::Slow {
                usual_mbps,
                than: Than::Before,
                ..
            } => Some(RememberedValue::Speed {
                port: name,
                best_mbps: usual_mbps,
            }),
            Kind::LacksPorts(PortCount { all: most, .. }) => {
                Some(RememberedValue::Ports { bond: name, most })
            }
            _ => None,
        }
    }
}

impl Kind {
    /// Returns the fault if the port is slower than usual.
    pub(crate) fn slow(mbps: u32, usual_mbps: u32, than: Than) -> Option<Self> {
        (mbps < usual_mbps).then_some(Self::Slow {
            mbps,
            usual_mbps,
            than,
        })
    }
}

impl LacpWait {
    /// At its slow rate, LACP sends a frame every 30 s.
    pub const fn ms(self) -> u64 {
        match self {
            Self::Over => 0,
            Self::OneFrame => 30_000,
            Self::ThreeFrames => 90_000,
        }
    }
}
