//! Follows an interface down through VLANs, bridges, bonds and tunnels to its ports.
//!
//! The kernel says what each interface rests on, but not which cable a frame takes, or with which
//! tag. That depends on the VLAN tables of bridges, on VLAN interfaces that take frames first, and
//! on the modes of bonds. The result is the ports, how many of them must work, and the first
//! setting that breaks the path. A stack that cannot be followed has no ports, and counts as
//! untraced.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::fmt;

use super::PathState;
use super::signal::{Signal, is_dropped_by_lacp};
use super::view::NodeView;
use crate::name::{IfaceName, NodeName, VlanId};
use crate::network::bond::{Bond, BondMode, LacpRate};
use crate::network::bridge::VlanRange;
use crate::network::link::{BridgePortState, Link};
use crate::network::ovs::{OvsBondMode, OvsBridge, OvsInterfaceKind, OvsLacpStatus, OvsPort};

/// The maximum number of interfaces visited for one stack. It also ends cycles.
const MAX_STEPS: usize = 64;
/// The maximum number of ports of one stack. With more it counts as untraced.
const MAX_PORTS: usize = 32;

/// The maximum number of bridge ports searched for uplinks.
const MAX_MEMBERS: usize = 1_024;
/// The maximum number of peers whose routes are followed for one tunnel.
const MAX_TUNNEL_PEERS: usize = 64;
/// The bytes that VXLAN over IPv4 adds to a packet.
const TUNNEL_HEADER_BYTES: u32 = 50;

/// The part of a path that lies inside one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stack {
    /// The interfaces above the ports, from the top down.
    pub through: Vec<IfaceName>,
    /// The VLAN tags on the cable.
    pub vlans: Vec<VlanId>,
    /// Empty if the stack is internal or defective, or cannot be traced.
    pub ports: Vec<StackPort>,
    pub grouping: PortGrouping,
    /// The interface with the smallest MTU, and that MTU.
    pub narrowest: Option<(IfaceName, u32)>,
    /// The VXLAN interface that the frames enter, if there is one.
    pub tunnel: Option<IfaceName>,
    /// The smallest MTU below the tunnel.
    pub underlay_mtu: Option<u32>,
    pub is_evpn: bool,
    pub defect: Option<Defect>,
    /// Whether the traffic stays inside the node on purpose.
    pub is_internal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StackPort {
    pub name: IfaceName,
    pub state: PathState,
    /// Whether the port carries nothing until another one fails.
    pub is_standby: bool,
    /// The node at the other end of the cable, if it is not a switch.
    pub peer: Option<NodeName>,
}

impl StackPort {
    /// Whether the port carries traffic now, as far as is known.
    pub fn is_in_use(&self) -> bool {
        self.state != PathState::Down && !self.is_standby
    }
}

/// How the ports of a stack are combined.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum PortGrouping {
    #[default]
    Single,
    Bond(BondRequirement),
    /// The ports of a bridge that runs spanning tree. Any of them suffices.
    SpanningTree,
    /// Several ports of a bridge. It is unknown which of them leads to the destination.
    Several,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BondRequirement {
    pub bond: IfaceName,
    pub failover: Failover,
    /// The minimum number of working ports that the bond needs to carry traffic.
    pub at_least: u32,
    /// Whether the other end answers LACP.
    pub has_partner: bool,
    /// Whether all packets to one machine take the same port. Echo tests can then miss a port.
    pub hashes_addresses: bool,
}

/// How a bond handles a port that keeps its carrier but passes no traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failover {
    /// LACP times out after 3 s.
    LacpFast,
    /// LACP times out after 90 s.
    LacpSlow,
    /// The bond checks only the carrier, and uses one port at a time.
    ActiveBackup,
    /// The bond sends everything on all ports.
    Broadcast,
    /// The bond checks only the carrier, or its behaviour is unknown.
    Blind,
}

/// A setting of the node that breaks a path, whatever the state of the cables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Defect {
    Missing(IfaceName),
    Disabled(IfaceName),
    /// A bridge or bond lacks the ports that it is meant to have.
    NoUplink(IfaceName),
    VlanNotCarried {
        interface: IfaceName,
        vlan: VlanId,
    },
    /// A VLAN interface on a bridge's uplink receives that VLAN's frames before the bridge does.
    VlanTaken {
        interface: IfaceName,
        vlan: VlanId,
        by: IfaceName,
    },
    NoAddress(IpAddr),
    NoRoute,
}

