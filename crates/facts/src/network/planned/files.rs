//! Works out which interfaces a configuration brings up, and what they are.

use std::collections::{BTreeMap, BTreeSet};

use super::running::Index;
use crate::name::{IfaceName, VlanId};
use crate::network::interfaces::{ConfAddress, Configuration, Details, Interface, OvsType};

/// The longest chain of dependencies. The kernel stacks at most 8 devices (`MAX_NEST_DEV`, Linux
/// 6.12).
const MAX_DEPTH: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind<'a> {
    /// A card, or a device that something else creates.
    Existing,
    Bond,
    Bridge,
    Vlan {
        parent: &'a str,
        id: VlanId,
    },
    /// A veth, VXLAN, VRF or dummy device.
    Virtual {
        kind: &'a str,
        peer: Option<&'a str>,
    },
    /// A bridge, bond or internal port of Open vSwitch.
    Ovs,
    /// A patch port or tunnel of Open vSwitch, which is no kernel device.
    OvsOnly,
}

/// A configuration under the kernel's names.
#[derive(Default)]
pub(super) struct Files<'a> {
    pub(super) is_predictable: bool,
    /// The interfaces that come up.
    pub(super) up: BTreeMap<&'a str, Kind<'a>>,
    /// The keys of `up`, each after those that it depends on.
    pub(super) order: Vec<&'a str>,
    /// The bond, bridge or VRF of each port.
    pub(super) masters: BTreeMap<&'a str, &'a str>,
    /// The ports of each bond and bridge, in the order of the files.
    pub(super) ports: BTreeMap<&'a str, Vec<&'a str>>,
    pub(super) missing_ports: Vec<(&'a str, &'a str)>,
    /// The stanzas that are applied, including those of aliases.
    pub(super) applied: Vec<(&'a str, &'a Interface)>,
    /// The addresses from stanzas and hooks.
    addresses: BTreeMap<&'a str, Vec<ConfAddress>>,
    /// The interfaces that hooks create or change.
    pub(super) hooked: BTreeSet<&'a str>,
    pub(super) hooked_tables: BTreeSet<&'a str>,
    pub(super) hooked_mtus: BTreeMap<&'a str, u32>,
    stanzas: BTreeMap<&'a str, &'a Interface>,
    /// The ports that name their bond with `bond-master`.
    members: BTreeMap<&'a str, Vec<&'a str>>,
    /// The veths that have no stanza, and their peers.
    peers: BTreeMap<&'a str, &'a str>,
    visited: BTreeSet<&'a str>,
}

impl<'a> Files<'a> {
    /// Works out which interfaces the configuration brings up at boot, in which order, and with
    /// which ports and addresses.
    pub(super) fn new(configuration: &'a Configuration, running: &Index<'a>) -> Self {
        let mut files = Self {
            is_predictable: !configuration.is_incomplete,
            ..Self::default()
        };

        let starts_all = configuration.interface("all").is_some_and(|all| all.auto);
        let named: Vec<_> = configuration
            .interfaces
            .iter()
            .map(|interface| (running.resolve(&interface.name), interface))
            .collect();
        for &(name, interface) in named.iter().filter(|(_, interface)| interface.has_stanza) {
            files.add_stanza(name, interface, running);
        }

        for &(name, interface) in &named {
            let is_declared = interface.has_stanza || files.stanzas.contains_key(name);
            if is_declared && (starts_all || starts_at_boot(interface)) {
                files.bring_up(name, running, 0);
            }
        }

        for (name, interface) in named {
            let is_idle_alias =
                interface.name.contains(':') && !starts_all && !starts_at_boot(interface);
            if interface.has_stanza && files.up.contains_key(name) && !is_idle_alias {
                files.apply_stanza(name, interface, running);
            }
        }

        // Hooks may create a port, so it is not known to be missing.
        let hooked = &files.hooked;
        files
            .missing_ports
            .retain(|(_, port)| !hooked.contains(port));
        files
    }

