//! Compares the declared switches with the LLDP neighbours on the same ports, and their servers with
//! those that the cluster uses.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::Cluster;
use crate::topology::{self, PortId, Site, SwitchOf, Topology};
use crate::world::World;
use crate::world::unknown_name::UnknownName;
use facts::name::NodeName;
use facts::report::Facts as _;

/// A switch declaration that conflicts with LLDP or with another declaration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contradiction {
    /// The switch's name in the configuration.
    pub switch: String,
    /// A complete sentence that describes the conflict, without advice.
    pub sentence: String,
    /// The nodes whose LLDP neighbours show it.
    pub seen_by: BTreeSet<NodeName>,
}

type Ports<'a> = BTreeMap<String, BTreeSet<&'a PortId>>;

/// Returns all conflicts between the declared switches and LLDP, or among the declarations.
pub fn contradictions(world: &World<'_>) -> Vec<Contradiction> {
    let site = world.site;
    if site.switches.is_empty() {
        return Vec::new();
    }

    let neighbours = chassis_of_ports(world);
    let mut found = Vec::new();
    let mut of_chassis: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for declared in &site.switches {
        let mut ports = Ports::new();
        for (port, chassis) in &neighbours {
            let first = site.switch_of(&port.0, &port.1);
            if first.is_some_and(|first| first.name == declared.name) {
                ports.entry(chassis.clone()).or_default().insert(port);
                of_chassis
                    .entry(chassis)
                    .or_default()
                    .insert(&declared.name);
            }
        }
        if ports.len() > 1 {
            found.push(several_chassis_conflict(&declared.name, &ports));
        }
    }

    for (chassis, names) in of_chassis.iter().filter(|(_, names)| names.len() > 1) {
        found.extend(shared_chassis_conflict(chassis, names, &neighbours, site));
    }
    found.extend(ports_declared_twice(world));
    found.extend(unknown_names(world));
    found
}

/// Reports an unknown storage of a known switch, and an unknown switch of a known server. Anything
/// else that is unknown can belong to another cluster of the same collector.
fn unknown_names(world: &World<'_>) -> Vec<Contradiction> {
    let mut found = Vec::new();
    if world
        .site
        .switches
        .iter()
        .all(|switch| switch.servers.is_empty())
    {
        return found;
    }

    let topology = world.topology();
    let storages = storage_ids(world.cluster);
    for declared in &world.site.switches {
        let mut errors = Vec::new();
        if topology.switch_called(&declared.name).is_some() {
            for name in &declared.servers {
                if !storages.is_empty()
                    && name.parse::<IpAddr>().is_err()
                    && !storages.contains(name.as_str())
                {
                    errors.push(UnknownName::new("storage", name, &storages));
                }
            }
        } else if declared.ports.is_empty()
            && declared
                .servers
                .iter()
                .any(|name| topology.has_server(name))
            && knows_all_switches(topology)
        {
            let labels = topology.switches.values().map(|switch| &switch.label);
            errors.push(UnknownName::new("switch", &declared.name, labels));
        }

        found.extend(errors.iter().map(|error| Contradiction {
            switch: declared.name.clone(),
            sentence: error.to_string(),
            seen_by: BTreeSet::new(),
        }));
    }
    found
}

fn storage_ids(cluster: &Cluster) -> BTreeSet<&str> {
    let nodes = cluster.nodes.values();
    let storages = nodes.flat_map(|node| node.seen.known_storages());
    storages.map(|storage| storage.id.as_str()).collect()
}

/// Whether no switch can be hidden behind a silent node, or behind a port in use that lacks LLDP.
fn knows_all_switches(topology: &Topology) -> bool {
    for (name, node) in &topology.graph.nodes {
        if !node.is_current {
            return false;
        }
        for port in node.ports.keys() {
            let switch = topology.switch_of(name, port);
            let is_known = matches!(switch, SwitchOf::Known(_) | SwitchOf::None);
            if !is_known && node.needs_on(port).next().is_some() {
                return false;
            }
        }
    }
    true
}