impl Defect {
    /// Returns the VLAN that an interface does not pass, if that is the defect.
    pub fn vlan(&self) -> Option<(&IfaceName, VlanId)> {
        match self {
            Self::VlanNotCarried { interface, vlan }
            | Self::VlanTaken {
                interface, vlan, ..
            } => Some((interface, *vlan)),
            _ => None,
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(name) => write!(f, "{name} is missing"),
            Self::Disabled(name) => write!(f, "{name} is disabled"),
            Self::NoUplink(name) => write!(f, "{name} has no uplink"),
            Self::VlanNotCarried { interface, vlan } => {
                write!(f, "{interface} does not carry VLAN {vlan}")
            }
            Self::VlanTaken { vlan, by, .. } => write!(f, "{by} takes VLAN {vlan} from the bridge"),
            Self::NoAddress(address) => write!(f, "address {address} is missing"),
            Self::NoRoute => f.write_str("there is no route"),
        }
    }
}

impl Stack {
    pub fn defective(defect: Defect) -> Self {
        Self {
            defect: Some(defect),
            ..Self::default()
        }
    }

    pub fn internal() -> Self {
        Self {
            is_internal: true,
            ..Self::default()
        }
    }

    /// Follows the traffic that the node itself sends on the interface `top` down to its ports.
    pub fn below(view: &NodeView<'_>, top: &IfaceName) -> Self {
        let Some(link) = view.link(top.as_str()) else {
            return Self::default();
        };
        let mut search = Search::new(view);
        search.is_from_node = true;
        search.descend(link, None);
        search.finish()
    }

    /// Traces any interface, also a bond of Open vSwitch, which the kernel does not list.
    pub fn of_interface(view: &NodeView<'_>, name: &IfaceName) -> Option<Self> {
        if view.link(name.as_str()).is_some() && view.ovs_bond(name).is_none() {
            return Some(Self::below(view, name));
        }

        let mut ports = view.ovs?.bridges.iter().flat_map(|bridge| &bridge.ports);
        let bond = ports.find(|port| port.name.as_deref() == Some(name.as_str()))?;
        let members = bond.interfaces.iter();
        let cards = Vec::from_iter(members.filter_map(|member| view.link(member.name.as_deref()?)));

        let mut search = Search::new(view);
        search.add_ovs_bond(name.clone(), &cards);
        Some(search.finish())
    }

    /// Follows the traffic of a guest's card, with this bridge and VLAN tag, down to the node's
    /// ports.
    pub fn of_guest(view: &NodeView<'_>, bridge: &IfaceName, tag: Option<VlanId>) -> Self {
        let Some(link) = view.link(bridge.as_str()) else {
            return Self::defective(Defect::Missing(bridge.clone()));
        };

        let mut search = Search::new(view);
        match tag {
            Some(tag) if is_vlan_unaware_bridge(link) => search.descend_unaware_bridge(link, tag),
            _ => {
                search.stack.vlans.extend(tag);
                search.descend(link, tag);
            }
        }
        search.finish()
    }

    /// The interface at which the stack begins.
    pub fn top(&self) -> Option<&IfaceName> {
        self.through
            .first()
            .or_else(|| self.ports.first().map(|port| &port.name))
    }

    /// The only port, or else the bond or bridge that combines the ports.
    pub fn card(&self) -> Option<&IfaceName> {
        match (&self.grouping, self.ports.as_slice()) {
            (_, [port]) => Some(&port.name),
            (PortGrouping::Bond(bond), _) => Some(&bond.bond),
            _ => self.through.last(),
        }
    }

    /// The tag that the switch sees.
    pub fn outer_vlan(&self) -> Option<VlanId> {
        self.vlans.last().copied()
    }

    /// Returns the names of all its interfaces, the ports last.
    pub fn interfaces(&self) -> impl Iterator<Item = &IfaceName> {
        let ports = self.ports.iter().map(|port| &port.name);
        self.through.iter().chain(ports)
    }

    pub fn failover(&self) -> Option<Failover> {
        Some(self.bond()?.failover)
    }

