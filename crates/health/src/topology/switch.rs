//! Identifies the switch behind a port: by declaration, else by LLDP, else by its LACP system.
//!
//! The two switches of an MLAG pair answer LACP as one system. LLDP can tell them apart by their
//! chassis. A port with only a known LACP system can be in either of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{FarEnd, PortId, Site, Topology};
use crate::cluster::{Cluster, FreshNode, Now};
use facts::lldp::chassis_on;
use facts::name::IfaceName;
use facts::report::Facts as _;

/// The identity of a switch: its declared name, LLDP chassis id or LACP system id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SwitchId(pub String);

impl fmt::Display for SwitchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How a switch was identified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchBasis {
    Declared,
    Lldp,
    /// An LACP system, which can be one switch or an MLAG pair.
    Lacp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Switch {
    /// The display name: the declared name, the LLDP name, or the id.
    pub label: String,
    pub basis: SwitchBasis,
    /// The node ports that are certainly plugged into this switch, or into its LACP system.
    pub ports: BTreeSet<PortId>,
}

/// The known facts about the switch that a port is plugged into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchOf {
    Known(SwitchId),
    /// Only the port's LACP system is known. These switches belong to it, and there may be others.
    OneOf(Vec<SwitchId>),
    /// The cable leads to another node.
    None,
    /// Only the port's LACP system is known, and none of its switches.
    System(SwitchId),
    Unknown,
}

#[derive(Default)]
struct SwitchNames {
    declared: Option<String>,
    chassis: Option<(String, Option<String>)>,
    system: Option<String>,
}

pub(super) fn find(topology: &mut Topology, cluster: &Cluster, now: Now, site: &Site) {
    let mut neighbours: BTreeMap<PortId, SwitchNames> = BTreeMap::new();
    for fresh in cluster.fresh(now) {
        let name = fresh.name();
        let node = topology.graph.nodes.get(name);
        for (iface, port) in node.into_iter().flat_map(|node| &node.ports) {
            let id = (name.clone(), iface.clone());
            let declared = site.switch_of(name, iface).map(|it| it.name.clone());
            if declared.is_none() && matches!(port.far_end, FarEnd::Node(_)) {
                topology.ports.insert(id, SwitchOf::None);
                continue;
            }
            let is_switch = matches!(port.far_end, FarEnd::Switch(_));
            // A port that drops frames loses LLDP too, but it is still plugged into the same switch.
            let is_silenced =
                port.far_end == FarEnd::Unknown && topology.graph.tested.is_dropping(&id);
            let past = fresh.node.past.ports.get(iface).filter(|_| is_silenced);
            let last = past.and_then(|it| it.chassis.clone());
            let last = last.map(|it| (it.id, it.name));
            let names = SwitchNames {
                declared,
                chassis: chassis(&fresh, iface).filter(|_| is_switch).or(last),
                system: system(&fresh, iface),
            };
            neighbours.insert(id, names);
        }
    }
    let labels = labels(&neighbours);
    let mut of_system: BTreeMap<&str, BTreeSet<SwitchId>> = BTreeMap::new();
    for port in neighbours.values() {
        if let (Some(system), Some(id)) = (&port.system, certain(port)) {
            of_system.entry(system).or_default().insert(id);
        }
    }
    for (id, port) in &neighbours {
        let switch = match (certain(port), &port.system) {
            (Some(switch), _) => SwitchOf::Known(switch),
            (None, Some(system)) => match of_system.get(system.as_str()) {
                Some(switches) => SwitchOf::OneOf(switches.iter().cloned().collect()),
                None => SwitchOf::System(SwitchId(system.clone())),
            },
            (None, None) => SwitchOf::Unknown,
        };
        if let SwitchOf::Known(switch) | SwitchOf::System(switch) = &switch {
            let basis = match (&port.declared, &port.chassis) {
                (Some(_), _) => SwitchBasis::Declared,
                (None, Some(_)) => SwitchBasis::Lldp,
                (None, None) => SwitchBasis::Lacp,
            };
            let label = labels.get(&switch.0).unwrap_or(&switch.0);
            let entry = topology
                .switches
                .entry(switch.clone())
                .or_insert_with(|| Switch {
                    label: label.clone(),
                    basis,
                    ports: BTreeSet::new(),
                });
            entry.ports.insert(id.clone());
        }
        topology.ports.insert(id.clone(), switch);
    }
}

fn certain(port: &SwitchNames) -> Option<SwitchId> {
    let chassis = port.chassis.as_ref().map(|(id, _)| id);
    port.declared.as_ref().or(chassis).cloned().map(SwitchId)
}

/// Maps each chassis to its LLDP name, unless another chassis has the same name.
fn labels(neighbours: &BTreeMap<PortId, SwitchNames>) -> BTreeMap<String, String> {
    let chassis = || neighbours.values().filter_map(|port| port.chassis.as_ref());
    let mut named: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (id, name) in chassis() {
        if let Some(name) = name {
            named.entry(name).or_default().insert(id);
        }
    }
    let alone = |(id, name): &(String, Option<String>)| {
        let name = name.clone()?;
        let is_alone = named.get(name.as_str()).is_some_and(|ids| ids.len() == 1);
        is_alone.then(|| (id.clone(), name))
    };
    chassis().filter_map(alone).collect()
}

/// Returns the port's LLDP chassis, or the last one seen if the port has lost its carrier.
pub(super) fn chassis(
    fresh: &FreshNode<'_>,
    iface: &IfaceName,
) -> Option<(String, Option<String>)> {
    let here = fresh.lldp().map_or(&[][..], Vec::as_slice);
    let past = || {
        let port = fresh.node.past.ports.get(iface)?;
        let is_dark = port.lost_carrier_ms.is_some();
        let chassis = port.chassis.clone().filter(|_| is_dark)?;
        Some((chassis.id, chassis.name))
    };
    chassis_on(here, iface).or_else(past)
}

/// Returns the port's LACP partner, or the last one seen.
fn system(fresh: &FreshNode<'_>, iface: &IfaceName) -> Option<String> {
    let mut slaves = fresh
        .bonds()
        .into_iter()
        .flatten()
        .flat_map(|bond| &bond.slaves);
    let port = slaves.find(|port| port.name == *iface)?;
    let now = port.partner_mac.clone().filter(|mac| !mac.is_zero());
    let past = fresh.node.past.ports.get(iface);
    let mac = now.or_else(|| past.and_then(|port| port.lacp_partner.clone()));
    mac.map(|mac| mac.to_string())
}
