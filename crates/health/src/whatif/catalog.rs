//! The parts that can fail, and their translation into failures of the graph's elements.
//!
//! A person names a switch, but the graph knows only ports, and the switch of many ports is
//! unknown. Such a port might fail with any switch. So a failed part becomes ports that fail for
//! certain and ports that might, and the result keeps the two apart.

use std::collections::{BTreeMap, BTreeSet};

use super::failure::FailureMode;
use super::present::Present;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::{Failures, PortFailure, PortId, SwitchBasis, SwitchId, SwitchOf, Topology};
use crate::world::World;
use facts::name::{NodeName, is_guest_interface};
use facts::proxmox::storage::StorageConfig;
use facts::report::Facts as _;

/// The maximum number of links between switches that are listed.
const MAX_SWITCH_LINKS: usize = 64;
/// The maximum number of storages that are listed from one node's report.
const MAX_STORAGES: usize = 256;

pub(crate) type ItemId = usize;

/// A failure whose part has been looked up.
pub(crate) type Known = (ItemId, FailureMode);

#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) part: Element,
    pub(crate) label: String,
    /// The node's index, if the item is a node.
    pub(crate) place: Option<usize>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Catalog {
    pub(crate) items: Vec<Item>,
    /// The number of items that are worth ranking. The others can only be asked for by name.
    pub(crate) ranked: usize,
    index: BTreeMap<Element, ItemId>,
}

impl Catalog {
    /// Lists all parts. The `absent` nodes are down already, so they are not ranked.
    pub(crate) fn new(present: &Present, absent: &BTreeSet<NodeName>, world: &World<'_>) -> Self {
        let topology = &**world.topology();
        let mut catalog = Self::default();
        for (id, switch) in &topology.switches {
            catalog.add(Element::Switch(id.0.clone()), &switch.label);
            if switch.basis == SwitchBasis::Lacp {
                catalog.add(Element::LacpSystem(id.0.clone()), &switch.label);
            }
        }
        for name in present.names.iter().filter(|name| !absent.contains(*name)) {
            catalog.add(Element::Node(name.clone()), "");
        }
        for (node, iface) in topology.ports.keys() {
            catalog.add(Element::Iface(node.clone(), iface.clone()), "");
        }
        if present.config.qdevice.is_some() {
            catalog.add(Element::Qdevice, "");
        }
        for link in &present.links {
            catalog.add(Element::Network(link.link), "");
        }
        catalog.add_path_parts(topology, |purpose| {
            !matches!(purpose, Purpose::Guests { vlan: Some(_), .. })
        });

        for (one, other) in switch_links(topology).into_iter().take(MAX_SWITCH_LINKS) {
            let label = format!(
                "{} and {}",
                label_of(topology, one),
                label_of(topology, other)
            );
            catalog.add(Element::SwitchLink(one.0.clone(), other.0.clone()), &label);
        }
        catalog.add_storages(world, StorageConfig::is_one_server);
        catalog.ranked = catalog.items.len();

        catalog.add_storages(world, |_| true);
        for (place, name) in present.names.iter().enumerate() {
            catalog.add(Element::Node(name.clone()), "").place = Some(place);
        }
        catalog.add_path_parts(topology, |_| true);
        catalog.add_interfaces(world);
        catalog
    }

    /// Adds the nodes' own interfaces and their VLANs, whether a path uses them or not.
    fn add_interfaces(&mut self, world: &World<'_>) {
        for node in &world.nodes {
            let links = node.known_links().iter();
            for link in links.filter(|link| !is_guest_interface(link.name.as_str())) {
                self.add(Element::Iface(node.name().clone(), link.name.clone()), "");
                if let Some(vlan) = link.vlan {
                    self.add(Element::SiteVlan(vlan), "");
                }
            }
        }
    }

