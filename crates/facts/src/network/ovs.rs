//! Open vSwitch: its configuration database, and the state of its bonds from ovs-vswitchd.
//!
//! The database says what is *configured*: only ovs-vswitchd itself knows which members of a bond
//! carry traffic.

use serde::{Deserialize, Serialize};

use crate::network::bridge::LearntAddresses;
use crate::text::word::words;

/// One Open vSwitch instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ovs {
    pub bridges: Vec<OvsBridge>,
    /// The run-time state of the bonds. `None` if ovs-vswitchd was not queried or did not answer.
    pub bonds: Option<Vec<OvsBond>>,
    /// The addresses that the bridges have learnt, by interface. Those of guests have no rows.
    pub seen: Vec<LearntAddresses>,
}

impl Ovs {
    /// Returns the port that has this interface.
    pub fn port_with(&self, interface: &str) -> Option<&OvsPort> {
        let mut ports = self.bridges.iter().flat_map(|bridge| &bridge.ports);
        ports.find(|port| {
            let mut members = port.interfaces.iter();
            members.any(|member| member.name.as_deref() == Some(interface))
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvsBridge {
    pub name: Option<String>,
    pub ports: Vec<OvsPort>,
    /// Whether the bridge runs STP or RSTP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stp: bool,
}

/// A port of a bridge: one interface, or a bond of several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvsPort {
    pub name: Option<String>,
    /// The access (or native) VLAN, 0 to 4095.
    pub tag: Option<u16>,
    /// The tagged VLANs that the port is limited to. Empty means all, unless it is an access port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trunks: Vec<u16>,
    /// Whether the port carries only the VLAN `tag`, untagged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_access: bool,
    /// A port with more than one interface is a bond.
    pub interfaces: Vec<OvsInterface>,
}

/// An interface of a port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvsInterface {
    /// The interface's name. It need not be a kernel device name: patch ports have names of any
    /// length.
    pub name: Option<String>,
    /// The interface's type. `None` means an ordinary system device.
    pub kind: Option<OvsInterfaceKind>,
}

/// A bond, as ovs-vswitchd runs it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvsBond {
    pub name: String,
    pub mode: Option<OvsBondMode>,
    pub lacp_status: Option<OvsLacpStatus>,
    /// The member that carries the traffic that is not balanced, if any.
    pub active_member: Option<String>,
    pub members: Vec<OvsBondMember>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvsBondMember {
    pub name: String,
    /// Whether the member carries traffic.
    pub enabled: Option<bool>,
}

words! {
    pub enum OvsBondMode {
        BalanceSlb = "balance-slb",
        BalanceTcp = "balance-tcp",
        ActiveBackup = "active-backup",
    }
}

words! {
    pub enum OvsLacpStatus {
        Off = "off",
        /// LACP is enabled, but no partner answers.
        Configured = "configured",
        Negotiated = "negotiated",
    }
}

words! {
    pub enum OvsInterfaceKind {
        System = "system",
        Internal = "internal",
        Patch = "patch",
        Tap = "tap",
        Vxlan = "vxlan",
        Gre = "gre",
        Geneve = "geneve",
        Stt = "stt",
        Lisp = "lisp",
        Dpdk = "dpdk",
    }
}
