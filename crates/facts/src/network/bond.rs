//! A bond and its ports. The kernel's driver calls ports "slaves"; the JSON keeps that word,
//! because it is the one in `/proc/net/bonding` and in everybody's scripts.

use serde::{Deserialize, Serialize};

use crate::name::IfaceName;
use crate::name::hardware_address::HardwareAddress;
use crate::text::word::words;

/// One bond, as `/proc/net/bonding/<bond>` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bond {
    pub name: IfaceName,
    pub mode: Option<BondMode>,
    /// How the bond chooses the port for a packet, in modes that use several at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_policy: Option<HashPolicy>,
    /// The port that carries traffic, in modes that have one. Also `None` if the kernel prints
    /// "None".
    pub active_slave: Option<IfaceName>,
    pub mii_status: Option<MiiStatus>,
    /// The interval of the MII carrier check. Zero means that the bond uses ARP monitoring or none.
    pub mii_polling_ms: Option<u32>,
    pub arp_polling_ms: Option<u32>,
    /// The bond's LACP state. Present only in mode 802.3ad.
    pub lacp: Option<Lacp>,
    /// The LACP partner of the active aggregator; all zero if no partner answers. `None` without
    /// LACP, without an active aggregator, or if read without CAP_NET_ADMIN.
    pub partner_mac: Option<HardwareAddress>,
    pub slaves: Vec<BondPort>,
}

/// The LACP state of the whole bond.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lacp {
    pub rate: Option<LacpRate>,
    pub min_links: Option<u32>,
    /// The aggregator that carries the traffic.
    pub active_aggregator: Option<u32>,
}

/// One port of a bond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BondPort {
    pub name: IfaceName,
    pub mii_status: Option<MiiStatus>,
    /// The link speed. A port that is down can still show its last speed, so check `mii_status`
    /// first.
    pub speed_mbps: Option<u32>,
    pub duplex: Option<Duplex>,
    /// How often the link was lost since the port joined the bond.
    pub failures: Option<u64>,
    /// The id of the port's LACP aggregator. `None` if the line is missing or says `N/A`.
    pub aggregator_id: Option<u32>,
    /// This port's LACP partner; all zero if the port receives no LACP.
    pub partner_mac: Option<HardwareAddress>,
    pub actor_churn: Option<Churn>,
    pub partner_churn: Option<Churn>,
    /// The local LACP port state; see [`is_passing`].
    pub actor_port_state: Option<u32>,
    /// The partner's LACP port state.
    pub partner_port_state: Option<u32>,
}

impl BondPort {
    /// Creates a port of which nothing else is known.
    pub fn new(name: IfaceName) -> Self {
        Self {
            name,
            mii_status: None,
            speed_mbps: None,
            duplex: None,
            failures: None,
            aggregator_id: None,
            partner_mac: None,
            actor_churn: None,
            partner_churn: None,
            actor_port_state: None,
            partner_port_state: None,
        }
    }

    /// Whether the switch asks for an LACP frame every second. `None` for a port without a partner, which
    /// shows default values.
    pub fn has_fast_partner(&self) -> Option<bool> {
        const SHORT_TIMEOUT: u32 = 2;

        let state = self.partner_port_state?;
        is_passing(state).then_some(state & SHORT_TIMEOUT != 0)
    }

    /// Whether the link is up. An unknown state counts as not up.
    pub fn is_up(&self) -> bool {
        self.mii_status == Some(MiiStatus::Up)
    }

    /// Whether the port has no LACP partner now, which is normal just after its link came up.
    pub fn lacks_partner(&self) -> bool {
        self.partner_mac.as_ref().is_some_and(|mac| mac.is_zero())
    }

    /// Whether the port or its partner receives no LACP frames. Without the port states, that is
    /// known only after a minute, when LACP has given up looking for a partner.
    pub fn is_unanswered(&self) -> bool {
        self.actor_port_state.is_some_and(is_timed_out)
            || self.partner_port_state.is_some_and(is_timed_out)
            || (self.lacks_partner() && !self.has_churn(&Churn::Monitoring))
    }

    /// Whether either side of the port is in this LACP churn state.
    pub fn has_churn(&self, churn: &Churn) -> bool {
        self.actor_churn.as_ref() == Some(churn) || self.partner_churn.as_ref() == Some(churn)
    }
}

/// Whether an LACP port state means aggregated and passing frames, typically 63, or 61 with the
/// long timeout. The bits are: 1 active, 2 short timeout, 4 aggregation, 8 in sync, 16 collecting,
/// 32 distributing, 64 defaulted, 128 expired.
pub fn is_passing(port_state: u32) -> bool {
    const GROUPED: u32 = 4 | 8 | 16 | 32;
    port_state & GROUPED == GROUPED && !is_timed_out(port_state)
}

/// Whether an LACP port state is expired or defaulted: that side receives no LACP frames.
fn is_timed_out(port_state: u32) -> bool {
    port_state & (64 | 128) != 0
}

words! {
    /// The bonding mode, named as in iproute2 and `/etc/network/interfaces`.
    pub enum BondMode {
        BalanceRr = "balance-rr" | "load balancing (round-robin)",
        ActiveBackup = "active-backup" | "fault-tolerance (active-backup)",
        BalanceXor = "balance-xor" | "load balancing (xor)",
        Broadcast = "broadcast" | "fault-tolerance (broadcast)",
        Ieee8023ad = "802.3ad" | "IEEE 802.3ad Dynamic link aggregation",
        BalanceTlb = "balance-tlb" | "transmit load balancing",
        BalanceAlb = "balance-alb" | "adaptive load balancing",
    }
}

words! {
    pub enum MiiStatus {
        Up = "up",
        Down = "down",
        /// The carrier is lost, and the bond waits for `downdelay` before it disables the port.
        GoingDown = "going down",
        /// The carrier is back, and the bond waits for `updelay` before it enables the port.
        GoingBack = "going back",
    }
}

words! {
    pub enum Duplex { Full = "full", Half = "half", Unknown = "unknown" }
}

words! {
    pub enum LacpRate { Slow = "slow", Fast = "fast" }
}

words! {
    /// A bond's `xmit_hash_policy`.
    pub enum HashPolicy {
        Layer2 = "layer2",
        Layer23 = "layer2+3",
        Layer34 = "layer3+4",
        Encap34 = "encap3+4",
    }
}

impl HashPolicy {
    /// Whether two connections between the same machines can take different ports of the bond.
    pub fn spreads_connections(&self) -> bool {
        matches!(self, Self::Layer34 | Self::Encap34)
    }
}

words! {
    /// IEEE 802.1AX churn detection: a port that cannot agree with its partner for 60 s is churned.
    pub enum Churn { None = "none", Monitoring = "monitoring", Churned = "churned" }
}
