//! The configuration in `/etc/network/interfaces`: not the running state, but what the next
//! `ifreload` or boot applies. Names are plain strings, because Proxmox VE 9 allows alternative
//! names (`altname`), which can be longer than an interface name.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::name::VlanId;

/// A node's current and pending network configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interfaces {
    /// `/etc/network/interfaces` and the files that it names; `None` if it is not there or cannot
    /// be read.
    pub current: Option<Configuration>,
    /// `/etc/network/interfaces.new` and the files that it names. Proxmox VE replaces `interfaces`
    /// with it when it is applied in the GUI, or else *at the next boot*. `None` if nothing is
    /// pending, or if the file is unreadable (reported as a problem).
    pub pending: Option<Configuration>,
}

/// The combined contents of one or more files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The file paths, relative to the root, in reading order.
    pub files: Vec<String>,
    /// The interfaces, in the order in which their names first appear.
    pub interfaces: Vec<Interface>,
    pub sources: Vec<IncludeLine>,
}

impl Configuration {
    pub fn interface(&self, name: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|known| known.name == name)
    }
}

/// A `source PATTERN` or `source-directory DIR` line, which includes other files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncludeLine {
    /// The file that contains the line, relative to the root.
    pub file: String,
    /// The line's number in the file, counted from 1.
    pub line_number: usize,
    /// Whether the line is a `source-directory`, which ifupdown supports and ifupdown2 does not.
    pub directory: bool,
    pub pattern: String,
}

/// The configuration of one interface.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    pub name: String,
    /// Whether the interface comes up at boot (`auto` or `allow-auto`).
    pub auto: bool,
    /// Whether it has an `iface` stanza. If not, it appears only in an `auto` or `allow-` line.
    pub has_stanza: bool,
    pub mtu_bytes: Option<u32>,
    pub addresses: Vec<IpAddr>,
    pub gateways: Vec<IpAddr>,
    pub bond: Option<ConfBond>,
    /// `bond-master`, by which a port names its bond (ifenslave).
    pub bond_master: Option<String>,
    pub bridge: Option<ConfBridge>,
    /// `bridge-vids 2-4094`. On a bridge: the VLANs of every port that has none of its own.
    pub vids: Vec<VlanSpan>,
    pub vlan: Option<ConfVlan>,
    /// Whether Open vSwitch creates the interface.
    pub is_ovs: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfBond {
    /// The names of the bond's ports. Empty for `bond-slaves none`, which ifenslave uses.
    pub slaves: Vec<String>,
    /// Whether ports are given as a pattern (`bond-slaves regex eno.*`), which only the machine can
    /// resolve.
    pub has_patterns: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfBridge {
    /// The ports listed by name. Patterns are not expanded.
    pub ports: Vec<String>,
}

/// An inclusive range of VLAN ids, with `first <= last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VlanSpan {
    pub first: VlanId,
    pub last: VlanId,
}

/// A VLAN interface: `bond0.30`, `vmbr0.5`, or `vlan30` with a `vlan-raw-device`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfVlan {
    pub id: Option<VlanId>,
}
