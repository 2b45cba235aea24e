//! Uplinks of guests that keep sending, but receive no frame at all.
//!
//! This shows a hung switch where no echo test can run, as on a trunk of tagged guest networks.

use facts::name::IfaceName;

use super::World;
use crate::cluster::{FreshNode, PortPast};
use crate::topology::{Need, PathState, PortId, Stack};

/// A machine that keeps sending gets at least an answer to ARP within this time.
const ANSWERED_WITHIN_S: u64 = 55;

impl World<'_> {
    /// Returns the active ports of a guest network, if they receive nothing although they should.
    pub fn deaf_uplinks<'n>(&self, node: &FreshNode<'_>, need: &'n Need) -> Vec<&'n IfaceName> {
        let ports = self.unanswered_ports(node, need);

        // A network can be quiet. But a switch with LLDP is not, and two nodes that send hear each other.
        let has_lldp = ports.iter().all(|port| {
            let past = node.port_past(port);
            past.is_some_and(PortPast::expects_lldp)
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

    /// Returns the active ports of a need, if all of them only send and no test says more.
    fn unanswered_ports<'n>(&self, node: &FreshNode<'_>, need: &'n Need) -> Vec<&'n IfaceName> {
        let mut ports = Vec::new();
        for stack in need.stacks() {
            for port in &stack.ports {
                if port.state != PathState::Up || port.is_standby {
                    continue;
                }

                let past = node.port_past(&port.name);
                let unanswered_s = past.and_then(|past| past.unanswered_s).unwrap_or(0);
                if unanswered_s < ANSWERED_WITHIN_S
                    || self.carries_own_traffic(node, &port.name)
                    || self.is_decided_by_echoes(node, need, stack)
                {
                    return Vec::new();
                }
                ports.push(&port.name);
            }
        }
        ports
    }

    /// Whether echo tests show that the uplink receives, or that this network fails. Those that fail
    /// say nothing about the uplink's other VLANs.
    fn is_decided_by_echoes(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> bool {
        let tested = &self.graph.tested;
        let Some(sender) = self.echo_sender(node, stack) else {
            return false;
        };

        tested.works(&sender)
            || tested.breaks_all(node.name(), need, &need.paths)
            || tested.is_split(node.name(), need, stack)
    }

    /// Whether the stack's uplink gets echo tests, in any VLAN.
    pub(crate) fn has_echo_tests(&self, node: &FreshNode<'_>, stack: &Stack) -> bool {
        let mut ports = stack.ports.iter();
        stack.tunnel.is_some()
            || ports.any(|port| self.carries_own_traffic(node, &port.name))
            || self.echo_sender(node, stack).is_some()
    }

    /// Returns the port or bond of the stack that has results of echo tests.
    fn echo_sender(&self, node: &FreshNode<'_>, stack: &Stack) -> Option<PortId> {
        let ports = stack.ports.iter().map(|port| &port.name);
        for name in ports.chain(stack.card()) {
            let id = (node.name().clone(), name.clone());
            if self.graph.tested.worst.contains_key(&id) {
                return Some(id);
            }
        }
        None
    }

    /// Whether the port carries a network of the node itself, or a tunnel.
    fn carries_own_traffic(&self, node: &FreshNode<'_>, port: &IfaceName) -> bool {
        let Some(traced) = self.graph.nodes.get(node.name()) else {
            return false;
        };

        for need in traced.needs_on(port) {
            let has_tunnel = need.stacks().any(|stack| stack.tunnel.is_some());
            if has_tunnel || !need.purpose.is_guest_network() {
                return true;
            }
        }
        false
    }
}
