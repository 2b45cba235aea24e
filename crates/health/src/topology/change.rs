//! Compares the needs of a node as its files would make them with the running ones.
//!
//! A difference counts only if it breaks a need, or moves it to a path that nobody has seen working.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::fmt;

use super::directory::Directory;
use super::{
    Basis, DEFAULT_MTU, Defect, FarEnd, Graph, GraphNode, Need, Path, PathState, PortGrouping,
    Stack,
};
use crate::element::purpose::Purpose;
use facts::name::{IfaceName, NodeName, VlanId, enumerated};
use facts::network::link::Link;
use facts::network::planned::RiskyOption;
use facts::network::view::NodeView;

/// The effect of applying a node's network files, by `ifreload -a` or at a boot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    pub harms: Vec<Harm>,
    /// Addresses in the files that another node has.
    pub conflicts: Vec<(IpAddr, NodeName)>,
    /// Ports that the files name and that do not exist, each after its bond or bridge.
    pub missing_ports: Vec<(String, String)>,
    pub risky_options: Vec<RiskyOption>,
    /// The addresses in the files that the node does not have now.
    pub new_addresses: Vec<IpAddr>,
    /// The defects that the node's needs would have afterwards, also if they have them now.
    pub defects: Vec<Defect>,
    /// Whether a reload leaves the running interfaces and paths as they are.
    pub(super) only_adds: bool,
}

/// The harm that a change does to one need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Harm {
    pub purpose: Purpose,
    pub kind: HarmKind,
    /// Whether it certainly costs the node its quorum, a vital need or its management address.
    pub is_fatal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HarmKind {
    Defect(Defect),
    NoLink(Vec<IfaceName>),
    /// It moves to ports at which tests show that its frames are dropped.
    Dropped(Vec<IfaceName>),
    /// It moves to these VLANs, in which no other node has it. Empty means untagged.
    OtherVlan {
        vlans: Vec<VlanId>,
        is_certain: bool,
    },
    /// This interface changes between the tags of 802.1Q and 802.1ad, which a switch keeps apart.
    OtherTagType(IfaceName),
    /// It was in a directly connected network, or had another router.
    OtherGateway {
        gateway: IpAddr,
        is_certain: bool,
    },
    /// It moves to these ports. It is certain to break if they belong to another network.
    OtherPorts {
        ports: Vec<IfaceName>,
        is_certain: bool,
    },
    /// The ports stop speaking LACP, which the switch expects.
    LacpEnds,
    LacpBegins,
    /// A bond spreads its traffic over its ports in another way.
    BondMode(IfaceName),
    /// A bridge without spanning tree joins these ports, which both have a link.
    PossibleLoop(Vec<IfaceName>),
    /// The path of the need is unknown, and this candidate for it changes.
    PossiblePath(IfaceName),
    /// The way below this tunnel was known, and the files do not give it one.
    NoUnderlay(IfaceName),
    Mtu {
        from: u32,
        to: u32,
        is_certain: bool,
    },
    FewerPorts(usize),
    /// The node takes the address of a server or a router.
    AddressTaken(IpAddr),
    /// This bridge stops being VLAN-aware. A guest has no VLAN then, until it starts again.
    TagLost(IfaceName),
}

impl HarmKind {
    /// Whether the path is certain to stop working.
    fn is_certain(&self) -> bool {
        match self {
            Self::Defect(_)
            | Self::NoLink(_)
            | Self::Dropped(_)
            | Self::OtherTagType(_)
            | Self::LacpEnds => true,
            Self::OtherVlan { is_certain, .. }
            | Self::OtherGateway { is_certain, .. }
            | Self::OtherPorts { is_certain, .. }
            | Self::Mtu { is_certain, .. } => *is_certain,
            Self::LacpBegins
            | Self::BondMode(_)
            | Self::PossibleLoop(_)
            | Self::PossiblePath(_)
            | Self::NoUnderlay(_)
            | Self::AddressTaken(_)
            | Self::TagLost(_)
            | Self::FewerPorts(_) => false,
        }
    }
}