    /// Returns the item for this part, and adds it first if it is new.
    fn add(&mut self, part: Element, label: &str) -> &mut Item {
        let id = *self.index.entry(part.clone()).or_insert(self.items.len());
        if id == self.items.len() {
            let label = label.to_owned();
            self.items.push(Item {
                part,
                label,
                place: None,
            });
        }
        #[expect(
            clippy::indexing_slicing,
            reason = "either listed before or just pushed"
        )]
        &mut self.items[id]
    }

    /// Adds the nodes' storages that `counts` accepts.
    fn add_storages(&mut self, world: &World<'_>, counts: fn(&StorageConfig) -> bool) {
        for node in &world.nodes {
            for storage in node.known_storages().iter().take(MAX_STORAGES) {
                if storage.is_for(node.name()) && counts(storage) {
                    self.add(Element::Storage(storage.id.clone()), "");
                }
            }
        }
    }

    /// Adds the interfaces, VLANs and unknown switches on the paths of the needs that `counts`
    /// accepts.
    fn add_path_parts(&mut self, topology: &Topology, counts: impl Fn(&Purpose) -> bool) {
        for (name, node) in topology.graph.current() {
            let needs = node.needs.iter().filter(|need| counts(&need.purpose));
            for stack in needs.flat_map(|need| &need.paths).map(|path| &path.stack) {
                for iface in &stack.through {
                    self.add(Element::Iface(name.clone(), iface.clone()), "");
                }
                for vlan in &stack.vlans {
                    self.add(Element::SiteVlan(*vlan), "");
                }
                let mut ports = stack.ports.iter();
                if ports.any(|port| *topology.switch_of(name, &port.name) == SwitchOf::Unknown) {
                    self.add(Element::UnknownSwitches, "");
                }
            }
        }
    }

    /// Finds a part by its name, or a switch by its label. Any two switches can have a link.
    pub(crate) fn find(&mut self, part: &Element) -> Option<ItemId> {
        if let Some(id) = self.index.get(part) {
            return Some(*id);
        }

        match part {
            Element::Switch(asked) => Some(self.find_switch(asked)?.0),
            Element::SwitchLink(first, second) => {
                let (_, first, first_label) = self.find_switch(first)?;
                let (_, second, second_label) = self.find_switch(second)?;
                if first == second {
                    return None;
                }

                let link = Element::SwitchLink(first.to_owned(), second.to_owned());
                let label = format!("{first_label} and {second_label}");
                self.add(link.clone(), &label);
                self.index.get(&link).copied()
            }
            _ => None,
        }
    }

    /// Returns the items of these failures, each with the way in which it fails.
    pub(crate) fn items_of(&self, failed: &[Known]) -> impl Iterator<Item = (&Item, FailureMode)> {
        let failed = failed.iter();
        failed.filter_map(|&(id, mode)| Some((self.items.get(id)?, mode)))
    }

    /// Finds a switch by its id or its label. Returns its item, its id and its label.
    fn find_switch(&self, asked: &str) -> Option<(ItemId, &str, &str)> {
        for (index, item) in self.items.iter().enumerate() {
            if let Element::Switch(id) = &item.part
                && (id == asked || item.label == asked)
            {
                return Some((index, id.as_str(), item.label.as_str()));
            }
        }
        None
    }

    /// Translates failed items into the nodes, ports, VLANs and servers that fail in the graph.
    pub(crate) fn failures(&self, topology: &Topology, failed: &[Known]) -> Failures {
        let mut failures = Failures::default();
        let mut switches = Vec::new();
        for (Item { part, .. }, mode) in self.items_of(failed) {
            let mode = match mode {
                FailureMode::Down => PortFailure::NoCarrier,
                FailureMode::Mute => PortFailure::NoTraffic,
            };
            match part {
                Element::Node(node) => drop(failures.nodes.insert(node.clone())),
                Element::Iface(node, iface) => failures.fail(node, iface, mode),
                Element::Switch(_) | Element::LacpSystem(_) | Element::UnknownSwitches => {
                    switches.push((part, mode))
                }
                Element::SwitchLink(one, other) => {
                    failures
                        .splits
                        .push([one, other].map(|id| ports_of(topology, id)));
                }
                Element::SiteVlan(vlan) => drop(failures.vlans.insert(*vlan)),
                Element::Network(link) => drop(failures.networks.insert(*link)),
                // The QDevice and the storages are beyond the ends of all paths.
                _ => {}
            }
        }

        failures.is_outside =
            !(switches.is_empty() && failures.vlans.is_empty() && failures.splits.is_empty());
        if !switches.is_empty() {
            fail_switches(topology, &switches, &mut failures);
        }
        failures
    }
}

