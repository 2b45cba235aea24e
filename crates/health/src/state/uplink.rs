//! Uplinks of guests that keep sending, but receive no frame at all.
//!
//! This shows a hung switch where no echo test can run, as on a trunk of tagged guest networks.

use facts::name::IfaceName;

use super::Health;
use crate::cluster::FreshNode;
use crate::topology::{Need, PathState};

/// A machine that keeps sending gets at least an answer to ARP within this time.
const ANSWERED_WITHIN_S: u64 = 55;

impl Health<'_> {
    /// Returns the active ports of a guest network, if they receive nothing although they should.
    pub fn deaf_uplinks<'n>(&self, node: &FreshNode<'_>, need: &'n Need) -> Vec<&'n IfaceName> {
        let ports = self.unanswered_ports(node, need);

        // A network can be quiet. But a switch with LLDP is not, and two nodes that send hear each other.
        let has_lldp = ports.iter().all(|port| {
            let past = node.node.past.ports.get(*port);
            past.is_some_and(|past| past.chassis.is_some())
        });
        if has_lldp {
            return ports;
        }

        for other in &self.nodes {
            if other.name() != node.name()
                && let Some(theirs) = self.graph.need(other.name(), &need.purpose)
                && !self.unanswered_ports(other, theirs).is_empty()
            {
                return ports;
            }
        }
        Vec::new()
    }

    /// Returns the active ports of a need, if all of them only send and no echo test covers them.
    fn unanswered_ports<'n>(&self, node: &FreshNode<'_>, need: &'n Need) -> Vec<&'n IfaceName> {
        let mut ports = Vec::new();
        for port in need.stacks().flat_map(|stack| &stack.ports) {
            if port.state != PathState::Up || port.is_standby {
                continue;
            }

            let past = node.node.past.ports.get(&port.name);
            let unanswered_s = past.and_then(|past| past.unanswered_s).unwrap_or(0);
            if unanswered_s < ANSWERED_WITHIN_S || self.has_echo_tests(node, &port.name) {
                return Vec::new();
            }
            ports.push(&port.name);
        }
        ports
    }

    /// Whether the port carries the node's own traffic, a tunnel, or tests on a bridge of guests.
    fn has_echo_tests(&self, node: &FreshNode<'_>, port: &IfaceName) -> bool {
        let Some(traced) = self.graph.nodes.get(node.name()) else {
            return false;
        };

        let measured = &self.graph.tested.worst;
        let is_measured =
            |name: &IfaceName| measured.contains_key(&(node.name().clone(), name.clone()));
        for need in traced.needs_on(port) {
            for stack in need.stacks() {
                let is_nodes_own = !need.purpose.is_guest_network() || stack.tunnel.is_some();
                if is_nodes_own || stack.card().is_some_and(is_measured) {
                    return true;
                }
            }
        }
        is_measured(port)
    }
}
