//! The words for missing VLANs.

use facts::name::NodeName;

use crate::fault::NETWORK_FILE;
use crate::fault::{BridgeKind, MissingVlans, VlanEvidence};
use crate::topology::Defect;
use crate::words::{Step, VlanSet, Words, by_number};
use crate::world::World;

pub(super) fn describe(world: &World<'_>, node: &NodeName, missing: &MissingVlans) -> Words {
    let port = &missing.interface;
    let vlans = VlanSet::from_iter(missing.lacked.iter().map(|(_, vlan)| *vlan));
    let vlans_are = format!("{vlans} {}", by_number(vlans.len(), "is", "are"));

    match &missing.evidence {
        VlanEvidence::NotOnBridge { bridge, kind } => {
            let defect = missing
                .lacked
                .first()
                .map(|(interface, vlan)| Defect::VlanNotCarried {
                    interface: interface.clone(),
                    vlan: *vlan,
                });
            let what = match kind {
                BridgeKind::VlanAware | BridgeKind::VlanAwareSelf => {
                    format!("`bridge-vids` of {bridge}")
                }
                BridgeKind::Traditional => format!("`bridge-vlan-aware` of {bridge}"),
                BridgeKind::OpenVswitch => format!("the `trunks` of {port}"),
            };
            Words::new(format!("{vlans_are} missing on {bridge} of {node}"))
                .seen(format!("{port}: no {vlans}"))
                .step(Step::reload_or_look(world, node, defect.as_ref(), what))
        }
        VlanEvidence::Taken { bridge, by } => Words::new(format!(
            "{vlans_are} missing on {bridge} of {node}, because of {by}"
        ))
        .seen(format!("{port}: no {vlans}"))
        .look(format!(
            "In {NETWORK_FILE} on {node}, replace {by} with a VLAN interface on {bridge}."
        )),
        VlanEvidence::NotAnnounced {
            announced,
            nodes,
            switch,
            switch_port,
        } => {
            let switch = switch.as_deref().unwrap_or("the switch");
            let place = match switch_port {
                Some(switch_port) => format!("{switch} port {switch_port}"),
                None => switch.to_owned(),
            };
            Words::new(format!(
                "{vlans_are} probably missing on {place} ({node} {port})"
            ))
            .seen(format!(
                "{port}: LLDP announces {vlans} to {announced} of {nodes} nodes, but not here"
            ))
            .look("Compare the VLANs of that switch port with those of another node.")
        }
    }
}