fn chassis_of_ports(world: &World<'_>) -> BTreeMap<PortId, String> {
    let mut chassis_by_port = BTreeMap::new();
    for fresh in &world.nodes {
        let neighbours = fresh.lldp().into_iter().flatten();
        for iface in neighbours.filter_map(|neighbour| neighbour.interface.as_ref()) {
            if let Some((chassis, _)) = topology::chassis(fresh, iface) {
                chassis_by_port.insert((fresh.name().clone(), iface.clone()), chassis);
            }
        }
    }
    chassis_by_port
}

/// Reports a declared switch whose ports lead to several chassis according to LLDP. The smallest
/// group of ports is most likely the miscabled one.
fn several_chassis_conflict(name: &str, ports: &Ports<'_>) -> Contradiction {
    let mut groups: Vec<(&String, &BTreeSet<&PortId>)> = ports.iter().collect();
    groups.sort_by_key(|(chassis, ports)| (std::cmp::Reverse(ports.len()), *chassis));

    let (mut words, mut seen_by) = (Vec::new(), BTreeSet::new());
    for (chassis, group) in groups {
        seen_by.extend(group.iter().map(|(node, _)| node.clone()));
        let first = group.first().map(|(node, iface)| format!("{node}/{iface}"));
        let first = first.unwrap_or_default();
        words.push(format!("{chassis} at {first}{}", and_more(group.len())));
    }

    Contradiction {
        switch: name.to_owned(),
        sentence: format!(
            "LLDP shows {} chassis behind switch {name}: {}",
            ports.len(),
            words.join(", ")
        ),
        seen_by,
    }
}

/// Returns ` and 2 more` to follow the first of three ports, and nothing for a single port.
fn and_more(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        _ => format!(" and {} more", count - 1),
    }
}

/// Reports several declared switches that share one chassis, under the name of the first. A switch
/// that also has another chassis is left to [`several_chassis_conflict`].
fn shared_chassis_conflict(
    chassis: &str,
    names: &BTreeSet<&str>,
    neighbours: &BTreeMap<PortId, String>,
    site: &Site,
) -> Option<Contradiction> {
    let mut sharing: Vec<&str> = names.iter().copied().collect();
    for (port, other) in neighbours {
        if other != chassis
            && let Some(switch) = site.switch_of(&port.0, &port.1)
        {
            sharing.retain(|name| *name != switch.name.as_str());
        }
    }
    let [first, .., _] = sharing.as_slice() else {
        return None;
    };

    let mut seen_by = BTreeSet::new();
    for (port, other) in neighbours {
        if other == chassis
            && let Some(switch) = site.switch_of(&port.0, &port.1)
            && sharing.contains(&switch.name.as_str())
        {
            seen_by.insert(port.0.clone());
        }
    }

    Some(Contradiction {
        switch: (*first).to_owned(),
        sentence: format!(
            "the switches {} are declared as different ones, but LLDP shows the same chassis {chassis} behind them",
            sharing.join(", ")
        ),
        seen_by,
    })
}

/// Reports ports that match the patterns of two switches.
fn ports_declared_twice(world: &World<'_>) -> Vec<Contradiction> {
    let mut found: BTreeMap<(&str, &str), Vec<PortId>> = BTreeMap::new();
    for fresh in &world.nodes {
        for link in fresh.known_links() {
            let mut names = world.site.switches_of(fresh.name(), &link.name);
            if let (Some(first), Some(other)) = (names.next(), names.next()) {
                let port = (fresh.name().clone(), link.name.clone());
                found
                    .entry((&first.name, &other.name))
                    .or_default()
                    .push(port);
            }
        }
    }

    let contradictions = found.into_iter().filter_map(|((first, other), ports)| {
        let (node, iface) = ports.first()?.clone();
        let more = and_more(ports.len());
        Some(Contradiction {
            switch: first.to_owned(),
            sentence: format!(
                "{node}/{iface}{more} is declared for switch {first} and for switch {other}; the first one is used"
            ),
            seen_by: BTreeSet::new(),
        })
    });
    contradictions.collect()
}
