//! The topology as a dependency graph.
//!
//! Each corosync address of each node is an endpoint. Each part that can fail is an item, which
//! lists the endpoints that depend on it.

use std::collections::BTreeMap;

use super::mask::NodeMask;
use super::part::{FailureMode, Part};
use super::present::{MAX_LINKS, Present};
use crate::topology::{Failover, PathState, PortGrouping, PortId, Stack, SwitchOf, Topology};
use facts::name::NodeName;

pub(crate) type ItemId = usize;

#[derive(Debug, Clone)]
pub(crate) struct GraphItem {
    pub(crate) part: Part,
    pub(crate) label: String,
    /// The node's index, if the item is a node.
    pub(crate) place: Option<usize>,
    /// The endpoints that a failure of this item can affect.
    pub(crate) endpoints: Vec<usize>,
}

/// The switch item that a port is plugged into.
#[derive(Debug, Clone)]
enum Plug {
    Into(ItemId),
    /// The port is plugged into one of these switches, or another one of the same LACP system.
    OneOf(Vec<ItemId>),
    System(ItemId),
    Unknown,
}

#[derive(Debug, Clone)]
struct Leg {
    nic: ItemId,
    plug: Plug,
    standing: PathState,
}

/// The role of an endpoint's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndpointKind {
    /// The corosync link at this index of [`Present::links`].
    Link(usize),
    /// Any address. It may be the route to the qdevice.
    Other,
}

#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) node: usize,
    pub(crate) way: EndpointKind,
    /// The graph items that must all work for this address to work, in addition to its ports.
    needs: Vec<ItemId>,
    /// The physical ports below the address. Empty if they are unknown.
    legs: Vec<Leg>,
    gathered: PortGrouping,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Graph {
    pub(crate) items: Vec<GraphItem>,
    index: BTreeMap<Part, ItemId>,
    pub(crate) endpoints: Vec<Endpoint>,
    /// Whether fast-rate LACP detects a dead port before corosync's token times out.
    pub(crate) fast_is_in_time: bool,
}

/// The node addresses that a set of simulated failures affects.
#[derive(Debug, Clone, Default)]
pub(crate) struct AffectedEndpoints {
    /// For each corosync link, the nodes whose address on it is down.
    pub(crate) down: [NodeMask; MAX_LINKS],
    pub(crate) unknown: [NodeMask; MAX_LINKS],
    /// The nodes with an address that is down.
    pub(crate) ways_down: NodeMask,
    /// The nodes with an address that may be down.
    pub(crate) ways_unknown: NodeMask,
    /// The nodes with an address that stays up, but with less redundancy.
    pub(crate) thinner: NodeMask,
}

impl Graph {
    pub(crate) fn new(present: &Present, topology: &Topology) -> Self {
        let mut graph = Self::default();
        for (id, switch) in &topology.switches {
            let is_system = matches!(switch.basis, crate::topology::SwitchBasis::Lacp);
            graph.item(Part::Switch(id.0.clone()), &switch.label);
            if is_system {
                graph.item(Part::System(id.0.clone()), &switch.label);
            }
        }
        for (place, name) in present.names.iter().enumerate() {
            let id = graph.item(Part::Node(name.clone()), name.as_str());
            if let Some(item) = graph.items.get_mut(id) {
                item.place = Some(place);
            }
        }
        for (node, iface) in topology.ports.keys() {
            graph.item(Part::Iface(node.clone(), iface.clone()), iface.as_str());
        }
        if present.config.qdevice.is_some() {
            graph.item(Part::Qdevice, "qdevice");
        }
        for (place, link_state) in present.links.iter().enumerate() {
            graph.item(Part::Network(link_state.link), &link_state.link.to_string());
            for (node, name) in present.names.iter().enumerate() {
                let stack = topology.stacks.get(&(name.clone(), link_state.link));
                let stack = stack.and_then(|stack| stack.as_ref().ok());
                let needs = vec![Part::Network(link_state.link)];
                let way = EndpointKind::Link(place);
                let endpoint = graph.endpoint(topology, (node, name), way, stack, needs);
                graph.endpoints.push(endpoint);
            }
        }
        if present.config.qdevice.is_some() {
            for (node, name) in present.names.iter().enumerate() {
                let others = topology.others.get(name).into_iter().flatten().map(Some);
                let mut others = others.peekable();
                let nothing = others.peek().is_none().then_some(None);
                for stack in others.chain(nothing) {
                    let (of, needs) = ((node, name), Vec::new());
                    let endpoint = graph.endpoint(topology, of, EndpointKind::Other, stack, needs);
                    graph.endpoints.push(endpoint);
                }
            }
        }
        graph.connect();
        graph
    }

    fn item(&mut self, part: Part, label: &str) -> ItemId {
        if let Some(id) = self.index.get(&part) {
            return *id;
        }
        let id = self.items.len();
        self.index.insert(part.clone(), id);
        self.items.push(GraphItem {
            part,
            label: label.to_owned(),
            place: None,
            endpoints: Vec::new(),
        });
        id
    }

