//! The configuration in `/etc/network/interfaces`: not the running state, but what the next
//! `ifreload` or boot applies. Names are plain strings, because Proxmox VE 9 allows alternative
//! names (`altname`), which can be longer than an interface name.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::fmt;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::name::VlanId;
use crate::network::bond::{BondMode, LacpRate};
use crate::network::ovs::OvsBondMode;
use crate::text::word::words;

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

impl Interfaces {
    /// Whether the files have a change that was not applied yet.
    pub fn has_change(&self) -> bool {
        self.pending.is_some() || self.current.as_ref().is_some_and(Configuration::is_edited)
    }
}

/// The combined contents of one or more files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The file paths, relative to the root, in reading order.
    pub files: Vec<String>,
    /// The interfaces, in the order in which their names first appear.
    pub interfaces: Vec<Interface>,
    pub sources: Vec<IncludeLine>,
    /// Whether the files say more than `interfaces` shows: they use templates, name ranges,
    /// `mapping`, `inherits` or `rename`, or include files outside `/etc/network`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_incomplete: bool,
    /// Set only on [`Interfaces::current`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_applied: LastApplied,
}

/// The contents of the files when ifupdown2 last ran.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LastApplied {
    /// Nothing shows that the files were edited since.
    #[default]
    Same,
    /// The files were edited since, and said this before.
    Earlier(Box<Configuration>),
    /// The files were edited since, and the agent did not see them before.
    Unknown,
}

impl Configuration {
    /// Returns the configuration that the running network was built from, as far as it is known.
    pub fn applied(&self) -> &Self {
        match &self.last_applied {
            LastApplied::Earlier(earlier) => earlier,
            LastApplied::Same | LastApplied::Unknown => self,
        }
    }

    /// Whether the files were edited after they were last applied.
    pub fn is_edited(&self) -> bool {
        self.last_applied != LastApplied::Same
    }

    /// Whether any interface has an option whose effect Quorate cannot predict.
    pub fn has_unjudged_options(&self) -> bool {
        let mut details = self.interfaces.iter().flat_map(|own| &own.details);
        details.any(|details| !details.unjudged.is_empty())
    }

    /// Whether every reload runs something whose effect is not predicted: a hook, which might restart
    /// a routing daemon, or Open vSwitch's commands.
    pub fn runs_commands(&self) -> bool {
        self.interfaces.iter().any(|own| {
            let mut options = own.details.iter().flat_map(|details| &details.unjudged);
            own.is_ovs || options.any(ConfOption::is_command)
        })
    }

    pub fn interface(&self, name: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|known| known.name == name)
    }

    /// Returns the lines that differ from `before`. A stanza that comes or goes is only its first line.
    pub fn changed_lines<'a>(&'a self, before: &'a Self) -> Vec<ChangedLine<'a>> {
        let all = before.interfaces.iter().chain(&self.interfaces);
        let mut changed = Vec::new();
        for interface in BTreeSet::from_iter(all.map(|own| own.name.as_str())) {
            let [was, is] = [before, self].map(|files| {
                let stanza = files.interface(interface);
                stanza.map(Interface::lines).unwrap_or_default()
            });

            let mut keys = BTreeSet::from_iter(was.symmetric_difference(&is).map(|it| &*it.key));
            if keys.contains("iface") {
                keys = ["iface"].into();
            }
            for key in keys {
                changed.push(ChangedLine {
                    interface,
                    key: key.to_owned(),
                    old: was.difference(&is).find(|it| it.key == key).cloned(),
                    new: is.difference(&was).find(|it| it.key == key).cloned(),
                });
            }
        }
        changed
    }
}

