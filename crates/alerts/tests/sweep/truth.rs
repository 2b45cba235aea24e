//! What is really broken, and what an element in an alert has to do with it. All of this comes from
//! the simulator's cables and frames, and nothing from the product's graph.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use health::element::Element;
use site::{Defect, MLAG_SYSTEM, Need, Node, Part, Port, Simulator, Site};

use crate::lab::Notification;

/// What an element has to do with a defect, from the least to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relation {
    Healthy,
    /// It suffers from the defect, but does not tell where that is.
    Affected,
    /// It contains the broken part, and the collector cannot know more.
    Nearest,
    Exact,
}

/// One defect of one part.
pub(crate) struct Truth<'a> {
    /// The site before the defect.
    healthy: &'a Simulator,
    site: &'a Site,
    part: &'a Part,
    ports: Vec<Port>,
    pub(crate) needs: BTreeSet<Need>,
}

impl<'a> Truth<'a> {
    pub(crate) fn new(healthy: &'a Simulator, part: &'a Part, defect: Defect) -> Self {
        Self {
            healthy,
            site: healthy.site(),
            part,
            ports: part.ports(healthy.site()),
            needs: healthy.needs_touched_by(part, defect).unwrap(),
        }
    }

    /// Returns the closest relation among the elements of an alert. `troubled` has the nodes that
    /// have lost quorum or the collector.
    pub(crate) fn relation(&self, alert: &Notification, troubled: &BTreeSet<Node>) -> Relation {
        let mut closest = Relation::Healthy;
        for element in &alert.named {
            let relation = if self.is_exact(element) {
                Relation::Exact
            } else if self.is_nearest(element, alert) {
                Relation::Nearest
            } else if self.is_affected(element, troubled) {
                Relation::Affected
            } else {
                Relation::Healthy
            };
            closest = closest.max(relation);
        }
        closest
    }

    /// A cable and its switch port are named by the card at either end, or by that card's bond.
    fn is_exact(&self, element: &Element) -> bool {
        match (self.part, element) {
            (
                Part::Cable(_) | Part::Port(_),
                Element::Iface(node, name) | Element::Vlan(node, name, _),
            ) => self.ports_on(node).any(|port| {
                let bond = self.site.cards[&port.card].bond.as_deref();
                port.card == name.as_str() || bond == Some(name.as_str())
            }),
            (Part::Switch(switch), Element::Switch(id)) => self.is_switch(switch, id),
            (Part::SwitchLink(one, other), Element::SwitchLink(first, second)) => {
                (self.is_switch(one, first) && self.is_switch(other, second))
                    || (self.is_switch(one, second) && self.is_switch(other, first))
            }
            (Part::Host(host), Element::Storage(id)) => {
                let storage = self.site.storages.get(id);
                storage.is_some_and(|storage| self.site.host_with(&storage.server) == Some(host))
            }
            _ => false,
        }
    }

    fn is_nearest(&self, element: &Element, alert: &Notification) -> bool {
        if alert.unheard.len() == self.site.nodes {
            return *element == Element::Cluster && !self.needs.is_empty();
        }

        match (self.part, element) {
            (
                Part::Cable(_) | Part::Port(_),
                Element::Node(node) | Element::Agent(node) | Element::Membership(node),
            ) => self
                .ports_on(node)
                .any(|port| alert.unheard.contains(&port.node)),
            (Part::Switch(_), _) if self.site.names_switches() => false,
            (Part::Switch(_), Element::UnknownSwitches) => true,
            (Part::Switch(switch), Element::Switch(id) | Element::LacpSystem(id)) => {
                id == MLAG_SYSTEM && self.site.is_in_mlag(switch)
            }
            // A switch without a name is described by its network, or by its ports on several nodes.
            (Part::Switch(_), Element::Network(_)) => self.is_affected(element, &BTreeSet::new()),
            (Part::Switch(_), Element::Iface(..)) => {
                let mut nodes = BTreeSet::new();
                for named in &alert.named {
                    if let Element::Iface(node, name) = named
                        && self.is_on_broken_port(node, name)
                    {
                        nodes.insert(node);
                    }
                }
                nodes.len() > 1
            }
            _ => false,
        }
    }