impl fmt::Display for HarmKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Defect(defect) => defect.fmt(f),
            Self::NoLink(ports) => write!(f, "there is no link on {}", enumerated(ports)),
            Self::Dropped(ports) => write!(f, "test packets are lost on {}", enumerated(ports)),
            Self::OtherVlan { vlans, .. } if vlans.is_empty() => {
                f.write_str("the traffic is untagged, unlike on the other nodes")
            }
            Self::OtherVlan { vlans, .. } => {
                write!(
                    f,
                    "the traffic is in VLAN {}, unlike on the other nodes",
                    enumerated(vlans)
                )
            }
            Self::OtherTagType(name) => write!(f, "{name} changes its VLAN protocol"),
            Self::OtherGateway { gateway, .. } => {
                write!(
                    f,
                    "the traffic goes to router {gateway}, unlike on the other nodes"
                )
            }
            Self::OtherPorts {
                ports,
                is_certain: true,
            } => {
                write!(
                    f,
                    "the traffic uses {}, on the switch of another network",
                    enumerated(ports)
                )
            }
            Self::OtherPorts { ports, .. } => {
                write!(
                    f,
                    "the traffic uses {} for the first time",
                    enumerated(ports)
                )
            }
            Self::LacpEnds => f.write_str("LACP is off, although the switch expects it"),
            Self::LacpBegins => f.write_str("LACP is on, which the switch must answer"),
            Self::BondMode(bond) => {
                write!(f, "{bond} has another mode, which must suit the switches")
            }
            Self::PossibleLoop(ports) => {
                write!(
                    f,
                    "a bridge without spanning tree joins {}, which can make a loop",
                    enumerated(ports)
                )
            }
            Self::PossiblePath(interface) => {
                write!(f, "{interface} changes, and the traffic might use it")
            }
            Self::NoUnderlay(tunnel) => write!(f, "{tunnel} has no known way to the other nodes"),
            Self::Mtu { from, to, .. } => {
                write!(
                    f,
                    "the MTU is {to} instead of {from}, unlike on the other nodes"
                )
            }
            Self::FewerPorts(1) => f.write_str("only one port is left"),
            Self::FewerPorts(left) => write!(f, "only {left} ports are left"),
            Self::AddressTaken(address) => write!(f, "{address} is in use already"),
            Self::TagLost(bridge) => {
                write!(
                    f,
                    "{bridge} is no longer VLAN-aware, and running guests lose their tag"
                )
            }
        }
    }
}

impl Change {
    /// Whether a reload is known to interrupt nothing, not even for a moment.
    pub fn is_seamless(&self) -> bool {
        self.only_adds && self.is_harmless()
    }

    /// Whether it is known to break nothing once it has been applied.
    pub(crate) fn is_harmless(&self) -> bool {
        self.harms.is_empty()
            && self.conflicts.is_empty()
            && self.missing_ports.is_empty()
            && self.risky_options.is_empty()
    }

    /// Whether it certainly costs the node its quorum, a vital need or its management address.
    pub fn is_fatal(&self) -> bool {
        !self.conflicts.is_empty() || self.harms.iter().any(|harm| harm.is_fatal)
    }

    /// Whether it can do any harm. A port that a file has long named, and that is missing, does none.
    pub fn is_risky(&self, is_pending: bool) -> bool {
        let lacks_port = is_pending && !self.missing_ports.is_empty();
        lacks_port || !self.harms.is_empty() || !self.risky_options.is_empty()
    }

    /// Whether a reload cuts off running guests, although they would work after a boot.
    pub fn cuts_off_running_guests(&self) -> bool {
        let mut kinds = self.harms.iter().map(|harm| &harm.kind);
        kinds.any(|kind| matches!(kind, HarmKind::TagLost(_)))
    }

    /// Adds a harm for each VLAN of running guests whose bridge stops filtering.
    pub(super) fn add_lost_tags(&mut self, needs: &[Need], before: &[Link], after: &NodeView<'_>) {
        for need in needs.iter().filter(|need| !need.guests.is_empty()) {
            let Purpose::Guests {
                bridge,
                vlan: Some(_),
            } = &need.purpose
            else {
                continue;
            };

            let running = before.iter().find(|link| link.name == *bridge);
            let was_aware = running.is_some_and(|link| link.vlan_filtering == Some(true));
            let planned = after.link(bridge.as_str());
            if was_aware && planned.is_some_and(|link| link.vlan_filtering != Some(true)) {
                self.harms.push(Harm {
                    purpose: need.purpose.clone(),
                    kind: HarmKind::TagLost(bridge.clone()),
                    is_fatal: false,
                });
            }
        }
    }