/// A line of a stanza that is replaced, added or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedLine<'a> {
    pub interface: &'a str,
    pub key: String,
    pub old: Option<ConfOption>,
    pub new: Option<ConfOption>,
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
    /// The other ends of a VXLAN tunnel (`vxlan-remoteip`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tunnel_peers: Vec<IpAddr>,
    /// This end of a VXLAN tunnel (`vxlan-local-tunnelip`). With EVPN, it is the only one in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel_source: Option<IpAddr>,
    /// Whether Open vSwitch creates the interface.
    pub is_ovs: bool,
    /// The remaining options. `None` without a stanza.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Box<Details>>,
}

impl Interface {
    /// Spells the options that decide where traffic goes as the file does. Commands can be secret.
    fn lines(&self) -> BTreeSet<ConfOption> {
        fn text(value: Option<impl fmt::Display>) -> String {
            value.map(|it| it.to_string()).unwrap_or_default()
        }
        let Some(details) = &self.details else {
            return BTreeSet::new();
        };

        let vids = self.vids.iter().map(|span| match span.first == span.last {
            true => span.first.to_string(),
            false => format!("{}-{}", span.first, span.last),
        });
        let is_aware = details.vlan_aware == Some(true);
        let bridge_ports = self.bridge.as_ref().map(|it| it.ports.join(" "));
        let bond_ports = self.bond.as_ref().map(|it| it.slaves.join(" "));
        let mut lines = vec![
            ("iface", self.name.clone()),
            ("auto", text(self.auto.then_some(&self.name))),
            ("mtu", text(self.mtu_bytes)),
            ("gateway", text(self.gateways.first())),
            ("bond-slaves", text(bond_ports)),
            ("bond-mode", text(details.bond_mode.as_ref())),
            ("bond-miimon", text(details.mii_polling_ms)),
            (
                "bridge-stp",
                text(details.stp.filter(|on| *on).map(|_| "on")),
            ),
            ("bridge-ports", text(bridge_ports)),
            ("bridge-vlan-aware", text(is_aware.then_some("yes"))),
            ("bridge-vids", Vec::from_iter(vids).join(" ")),
            ("bridge-pvid", text(details.pvid)),
            ("vlan-id", text(self.vlan.as_ref().and_then(|it| it.id))),
            ("vlan-raw-device", text(details.vlan_raw_device.as_ref())),
            ("ovs_bonds", details.ovs.members.join(" ")),
            ("ovs_mtu", text(details.ovs.mtu_bytes)),
        ];
        for own in &details.addresses {
            let prefix = text(own.prefix_len.map(|length| format!("/{length}")));
            lines.push(("address", format!("{}{prefix}", own.address)));
        }

        lines.retain(|(_, value)| !value.is_empty());
        let lines = lines.iter().map(|(key, value)| ConfOption::new(key, value));
        lines.chain(details.unjudged.iter().cloned()).collect()
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Declares a struct whose fields are serialised only if they are set.
macro_rules! sparse {
    ($(#[$about:meta])* pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: $type:ty,)+ }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct $name {
            $($(#[$doc])* #[serde(skip_serializing_if = "is_default")] pub $field: $type,)+
        }
    };
}

sparse! {
    /// The options that [`crate::network::planned`] needs. `None` means that the files do not set one.
    pub struct Details {
        /// The classes of its `allow-` lines, such as `hotplug`.
        pub classes: Vec<String>,
        /// [`Interface::addresses`] with their prefixes.
        pub addresses: Vec<ConfAddress>,
        /// The gateways whose stanza has a `metric`.
        pub gateway_metrics: Vec<(IpAddr, u32)>,
        /// Whether DHCP, PPP or the like assigns IPv4 addresses.
        pub is_dynamic_v4: bool,
        /// Whether DHCP or SLAAC assigns IPv6 addresses.
        pub is_dynamic_v6: bool,
        /// `link-down yes`.
        pub stays_down: bool,
        /// The kind of a virtual device other than a bond, bridge or VLAN: `veth`, `vxlan`, `vrf`.
        pub link_kind: Option<String>,
        pub veth_peer: Option<String>,
        pub vrf: Option<String>,
        pub vlan_raw_device: Option<String>,
        pub bond_mode: Option<BondMode>,
        pub bond_primary: Option<String>,
        pub lacp_rate: Option<LacpRate>,
        pub min_links: Option<u32>,
        pub mii_polling_ms: Option<u32>,
        pub arp_polling_ms: Option<u32>,
        /// Whether the ports of a bridge are given as a pattern.
        pub has_port_patterns: bool,
        pub vlan_aware: Option<bool>,
        /// Whether a Linux or Open vSwitch bridge runs STP or RSTP.
        pub stp: Option<bool>,
        /// `bridge-pvid`. On a bridge: that of every port that has none of its own.
        pub pvid: Option<VlanId>,
        /// `bridge-access`.
        pub access: Option<VlanId>,
        /// `bridge-allow-untagged no`.
        pub drops_untagged: bool,
        pub ovs: ConfOvs,
        pub hooks: Hooks,
        /// The options that are neither judged nor known to be harmless.
        pub unjudged: Vec<ConfOption>,
    }
}

/// An option of a stanza, for comparing and quoting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConfOption {
    pub key: String,
    /// The value, or the part of it that is short and cannot be a secret.
    pub value: String,
    /// A checksum of the whole value, if a part of it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<u32>,
}

impl ConfOption {
    /// The options whose value is a command that runs when the interface comes up.
    pub(crate) const UP_HOOKS: [&str; 3] = ["pre-up", "up", "post-up"];

    pub(crate) fn new(key: &str, value: impl fmt::Display) -> Self {
        Self {
            key: key.to_owned(),
            value: value.to_string(),
            checksum: None,
        }
    }

    /// Whether the option is a `pre-up`, `up` or `post-up` command.
    pub(crate) fn is_command(&self) -> bool {
        Self::UP_HOOKS.contains(&self.key.as_str())
    }
}

impl fmt::Display for ConfOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)?;
        if !self.value.is_empty() {
            write!(f, " {}", self.value)?;
        }
        if self.checksum.is_some() {
            f.write_str(" ...")?;
        }
        Ok(())
    }
}

