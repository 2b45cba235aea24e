//! The health of a switch, which follows from the nodes' ports that are plugged into it.

use std::collections::{BTreeMap, BTreeSet};

use facts::bond::BondMode;
use facts::link::Link;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::{Facts as _, Family};

use super::knet::{self, NodePair};
use super::port::{self, Signal};
use super::{Health, State, Status};
use crate::cluster::{FreshNode, Node, PortPast};
use crate::element::Element;
use crate::fault::{Kind, LinkFault};
use crate::purpose::Purpose;
use crate::topology::{Need, PortId};

/// The time that LACP gets to negotiate after a port regains its link.
const NEGOTIATES_MS: u64 = 60_000;

/// The state of a switch's port, as the node at the other end sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortSignal {
    /// No carrier. Holds the time of the loss, if it was observed.
    NoCarrier(Option<u64>),
    /// The link is up, but LACP is no longer answered.
    NoLacp,
    Up,
    /// The port's node is silent.
    Silent,
}

#[derive(Debug, Clone)]
pub struct SwitchPort<'a> {
    pub node: &'a NodeName,
    pub fresh: Option<FreshNode<'a>>,
    pub iface: &'a IfaceName,
    pub signal: PortSignal,
    /// The port repeatedly loses its link.
    pub flaps: bool,
}

/// A switch whose ports are up, and that explains all lost connections of a corosync link.
#[derive(Debug)]
pub struct ForwardingFault<'a> {
    pub switch: String,
    pub link: LinkNumber,
    pub nodes: BTreeSet<&'a NodeName>,
    /// Whether its nodes still reach each other. Then only its way to other switches has failed.
    pub is_cut_off: bool,
}

impl<'a> ForwardingFault<'a> {
    /// Blames the switch if its `nodes` reach no other node on `link`, and all of those reach each
    /// other. With a single node on either side, that node's port is the smaller explanation.
    fn on_link(
        link: LinkNumber,
        (switch, nodes): (String, BTreeSet<&'a NodeName>),
        known: &BTreeSet<NodePair>,
        down: &BTreeSet<NodePair>,
    ) -> Option<Self> {
        // Whether the pairs of each kind are down.
        let (mut inside, mut across, mut outside) = (Vec::new(), Vec::new(), Vec::new());
        for pair in known.iter().filter(|pair| pair.link == link) {
            match (nodes.contains(&pair.one), nodes.contains(&pair.other)) {
                (true, true) => inside.push(down.contains(pair)),
                (false, false) => outside.push(down.contains(pair)),
                _ => across.push(down.contains(pair)),
            }
        }
        if inside.is_empty() || outside.is_empty() {
            return None;
        }
        if across.contains(&false) || outside.contains(&true) {
            return None;
        }

        Some(Self {
            switch,
            link,
            nodes,
            is_cut_off: inside.contains(&false),
        })
    }
}

/// Ports by the name of their switch, or `None` if it is unknown.
pub type Switches<'a> = BTreeMap<Option<String>, Vec<SwitchPort<'a>>>;

impl<'a> Health<'a> {
    /// Returns all node ports that are plugged into this switch, including those without carrier.
    pub fn ports_at(&self, switch: &str) -> BTreeSet<PortId> {
        self.switch_ports(switch)
            .into_iter()
            .map(|port| (port.node.clone(), port.iface.clone()))
            .collect()
    }

    /// Returns the switch's name for the other end of a cable, also after the link was lost.
    pub fn switch_port(&self, node: &NodeName, port: &IfaceName) -> Option<String> {
        let past = self.world.cluster.nodes.get(node)?.past.ports.get(port)?;
        past.chassis.as_ref()?.port.clone()
    }

    /// Whether all ports are up and stable. In this common case, callers can skip mapping ports to
    /// switches.
    pub fn are_all_ports_up(&self) -> bool {
        self.plugged_ports()
            .all(|(_, port)| port.signal == PortSignal::Up && !port.flaps)
    }

    /// Groups the nodes' ports by the name of the switch that they are plugged into.
    pub fn switches(&self) -> Switches<'a> {
        let mut ids_by_name: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for port in self
            .world
            .enrolled()
            .flat_map(|node| node.past.ports.values())
        {
            if let Some(chassis) = &port.chassis
                && let Some(name) = &chassis.name
            {
                ids_by_name.entry(name).or_default().insert(&chassis.id);
            }
        }
        ids_by_name.retain(|_, ids| ids.len() == 1);

