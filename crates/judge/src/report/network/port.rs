//! A port, with the details that the graph does not need.

use super::Survey;
use facts::name::{IfaceName, NodeName};
use facts::network::link::Statistics;
use facts::report::Facts as _;
use health::element::Element;
use health::state::State;
use health::topology::{FarEnd, Reporter, SwitchId, SwitchOf, Topology};
use health::world::port::Signal;

/// A network card, and the other end of its cable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    pub name: IfaceName,
    pub state: Option<State>,
    /// Whether it carries nothing until another port fails.
    pub is_standby: bool,
    pub speed_mbps: Option<u32>,
    pub mtu_bytes: Option<u32>,
    /// The display name of the switch.
    pub switch: Option<String>,
    /// The switch's name for its port.
    pub switch_port: Option<String>,
    /// The node at the other end, if the cable joins two nodes.
    pub peer: Option<NodeName>,
    /// The error counters that are not zero, by the kernel's names.
    pub errors: Vec<(&'static str, u64)>,
}

impl Port {
    pub fn new(survey: &Survey<'_>, node: &Reporter<'_>, name: &IfaceName) -> Self {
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

        Self {
            name: name.clone(),
            state: Some(health.state(&Element::Iface(node.name().clone(), name.clone()))),
            is_standby: false,
            speed_mbps: connected.and_then(|link| link.speed_mbps),
            mtu_bytes: link.and_then(|link| link.mtu_bytes),
            switch_port,
            peer: far_end
                .and_then(FarEnd::node)
                .filter(|_| switch.is_none())
                .cloned(),
            switch: switch.map(|id| switch_label(topology, id)),
            errors: link
                .and_then(|link| link.statistics.as_ref())
                .map(nonzero_error_counters)
                .unwrap_or_default(),
        }
    }

    pub(super) fn is_broken(&self) -> bool {
        self.state == Some(State::Broken)
    }
}

fn nonzero_error_counters(statistics: &Statistics) -> Vec<(&'static str, u64)> {
    let counters = [
        ("rx_errors", statistics.rx_errors),
        ("rx_crc_errors", statistics.rx_crc_errors),
        ("tx_errors", statistics.tx_errors),
    ];

    let mut errors = Vec::new();
    for (name, count) in counters {
        if let Some(count @ 1..) = count {
            errors.push((name, count));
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