sparse! {
    /// The `ovs_` options.
    pub struct ConfOvs {
        pub kind: Option<OvsType>,
        pub bridge: Option<String>,
        /// The members of a bond.
        pub members: Vec<String>,
        /// `ovs_mtu`. ifupdown2 ignores `mtu` on these interfaces.
        pub mtu_bytes: Option<u32>,
        pub tag: Option<u16>,
        pub trunks: Vec<u16>,
        /// Whether `vlan_mode` is `access`.
        pub is_access: Option<bool>,
        pub bond_mode: Option<OvsBondMode>,
        pub has_lacp: bool,
        pub tunnel_type: Option<String>,
    }
}

words! {
    /// The values of `ovs_type`.
    pub enum OvsType {
        Bridge = "OVSBridge",
        Bond = "OVSBond",
        IntPort = "OVSIntPort",
        Port = "OVSPort",
        PatchPort = "OVSPatchPort",
        Tunnel = "OVSTunnel",
    }
}

sparse! {
    /// The effects of the `pre-up`, `up` and `post-up` commands. Their text is not stored, because
    /// it can contain secrets.
    pub struct Hooks {
        /// The interfaces that the commands create or change.
        pub links: Vec<String>,
        /// The interfaces whose VLAN table the commands change.
        pub vlan_tables: Vec<String>,
        pub mtus: Vec<(String, u32)>,
        pub addresses: Vec<(String, ConfAddress)>,
        /// The routes that are added to the main table.
        pub routes: Vec<ConfRoute>,
        /// Whether a command has unknown effects on the network, as a script does.
        pub has_unknown: bool,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfAddress {
    pub address: IpAddr,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix_len: Option<u8>,
    /// The other end of a point-to-point address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfRoute {
    pub destination: IpNet,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<IpAddr>,
    /// `None` if the kernel chooses the interface by the gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<u32>,
    /// Whether the gateway may be outside the interface's networks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_onlink: bool,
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
