//! A port, with the details that the graph does not need.

use super::Survey;
use crate::convert::state::state_to_proto;
use facts::name::IfaceName;
use facts::network::link::Statistics;
use facts::report::Facts as _;
use health::element::Element;
use health::topology::{FarEnd, Reporter, SwitchId, SwitchOf, Topology};
use health::world::port::Signal;
use judge::scene::Scene;
use proto::v1;

/// Describes a network card, and the other end of its cable.
pub(in crate::convert) fn port_message(
    survey: &Survey<'_>,
    node: &Reporter<'_>,
    name: &IfaceName,
) -> v1::NetworkPort {
    let (health, topology) = (&survey.health, &survey.topology);
    let link = node.link(name);
    let traced = topology.graph.nodes.get(node.name());
    let far_end = traced.and_then(|traced| Some(&traced.ports.get(name)?.far_end));

    // The topology has the switches of reporting nodes only.
    let switch = match (topology.switch_of(node.name(), name), far_end) {
        (SwitchOf::Known(id) | SwitchOf::System(id), _) => Some(id.clone()),
        (SwitchOf::Unknown, Some(FarEnd::Switch(chassis))) => Some(SwitchId(chassis.clone())),
        _ => None,
    };

    let switch_port = match far_end {
        Some(FarEnd::Switch(_)) => {
            let id = (node.name().clone(), name.clone());
            health.world.cabled_port(&id).switch_port
        }
        _ => None,
    };

    // Some drivers keep reporting the last speed.
    let connected = link.filter(|link| !Signal::of(link).is_down());

    v1::NetworkPort {
        name: name.to_string(),
        state: state_to_proto(health.state(&Element::Iface(node.name().clone(), name.clone()))),
        is_standby: false,
        speed_mbps: connected.and_then(|link| link.speed_mbps),
        mtu_bytes: link.and_then(|link| link.mtu_bytes),
        switch_port,
        peer: far_end
            .and_then(FarEnd::node)
            .filter(|_| switch.is_none())
            .map(ToString::to_string),
        switch: switch.map(|id| switch_label(topology, id)),
        errors: link
            .and_then(|link| link.statistics.as_ref())
            .map(nonzero_error_counters)
            .unwrap_or_default(),
    }
}

/// Adds the frames that a full card dropped to the error counters of each port in use.
pub fn add_missed_frames(response: &mut v1::GetNetworkResponse, scene: &Scene<'_>) {
    for node in scene.nodes() {
        let traffic = node.host().into_iter().flat_map(|host| &host.traffic);
        for counters in traffic.filter(|counters| counters.rx_missed > 0) {
            let networks = response.networks.iter_mut();
            let attachments = networks.flat_map(|network| &mut network.attachments);
            let own = attachments.filter(|attachment| attachment.node == node.name().as_str());
            for port in own.flat_map(|attachment| &mut attachment.ports) {
                if port.name == counters.name.as_str() {
                    port.errors.push(v1::ErrorCounter {
                        name: "rx_missed".to_owned(),
                        count: counters.rx_missed,
                    });
                }
            }
        }
    }
}

fn nonzero_error_counters(statistics: &Statistics) -> Vec<v1::ErrorCounter> {
    let counters = [
        ("rx_errors", statistics.rx_errors),
        ("rx_crc_errors", statistics.rx_crc_errors),
        ("tx_errors", statistics.tx_errors),
    ];

    let mut errors = Vec::new();
    for (name, count) in counters {
        if let Some(count @ 1..) = count {
            let name = name.to_owned();
            errors.push(v1::ErrorCounter { name, count });
        }
    }
    errors
}

fn switch_label(topology: &Topology, id: SwitchId) -> String {
    match topology.switches.get(&id) {
        Some(switch) => switch.label.clone(),
        None => id.0,
    }
}