    /// Builds the graph endpoint for one address of a node. It depends on the interfaces below the
    /// address and on `needs`.
    pub(crate) fn endpoint(
        &mut self,
        topology: &Topology,
        (node, name): (usize, &NodeName),
        way: EndpointKind,
        stack: Option<&Stack>,
        needs: Vec<Part>,
    ) -> Endpoint {
        let mut endpoint = Endpoint {
            node,
            way,
            needs: Vec::new(),
            legs: Vec::new(),
            gathered: PortGrouping::Single,
        };
        for part in needs {
            endpoint.needs.push(self.item(part, ""));
        }
        if let Some(stack) = stack {
            for iface in &stack.through {
                let id = self.item(Part::Iface(name.clone(), iface.clone()), iface.as_str());
                endpoint.needs.push(id);
            }
            for vlan in &stack.vlans {
                endpoint
                    .needs
                    .push(self.item(Part::Vlan(*vlan), &vlan.to_string()));
            }
            for port in &stack.ports {
                let leg = self.leg(topology, (name.clone(), port.clone()));
                endpoint.legs.push(leg);
            }
            endpoint.gathered = stack.gathered.clone();
        }
        endpoint
    }

    fn leg(&mut self, topology: &Topology, id: PortId) -> Leg {
        let port = topology.ports.get(&id);
        let plug = match port.map(|port| &port.switch) {
            Some(SwitchOf::Known(switch)) => {
                Plug::Into(self.item(Part::Switch(switch.0.clone()), &switch.0))
            }
            Some(SwitchOf::OneOf(switches)) => {
                let ids = switches
                    .iter()
                    .map(|switch| self.item(Part::Switch(switch.0.clone()), &switch.0));
                Plug::OneOf(ids.collect())
            }
            Some(SwitchOf::System(system)) => {
                Plug::System(self.item(Part::System(system.0.clone()), &system.0))
            }
            Some(SwitchOf::Unknown) | None => {
                self.item(Part::UnknownSwitches, "unknown");
                Plug::Unknown
            }
        };
        let label = id.1.to_string();
        Leg {
            nic: self.item(Part::Iface(id.0, id.1), &label),
            plug,
            standing: port.map_or(PathState::Unknown, |port| port.standing),
        }
    }