    pub fn has_port(&self, name: &IfaceName) -> bool {
        self.ports.iter().any(|port| port.name == *name)
    }

    /// Whether the traffic passes this interface or port.
    pub fn uses(&self, name: &IfaceName) -> bool {
        self.through.contains(name) || self.has_port(name)
    }

    /// Whether the loss of these interfaces takes the stack's last way out.
    pub fn fails_with(&self, lost: &BTreeSet<IfaceName>) -> bool {
        if !self.is_bridged() && self.through.iter().any(|name| lost.contains(name)) {
            return true;
        }

        !self.ports.is_empty()
            && lost.iter().any(|name| self.uses(name))
            && self
                .ports
                .iter()
                .all(|port| port.state == PathState::Down || lost.contains(&port.name))
    }

    /// The ports that are not known to be down.
    pub fn usable_ports(&self) -> impl Iterator<Item = &StackPort> {
        self.ports
            .iter()
            .filter(|port| port.state != PathState::Down)
    }

    pub fn shares_a_port_with(&self, other: &Self) -> bool {
        self.ports.iter().any(|port| other.has_port(&port.name))
    }

    pub fn mtu_bytes(&self) -> Option<u32> {
        self.narrowest.as_ref().map(|(_, mtu)| *mtu)
    }

    /// The largest packet that passes. Below a tunnel, its headers need room too.
    pub fn usable_bytes(&self) -> Option<u32> {
        let below = self.underlay_mtu.unwrap_or(u32::MAX);
        let room = below.saturating_sub(TUNNEL_HEADER_BYTES);
        Some(self.mtu_bytes()?.min(room))
    }

    /// The largest payload on the cable, with the headers of a tunnel.
    pub fn wire_bytes(&self) -> Option<u32> {
        let headers = self.tunnel.as_ref().map_or(0, |_| TUNNEL_HEADER_BYTES);
        Some(self.mtu_bytes()?.saturating_add(headers))
    }

    /// Whether the frames reach a port or a tunnel.
    pub fn leaves_node(&self) -> bool {
        !self.ports.is_empty() || self.tunnel.is_some()
    }

    /// Whether the stack ends in something that cannot be followed, such as a VPN.
    pub fn is_untraced(&self) -> bool {
        self.ports.is_empty() && self.defect.is_none() && !self.is_internal
    }

    pub fn bond(&self) -> Option<&BondRequirement> {
        match &self.grouping {
            PortGrouping::Bond(bond) => Some(bond),
            _ => None,
        }
    }

    /// Whether the ports belong to a bridge, which forwards between them.
    pub fn is_bridged(&self) -> bool {
        matches!(
            self.grouping,
            PortGrouping::SpanningTree | PortGrouping::Several
        )
    }

    pub fn speaks_lacp(&self) -> bool {
        self.bond()
            .is_some_and(|bond| matches!(bond.failover, Failover::LacpFast | Failover::LacpSlow))
    }
}

/// Returns whether the link can be a NIC. A veth counts if its peer is in another namespace, as on
/// a node that is itself a container.
pub fn is_port(link: &Link) -> bool {
    let link_type = link.link_type.as_deref();
    let is_ether = link_type.is_none_or(|name| name == "ether" || name == "infiniband");
    let is_card = match link.kind.as_deref() {
        None | Some("ipoib" | "dsa") => true,
        Some("veth") => link.link.is_none(),
        Some(_) => false,
    };
    is_ether && is_card && link.vlan.is_none() && link.name.as_str() != "lo"
}

/// Returns whether the link is a port with hardware behind it: a NIC or one of its functions.
pub fn is_nic(link: &Link) -> bool {
    is_port(link) && !is_veth(link)
}

/// Returns whether the link leads out of the node rather than to a guest: a NIC, bond or VLAN.
pub fn is_uplink(link: &Link) -> bool {
    is_nic(link) || matches!(link.kind.as_deref(), Some("bond" | "vlan"))
}

pub fn is_loopback(link: &Link) -> bool {
    link.name.as_str() == "lo" || link.kind.as_deref() == Some("dummy")
}

pub fn is_vlan_unaware_bridge(link: &Link) -> bool {
    link.kind.as_deref() == Some("bridge") && link.vlan_filtering != Some(true)
}

pub fn is_veth(link: &Link) -> bool {
    link.kind.as_deref() == Some("veth")
}