        // A switch is named as declared, else by LLDP, else by its LACP system.
        let mut switches = Switches::new();
        for (past, port) in self.plugged_ports() {
            let name = match (self.world.last_switch(port.node, port.iface), &past.chassis) {
                (Some(id), Some(chassis)) if *id == chassis.id => match &chassis.name {
                    Some(name) if ids_by_name.contains_key(name.as_str()) => Some(name.clone()),
                    _ => Some(id.clone()),
                },
                (Some(declared), _) => Some(declared.clone()),
                (None, _) => past.lacp_partner.as_ref().map(ToString::to_string),
            };
            switches.entry(name).or_default().push(port);
        }
        switches
    }

    /// Returns the switch that explains all lost corosync connections, if they are on one link.
    pub fn forwarding_fault(&self) -> Option<ForwardingFault<'a>> {
        if !knet::is_any_down(&self.world.nodes) {
            return None;
        }

        let (known, down) = knet::known_and_down_pairs(&self.world.nodes);
        let link = down.first()?.link;
        if down.iter().any(|pair| pair.link != link) {
            return None;
        }

        let mut switches = self.nodes_by_switch(link).into_iter();
        switches.find_map(|switch| ForwardingFault::on_link(link, switch, &known, &down))
    }

    /// Returns for each known switch the nodes whose corosync link runs only through it, on ports
    /// that are up.
    fn nodes_by_switch(&self, link: LinkNumber) -> BTreeMap<String, BTreeSet<&'a NodeName>> {
        let mut nodes: BTreeMap<String, BTreeSet<&NodeName>> = BTreeMap::new();
        for (switch, mut ports) in self.switches() {
            let Some(switch) = switch else {
                continue;
            };
            ports.retain(|port| port.signal == PortSignal::Up);
            let up = BTreeSet::from_iter(ports.iter().map(|port| (port.node, port.iface)));

            for &(node, port) in &up {
                let need = self.world.graph.need(node, &Purpose::Corosync(link));
                let Some(stack) = need.and_then(Need::only_stack) else {
                    continue;
                };

                let mut active = stack.ports.iter().filter(|port| !port.is_standby);
                if stack.has_port(port) && active.all(|port| up.contains(&(node, &port.name))) {
                    nodes.entry(switch.clone()).or_default().insert(node);
                }
            }
        }
        nodes
    }

    /// Returns the broken storages that fell silent for a node when its port on a switch lost its
    /// link. A bond over two switches does not help if the server has one cable.
    pub fn storages_silenced_with(&self, ports: &[SwitchPort<'_>]) -> Vec<Element> {
        let mut storages = Vec::new();
        for port in ports {
            let Some(node) = &port.fresh else {
                continue;
            };
            let Some(outage) = node.node.past.outages.get(port.iface) else {
                continue;
            };

            for need in self.needs_of(port.node) {
                let mut servers = need.paths.iter().filter_map(|path| path.destination);
                if need.purpose.is_storage()
                    && servers.any(|server| outage.can_explain_silence_of(server))
                    && self.world.is_unanswered(node, need)
                    && self.need_status(node, need).state == State::Broken
                {
                    storages.push(Element::Need(port.node.clone(), need.purpose.clone()));
                }
            }
        }
        storages
    }

    /// Returns the ports of a switch, by its name or its chassis id.
    fn switch_ports(&self, switch: &str) -> Vec<SwitchPort<'a>> {
        if let Some(ports) = self.switches().remove(&Some(switch.to_owned())) {
            return ports;
        }

        self.plugged_ports()
            .filter(|(past, _)| {
                past.chassis
                    .as_ref()
                    .is_some_and(|chassis| chassis.id == switch)
            })
            .map(|(_, port)| port)
            .collect()
    }

    /// Judges a switch by the ports that reporting nodes have plugged into it, and by corosync's
    /// connections through it.
    pub(super) fn switch_status(&self, switch: &str) -> Status {
        let ports = self.switch_ports(switch);
        if ports.is_empty() && !self.world.nodes.is_empty() {
            // A port that is down and was never seen at a switch can be at this one.
            let unassigned = self.switches().remove(&None).unwrap_or_default();
            if unassigned.iter().all(|port| port.signal == PortSignal::Up) {
                return Status::absent();
            }
        }

        let mut statuses = Vec::new();
        for port in ports {
            let Some(node) = port.fresh else {
                continue;
            };
            let (state, words, since_ms) = match port.signal {
                _ if node.links().is_none() => (State::Unknown, "is not reported", None),
                PortSignal::Silent => continue,
                PortSignal::NoCarrier(since_ms) => (State::Broken, "has no link", since_ms),
                PortSignal::NoLacp => (State::Broken, "has lost its LACP partner", None),
                PortSignal::Up if port.flaps => (State::Degraded, "flaps", None),
                PortSignal::Up => (State::Working, "is up", None),
            };
            let words = format!("{}/{} {words}", port.node, port.iface);
            statuses.push(Status::seen(state, &node, Family::Links, words).since(since_ms));
        }

        if statuses.is_empty() {
            return Status::new(State::Unknown, "no node that is plugged into it reports");
        }

        let mut status = Status::redundant(statuses, 1);
        // The fault has the switch's name, but `switch` can be its chassis id.
        if let Some(fault) = self.forwarding_fault()
            && self.ports_at(&fault.switch) == self.ports_at(switch)
        {
            let (state, words) = match fault.is_cut_off {
                true => (State::Degraded, "reaches no other switch"),
                false => (State::Broken, "does not pass"),
            };
            status.add(state, format!("corosync link {} {words}", fault.link));
        }
        status
    }

    /// Returns the ports that have, had or should have a link to a switch.
    fn plugged_ports(&self) -> impl Iterator<Item = (&'a PortPast, SwitchPort<'a>)> {
        self.world.enrolled().flat_map(move |node| {
            let fresh = self.world.node(&node.name).copied();
            let links = node.seen.links().into_iter().flatten();
            links.filter_map(move |link| self.plugged_port(node, fresh, link))
        })
    }

    /// Returns the history and the state of a link, if it is or was plugged into a switch.
    fn plugged_port(
        &self,
        node: &'a Node,
        fresh: Option<FreshNode<'a>>,
        link: &'a Link,
    ) -> Option<(&'a PortPast, SwitchPort<'a>)> {
        let past = node.past.ports.get(&link.name)?;
        let is_declared = self.world.site.switch_of(&node.name, &link.name).is_some();
        let had_switch = past.chassis.is_some() || past.lacp_partner.is_some();

        let leads_to_switch = match self
            .world
            .graph
            .nodes
            .get(&node.name)?
            .ports
            .get(&link.name)
        {
            Some(port) => port.far_end.node().is_none(),
            None => had_switch,
        };
        if !leads_to_switch && !is_declared {
            return None;
        }

        // A collector that starts while a switch is down has never seen its ports up.
        let signal = Signal::of(link);
        let is_plugged_in = signal.is_up()
            || had_switch
            || past.lost_carrier_ms.is_some()
            || (is_declared && self.world.is_in_use(node, &link.name));
        if !is_plugged_in || signal == Signal::Disabled {
            return None;
        }

        let signal = match (&fresh, signal) {
            (None, _) => PortSignal::Silent,
            (Some(_), Signal::Unknown) => return None,
            (Some(fresh), Signal::Up) if has_lost_partner(fresh, &link.name, past) => {
                PortSignal::NoLacp
            }
            (Some(_), Signal::Up) => PortSignal::Up,
            (Some(_), _) => PortSignal::NoCarrier(past.lost_carrier_ms),
        };

        let element = Element::Iface(node.name.clone(), link.name.clone());
        let port = SwitchPort {
            node: &node.name,
            fresh,
            iface: &link.name,
            signal,
            flaps: self.faults_on(&element).any(|(fault, _)| {
                fault.at == element && matches!(fault.kind, Kind::Link(LinkFault::Flaps { .. }))
            }),
        };
        Some((past, port))
    }
}

/// Whether the port had an LACP partner and lost it. A port that has just come back gets time to
/// negotiate.
fn has_lost_partner(node: &FreshNode<'_>, name: &IfaceName, past: &PortPast) -> bool {
    let is_new = past
        .got_carrier_ms
        .is_some_and(|at_ms| node.now.mono_ms < at_ms.saturating_add(NEGOTIATES_MS));
    if is_new || past.lacp_partner.is_none() {
        return false;
    }

    match node.bonds().and_then(|bonds| port::bond_of(bonds, name)) {
        Some((bond, port)) => {
            bond.mode == Some(BondMode::Ieee8023ad) && port.is_up() && port.lacks_partner()
        }
        None => false,
    }
}