    /// Records in each item the endpoints that depend on it.
    fn connect(&mut self) {
        let is_switch = |item: &GraphItem| {
            matches!(
                item.part,
                Part::Switch(_) | Part::System(_) | Part::UnknownSwitches
            )
        };
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let is_unknown = endpoint.legs.is_empty()
                || endpoint
                    .legs
                    .iter()
                    .any(|leg| !matches!(leg.plug, Plug::Into(_)));
            for item in &mut self.items {
                let is_hidden = is_unknown && is_switch(item)
                    || endpoint.legs.is_empty() && matches!(item.part, Part::Vlan(_));
                if is_hidden {
                    item.endpoints.push(index);
                }
            }
            let plugs = endpoint.legs.iter().filter_map(|leg| match leg.plug {
                Plug::Into(switch) => Some(switch),
                _ => None,
            });
            let nics = endpoint.legs.iter().map(|leg| leg.nic);
            for id in endpoint.needs.iter().copied().chain(nics).chain(plugs) {
                if let Some(item) = self.items.get_mut(id)
                    && item.endpoints.last() != Some(&index)
                {
                    item.endpoints.push(index);
                }
            }
        }
    }

    /// Finds a part by its name, or a switch by its label.
    pub(crate) fn find(&self, part: &Part) -> Option<ItemId> {
        if let Some(id) = self.index.get(part) {
            return Some(*id);
        }
        let Part::Switch(asked) = part else {
            return None;
        };
        let has_label =
            |item: &GraphItem| matches!(item.part, Part::Switch(_)) && item.label == *asked;
        self.items.iter().position(has_label)
    }

    /// Returns the (node, link) pairs that are already down because their ports have no carrier.
    pub(crate) fn dark(&self) -> impl Iterator<Item = (usize, usize)> {
        let endpoints = self.endpoints.iter();
        let dark = endpoints.filter(|endpoint| self.standing(endpoint, &[]) == PathState::Down);
        dark.filter_map(|endpoint| match endpoint.way {
            EndpointKind::Link(link) => Some((endpoint.node, link)),
            EndpointKind::Other => None,
        })
    }

    /// Computes the effect of the failures on the endpoints.
    pub(crate) fn strike(&self, failed: &[(ItemId, FailureMode)]) -> AffectedEndpoints {
        let mut affected = AffectedEndpoints::default();
        let items = failed.iter().filter_map(|(id, _)| self.items.get(*id));
        for index in items.flat_map(|item| &item.endpoints) {
            let Some(endpoint) = self.endpoints.get(*index) else {
                continue;
            };
            let standing = self.standing(endpoint, failed);
            let (down, unknown) = match endpoint.way {
                EndpointKind::Link(link) => {
                    (affected.down.get_mut(link), affected.unknown.get_mut(link))
                }
                EndpointKind::Other => (
                    Some(&mut affected.ways_down),
                    Some(&mut affected.ways_unknown),
                ),
            };
            let mask = match standing {
                PathState::Down => down,
                PathState::Unknown => unknown,
                PathState::Up => Some(&mut affected.thinner),
            };
            if let Some(mask) = mask {
                mask.set(endpoint.node);
            }
        }
        affected
    }

    pub(crate) fn standing(
        &self,
        endpoint: &Endpoint,
        failed: &[(ItemId, FailureMode)],
    ) -> PathState {
        let has_failed = |id: ItemId| failed.iter().any(|(failed, _)| *failed == id);
        if endpoint.needs.iter().any(|id| has_failed(*id)) {
            return PathState::Down;
        }
        if endpoint.legs.is_empty() {
            return PathState::Unknown;
        }
        let (mut up, mut unknown, mut mute) = (0_usize, 0_usize, 0_usize);
        for leg in &endpoint.legs {
            match self.leg_state(leg, failed) {
                LegState::Up => up += 1,
                LegState::Unknown => unknown += 1,
                LegState::Mute => mute += 1,
                LegState::Down => {}
            }
        }
        match &endpoint.gathered {
            PortGrouping::Single | PortGrouping::Several if up == endpoint.legs.len() => {
                PathState::Up
            }
            PortGrouping::Single | PortGrouping::Several if up + unknown == 0 => PathState::Down,
            PortGrouping::Single | PortGrouping::Several => PathState::Unknown,
            PortGrouping::Bond(bond) => {
                let at_least = bond.at_least as usize;
                if up + unknown < at_least {
                    return PathState::Down;
                }
                let by_carrier = if up >= at_least {
                    PathState::Up
                } else {
                    PathState::Unknown
                };
                if mute == 0 {
                    return by_carrier;
                }
                let legs = endpoint.legs.iter();
                let legs = legs
                    .map(|leg| (leg.nic, self.leg_state(leg, failed)))
                    .collect::<Vec<_>>();
                self.with_a_mute_leg(&bond.failover, &legs).min(by_carrier)
            }
        }
    }

    /// Returns the state of a bond that is up, but has a port that passes no traffic.
    fn with_a_mute_leg(&self, failover: &Failover, legs: &[(ItemId, LegState)]) -> PathState {
        match failover {
            Failover::LacpFast if self.fast_is_in_time => PathState::Up,
            Failover::LacpFast | Failover::LacpSlow | Failover::Blind => PathState::Unknown,
            Failover::ActivePort(active) => {
                let is_active = |(nic, _): &&(ItemId, LegState)| {
                    let part = self.items.get(*nic).map(|item| &item.part);
                    matches!(part, Some(Part::Iface(_, iface)) if Some(iface) == active.as_ref())
                };
                match legs.iter().find(is_active).map(|(_, state)| *state) {
                    Some(LegState::Mute) => PathState::Down,
                    Some(LegState::Up) => PathState::Up,
                    _ => PathState::Unknown,
                }
            }
        }
    }

    fn leg_state(&self, leg: &Leg, failed: &[(ItemId, FailureMode)]) -> LegState {
        let manner_of = |id: ItemId| {
            let hit = failed.iter().find(|(failed, _)| *failed == id);
            hit.map(|(_, mode)| *mode)
        };
        let part = |id: &ItemId| self.items.get(*id).map(|item| &item.part);
        let mut state = match leg.standing {
            PathState::Up => LegState::Up,
            PathState::Unknown => LegState::Unknown,
            PathState::Down => return LegState::Down,
        };
        let a_switch_failed = || {
            failed
                .iter()
                .any(|(id, _)| matches!(part(id), Some(Part::Switch(_))))
        };
        let together = || {
            let is_unknown =
                |(id, _): &&(ItemId, FailureMode)| part(id) == Some(&Part::UnknownSwitches);
            failed.iter().find(is_unknown).map(|(_, mode)| *mode)
        };
        let by_switch = match &leg.plug {
            Plug::Into(switch) => manner_of(*switch),
            Plug::System(system) => {
                if a_switch_failed() {
                    state = LegState::Unknown;
                }
                manner_of(*system).or_else(together)
            }
            Plug::OneOf(switches) => {
                let hit = switches
                    .iter()
                    .filter(|id| manner_of(**id).is_some())
                    .count();
                if hit > 0 {
                    state = LegState::Unknown;
                }
                let all = switches.len() > 1 && hit == switches.len();
                switches
                    .first()
                    .filter(|_| all)
                    .and_then(|id| manner_of(*id))
            }
            Plug::Unknown => {
                if a_switch_failed() {
                    state = LegState::Unknown;
                }
                together()
            }
        };
        match (manner_of(leg.nic), by_switch) {
            (Some(FailureMode::Dark), _) | (_, Some(FailureMode::Dark)) => LegState::Down,
            (Some(FailureMode::Mute), _) | (_, Some(FailureMode::Mute)) => LegState::Mute,
            (None, None) => state,
        }
    }
}

impl AffectedEndpoints {
    /// Returns whether no corosync address is down or possibly down.
    pub(crate) fn is_nothing(&self) -> bool {
        let mut masks = self.down.iter().chain(&self.unknown);
        masks.all(NodeMask::is_empty)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LegState {
    Down,
    Mute,
    Unknown,
    Up,
}