/// Returns a port's state. A bond knows more about it than the carrier shows.
pub fn port_state(view: &NodeView<'_>, link: &Link) -> PathState {
    Signal::combined(link, view.bonds, view.ovs).path_state()
}

struct Search<'v, 'a> {
    view: &'v NodeView<'a>,
    stack: Stack,
    bonds: Vec<BondRequirement>,
    /// Set by an interface with several lower interfaces that do not form a known bond.
    fork: Option<PortGrouping>,
    steps: usize,
    /// Whether the frames enter the next bridge by its own interface, and not by a port.
    is_from_node: bool,
}

impl<'v, 'a> Search<'v, 'a> {
    fn new(view: &'v NodeView<'a>) -> Self {
        Self {
            view,
            stack: Stack::default(),
            bonds: Vec::new(),
            fork: None,
            steps: 0,
            is_from_node: false,
        }
    }

    /// Returns the traced stack, after deciding how its ports are grouped.
    fn finish(mut self) -> Stack {
        self.stack.grouping = match (self.fork, self.bonds.pop()) {
            (Some(fork), _) => fork,
            (None, Some(bond)) if self.bonds.is_empty() => PortGrouping::Bond(bond),
            (None, _) if self.stack.ports.len() > 1 => PortGrouping::Several,
            (None, _) => PortGrouping::Single,
        };

        if self.stack.ports.len() > MAX_PORTS {
            self.stack.ports.clear();
        }
        self.stack.is_internal &= self.stack.ports.is_empty();
        self.stack
    }

    /// Records a defect, unless the stack already has one.
    fn record_defect(&mut self, defect: Defect) {
        self.stack.defect.get_or_insert(defect);
    }

    /// Lowers the stack's MTU, and the one below its tunnel, to that of this link.
    fn record_mtu(&mut self, link: &Link) {
        if let Some(mtu) = link.mtu_bytes
            && self.stack.mtu_bytes().is_none_or(|least| mtu < least)
        {
            self.stack.narrowest = Some((link.name.clone(), mtu));
        }

        if self.stack.tunnel.is_some() {
            let known = self.stack.underlay_mtu;
            self.stack.underlay_mtu = known.into_iter().chain(link.mtu_bytes).min();
        }
    }

    /// Adds a port to the stack. One that spanning tree blocks counts as a standby.
    fn add_port(&mut self, link: &Link, is_standby: bool) {
        if self.stack.ports.len() > MAX_PORTS {
            return;
        }

        let state = match is_dropped_by_lacp(self.view, &link.name) {
            true => PathState::Down,
            false => port_state(self.view, link),
        };

        self.record_mtu(link);
        self.stack.ports.push(StackPort {
            name: link.name.clone(),
            state,
            is_standby: is_standby || link.bridge_port == Some(BridgePortState::Blocking),
            peer: None,
        });
    }

    /// Follows frames that enter `link` from above, with the VLAN `tag` if they have one.
    fn descend(&mut self, link: &'a Link, tag: Option<VlanId>) {
        self.steps += 1;
        if self.steps > MAX_STEPS || self.stack.through.contains(&link.name) {
            return;
        }
        if is_port(link) {
            return self.add_port(link, false);
        }

        self.stack.through.push(link.name.clone());
        if let Some((bridge, port)) = self.ovs_port(&link.name) {
            return self.descend_ovs(link, bridge, port, tag);
        }

        self.record_mtu(link);
        if link.admin_up == Some(false) && self.fork.is_none() {
            self.record_defect(Defect::Disabled(link.name.clone()));
        }

        let lower = link.link.as_ref();
        let lower = lower.and_then(|name| self.view.link(name.as_str()));
        match (link.kind.as_deref(), lower) {
            (Some("bridge"), _) => self.descend_bridge(link, tag),
            (Some("bond"), _) => self.descend_bond(link),
            (Some("vlan"), Some(lower)) => {
                self.stack.vlans.extend(link.vlan);
                self.check_bridge_has_vlan(lower, link.vlan);
                self.descend(lower, link.vlan);
            }
            (Some("macvlan" | "ipvlan"), Some(lower)) => self.descend(lower, tag),
            // SDN joins two bridges with a veth pair.
            (Some("veth"), Some(peer)) => {
                let master = peer.master.as_ref();
                if let Some(bridge) = master.and_then(|name| self.view.link(name.as_str())) {
                    self.is_from_node = false;
                    self.descend(bridge, tag);
                }
            }
            (Some("vxlan"), _) => self.descend_tunnel(link),
            _ => {}
        }
    }

