//! Converts the model's views of the network to messages.

use super::{FromModel, IntoMessage, messages, saturating_u32};
use facts::name::NodeName;
use facts::network::active_tests::{Delivery, Echo};
use facts::report::Facts as _;
use judge::report::network::{
    Attachment, GuestVlan, MeasuredNetwork, Network, Overview, OverviewNode, Port, Route, Trace,
};
use judge::scene::Scene;
use proto::v1;

impl FromModel<&Overview> for v1::GetNetworkResponse {
    fn from_model(overview: &Overview) -> Self {
        Self {
            nodes: overview.nodes.iter().map(node_message).collect(),
            networks: overview.networks.iter().map(network_message).collect(),
            guest_vlans: overview
                .guest_vlans
                .iter()
                .map(guest_vlan_message)
                .collect(),
            guest_vlans_omitted: saturating_u32(overview.guest_vlans_omitted),
            measured: messages(&overview.measured),
        }
    }
}

impl FromModel<&MeasuredNetwork> for v1::MeasuredNetwork {
    fn from_model(network: &MeasuredNetwork) -> Self {
        let echoes = network.echoes.iter();
        Self {
            name: network.name(),
            subnet: network.subnet.map(|subnet| subnet.to_string()),
            purposes: messages(&network.purposes),
            paths: echoes
                .map(|(node, echo)| echo_path_message(node, echo))
                .collect(),
        }
    }
}