    fn is_affected(&self, element: &Element, troubled: &BTreeSet<Node>) -> bool {
        let site = self.site;
        let is_hit = |name: &NodeName| {
            let mut nodes = troubled.iter();
            self.ports_on(name).next().is_some() || nodes.any(|node| is_node(*node, name))
        };

        match element {
            Element::Iface(node, name) | Element::Vlan(node, name, _) => {
                self.is_on_broken_port(node, name)
            }
            Element::Switch(id) | Element::LacpSystem(id) => {
                let is_of_mlag = |port: &Port| id == MLAG_SYSTEM && site.is_in_lag(port);
                self.ports.iter().any(is_of_mlag) || self.ends_at_switch(id)
            }
            Element::SwitchLink(one, other) => match self.part {
                Part::Switch(switch) => {
                    self.is_switch(switch, one) || self.is_switch(switch, other)
                }
                _ => false,
            },
            Element::Node(node)
            | Element::Agent(node)
            | Element::Membership(node)
            | Element::Pmxcfs(node)
            | Element::Lrm(node)
            | Element::Clock(node) => is_hit(node),
            Element::Need(node, _) | Element::Knet { from: node, .. } => {
                is_hit(node) || self.needs.iter().any(|need| is_node(need.node, node))
            }
            Element::Network(link) => {
                let ring = &site.rings[usize::from(*link)];
                !troubled.is_empty() || site.nodes().any(|node| self.hits(&site.fill(ring, node)))
            }
            Element::Storage(id) if site.storages.contains_key(id) => {
                // No need is in use on a backup server, but it shares the gateway's cables.
                let storage = &site.storages[id];
                self.hits(&storage.server) || (storage.backup && !self.needs.is_empty())
            }
            Element::Gateway(address) => self.hits(address),
            Element::Qdevice => site.qnetd.as_ref().is_some_and(|qnetd| self.hits(qnetd)),
            // The cluster, its guests and its services suffer with any need.
            _ => !self.needs.is_empty(),
        }
    }

    /// Whether the defect touches the traffic to an address.
    fn hits(&self, address: &str) -> bool {
        self.needs
            .iter()
            .any(|need| need.address.to_string() == address)
    }

    fn ports_on(&self, node: &NodeName) -> impl Iterator<Item = &Port> {
        self.ports
            .iter()
            .filter(move |port| is_node(port.node, node))
    }

    fn is_switch(&self, switch: &str, id: &str) -> bool {
        id == switch || self.healthy.chassis_of(switch) == Some(id)
    }

    fn ends_at_switch(&self, id: &str) -> bool {
        match self.part {
            Part::SwitchLink(one, other) => self.is_switch(one, id) || self.is_switch(other, id),
            _ => false,
        }
    }

    /// Whether an interface is a card whose cable leads to the defect, or is built on one.
    fn is_on_broken_port(&self, node: &NodeName, name: &IfaceName) -> bool {
        let mut ports = self.ports_on(node);
        ports.any(|port| self.interfaces_on(port).contains(name.as_str()))
    }

    fn interfaces_on(&self, port: &Port) -> BTreeSet<String> {
        let report = self.healthy.report(port.node).unwrap();
        let mut names = BTreeSet::from([port.card.clone()]);

        // All of Open vSwitch is built on the cards that it has.
        for bridge in report.ovs.known().iter().flat_map(|ovs| &ovs.bridges) {
            let mut interfaces = bridge.ports.iter().flat_map(|port| &port.interfaces);
            if interfaces.any(|interface| interface.name.as_ref() == Some(&port.card)) {
                names.extend(bridge.name.clone());
                names.extend(bridge.ports.iter().filter_map(|port| port.name.clone()));
            }
        }

        let links = report.links.known().unwrap();
        loop {
            let count = names.len();
            for link in links {
                let parent = link.link.as_ref();
                if link.is_tunnel() || parent.is_some_and(|parent| names.contains(parent.as_str()))
                {
                    names.insert(link.name.to_string());
                }
                if names.contains(link.name.as_str()) {
                    names.extend(link.master.as_ref().map(IfaceName::to_string));
                }
            }
            if names.len() == count {
                return names;
            }
        }
    }
}

fn is_node(node: Node, name: &NodeName) -> bool {
    node.to_string() == name.as_str()
}