    /// Returns the VLAN table of a port of a VLAN-aware bridge, or of the bridge itself.
    fn vlans_of(&self, bridge: &Link, port: &IfaceName) -> Option<&'a [VlanRange]> {
        let mut tables = self.view.bridges.iter();
        let table = tables.find(|table| table.name.as_ref() == Some(&bridge.name))?;
        if bridge.vlan_filtering.or(table.vlan_filtering) != Some(true) {
            return None;
        }

        if *port == bridge.name {
            return table.vlans.as_deref();
        }
        let mut members = table.ports.iter().take(MAX_MEMBERS);
        members
            .find(|member| member.name == *port)?
            .vlans
            .as_deref()
    }

    /// Records a defect if `lower` is a VLAN-aware bridge that is not itself a member of the VLAN.
    /// A VLAN interface on it then gets nothing.
    fn check_bridge_has_vlan(&mut self, lower: &Link, vlan: Option<VlanId>) {
        if let Some(vlan) = vlan
            && let Some(own) = self.vlans_of(lower, &lower.name)
            && range_with(own, vlan).is_none()
        {
            let interface = lower.name.clone();
            self.record_defect(Defect::VlanNotCarried { interface, vlan });
        }
    }

    /// Returns the ports of a bridge that can lead out of the node.
    fn uplinks(&self, bridge: &Link) -> Vec<&'a Link> {
        let mut uplinks: Vec<&Link> = self.view.members(&bridge.name).take(MAX_MEMBERS).collect();
        uplinks.retain(|port| !matches!(port.kind.as_deref(), Some("tun" | "dummy")));

        // Beside a real uplink, a veth leads to a container or to a bridge further up.
        if uplinks.iter().any(|port| !is_veth(port)) {
            uplinks.retain(|port| !is_veth(port));
        }
        uplinks
    }

    /// Follows a guest's tagged frames into a bridge that is not VLAN-aware.
    fn descend_unaware_bridge(&mut self, bridge: &'a Link, vlan: VlanId) {
        // Proxmox VE creates this bridge when the first guest with the tag starts.
        let on_demand = self.view.link(&format!("{}v{vlan}", bridge.name));
        if let Some(on_demand) = on_demand
            && self.view.members(&on_demand.name).next().is_some()
        {
            return self.descend(on_demand, None);
        }

        self.stack.vlans.push(vlan);
        self.descend(bridge, None);

        // Proxmox VE needs an uplink, and adds a VLAN interface such as `nic0.30` to each.
        let uplinks = self.uplinks(bridge);
        let has_too_long_name = uplinks
            .iter()
            .any(|uplink| IfaceName::new(format!("{}.{vlan}", uplink.name)).is_err());
        if uplinks.is_empty() || has_too_long_name {
            let interface = bridge.name.clone();
            self.record_defect(Defect::VlanNotCarried { interface, vlan });
        }
    }

    /// Follows frames through a Linux bridge to the uplinks that pass their VLAN.
    fn descend_bridge(&mut self, bridge: &'a Link, mut tag: Option<VlanId>) {
        let mut uplinks = self.uplinks(bridge);
        if uplinks.is_empty() {
            if self.lacks_configured_port(&bridge.name) {
                self.record_defect(Defect::NoUplink(bridge.name.clone()));
            } else {
                self.stack.is_internal = true;
            }
            return;
        }
        if uplinks.len() > MAX_PORTS {
            return;
        }

        if tag.is_none() {
            tag = self.own_native_vlan(bridge, &uplinks);
            self.stack.vlans.extend(tag);
        }
        if let Some(vlan) = tag {
            self.keep_uplinks_with_vlan(bridge, &mut uplinks, vlan);
            if uplinks
                .iter()
                .all(|port| self.is_untagged(bridge, port, vlan))
            {
                self.stack.vlans.retain(|other| *other != vlan);
                tag = None;
            }
        }

        if uplinks.len() > 1 {
            self.fork = Some(bridge_port_grouping(bridge.stp));
        }
        for uplink in uplinks {
            self.descend(uplink, tag);
        }
    }

    /// Whether the files give the bridge a port that it does not have.
    fn lacks_configured_port(&self, bridge: &IfaceName) -> bool {
        let configured = self.view.configured(bridge);
        let Some(settings) = configured.and_then(|interface| interface.bridge.as_ref()) else {
            return false;
        };

        settings.ports.iter().any(|port: &String| {
            let mut members = self.view.members(bridge);
            members.all(|member| member.name.as_str() != port)
        })
    }

    /// Drops the uplinks that do not pass the VLAN. If none passes it, all stay and the stack fails.
    fn keep_uplinks_with_vlan(&mut self, bridge: &Link, uplinks: &mut Vec<&'a Link>, vlan: VlanId) {
        if uplinks
            .iter()
            .any(|port| self.vlan_defect(bridge, port, vlan).is_none())
        {
            uplinks.retain(|port| self.vlan_defect(bridge, port, vlan).is_none());
        } else if let Some(first) = uplinks.first().copied()
            && let Some(defect) = self.vlan_defect(bridge, first, vlan)
        {
            self.record_defect(defect);
        }
    }

    /// Whether this port of a VLAN-aware bridge sends the VLAN without a tag.
    fn is_untagged(&self, bridge: &Link, port: &Link, vlan: VlanId) -> bool {
        self.vlans_of(bridge, &port.name)
            .and_then(|ranges| range_with(ranges, vlan))
            .is_some_and(|range| range.untagged)
    }

    /// Returns the VLAN that the node's untagged frames enter on a VLAN-aware bridge. Those of a guest
    /// are not checked, because a card without a tag is often a trunk.
    fn own_native_vlan(&self, bridge: &Link, uplinks: &[&Link]) -> Option<VlanId> {
        let own = self.vlans_of(bridge, &bridge.name)?;
        let native = own.iter().find(|range| range.pvid)?;

        let are_all_known = uplinks
            .iter()
            .all(|port| self.vlans_of(bridge, &port.name).is_some());
        (self.is_from_node && are_all_known).then_some(native.first)
    }

    /// Returns why an uplink does not pass this VLAN to the bridge, if it does not.
    fn vlan_defect(&self, bridge: &Link, uplink: &'a Link, vlan: VlanId) -> Option<Defect> {
        if let Some(other) = self.view.vlan_on(&uplink.name, vlan.get())
            && !self.is_untagged(bridge, uplink, vlan)
        {
            return Some(Defect::VlanTaken {
                interface: uplink.name.clone(),
                vlan,
                by: other.name.clone(),
            });
        }

        let carried = self.vlans_of(bridge, &uplink.name)?;
        if range_with(carried, vlan).is_some() {
            return None;
        }
        let interface = uplink.name.clone();
        Some(Defect::VlanNotCarried { interface, vlan })
    }

    /// Adds the ports of a Linux bond, and records how it fails over and how many ports it needs.
    fn descend_bond(&mut self, link: &'a Link) {
        let bond = self.view.bonds.iter().find(|bond| bond.name == link.name);
        let failover = bond_failover(bond, link);

        let active = bond.and_then(|bond| bond.active_slave.as_ref());
        let active = active.filter(|_| failover == Failover::ActiveBackup);
        let ports: Vec<&Link> = self.view.members(&link.name).take(MAX_PORTS + 1).collect();
        if ports.is_empty() && self.fork.is_none() {
            self.record_defect(Defect::NoUplink(link.name.clone()));
        }
        for port in ports {
            self.add_port(port, active.is_some_and(|active| *active != port.name));
        }

        // Without details of the bond, its minimum number of ports is unknown.
        if bond.is_none() && link.bond.is_none() {
            self.fork = Some(PortGrouping::Several);
            return;
        }

        let at_least = match failover {
            Failover::LacpFast | Failover::LacpSlow => lacp_min_links(bond, link),
            _ => 1,
        };
        let partner = bond.and_then(|bond| bond.partner_mac.as_ref());
        let policy = bond.and_then(|bond| bond.hash_policy.as_ref());
        self.bonds.push(BondRequirement {
            bond: link.name.clone(),
            failover,
            at_least,
            has_partner: partner.is_some_and(|mac| !mac.is_zero()),
            hashes_addresses: policy.is_some_and(|policy| !policy.spreads_connections()),
        });
    }

    /// Follows a VXLAN tunnel into the interfaces that carry its packets, and drops the VLAN tags
    /// from above it.
    fn descend_tunnel(&mut self, link: &Link) {
        let mut lower: Vec<&'a Link> = Vec::new();
        if let Some(tunnel) = self.view.configured(&link.name) {
            for peer in tunnel.tunnel_peers.iter().take(MAX_TUNNEL_PEERS) {
                if self.view.interfaces_with(*peer).next().is_some() {
                    continue;
                }
                for hop in self.view.route_to(*peer, None).active {
                    lower.extend(self.view.link(hop.interface.as_str()));
                }
            }

            // EVPN finds the other ends itself, in the network of this one. A fabric's address is on a loopback.
            if tunnel.tunnel_peers.is_empty()
                && let Some(source) = tunnel.tunnel_source
            {
                self.stack.is_evpn = true;
                lower.extend(self.view.interfaces_with(source).map(|(home, _)| home));
                lower.retain(|home| !is_loopback(home));
            }
        }
        lower.sort_by_key(|link| &link.name);
        lower.dedup_by_key(|link| &link.name);

        self.stack.vlans.clear();
        self.stack.tunnel.get_or_insert_with(|| link.name.clone());
        self.is_from_node = true;

        if lower.len() > 1 {
            self.fork = Some(PortGrouping::Several);
        }
        for link in lower {
            self.descend(link, None);
        }
    }

    /// Returns the Open vSwitch bridge and internal port with this name.
    fn ovs_port(&self, name: &IfaceName) -> Option<(&'a OvsBridge, &'a OvsPort)> {
        for bridge in &self.view.ovs?.bridges {
            for port in &bridge.ports {
                let mut kinds = port.interfaces.iter().map(|interface| &interface.kind);
                if port.name.as_deref() == Some(name.as_str())
                    && kinds.any(|kind| *kind == Some(OvsInterfaceKind::Internal))
                {
                    return Some((bridge, port));
                }
            }
        }
        None
    }

    /// Returns the ports of an Open vSwitch bridge that lead out of the node, each with its cards.
    fn ovs_uplinks(&self, bridge: &'a OvsBridge) -> Vec<(&'a OvsPort, Vec<&'a Link>)> {
        let mut uplinks = Vec::new();
        for port in &bridge.ports {
            let cards: Vec<&'a Link> = port
                .interfaces
                .iter()
                .filter_map(|interface| self.view.link(interface.name.as_deref()?))
                .filter(|link| is_port(link) || link.kind.as_deref() == Some("bond"))
                .collect();
            if !cards.is_empty() {
                uplinks.push((port, cards));
            }
        }
        uplinks
    }

    /// Follows frames from the internal port `own` of an Open vSwitch bridge to the uplinks that
    /// pass their VLAN.
    fn descend_ovs(
        &mut self,
        top: &Link,
        bridge: &'a OvsBridge,
        own: &OvsPort,
        mut tag: Option<VlanId>,
    ) {
        // Guests do not pass through the bridge's own interface, which is often left down.
        if bridge.name.as_deref() != Some(top.name.as_str()) {
            self.record_mtu(top);
            if top.admin_up == Some(false) {
                self.record_defect(Defect::Disabled(top.name.clone()));
            }
        }

        if tag.is_none() {
            tag = own.tag.and_then(|id| VlanId::new(id.into()).ok());
            self.stack.vlans.extend(tag);
        }

        let mut uplinks = self.ovs_uplinks(bridge);
        let Some(&(first, _)) = uplinks.first() else {
            self.stack.is_internal = has_only_local_interfaces(bridge);
            return;
        };

        if let Some(vlan) = tag {
            if uplinks.iter().any(|(port, _)| ovs_carries(port, vlan)) {
                uplinks.retain(|(port, _)| ovs_carries(port, vlan));
            } else if let Some(interface) = ovs_name(first) {
                self.record_defect(Defect::VlanNotCarried { interface, vlan });
            }
            if uplinks.iter().all(|(port, _)| port.tag == Some(vlan.get())) {
                self.stack.vlans.retain(|other| *other != vlan);
            }
        }

        if uplinks.len() > 1 {
            self.fork = Some(bridge_port_grouping(bridge.stp));
        }
        for (port, cards) in uplinks {
            match (cards.as_slice(), ovs_name(port)) {
                ([_, _, ..], Some(name)) => self.add_ovs_bond(name, &cards),
                _ => cards.into_iter().for_each(|card| self.descend(card, None)),
            }
        }
    }

    /// Adds the cards of an Open vSwitch bond as ports, and records how it fails over.
    fn add_ovs_bond(&mut self, name: IfaceName, cards: &[&Link]) {
        let bond = self.view.ovs_bond(&name);
        let status = bond.and_then(|bond| bond.lacp_status.as_ref());
        let has_partner = status == Some(&OvsLacpStatus::Negotiated);
        let mode = bond.and_then(|bond| bond.mode.as_ref());
        let failover = match mode {
            // Open vSwitch does not report the LACP rate, and slow is the default.
            _ if has_partner || status == Some(&OvsLacpStatus::Configured) => Failover::LacpSlow,
            Some(OvsBondMode::ActiveBackup) => Failover::ActiveBackup,
            _ => Failover::Blind,
        };

        let active = bond.and_then(|bond| bond.active_member.as_deref());
        let active = active.filter(|_| failover == Failover::ActiveBackup);
        for card in cards {
            self.add_port(
                card,
                active.is_some_and(|active| active != card.name.as_str()),
            );
        }

        self.stack.through.push(name.clone());
        self.bonds.push(BondRequirement {
            bond: name,
            failover,
            at_least: 1,
            has_partner,
            hashes_addresses: mode == Some(&OvsBondMode::BalanceSlb),
        });
    }
}