    pub(super) fn stanza(&self, name: &str) -> Option<&'a Interface> {
        self.stanzas.get(name).copied()
    }

    pub(super) fn details(&self, name: &str) -> Option<&'a Details> {
        self.stanza(name)?.details.as_deref()
    }

    /// Whether the stanza has a command with unknown effects.
    pub(super) fn runs_script(&self, name: &str) -> bool {
        self.details(name)
            .is_some_and(|details| details.hooks.has_unknown)
    }

    pub(super) fn is_bridge(&self, name: &str) -> bool {
        self.up.get(name) == Some(&Kind::Bridge)
    }

    pub(super) fn addresses_of(&self, name: &str) -> &[ConfAddress] {
        self.addresses.get(name).map_or(&[], Vec::as_slice)
    }

    /// Whether the configuration creates this virtual interface, as opposed to configuring an
    /// existing device.
    pub(super) fn creates(&self, name: &str) -> bool {
        self.up
            .get(name)
            .is_some_and(|kind| *kind != Kind::Existing)
    }

    pub(super) fn ports(&self, name: &str) -> &[&'a str] {
        self.ports.get(name).map_or(&[], Vec::as_slice)
    }

    /// Indexes a stanza under the kernel's name for its interface, with its bond master and veth
    /// peer. Aliases are skipped.
    fn add_stanza(&mut self, name: &'a str, interface: &'a Interface, running: &Index<'a>) {
        if interface.name.contains(':') {
            return;
        }
        // A card can have a stanza under each of its names. Prefer the one that is applied.
        if starts_at_boot(interface) || !self.stanzas.contains_key(name) {
            self.stanzas.insert(name, interface);
        }
        if let Some(bond) = &interface.bond_master {
            self.members.entry(bond).or_default().push(name);
        }
        let details = interface.details.as_deref();
        if let Some(peer) = details.and_then(|details| details.veth_peer.as_deref()) {
            self.peers.insert(running.resolve(peer), name);
        }
    }

    /// Determines the kind of an interface from its stanza, its name and the running link.
    fn interface_kind(&self, name: &'a str, running: &Index<'a>) -> Kind<'a> {
        let (stanza, details) = (self.stanza(name), self.details(name));
        let link = running.link(name);
        match details.and_then(|details| details.ovs.kind.as_ref()) {
            Some(OvsType::Bridge | OvsType::Bond | OvsType::IntPort) => return Kind::Ovs,
            Some(OvsType::PatchPort | OvsType::Tunnel) => return Kind::OvsOnly,
            _ => {}
        }

        if link.is_some_and(|link| link.kind.is_none()) {
            return Kind::Existing;
        }

        let peer = details.and_then(|details| details.veth_peer.as_deref());
        let peer = peer.or(self.peers.get(name).copied());
        let kind = details.and_then(|details| details.link_kind.as_deref());
        if let Some(kind) = kind.or(peer.map(|_| "veth")) {
            return Kind::Virtual { kind, peer };
        }

        if stanza.is_some_and(|stanza| stanza.bridge.is_some()) {
            Kind::Bridge
        } else if stanza.is_some_and(|stanza| stanza.bond.is_some()) {
            Kind::Bond
        } else {
            self.vlan_kind(name, running).unwrap_or(Kind::Existing)
        }
    }

    /// Returns the parent and id of a VLAN interface, from its stanza or a name such as `bond0.30`
    /// (`_is_vlan_device` and `_get_vlan_raw_device` in addons/vlan.py). Returns `None` for other
    /// interfaces.
    fn vlan_kind(&self, name: &'a str, running: &Index<'a>) -> Option<Kind<'a>> {
        let declared = self.stanza(name).and_then(|stanza| stanza.vlan.as_ref());
        let by_name = name.rsplit_once('.');
        let id = match declared.and_then(|vlan| vlan.id) {
            Some(id) => id,
            None => {
                let (_, suffix) = by_name?;
                VlanId::new(suffix.parse().ok()?).ok()?
            }
        };

        let raw_device = match self.details(name) {
            Some(details) => details.vlan_raw_device.as_deref(),
            None if declared.is_some() && by_name.is_none() => {
                Some(running.link(name)?.link.as_ref()?.as_str())
            }
            None => None,
        };
        let parent = running.resolve(raw_device.or(by_name.map(|(parent, _)| parent))?);
        Some(Kind::Vlan { parent, id })
    }

    /// Brings up an interface after those that it depends on. Returns whether it exists then, which
    /// is not so for the interface that closes a cycle.
    fn bring_up(&mut self, name: &'a str, running: &Index<'a>, depth: usize) -> bool {
        if depth > MAX_DEPTH {
            self.is_predictable = false;
            return false;
        }
        if !self.visited.insert(name) {
            return self.up.contains_key(name);
        }

        let kind = self.interface_kind(name, running);
        let exists = match kind {
            Kind::Existing => running.link(name).is_some(),
            Kind::OvsOnly => true,
            _ if IfaceName::new(name).is_err() => false,
            Kind::Vlan { parent, .. } => self.bring_up(parent, running, depth + 1),
            _ => true,
        };
        if !exists {
            // The stanza's own commands may create the device.
            if self.runs_script(name) {
                self.hooked.insert(name);
            }
            return false;
        }

        self.bring_up_ports(name, kind, running, depth);
        self.up.insert(name, kind);
        self.order.push(name);

        if let Kind::Virtual {
            peer: Some(peer), ..
        } = kind
        {
            self.bring_up(peer, running, depth + 1);
        }
        if let Some(details) = self.details(name) {
            if let Some(bridge) = &details.ovs.bridge {
                self.bring_up(bridge, running, depth + 1);
            }
            if let Some(vrf) = &details.vrf
                && self.bring_up(vrf, running, depth + 1)
            {
                self.masters.entry(name).or_insert(vrf);
            }
        }
        true
    }

    /// Brings up the ports of a bond or bridge and records their master, or lists them as missing.
    fn bring_up_ports(&mut self, name: &'a str, kind: Kind<'a>, running: &Index<'a>, depth: usize) {
        let Some(stanza) = self.stanza(name) else {
            return;
        };
        let details = stanza.details.as_deref();
        let (listed, has_patterns) = match (kind, &stanza.bond, &stanza.bridge, details) {
            (Kind::Bond, Some(bond), ..) => (&bond.slaves, bond.has_patterns),
            (Kind::Bridge, _, Some(bridge), _) => (
                &bridge.ports,
                details.is_some_and(|details| details.has_port_patterns),
            ),
            (Kind::Ovs, .., Some(details)) => (&details.ovs.members, false),
            _ => return,
        };
        self.is_predictable &= !has_patterns;

        let mut ports: Vec<&'a str> = listed.iter().map(|port| running.resolve(port)).collect();
        ports.extend(self.members.remove(name).unwrap_or_default());

        let mut seen = BTreeSet::new();
        for port in ports {
            if !seen.insert(port) {
                continue;
            }
            if !self.bring_up(port, running, depth + 1) {
                self.missing_ports.push((name, port));
                continue;
            }
            self.ports.entry(name).or_default().push(port);
            // A port that two interfaces list can join only one.
            let is_free = !self.masters.contains_key(port);
            if kind != Kind::Ovs && (is_free || running.master(port) == Some(name)) {
                self.masters.insert(port, name);
            }
        }
    }

    /// Records the addresses of a stanza that comes up, and the effects of its hooks.
    fn apply_stanza(&mut self, name: &'a str, interface: &'a Interface, running: &Index<'a>) {
        self.applied.push((name, interface));
        let addresses = self.addresses.entry(name).or_default();
        let Some(details) = &interface.details else {
            return;
        };
        addresses.extend(&details.addresses);

        let hooks = &details.hooks;
        for (name, address) in &hooks.addresses {
            let name = running.resolve(name);
            self.addresses.entry(name).or_default().push(*address);
            self.hooked.insert(name);
        }

        for name in &hooks.links {
            self.hooked.insert(running.resolve(name));
        }
        for name in &hooks.vlan_tables {
            self.hooked_tables.insert(running.resolve(name));
        }
        for (name, mtu) in &hooks.mtus {
            self.hooked_mtus.insert(running.resolve(name), *mtu);
        }
    }
}

/// Whether a boot brings up the interface for its own sake (sbin/start-networking, ifupdown2
/// 3.9.0). Open vSwitch's service starts the class `ovs` and the classes that are named after its
/// bridges.
fn starts_at_boot(interface: &Interface) -> bool {
    let mut classes = interface
        .details
        .iter()
        .flat_map(|details| &details.classes);
    interface.auto
        || classes.any(|class| interface.is_ovs || matches!(class.as_str(), "hotplug" | "mgmt"))
}