impl FromModel<&Trace> for v1::GetPathResponse {
    fn from_model(trace: &Trace) -> Self {
        Self {
            title: trace.title.clone(),
            paths: trace.routes.iter().map(path_message).collect(),
        }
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

fn echo_path_message(node: &NodeName, echo: &Echo) -> v1::EchoPath {
    let result = match echo.delivery {
        None => v1::EchoResult::Unspecified,
        Some(Delivery::Passed) => v1::EchoResult::Passed,
        Some(Delivery::Lossy) => v1::EchoResult::Lossy,
        Some(Delivery::SmallOnly) => v1::EchoResult::SmallOnly,
        Some(Delivery::Lost) => v1::EchoResult::Lost,
    };

    v1::EchoPath {
        node: node.to_string(),
        peer: echo.peer.as_ref().map(ToString::to_string),
        source: echo.source.to_string(),
        destination: echo.destination.to_string(),
        result: result.into(),
        is_filtered: echo.is_filtered,
        loss_permille: echo.loss_permille,
        latency_us: echo.latency_us,
        largest_bytes: echo.largest_bytes,
        full_bytes: echo.bytes,
    }
}

fn node_message(node: &OverviewNode) -> v1::NetworkNode {
    v1::NetworkNode {
        node: node.name.to_string(),
        is_current: node.is_current,
        last_read_unix_ms: node.last_read_unix_ms,
        unused_ports: node.unused_ports.iter().map(port_message).collect(),
    }
}

fn network_message(network: &Network) -> v1::Network {
    let attachments = network.attachments.iter();
    v1::Network {
        name: network.name(),
        purposes: messages(&network.purposes),
        state: state_to_proto(network.state),
        attachments: attachments
            .map(|(node, attached)| attachment_message(node, attached))
            .collect(),
    }
}

fn guest_vlan_message(vlan: &GuestVlan) -> v1::GuestVlan {
    let mut nodes = Vec::new();
    for (node, (attached, guests)) in &vlan.nodes {
        nodes.push(v1::GuestVlanNode {
            node: node.to_string(),
            state: state_to_proto(attached.state),
            guests: saturating_u32(*guests),
            problems: attached.problems.clone(),
        });
    }

    v1::GuestVlan {
        bridge: vlan.bridge.to_string(),
        tag: vlan.tag.map(u32::from),
        cable_vlan: vlan.cable_vlan().map(u32::from),
        state: state_to_proto(vlan.state),
        nodes,
    }
}

fn path_message(route: &Route) -> v1::NetworkPath {
    let mut ends = route
        .ends
        .iter()
        .map(|(node, attached)| attachment_message(node, attached));
    let source = ends.next();
    let destination = ends.next();

    let narrowest = route.narrowest.as_ref();
    v1::NetworkPath {
        name: route.name(),
        purposes: messages(&route.purposes),
        state: state_to_proto(route.state),
        source,
        via: messages(&route.via),
        destination,
        servers: route.servers.iter().map(ToString::to_string).collect(),
        mtu_bytes: narrowest.map(|(_, mtu)| *mtu),
        narrowest: narrowest.map(|(element, _)| v1::Subject::from_model(element)),
        redundant: messages(&route.redundant),
        single_points: messages(&route.single_points),
        unknown_switches: messages(&route.unknown_switches),
        problems: route.problems.clone(),
    }
}

fn attachment_message(node: &NodeName, attached: &Attachment) -> v1::Attachment {
    let mut interfaces = Vec::new();
    for (name, mtu_bytes) in &attached.interfaces {
        interfaces.push(v1::AttachedInterface {
            name: name.to_string(),
            mtu_bytes: *mtu_bytes,
        });
    }

    let mut allowed_vlans = Vec::new();
    for (first, last) in &attached.allowed_vlans {
        allowed_vlans.push(v1::VlanRange {
            first: u32::from(*first),
            last: u32::from(*last),
        });
    }

    v1::Attachment {
        node: node.to_string(),
        state: state_to_proto(attached.state),
        address: attached.address.map(|address| address.to_string()),
        subnet: attached.subnet.map(|subnet| subnet.to_string()),
        interfaces,
        vlans: attached.vlans.iter().copied().map(u32::from).collect(),
        allowed_vlans,
        mtu_bytes: attached.narrowest.as_ref().map(|(_, mtu)| *mtu),
        bond: attached.bond.as_ref().map(|bond| v1::AttachedBond {
            name: bond.name.to_string(),
            mode: bond.mode.clone(),
            lacp_rate: bond.lacp_rate.as_ref().map(ToString::to_string),
            has_lacp_partner: bond.has_lacp_partner,
        }),
        ports: attached.ports.iter().map(port_message).collect(),
        is_internal: attached.is_internal,
        problems: attached.problems.clone(),
    }
}

pub(super) fn port_message(port: &Port) -> v1::NetworkPort {
    let errors = port.errors.iter().map(|(name, count)| v1::ErrorCounter {
        name: (*name).to_owned(),
        count: *count,
    });
    v1::NetworkPort {
        name: port.name.to_string(),
        state: state_to_proto(port.state),
        is_standby: port.is_standby,
        speed_mbps: port.speed_mbps,
        mtu_bytes: port.mtu_bytes,
        switch: port.switch.clone(),
        switch_port: port.switch_port.clone(),
        peer: port.peer.as_ref().map(ToString::to_string),
        errors: errors.collect(),
    }
}

pub(super) fn state_to_proto(state: impl IntoMessage<v1::State>) -> i32 {
    state.into_message().into()
}

#[cfg(test)]
mod tests {
    use judge::testing::network::{add_traffic, separate};

    use super::*;

    #[test]
    fn missed_frames_are_an_error_counter() {
        let mut fixture = separate();
        add_traffic(&mut fixture, "pve-01", "nic2", 1_000, 70);
        add_traffic(&mut fixture, "pve-02", "nic2", 1_000, 0);

        let scene = fixture.scene();
        let mut response = v1::GetNetworkResponse::from_model(&Overview::new(&scene));
        add_missed_frames(&mut response, &scene);

        let table = crate::layout::network::error_counters(&response).unwrap();
        let cells = table.rows.iter().flat_map(|row| &row.cells).flatten();
        assert_eq!(table.heads, ["Port", "rx_missed"]);
        assert_eq!(
            Vec::from_iter(cells.map(|line| &line.text)),
            ["pve-01 nic2", "70"]
        );
    }
}