    /// Adds a harm for each need of any node whose server or router has one of these addresses.
    pub(super) fn add_taken_addresses(&mut self, graph: &Graph, name: &NodeName) {
        for &address in &self.new_addresses {
            for (owner, node) in &graph.nodes {
                for need in node
                    .needs
                    .iter()
                    .filter(|need| has_server_or_gateway(need, address))
                {
                    let harm = Harm {
                        purpose: need.purpose.clone(),
                        kind: HarmKind::AddressTaken(address),
                        is_fatal: owner == name && need.is_vital(),
                    };
                    if !self.harms.contains(&harm) {
                        self.harms.push(harm);
                    }
                }
            }
        }
    }

    /// Records the addresses in the node's planned network that another node already has.
    pub(super) fn add_conflicts(
        &mut self,
        name: &NodeName,
        view: &NodeView<'_>,
        directory: &Directory,
    ) {
        for (link, own) in view.addresses() {
            let Some(owner) = directory.node_with(own.address) else {
                continue;
            };
            // Nodes can share an address in a network that stays inside each of them.
            if owner == name || Stack::below(view, &link.name).is_internal {
                continue;
            }

            // The gateway of an SDN vnet has the same address on all nodes.
            let mut members = view.members(&link.name);
            if !members.any(|member| member.kind.as_deref() == Some("vxlan")) {
                self.conflicts.push((own.address, owner.clone()));
            }
        }
        self.conflicts.dedup();
    }
}

/// Returns the addresses that the files give the node, and that it does not have now.
pub(super) fn new_addresses(before: &[Link], after: &NodeView<'_>) -> Vec<IpAddr> {
    let running = before
        .iter()
        .flat_map(|link| link.addresses.iter().flatten());
    let running = BTreeSet::from_iter(running.map(|own| own.address));

    let planned = after.addresses().map(|(_, own)| own.address);
    planned
        .filter(|address| !running.contains(address))
        .collect()
}

/// Whether each need keeps its paths. A guest network that is missing now may be added.
pub(super) fn keeps_paths(before: &[Need], after: &[Need]) -> bool {
    before.iter().all(|need| {
        let is_missing = need.stacks().all(|stack| stack.defect.is_some());
        after.contains(need) || (is_missing && need.purpose.is_guest_network())
    })
}

/// Whether each interface that is up stays as it is. A new MTU, for one, can reset a card.
pub(super) fn keeps_links(before: &[Link], after: &NodeView<'_>) -> bool {
    let mut up = before.iter().filter(|link| link.admin_up != Some(false));
    up.all(|old| {
        after.link(old.name.as_str()).is_some_and(|new| {
            new.admin_up != Some(false)
                && new.master == old.master
                && new.mtu_bytes == old.mtu_bytes
                && new.vlan_filtering.unwrap_or(false) == old.vlan_filtering.unwrap_or(false)
        })
    })
}

fn has_server_or_gateway(need: &Need, address: IpAddr) -> bool {
    let mut paths = need.paths.iter();
    paths.any(|path| path.destination == Some(address) || path.gateway == Some(address))
}

/// Returns the harm to each need that works now. `after` are the needs that the files give.
pub(super) fn compare(
    graph: &Graph,
    name: &NodeName,
    after: &[Need],
    risky_options: &[RiskyOption],
) -> Option<Vec<Harm>> {
    let node = graph.nodes.get(name)?;
    let comparison = Comparison {
        graph,
        name,
        node,
        risky_options,
    };

    let mut harms = Vec::new();
    for need in &node.needs {
        let is_judged = need.is_traced() || (need.basis == Basis::AnyAddress && need.is_vital());
        if !is_judged || graph.state(name, need) != PathState::Up {
            continue;
        }

        let planned = after
            .iter()
            .find(|planned| planned.purpose == need.purpose && planned.address == need.address);
        let kind = match planned {
            _ if need.basis == Basis::AnyAddress => harm_to_possible_paths(need, planned),
            Some(planned) => comparison.harm_to_need(need, planned),
            None => Some(HarmKind::Defect(Defect::NoRoute)),
        };
        if let Some(kind) = kind {
            let is_essential = need.is_vital() || need.purpose == Purpose::Management;
            harms.push(Harm {
                purpose: need.purpose.clone(),
                is_fatal: is_essential && kind.is_certain(),
                kind,
            });
        }
    }

    // The loss of a corosync link is fatal only if the node has none left.
    let broken_links = harms
        .iter()
        .filter(|harm| breaks_corosync_link(harm))
        .count();
    let is_usable = |link: &&Need| graph.state(name, link) != PathState::Down;
    if broken_links >= node.corosync_links().filter(is_usable).count() {
        for harm in &mut harms {
            harm.is_fatal |= breaks_corosync_link(harm);
        }
    }
    Some(harms)
}

