//! The switch that each port is plugged into, and the state of the port there.

use std::collections::BTreeMap;

use facts::name::{IfaceName, NodeName};
use facts::network::bond::BondMode;
use facts::network::link::Link;
use facts::network::signal::{Signal, bond_of};
use facts::report::Facts as _;

use super::World;
use crate::cluster::{FreshNode, Node, PortPast};
use crate::topology::PortId;
use crate::topology::chassis_labels;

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

/// A node's port that is plugged into a switch.
#[derive(Debug, Clone, Copy)]
pub struct SwitchPort<'a> {
    pub node: &'a NodeName,
    pub fresh: Option<FreshNode<'a>>,
    pub iface: &'a IfaceName,
    pub signal: PortSignal,
    pub(crate) past: &'a PortPast,
}

impl SwitchPort<'_> {
    pub fn id(&self) -> PortId {
        (self.node.clone(), self.iface.clone())
    }

    pub(crate) fn has_link(&self) -> bool {
        matches!(self.signal, PortSignal::Up | PortSignal::NoLacp)
    }

    pub(crate) fn has_no_carrier(&self) -> bool {
        matches!(self.signal, PortSignal::NoCarrier(_))
    }
}

/// Ports by the name of their switch, or `None` if it is unknown.
pub type Switches<'a> = BTreeMap<Option<String>, Vec<SwitchPort<'a>>>;

impl<'a> World<'a> {
    /// Groups the nodes' ports by the name of the switch that they are plugged into.
    pub fn switches(&self) -> Switches<'a> {
        let ports = self.enrolled().flat_map(|node| node.past.ports.values());
        let chassis = ports.flat_map(|port| &port.chassis);
        let labels = chassis_labels(chassis.map(|chassis| (&chassis.id, &chassis.name)));

        // A switch is named as declared, else by LLDP, else by its LACP system.
        let mut switches = Switches::new();
        for port in self.plugged_ports() {
            let name = match self.last_switch(port.node, port.iface) {
                Some(id) => Some(labels.get(id).copied().unwrap_or(id).clone()),
                None => port.past.lacp_partner.as_ref().map(ToString::to_string),
            };
            switches.entry(name).or_default().push(port);
        }
        switches
    }

    /// Returns the ports of a switch, by its name or its chassis id.
    pub(crate) fn switch_ports(&self, switch: &str) -> Vec<SwitchPort<'a>> {
        if let Some(ports) = self.switches().remove(&Some(switch.to_owned())) {
            return ports;
        }

        let mut ports = Vec::from_iter(self.plugged_ports());
        ports.retain(|port| {
            port.past
                .chassis
                .as_ref()
                .is_some_and(|chassis| chassis.id == switch)
        });
        ports
    }

    /// Returns the ports that have, had or should have a link to a switch.
    pub(crate) fn plugged_ports(&self) -> impl Iterator<Item = SwitchPort<'a>> {
        self.enrolled().flat_map(move |node| {
            let fresh = self.node(&node.name).copied();
            let links = node.seen.known_links().iter();
            links.filter_map(move |link| self.plugged_port(node, fresh, link))
        })
    }

    /// Returns the state of a link, if it is or was plugged into a switch.
    fn plugged_port(
        &self,
        node: &'a Node,
        fresh: Option<FreshNode<'a>>,
        link: &'a Link,
    ) -> Option<SwitchPort<'a>> {
        let past = node.past.ports.get(&link.name)?;
        let is_declared = self.site.switch_of(&node.name, &link.name).is_some();
        let had_switch = past.chassis.is_some() || past.lacp_partner.is_some();

        let leads_to_switch = match self.graph.nodes.get(&node.name)?.ports.get(&link.name) {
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
            || (is_declared && self.is_in_use(node, &link.name));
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

        Some(SwitchPort {
            node: &node.name,
            fresh,
            iface: &link.name,
            signal,
            past,
        })
    }
}

/// Whether the port had an LACP partner and lost it. A port that has just come back gets time to
/// negotiate.
fn has_lost_partner(node: &FreshNode<'_>, name: &IfaceName, past: &PortPast) -> bool {
    let is_new = node.now.is_within(past.got_carrier_ms, NEGOTIATES_MS);
    if is_new || past.lacp_partner.is_none() {
        return false;
    }

    match node.bonds().and_then(|bonds| bond_of(bonds, name)) {
        Some((bond, port)) => {
            bond.mode == Some(BondMode::Ieee8023ad) && port.is_up() && port.lacks_partner()
        }
        None => false,
    }
}
