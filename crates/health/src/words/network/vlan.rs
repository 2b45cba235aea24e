//! The words for missing VLANs.

use facts::name::{IfaceName, NodeName};
use facts::shell;

use crate::fault::{BridgeKind, MissingVlans, VlanEvidence};
use crate::words::{VlanSet, Words};

pub(super) fn describe(node: &NodeName, missing: &MissingVlans) -> Words {
    let port = &missing.interface;
    let vlans = VlanSet::from_iter(missing.lacked.iter().map(|(_, vlan)| *vlan));
    let vlans_are = match vlans.len() {
        1 => format!("{vlans} is"),
        _ => format!("{vlans} are"),
    };

    match &missing.evidence {
        VlanEvidence::NotOnBridge { bridge, kind } => {
            Words::new(format!("{vlans_are} missing on {bridge} of {node}"), "")
                .seen(format!("{port}: no {vlans}"))
                .fix(bridge_fix(node, bridge, port, *kind, &vlans))
        }
        VlanEvidence::Taken { bridge, by } => Words::new(
            format!("{vlans_are} missing on {bridge} of {node}"),
            format!("{by} takes its frames"),
        )
        .seen(format!("{port}: no {vlans}"))
        .fix(format!(
            "On {node}, replace {by} with a VLAN interface on {bridge}."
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
            Words::new(
                format!("{vlans_are} probably missing on {place} ({node} {port})"),
                format!("LLDP announces that to {announced} of {nodes} nodes, but not there"),
            )
            .seen(format!("{port}: {vlans} not announced"))
            .fix(format!(
                "Compare the VLANs of {place} with those of another node's port. `{}` on {node} shows what is \
                 announced.",
                shell!("lldpcli show neighbors ports {} details", port)
            ))
        }
    }
}

fn bridge_fix(
    name: &NodeName,
    bridge: &IfaceName,
    uplink: &IfaceName,
    kind: BridgeKind,
    vlans: &VlanSet,
) -> String {
    match kind {
        BridgeKind::VlanAware => format!(
            "Add {vlans} to `bridge-vids` of {bridge} in /etc/network/interfaces on {name}, then run \
             `ifreload -a`. `{}` shows the running VLANs.",
            shell!("bridge vlan show dev {}", uplink)
        ),
        BridgeKind::VlanAwareSelf => format!(
            "{bridge} itself is no member of {vlans}, as `{}` on {name} shows. `ifreload -a` adds it for \
             each configured VLAN interface.",
            shell!("bridge vlan show dev {}", bridge)
        ),
        BridgeKind::Traditional => format!(
            "{bridge} is not VLAN-aware, so it needs an uplink whose name has room for the tag in 15 \
             characters. Or set `bridge-vlan-aware yes` in /etc/network/interfaces on {name}."
        ),
        BridgeKind::OpenVswitch => format!(
            "Add {vlans} to `trunks` in the `ovs_options` of {uplink} in /etc/network/interfaces on {name}, \
             then run `ifreload -a`. `{}` shows the running VLANs.",
            shell!("ovs-vsctl list port {}", uplink)
        ),
    }
}