fn breaks_corosync_link(harm: &Harm) -> bool {
    matches!(harm.purpose, Purpose::Corosync(_)) && harm.kind.is_certain()
}

/// Returns a harm if any of the paths that an untraced need might use does not stay as it is.
fn harm_to_possible_paths(need: &Need, planned: Option<&Need>) -> Option<HarmKind> {
    let planned = planned.filter(|planned| planned.basis == Basis::AnyAddress)?;

    for path in &need.paths {
        let old = &path.stack;
        if stack_fault(old).is_none()
            && !planned.paths.iter().any(|new| can_replace(&new.stack, old))
        {
            return old.top().cloned().map(HarmKind::PossiblePath);
        }
    }
    None
}

/// Whether the new stack works, and sends the same frames on a port of the old one.
fn can_replace(new: &Stack, old: &Stack) -> bool {
    stack_fault(new).is_none()
        && new.shares_a_port_with(old)
        && new.vlans == old.vlans
        && new.mtu_bytes() == old.mtu_bytes()
}

/// Returns the harm of using the same ports in another way, or together with new ones.
fn harm_of_port_regrouping(old: &Stack, new: &Stack) -> Option<HarmKind> {
    if old.bond().is_some_and(|bond| bond.has_partner) && !new.speaks_lacp() {
        return Some(HarmKind::LacpEnds);
    }
    if new.speaks_lacp() && !old.speaks_lacp() {
        return Some(HarmKind::LacpBegins);
    }

    let usable = Vec::from_iter(new.usable_ports().map(|port| port.name.clone()));
    let added = Vec::from_iter(usable.iter().filter(|port| !old.has_port(port)).cloned());
    if usable.len() > 1
        && new.grouping == PortGrouping::Several
        && (old.grouping != PortGrouping::Several || !added.is_empty())
    {
        return Some(HarmKind::PossibleLoop(usable));
    }
    if !added.is_empty() {
        return Some(HarmKind::OtherPorts {
            ports: added,
            is_certain: false,
        });
    }

    let (before, after) = (old.bond()?, new.bond()?);
    if before.failover == after.failover || new.speaks_lacp() {
        return None;
    }
    Some(HarmKind::BondMode(after.bond.clone()))
}

/// Returns the planned path that takes the place of `old`. It prefers the same destination, and
/// then the same interface.
fn replacement_path<'a>(old: &Path, planned: &'a Need) -> Option<&'a Path> {
    let mut same_destination = None;
    for new in &planned.paths {
        if new.destination != old.destination || !new.next_nodes.is_superset(&old.next_nodes) {
            continue;
        }
        if new.stack.top() == old.stack.top() {
            return Some(new);
        }
        same_destination.get_or_insert(new);
    }
    same_destination.or(planned.paths.first())
}

struct Comparison<'a> {
    graph: &'a Graph,
    name: &'a NodeName,
    node: &'a GraphNode,
    risky_options: &'a [RiskyOption],
}

