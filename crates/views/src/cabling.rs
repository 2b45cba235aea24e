//! The connections between nodes and switches, from which the map is drawn.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName};
use health::element::Element;
use health::purpose::Purpose;
use health::state::{Health, State};
use health::topology::{FarEnd, PathState, PortGrouping, Site, SwitchId, SwitchOf, Topology};

use crate::parts;

/// The data of a map, usually built by [`Cabling::of`]. It is a plain value, so any cabling can be
/// drawn.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cabling {
    /// All switches, sorted by name.
    pub switches: Vec<CablingSwitch>,
    /// All nodes, sorted by name. Those that never reported have no ports.
    pub nodes: Vec<CablingNode>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CablingSwitch {
    /// The id that `what-if --switch` accepts.
    pub id: String,
    /// The display name.
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CablingNode {
    pub name: String,
    /// Whether the node reports its ports now. Otherwise they are the last known state.
    pub is_current: bool,
    /// The ports that are in use, sorted by bond.
    pub ports: Vec<CablingPort>,
    /// The networks that the node needs, and that are broken there.
    pub broken: BTreeSet<Purpose>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CablingPort {
    pub name: String,
    /// The bond that the port belongs to.
    pub bond: Option<String>,
    pub state: State,
    /// Whether the port had a link in the node's last report. Only set if the node is not current.
    pub had_link: Option<bool>,
    /// The id of the port's switch. `None` if unknown.
    pub switch: Option<String>,
    /// The networks that use the port.
    pub purposes: BTreeSet<Purpose>,
}

impl CablingNode {
    /// Returns the ports of each bond together, and the other ports one by one.
    pub(crate) fn uplinks(&self) -> impl Iterator<Item = &[CablingPort]> {
        self.ports
            .chunk_by(|one, next| one.bond.is_some() && one.bond == next.bond)
    }
}

impl CablingPort {
    /// Returns the corosync links that use the port.
    pub(crate) fn links(&self) -> Vec<u32> {
        let link = |purpose: &Purpose| match purpose {
            Purpose::Corosync(link) => Some(u32::from(*link)),
            _ => None,
        };
        self.purposes.iter().filter_map(link).collect()
    }
}

impl Cabling {
    /// Builds the cabling from the health of a cluster. `nodes` lists all known nodes, including those that do
    /// not report.
    pub fn of(health: &Health<'_>, site: &Site, nodes: &[String]) -> Self {
        let topology = health.topology();
        let switches = topology.switches.iter().map(|(id, switch)| CablingSwitch {
            id: id.0.clone(),
            name: switch.label.clone(),
        });
        let mut switches: Vec<CablingSwitch> = switches.collect();
        switches.sort_by(|one, other| one.name.cmp(&other.name));
        let node = |name: &String| {
            let known = NodeName::new(name.clone()).ok();
            let known = known.and_then(|it| reported_node(health, &topology, site, &it));
            known.unwrap_or_else(|| CablingNode {
                name: name.clone(),
                is_current: false,
                ports: Vec::new(),
                broken: BTreeSet::new(),
            })
        };
        Self {
            switches,
            nodes: nodes.iter().map(node).collect(),
        }
    }

    pub(crate) fn switch(&self, id: &str) -> Option<&CablingSwitch> {
        self.switches.iter().find(|switch| switch.id == id)
    }

    /// The display name of the switch with this id. LLDP's ids are hardware addresses.
    pub(crate) fn label<'a>(&'a self, id: &'a str) -> &'a str {
        self.switch(id).map_or(id, |switch| &switch.name)
    }

    /// The word for this switch in a command: its name, unless that is ambiguous or has a separator.
    pub(crate) fn argument<'a>(&'a self, id: &'a str) -> &'a str {
        let name = self.label(id);
        let mut others = self.switches.iter().filter(|switch| switch.id != id);
        let is_shared = others.any(|switch| switch.name == name || switch.id == name);
        if is_shared || name.contains([',', '/']) || name.starts_with('-') {
            id
        } else {
            name
        }
    }

    /// The display name of a port's switch.
    pub(crate) fn switch_name(&self, port: &CablingPort) -> &str {
        let switch = port.switch.as_ref().and_then(|id| self.switch(id));
        switch.map_or("unknown", |switch| &switch.name)
    }

    /// Returns the single points of failure as pairs of nodes and description, such as `pve-01..08`
    /// and `all corosync links go through sw-a`.
    pub(crate) fn weak_places(&self) -> Vec<(String, String)> {
        let mut places: Vec<(String, Vec<&str>)> = Vec::new();
        for node in self.nodes.iter().filter(|node| node.is_current) {
            let Some(words) = self.weak_place(node) else {
                continue;
            };
            match places.iter_mut().find(|(other, _)| *other == words) {
                Some((_, nodes)) => nodes.push(&node.name),
                None => places.push((words, vec![&node.name])),
            }
        }
        let places = places.into_iter();
        places
            .map(|(words, nodes)| (parts::names(&nodes), words))
            .collect()
    }

    /// Describes the node's single point of failure, if it has one. Returns `None` if one of its
    /// switches is unknown.
    fn weak_place(&self, node: &CablingNode) -> Option<String> {
        let mut switches: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
        for port in node.ports.iter().filter(|port| port.state != State::Broken) {
            for link in port.links() {
                switches
                    .entry(link)
                    .or_default()
                    .push(port.switch.as_deref()?);
            }
        }
        let mut all = switches.values().flatten();
        let first = all.next()?;
        let name = self.label(first);
        all.all(|other| other == first)
            .then(|| match switches.len() {
                1 => format!("the only corosync link goes through {name} alone"),
                _ => format!("all corosync links go through {name}"),
            })
    }
}

fn reported_node(
    health: &Health<'_>,
    topology: &Topology,
    site: &Site,
    node: &NodeName,
) -> Option<CablingNode> {
    let part = topology.graph.nodes.get(node)?;
    // The topology knows only the switches of the nodes that report.
    let last_switch = |name: &IfaceName, far_end: &FarEnd| {
        let id = match (site.switch_of(node, name), far_end) {
            (Some(declared), _) => SwitchId(declared.name.clone()),
            (None, FarEnd::Switch(chassis)) => SwitchId(chassis.clone()),
            (None, _) => return None,
        };
        topology.switches.contains_key(&id).then_some(id.0)
    };
    let mut ports = Vec::new();
    for (name, port) in &part.ports {
        let mut stacks = part.needs_on(name).flat_map(|need| need.stacks());
        let Some(first) = stacks.find(|stack| stack.has_port(name)) else {
            continue;
        };
        ports.push(CablingPort {
            name: name.to_string(),
            bond: match &first.grouping {
                PortGrouping::Bond(bond) => Some(bond.bond.to_string()),
                PortGrouping::Single | PortGrouping::SpanningTree | PortGrouping::Several => None,
            },
            state: health.state(&Element::Iface(node.clone(), name.clone())),
            had_link: match port.state {
                _ if part.is_current => None,
                PathState::Up => Some(true),
                PathState::Down => Some(false),
                PathState::Unknown => None,
            },
            switch: match topology.switch_of(node, name) {
                _ if !part.is_current => last_switch(name, &port.far_end),
                SwitchOf::Known(id) | SwitchOf::System(id) => Some(id.0.clone()),
                SwitchOf::OneOf(_) | SwitchOf::None | SwitchOf::Unknown => None,
            },
            purposes: part.needs_on(name).map(|it| it.purpose.clone()).collect(),
        });
    }
    // Bonds come first.
    ports.sort_by_key(|port| (port.bond.is_none(), port.bond.clone(), port.name.clone()));

    let mut broken = BTreeSet::new();
    for need in &part.needs {
        if health.traced_need_status(node, need).state == State::Broken {
            broken.insert(need.purpose.clone());
        }
    }

    Some(CablingNode {
        name: node.to_string(),
        is_current: part.is_current,
        ports,
        broken,
    })
}