/// Adds the ports and servers that fail with these switches, or might.
fn fail_switches(
    topology: &Topology,
    switches: &[(&Element, PortFailure)],
    failures: &mut Failures,
) {
    for ((node, port), switch) in &topology.ports {
        if let Some(failure) = port_failure(switch, switches) {
            failures.fail(node, port, failure);
        }
    }

    let mut ids = BTreeSet::from_iter(topology.switches.keys());
    ids.retain(|id| failure_of(&Element::Switch(id.0.clone()), switches).is_some());
    topology.fail_servers(&ids, failures);
}

fn label_of<'a>(topology: &'a Topology, id: &SwitchId) -> &'a str {
    topology
        .switches
        .get(id)
        .map_or("", |switch| switch.label.as_str())
}

fn ports_of(topology: &Topology, id: &str) -> BTreeSet<PortId> {
    let switch = topology.switches.get(&SwitchId(id.to_owned()));
    switch
        .map(|switch| switch.ports.clone())
        .unwrap_or_default()
}

/// Returns how a port that is plugged into `switch` is affected by the `failed` switches.
fn port_failure(switch: &SwitchOf, failed: &[(&Element, PortFailure)]) -> Option<PortFailure> {
    match switch {
        SwitchOf::None => None,
        SwitchOf::Known(id) => failure_of(&Element::Switch(id.0.clone()), failed),
        SwitchOf::System(id) => failure_of(&Element::LacpSystem(id.0.clone()), failed)
            .or_else(|| unknown_switch_failure(failed)),
        SwitchOf::OneOf(ids) => failure_of_one_of(ids, failed),
        SwitchOf::Unknown => unknown_switch_failure(failed),
    }
}

/// Returns how a port is affected that is plugged into one of these switches. It fails for certain
/// only if there are several, and all of them fail.
fn failure_of_one_of(ids: &[SwitchId], failed: &[(&Element, PortFailure)]) -> Option<PortFailure> {
    let switches = ids.iter().map(|id| Element::Switch(id.0.clone()));
    let failures = Vec::from_iter(switches.filter_map(|switch| failure_of(&switch, failed)));
    let mildest = *failures.iter().min()?;
    match failures.len() > 1 && failures.len() == ids.len() {
        true => Some(mildest),
        false => Some(PortFailure::Possible),
    }
}

/// Returns how a port with an unknown switch is affected: it may be plugged into any that fails.
fn unknown_switch_failure(failed: &[(&Element, PortFailure)]) -> Option<PortFailure> {
    let has_switch = failed
        .iter()
        .any(|(part, _)| matches!(part, Element::Switch(_)));
    let possible = has_switch.then_some(PortFailure::Possible);
    failure_of(&Element::UnknownSwitches, failed).or(possible)
}

/// Returns the worst way in which a part fails.
fn failure_of(part: &Element, failed: &[(&Element, PortFailure)]) -> Option<PortFailure> {
    let hits = failed.iter().filter(|(other, _)| *other == part);
    hits.map(|(_, mode)| *mode).max()
}

/// Returns the pairs of switches that carry the same network, and so must be linked. The halves of
/// an MLAG pair are left out: what they do without their link depends on the vendor.
fn switch_links(topology: &Topology) -> BTreeSet<(&SwitchId, &SwitchId)> {
    let mut by_purpose: BTreeMap<&Purpose, BTreeSet<&SwitchId>> = BTreeMap::new();
    let mut mlag_pairs: BTreeSet<BTreeSet<&SwitchId>> = BTreeSet::new();
    for (name, node) in topology.graph.current() {
        for need in &node.needs {
            let Some(stack) = need.only_stack() else {
                continue;
            };

            let mut switches = BTreeSet::new();
            for port in &stack.ports {
                if let SwitchOf::Known(id) = topology.switch_of(name, &port.name) {
                    switches.insert(id);
                }
            }
            by_purpose
                .entry(&need.purpose)
                .or_default()
                .extend(switches.iter().copied());
            if stack.speaks_lacp() {
                mlag_pairs.insert(switches);
            }
        }
    }

    // Many networks have the same switches.
    let mut groups = BTreeSet::from_iter(by_purpose.into_values());
    groups.retain(|switches| switches.len() <= MAX_SWITCH_LINKS);

    let mut links = BTreeSet::new();
    for switches in &groups {
        for (index, first) in switches.iter().enumerate() {
            for second in switches.iter().skip(index + 1) {
                links.insert((*first, *second));
            }
        }
    }
    links.retain(|(first, second)| {
        !mlag_pairs
            .iter()
            .any(|pair| pair.contains(first) && pair.contains(second))
    });
    links
}