impl Comparison<'_> {
    /// Returns the traced paths with ports that other nodes have for the same purpose.
    fn peer_paths(&self, purpose: &Purpose) -> impl Iterator<Item = (&GraphNode, &Path)> {
        self.graph
            .nodes
            .iter()
            .filter(|(name, _)| *name != self.name)
            .filter_map(|(_, node)| Some((node, node.need(purpose)?)))
            .filter(|(_, need)| need.is_traced())
            .flat_map(|(node, need)| need.paths.iter().map(move |path| (node, path)))
            .filter(|(_, path)| !path.stack.ports.is_empty())
    }

    fn any_peer_path(&self, need: &Need, predicate: impl Fn(&Path) -> bool) -> bool {
        self.peer_paths(&need.purpose)
            .any(|(_, path)| predicate(path))
    }

    /// Returns the worst harm of replacing a need's running paths with the `planned` ones.
    fn harm_to_need(&self, need: &Need, planned: &Need) -> Option<HarmKind> {
        if !planned.is_traced() {
            let mut stacks = planned.stacks();
            let lost = stacks.find(|stack| stack.is_untraced() && stack.tunnel.is_some())?;
            return lost.tunnel.clone().map(HarmKind::NoUnderlay);
        }

        let mut harms = Vec::new();
        let mut survivors = 0;
        for old in &need.paths {
            if old.is_backup || old.is_diverted || stack_fault(&old.stack).is_some() {
                continue;
            }
            match replacement_path(old, planned).and_then(|new| self.harm_to_path(need, old, new)) {
                Some(harm) => harms.push(harm),
                None => survivors += 1,
            }
        }
        let worst = harms.into_iter().max_by_key(HarmKind::is_certain)?;

        // A server needs one path. Between nodes, each path leads to other nodes.
        let has_alternative = !need.purpose.is_between_nodes() || need.forwards;
        if survivors > 0 && has_alternative && worst.is_certain() {
            return Some(HarmKind::FewerPorts(survivors));
        }
        Some(worst)
    }

    /// Returns the harm of replacing one running path with a planned one: a defect, or another
    /// gateway, VLAN, port or MTU.
    fn harm_to_path(&self, need: &Need, old_path: &Path, new_path: &Path) -> Option<HarmKind> {
        let (old, new) = (&old_path.stack, &new_path.stack);
        if let Some(fault) = stack_fault(new) {
            return Some(fault);
        }
        if old.ports.is_empty() {
            return None;
        }
        if new.is_internal {
            return Some(HarmKind::Defect(Defect::NoUplink(new.top()?.clone())));
        }
        // A default route from IPv6 router advertisements does not replace that of IPv4.
        if let (Purpose::Gateway, Some(IpAddr::V4(_)), Some(IpAddr::V6(_))) =
            (&need.purpose, old_path.gateway, new_path.gateway)
        {
            return Some(HarmKind::Defect(Defect::NoRoute));
        }

        // For a server that does not answer now, this can be the repair.
        if let Some(interface) = self.interface_with_other_tag_type(old, new)
            && !self.graph.tested.has_server_problem(self.name, need)
        {
            return Some(HarmKind::OtherTagType(interface.clone()));
        }

        let mut harms = Vec::new();
        let tested = &self.graph.tested;
        if tested.breaks_stack(self.name, need, new) && !tested.breaks_stack(self.name, need, old) {
            let ports = new.ports.iter().map(|port| port.name.clone());
            harms.push(HarmKind::Dropped(ports.collect()));
        }

        if let Some(gateway) = new_path.gateway
            && old_path.gateway != Some(gateway)
            && !self.any_peer_path(need, |path| path.gateway == Some(gateway))
        {
            let is_certain = old_path.gateway.is_none();
            harms.push(HarmKind::OtherGateway {
                gateway,
                is_certain,
            });
        }

        let keeps_a_port = old.shares_a_port_with(new);
        if new.vlans != old.vlans && !self.any_peer_path(need, |path| path.stack.vlans == new.vlans)
        {
            harms.push(HarmKind::OtherVlan {
                vlans: new.vlans.clone(),
                // On another port, the VLAN can be the native one.
                is_certain: keeps_a_port || (!new.vlans.is_empty() && !old.vlans.is_empty()),
            });
        }
        if !keeps_a_port {
            harms.push(HarmKind::OtherPorts {
                ports: new.ports.iter().map(|port| port.name.clone()).collect(),
                is_certain: self.is_in_another_network(need, old, new),
            });
        } else {
            harms.extend(harm_of_port_regrouping(old, new));
        }
        harms.extend(self.mtu_harm(need, old, new));

        let ports_left = new.usable_ports().count();
        if ports_left < old.usable_ports().count() && old.grouping != PortGrouping::Several {
            harms.push(HarmKind::FewerPorts(ports_left));
        }

        // The first certain harm, or else the first of all.
        harms.into_iter().rev().max_by_key(HarmKind::is_certain)
    }

    /// Returns the harm of a changed MTU, unless the guests' packets still fit or another node uses
    /// the new MTU too.
    fn mtu_harm(&self, need: &Need, old: &Stack, new: &Stack) -> Option<HarmKind> {
        let (from, to) = (old.usable_bytes()?, new.usable_bytes()?);
        if from == to {
            return None;
        }

        let is_certain = match need.purpose {
            Purpose::Guests { .. } => {
                // A card without a setting probably has the default, but its guest can choose less.
                let wanted = need.guest_mtu.map_or(DEFAULT_MTU, |(wanted, _)| wanted);
                if to >= wanted || from < wanted {
                    return None;
                }
                // A bridge that keeps its MTU gives the guest no reason for that.
                need.guest_mtu.is_some() || new.mtu_bytes() >= Some(wanted)
            }
            _ if self.any_peer_path(need, |path| path.stack.mtu_bytes() == Some(to)) => {
                return None;
            }
            // Their connections are open, and keep sending packets of the old size.
            Purpose::Storage(_) | Purpose::CephPublic | Purpose::CephCluster => to < from,
            _ => false,
        };
        Some(HarmKind::Mtu {
            from,
            to,
            is_certain,
        })
    }

    /// Returns the interface that keeps a path's VLANs, but sends them with another type of tag.
    fn interface_with_other_tag_type<'s>(
        &self,
        old: &Stack,
        new: &'s Stack,
    ) -> Option<&'s IfaceName> {
        if new.vlans.is_empty() || new.vlans != old.vlans || new.through != old.through {
            return None;
        }

        let mut risky_options = self
            .risky_options
            .iter()
            .filter(|risky| risky.changes_tag_type());
        risky_options.find_map(|risky| {
            let mut interfaces = new.through.iter();
            interfaces.find(|name| name.as_str() == risky.interface)
        })
    }

    /// Whether the new ports carry other traffic now, on a switch that no node uses for this need.
    fn is_in_another_network(&self, need: &Need, old: &Stack, new: &Stack) -> bool {
        let used = self.switches_in_use(need, old);
        new.ports.iter().all(|port| {
            let (Some(switch), Some(used)) = (switch_behind(self.node, &port.name), &used) else {
                return false;
            };
            let is_taken = self.node.needs_on(&port.name).next().is_some();
            is_taken && new.vlans.is_empty() && !used.contains(&switch)
        })
    }

    /// Returns the switches that carry a need for the other nodes, and for this node's `own` stack.
    /// `None` if any port has no known switch.
    fn switches_in_use(&self, need: &Need, own: &Stack) -> Option<Vec<&String>> {
        let mut switches = Vec::new();
        for (node, path) in self.peer_paths(&need.purpose) {
            for port in &path.stack.ports {
                switches.push(switch_behind(node, &port.name)?);
            }
        }
        for port in &own.ports {
            switches.push(switch_behind(self.node, &port.name)?);
        }
        Some(switches)
    }
}

/// Returns the LLDP chassis id of the switch that a port is plugged into.
fn switch_behind<'a>(node: &'a GraphNode, port: &IfaceName) -> Option<&'a String> {
    let port = node.ports.get(port)?;
    match &port.far_end {
        FarEnd::Switch(id) => Some(id),
        FarEnd::Unknown => port.last_switch.as_ref(),
        _ => None,
    }
}

/// Returns the reason why a stack carries nothing.
fn stack_fault(stack: &Stack) -> Option<HarmKind> {
    if let Some(defect) = &stack.defect {
        return Some(HarmKind::Defect(defect.clone()));
    }

    let at_least = stack.bond().map_or(1, |bond| bond.at_least as usize);
    if stack.ports.is_empty() || stack.usable_ports().count() >= at_least {
        return None;
    }
    let ports = stack.ports.iter().map(|port| port.name.clone());
    Some(HarmKind::NoLink(ports.collect()))
}
