//! The faults of ports and bonds.

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};

use super::{Effect::*, Properties, Seen::*, count};
use crate::element::Element;
use crate::topology::PortFailure;
use crate::world::delay::Delay;

/// The time that everything on top of a card needs to recover after its reset.
const RETURNS_MS: i64 = 60_000;
/// The churn timer of IEEE 802.1AX (trial `rack-cables-swapped`).
const CHURN_MS: u64 = 60_000;

crate::rules! {
    BOND_DOWN: "bond-down", Bond, IfItLasts, Expected, ACCEPTABLE, "the bond carries traffic again";
    BOND_FLAPPING: "bond-flapping", Bond, IfItLasts, Expected, BINDING, "the bond is stable again";
    BOND_NO_LACP_PARTNER: "bond-no-lacp-partner", Bond, IfItLasts, Expected, ACCEPTABLE, "LACP is answered again";
    BOND_LACP_MISMATCH: "bond-lacp-mismatch", Bond, IfItLasts, Expected, ACCEPTABLE, "LACP is in sync again";
    BOND_DEGRADED: "bond-degraded", Bond, IfItLasts, Expected, ACCEPTABLE, "all ports are up again";
    BOND_NO_MONITORING: "bond-no-monitoring", Bond, WeakPoint, Expected, ACCEPTABLE, "the bond monitors its ports";
    LINK_HUNG: "link-hung", Port, IfItLasts, Expected, ACCEPTABLE, "the card has stopped hanging";
    LINK_FLAPPING: "link-flapping", Port, IfItLasts, Expected, BINDING, "the link is stable again";
    LINK_ERRORS: "link-errors", PacketLoss, IfItLasts, Expected, BINDING, "the errors have stopped";
    LINK_SLOW: "link-slow", Port, IfItLasts, Expected, ACCEPTABLE, "the link runs at its usual speed";
    PORT_DOWN: "port-down", Port, IfItLasts, Expected, ACCEPTABLE, "the link is back (or no longer needed)";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkFault {
    /// `driver_error` quotes the kernel, if the card's driver has complained.
    NoLink {
        is_disabled: bool,
        driver_error: Option<String>,
        /// `None` if the port needs no link, or its bond stands for it.
        outage: Option<PortOutage>,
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

/// The circumstances of a port that has no link although it is in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortOutage {
    /// The port of another node at the same cable. It has the same fault.
    pub other_end: Option<Element>,
    /// A node that the cable can lead to, and that does not report.
    pub silent_peer: Option<NodeName>,
    /// Whether the cable carries a need straight to another node.
    pub is_direct_cable: bool,
    /// Whether only its bond takes it for down.
    pub has_carrier: bool,
    pub was_seen_up: bool,
    pub(crate) delay: Delay,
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

impl LinkFault {
    pub(super) fn properties(&self, at: &Element) -> Properties {
        let port = |rule, effect| Properties::new(rule, Cause, effect, Delay::CONFIRM);
        // The port has its link, and the switch does not let the bond use it.
        let refused = |rule, effect, delay| Properties::new(rule, Symptom, effect, delay);
        let cut = Cuts(PortFailure::NoCarrier);

        match self {
            Self::NoLink { outage: None, .. } => Properties::new(None, Outage, cut, Delay::CONFIRM),
            Self::NoLink {
                outage: Some(it), ..
            } => {
                // The first end of a cable stands for both.
                let is_first = it.other_end.as_ref().is_none_or(|other| at <= other);
                Properties::new(is_first.then_some(PORT_DOWN), Outage, cut, it.delay)
            }
            Self::LacksPorts(count) => {
                let delay = match count.refused.is_empty() {
                    true => Delay::CONFIRM,
                    false => Delay::SPREAD,
                };
                match count.is_enough() {
                    true => Properties::new(BOND_DEGRADED, Outage, Impairs, delay),
                    false => Properties::new(BOND_DOWN, Outage, cut, delay),
                }
            }
            // This is no plain outage: the port keeps its link, so its bond can use it again at any time.
            Self::Hung(hang) => match hang.reset_ago_ms {
                None => port(LINK_HUNG, Cuts(PortFailure::NoTraffic)),
                Some(..RETURNS_MS) => port(LINK_HUNG, Interrupts),
                Some(_) => port(LINK_HUNG, Drops),
            },
            Self::Flaps { ports, .. } if ports.is_empty() => port(LINK_FLAPPING, Interrupts),
            Self::Flaps { .. } => port(BOND_FLAPPING, Interrupts),
            Self::FailsOver(_) => port(BOND_FLAPPING, Impairs),
            Self::Errors(errors) if errors.are_rare => port(LINK_ERRORS, Harmless),
            Self::HalfDuplex | Self::Errors(_) | Self::Overflows { .. } => port(LINK_ERRORS, Drops),
            Self::Slow { .. } => port(LINK_SLOW, Impairs),
            Self::Unmonitored => Properties::new(BOND_NO_MONITORING, Hint, Latent, Delay::CONFIRM),
            Self::PortUnanswered(wait) => refused(BOND_NO_LACP_PARTNER, Breaks, wait.delay()),
            Self::BondUnanswered { wait, .. } => {
                refused(BOND_NO_LACP_PARTNER, Impairs, wait.delay())
            }
            Self::LacpSplit { .. } => refused(BOND_LACP_MISMATCH, Impairs, Delay::CONFIRM),
            Self::Churned { .. } => Properties {
                waited_ms: CHURN_MS,
                ..refused(BOND_LACP_MISMATCH, Breaks, Delay::CONFIRM)
            },
        }
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        match self {
            Self::Slow { mbps, .. } => vec![*mbps],
            Self::LacksPorts(ports) if ports.refused.is_empty() => count(ports.working),
            Self::LacpSplit { partners, .. } => count(partners.len()),
            Self::NoLink { .. }
            | Self::Hung(_)
            | Self::Flaps { .. }
            | Self::HalfDuplex
            | Self::Errors(_)
            | Self::Overflows { .. }
            | Self::LacksPorts(_)
            | Self::FailsOver(_)
            | Self::Unmonitored
            | Self::PortUnanswered(_)
            | Self::BondUnanswered { .. }
            | Self::Churned { .. } => Vec::new(),
        }
    }

    /// Returns the ports at which a fault of a bond shows.
    pub fn ports(&self) -> Vec<&IfaceName> {
        match self {
            Self::LacksPorts(count) => count
                .down
                .iter()
                .chain(&count.refused)
                .chain(&count.missing)
                .collect(),
            Self::Flaps { ports, .. }
            | Self::BondUnanswered { ports, .. }
            | Self::LacpSplit { idle: ports, .. } => ports.iter().collect(),
            Self::NoLink { .. }
            | Self::Hung(_)
            | Self::HalfDuplex
            | Self::Errors(_)
            | Self::Overflows { .. }
            | Self::Slow { .. }
            | Self::FailsOver(_)
            | Self::Unmonitored
            | Self::PortUnanswered(_)
            | Self::Churned { .. } => Vec::new(),
        }
    }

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
    fn delay(self) -> Delay {
        match self {
            Self::Over => Delay::SPREAD,
            Self::OneFrame | Self::ThreeFrames => Delay::CONFIRM.after_timer(self.ms()),
        }
    }

    /// At its slow rate, LACP sends a frame every 30 s.
    pub const fn ms(self) -> u64 {
        match self {
            Self::Over => 0,
            Self::OneFrame => 30_000,
            Self::ThreeFrames => 90_000,
        }
    }
}
