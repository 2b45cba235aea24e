//! Which tests cover the uplinks of guests.

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::Delivery;
use facts::report::Facts as _;

use super::World;
use crate::cluster::FreshNode;
use crate::topology::{Need, Stack};

impl World<'_> {
    /// Whether only echo tests between bridges without addresses try this guest network. Those can fail
    /// while the guests work, for example at a switch that filters IPv6.
    pub(crate) fn has_only_bridge_echoes(&self, name: &NodeName, need: &Need) -> bool {
        let Some(node) = self.node(name) else {
            return false;
        };
        let frames = node.tests().and_then(|tests| tests.frames.as_ref());
        need.purpose.is_guest_network()
            && frames.is_none_or(|frames| {
                frames
                    .arrivals
                    .iter()
                    .all(|arrival| arrival.delivery == Delivery::Passed)
            })
            && !need
                .ports()
                .any(|port| self.carries_own_traffic(node, &port.name))
    }

    /// Whether the stack's uplink gets echo tests, in any VLAN.
    pub(crate) fn has_echo_tests(&self, node: &FreshNode<'_>, stack: &Stack) -> bool {
        let has_results = |name: &IfaceName| {
            let id = (node.name().clone(), name.clone());
            self.graph.tested.worst.contains_key(&id)
        };
        let mut ports = stack.ports.iter().map(|port| &port.name);
        stack.tunnel.is_some()
            || ports.any(|port| self.carries_own_traffic(node, port) || has_results(port))
            || stack.card().is_some_and(has_results)
    }

    /// Whether the port carries a network of the node itself, or a tunnel.
    pub(crate) fn carries_own_traffic(&self, node: &FreshNode<'_>, port: &IfaceName) -> bool {
        for need in self.graph.node(node.name()).needs_on(port) {
            let has_tunnel = need.stacks().any(|stack| stack.tunnel.is_some());
            if has_tunnel || !need.purpose.is_guest_network() {
                return true;
            }
        }
        false
    }
}