/// Returns how a Linux bond fails over, by its own report or else by the details of its link.
fn bond_failover(bond: Option<&Bond>, link: &Link) -> Failover {
    let mut mode = bond.and_then(|bond| bond.mode.as_ref());
    let mut rate = bond.and_then(|bond| bond.lacp.as_ref()?.rate.as_ref());
    if let Some(details) = &link.bond {
        mode = mode.or(details.mode.as_ref());
        rate = rate.or(details.lacp_rate.as_ref());
    }

    match (mode, rate) {
        (Some(BondMode::Ieee8023ad), Some(LacpRate::Fast)) => Failover::LacpFast,
        (Some(BondMode::Ieee8023ad), _) => Failover::LacpSlow,
        (Some(BondMode::ActiveBackup), _) => Failover::ActiveBackup,
        (Some(BondMode::Broadcast), _) => Failover::Broadcast,
        _ => Failover::Blind,
    }
}

/// Returns the number of ports that an LACP bond needs, by its own report or else by the details of
/// its link.
fn lacp_min_links(bond: Option<&Bond>, link: &Link) -> u32 {
    let of_bond = bond.and_then(|bond| bond.lacp.as_ref()?.min_links);
    let of_link = link.bond.as_ref().and_then(|details| details.min_links);
    of_bond.or(of_link).unwrap_or(1).max(1)
}

fn bridge_port_grouping(runs_stp: bool) -> PortGrouping {
    match runs_stp {
        true => PortGrouping::SpanningTree,
        false => PortGrouping::Several,
    }
}

fn range_with(ranges: &[VlanRange], vlan: VlanId) -> Option<&VlanRange> {
    ranges.iter().find(|range| range.contains(vlan))
}

/// Whether the bridge has no patch port or tunnel, which could lead out of the node.
fn has_only_local_interfaces(bridge: &OvsBridge) -> bool {
    use OvsInterfaceKind::{Internal, System, Tap};

    let mut interfaces = bridge.ports.iter().flat_map(|port| &port.interfaces);
    interfaces.all(|interface| matches!(interface.kind, None | Some(Internal | System | Tap)))
}

/// Whether an Open vSwitch port passes this VLAN, as its tag or on its trunk.
fn ovs_carries(port: &OvsPort, vlan: VlanId) -> bool {
    let is_listed = port.trunks.is_empty() || port.trunks.contains(&vlan.get());
    port.tag == Some(vlan.get()) || (!port.is_access && is_listed)
}

fn ovs_name(port: &OvsPort) -> Option<IfaceName> {
    IfaceName::new(port.name.clone()?).ok()
}
