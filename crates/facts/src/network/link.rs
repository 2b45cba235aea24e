//! The current state of a network interface, from rtnetlink (or saved `ip addr` output) and
//! `/sys/class/net`. Values that the source does not report are `None`.

use core::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, VlanId};
use crate::network::bond::{BondMode, Duplex, LacpRate};
use crate::text::word::words;

/// The current state of one network interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub name: IfaceName,
    /// The kernel's index. It changes each time the interface is created.
    pub ifindex: Option<u32>,
    /// The parent interface: `bond0` for `bond0.30@bond0`, or a veth's peer in this namespace.
    pub link: Option<IfaceName>,
    /// Whether the interface is administratively up (flag `UP`), regardless of the cable.
    pub admin_up: Option<bool>,
    /// Whether there is a carrier (flag `LOWER_UP`). `None` while administratively down, because
    /// the kernel does not report it then.
    pub carrier: Option<bool>,
    pub operstate: Option<OperState>,
    pub mtu_bytes: Option<u32>,
    /// The bond, bridge, VRF or Open vSwitch datapath that it is a port of.
    pub master: Option<IfaceName>,
    /// The link-layer type, such as `ether`, `loopback`, `infiniband` or `none`.
    pub link_type: Option<String>,
    /// The hardware address. `None` if unknown, and for tunnels, which have an IP address in its
    /// place.
    pub mac: Option<HardwareAddress>,
    pub altnames: Vec<String>,
    /// The link speed from `/sys/class/net`, for NICs and bonds only. `None` if the kernel does not
    /// know it, as on a port without a link. Some drivers keep reporting the last speed, so check
    /// `carrier` first.
    pub speed_mbps: Option<u32>,
    /// The duplex mode. Like `speed_mbps`, it can be missing or stale without a carrier.
    pub duplex: Option<Duplex>,
    /// The device driver, for NICs only.
    pub driver: Option<String>,
    /// Whether TCP segmentation offload is on. Read only if [`Self::can_hang_with_tso`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tso: Option<bool>,
    /// The kind of virtual device, such as `bond`, `bridge`, `vlan` or `veth`. `None` for a NIC.
    pub kind: Option<String>,
    /// The VLAN of a VLAN interface.
    pub vlan: Option<VlanId>,
    pub bond: Option<BondDetails>,
    pub bond_port: Option<BondPortDetails>,
    /// Whether a bridge is VLAN-aware. If false, it ignores VLAN tags and its VLAN table.
    pub vlan_filtering: Option<bool>,
    /// Whether a bridge runs the spanning tree protocol.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stp: bool,
    /// The port state, if the interface is a bridge port.
    pub bridge_port: Option<BridgePortState>,
    /// The IP addresses. `None` if they could not be read, empty if there are none.
    pub addresses: Option<Vec<Address>>,
    /// Counters since the interface was created or its driver was loaded.
    pub statistics: Option<Statistics>,
}

impl Link {
    /// Creates an interface with only its name known.
    pub fn named(name: IfaceName) -> Self {
        Self {
            name,
            ifindex: None,
            link: None,
            admin_up: None,
            carrier: None,
            operstate: None,
            mtu_bytes: None,
            master: None,
            link_type: None,
            mac: None,
            altnames: Vec::new(),
            speed_mbps: None,
            duplex: None,
            driver: None,
            tso: None,
            kind: None,
            vlan: None,
            bond: None,
            bond_port: None,
            vlan_filtering: None,
            stp: false,
            bridge_port: None,
            addresses: None,
            statistics: None,
        }
    }

    pub fn has_address(&self, address: IpAddr) -> bool {
        let mut all = self.addresses.iter().flatten();
        all.any(|own| own.address == address)
    }

    /// Returns the addresses that are valid beyond the link.
    pub fn global_addresses(&self) -> impl Iterator<Item = &Address> {
        let all = self.addresses.iter().flatten();
        all.filter(|address| !matches!(address.scope.as_deref(), Some("link" | "host")))
    }

    /// Whether this is a Linux bridge.
    pub fn is_bridge(&self) -> bool {
        self.kind.as_deref() == Some("bridge")
    }

    /// Whether this is a VXLAN interface. Other kinds of tunnel do not count.
    pub fn is_tunnel(&self) -> bool {
        self.kind.as_deref() == Some("vxlan")
    }

    /// Whether cards with this driver are known to hang under TCP segmentation offload.
    pub fn can_hang_with_tso(&self) -> bool {
        self.driver.as_deref() == Some("e1000e")
    }

    /// Sets `admin_up` and `carrier` from the flags `UP` and `LOWER_UP`.
    pub fn set_flags(&mut self, up: bool, lower_up: bool) {
        self.admin_up = Some(up);
        self.carrier = (up || lower_up).then_some(lower_up);
    }
}

/// The bond attributes that netlink shows to any user. The rest is in `/proc/net/bonding`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BondDetails {
    pub mode: Option<BondMode>,
    pub min_links: Option<u32>,
    pub lacp_rate: Option<LacpRate>,
}

/// The LACP state bits of a bond port, from netlink. See [`crate::network::bond::is_passing`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BondPortDetails {
    pub actor_port_state: Option<u32>,
    pub partner_port_state: Option<u32>,
}

/// An address of an interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub address: IpAddr,
    pub prefix_len: Option<u8>,
    /// The other end of a point-to-point address; the prefix is then the peer's.
    pub peer: Option<IpAddr>,
    /// The address's scope: `global`, `link`, `host`, `site`, or a number.
    pub scope: Option<String>,
}

impl Address {
    /// The network that the address connects to.
    pub fn network(&self) -> Option<IpNet> {
        let network = IpNet::new(self.peer.unwrap_or(self.address), self.prefix_len?);
        Some(network.ok()?.trunc())
    }
}

/// The driver's counters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statistics {
    pub rx_errors: Option<u64>,
    pub rx_crc_errors: Option<u64>,
    pub tx_errors: Option<u64>,
    /// The number of carrier changes since the interface was created.
    pub carrier_changes: Option<u64>,
}

words! {
    /// RFC 2863's operational state, in the spelling of iproute2.
    pub enum OperState {
        Up = "UP",
        Down = "DOWN",
        /// The driver reports no state. This is normal for `lo` and tunnels.
        Unknown = "UNKNOWN",
        /// The parent interface is down.
        LowerLayerDown = "LOWERLAYERDOWN",
        Dormant = "DORMANT",
        NotPresent = "NOTPRESENT",
        Testing = "TESTING",
    }
}

words! {
    /// STP's state of a bridge's port; without STP it is `forwarding` or `disabled`.
    pub enum BridgePortState {
        Disabled = "disabled",
        Listening = "listening",
        Learning = "learning",
        Forwarding = "forwarding",
        Blocking = "blocking",
    }
}
