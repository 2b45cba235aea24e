//! Identifies the switch behind a port: by declaration, else by LLDP, else by its LACP system.
//!
//! The two switches of an MLAG pair answer LACP as one system. LLDP can tell them apart by their
//! chassis. A port with only a known LACP system can be in either of them.

use std::collections::{BTreeMap, BTreeSet};

use super::{FarEnd, PortId, Site, Topology};
use crate::cluster::{Cluster, FreshNode, Now};
use facts::name::IfaceName;
use facts::network::lldp::chassis_on;
use facts::network::signal::bond_of;
use facts::report::Facts as _;

/// The identity of a switch: its declared name, LLDP chassis id or LACP system id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SwitchId(pub String);

/// How a switch was identified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchBasis {
    /// By a declaration, or by LLDP.
    Named,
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

impl SwitchNames {
    /// Returns the switch, unless only its LACP system is known.
    fn certain_id(&self) -> Option<SwitchId> {
        let chassis = self.chassis.as_ref().map(|(id, _)| id);
        self.declared.as_ref().or(chassis).cloned().map(SwitchId)
    }
}

/// Identifies the switch behind each port of the reporting nodes, and stores it in `topology`.
pub(super) fn find(topology: &mut Topology, cluster: &Cluster, now: Now, site: &Site) {
    let mut neighbours: BTreeMap<PortId, SwitchNames> = BTreeMap::new();
    for fresh in cluster.fresh(now) {
        let name = fresh.name();
        for (iface, port) in &topology.graph.node(name).ports {
            let id = (name.clone(), iface.clone());
            let declared = site
                .switch_of(name, iface)
                .map(|switch| switch.name.clone());
            if declared.is_none() && matches!(port.far_end, FarEnd::Node(_)) {
                topology.ports.insert(id, SwitchOf::None);
                continue;
            }

            let member = fresh.bonds().and_then(|bonds| bond_of(bonds, iface));
            let is_mute = member.is_some_and(|(bond, member)| {
                member.is_up()
                    && member.lacks_partner()
                    && bond.partner_mac.as_ref().is_some_and(|mac| !mac.is_zero())
            });

            let chassis = match port.far_end {
                FarEnd::Switch(_) => chassis(&fresh, iface),
                // A port that drops frames loses LLDP too, but it is still plugged into the same switch.
                FarEnd::Unknown if is_mute || topology.graph.tested.is_dropping(&id) => {
                    last_chassis(&fresh, iface)
                }
                _ => None,
            };
            let names = SwitchNames {
                declared,
                chassis,
                system: lacp_system_id(&fresh, iface),
            };
            neighbours.insert(id, names);
        }
    }

    add_switches(topology, &neighbours);
}

/// Assigns each port to its switch, or to its LACP system if only that is known, and lists the
/// switches in `topology`.
fn add_switches(topology: &mut Topology, neighbours: &BTreeMap<PortId, SwitchNames>) {
    let chassis = neighbours.values().flat_map(|names| &names.chassis);
    let labels = chassis_labels(chassis.map(|(id, name)| (id, name)));
    let mut of_system: BTreeMap<&str, BTreeSet<SwitchId>> = BTreeMap::new();
    for names in neighbours.values() {
        if let (Some(system), Some(id)) = (&names.system, names.certain_id()) {
            of_system.entry(system).or_default().insert(id);
        }
    }

    for (port, names) in neighbours {
        let switch = match (names.certain_id(), &names.system) {
            (Some(id), _) => SwitchOf::Known(id),
            (None, Some(system)) => match of_system.get(system.as_str()) {
                Some(switches) => SwitchOf::OneOf(switches.iter().cloned().collect()),
                None => SwitchOf::System(SwitchId(system.clone())),
            },
            (None, None) => SwitchOf::Unknown,
        };

        if let SwitchOf::Known(id) | SwitchOf::System(id) = &switch {
            let entry = topology
                .switches
                .entry(id.clone())
                .or_insert_with(|| Switch {
                    label: labels.get(&id.0).copied().unwrap_or(&id.0).clone(),
                    basis: names
                        .certain_id()
                        .map_or(SwitchBasis::Lacp, |_| SwitchBasis::Named),
                    ports: BTreeSet::new(),
                });
            entry.ports.insert(port.clone());
        }
        topology.ports.insert(port.clone(), switch);
    }
}

/// Maps the id of each chassis to its LLDP name, unless another chassis has the same name.
pub(crate) fn chassis_labels<'a>(
    all: impl Iterator<Item = (&'a String, &'a Option<String>)>,
) -> BTreeMap<&'a String, &'a String> {
    let mut ids_by_name: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for (id, name) in all {
        if let Some(name) = name {
            ids_by_name.entry(name).or_default().insert(id);
        }
    }

    let mut labels = BTreeMap::new();
    for (name, ids) in ids_by_name {
        if let [id] = Vec::from_iter(ids)[..] {
            labels.insert(id, name);
        }
    }
    labels
}

/// Returns the port's LLDP chassis, or the last one seen if the port has lost its carrier.
pub(crate) fn chassis(
    fresh: &FreshNode<'_>,
    iface: &IfaceName,
) -> Option<(String, Option<String>)> {
    let neighbours = fresh.lldp().map_or(&[][..], Vec::as_slice);
    if let Some(chassis) = chassis_on(neighbours, iface) {
        return Some(chassis);
    }

    let has_lost_carrier = fresh.port_past(iface).lost_carrier_ms.is_some();
    last_chassis(fresh, iface).filter(|_| has_lost_carrier)
}

fn last_chassis(fresh: &FreshNode<'_>, iface: &IfaceName) -> Option<(String, Option<String>)> {
    let chassis = fresh.port_past(iface).chassis.clone()?;
    Some((chassis.id, chassis.name))
}

/// Returns the port's LACP partner, or the last one seen.
fn lacp_system_id(fresh: &FreshNode<'_>, iface: &IfaceName) -> Option<String> {
    let (_, port) = bond_of(fresh.bonds()?, iface)?;

    if let Some(partner) = &port.partner_mac
        && !partner.is_zero()
    {
        return Some(partner.to_string());
    }

    let past = fresh.port_past(iface);
    past.lacp_partner.as_ref().map(ToString::to_string)
}
