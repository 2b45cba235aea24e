//! Whether anything uses an interface.

use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::report::Facts as _;

use super::{World, configured, linux_bond_of};
use crate::cluster::Node;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::{GraphNode, Need, PathState, PortGrouping};

impl World<'_> {
    /// Whether anything rests on a port or bond, by the node's last report: a need, a bridge, a
    /// VLAN or an address. An interface that the kernel does not list counts as used.
    pub fn is_in_use(&self, node: &Node, name: &IfaceName) -> bool {
        let links = node.seen.known_links();
        let Some(link) = configured::find_link(links, name.as_str()) else {
            return true;
        };

        // The ports of a bond are as useful as the bond.
        let top = linux_bond_of(links, link).unwrap_or(link);

        // A link that is lost takes its routes and its leased address with it.
        let was_routed = node.past.port(&top.name).routed_ms.is_some();
        has_user(top, links)
            || was_routed
            || self.graph.needs_through(&node.name, name).next().is_some()
            || configured::has_user(&node.seen, top.name.as_str())
    }

    /// Whether this is an interface that nothing is known to use, such as a spare card.
    pub fn is_unused(&self, element: &Element) -> bool {
        let Element::Iface(name, interface) = element else {
            return false;
        };
        let (Some(node), Some(traced)) = (self.node(name), self.graph.nodes.get(name)) else {
            return false;
        };

        // An interface that is gone can still be needed.
        let is_needed = match node.link(interface) {
            Some(_) => self.is_in_use(node.node, interface),
            None => traced.needs.iter().any(|need| need.uses(interface)),
        };
        traced.is_current && traced.is_complete && !is_needed
    }

    /// Whether a port must have a link now. One that is in use can lead to a machine that sleeps.
    pub fn needs_link(&self, name: &NodeName, port: &IfaceName) -> bool {
        let node = self.graph.node(name);

        for need in node.needs_on(port) {
            if is_idle_storage(node, need) {
                continue;
            }

            for stack in need.stacks() {
                // A further port of a bridge can lead to anything, such as a PC that is switched off.
                let is_dead = stack
                    .ports
                    .iter()
                    .all(|other| other.state == PathState::Down);
                if stack.has_port(port) && (stack.grouping != PortGrouping::Several || is_dead) {
                    return true;
                }
            }
        }
        false
    }
}

/// Whether nothing uses this storage now. A backup server on its own cable can sleep between jobs.
pub(crate) fn is_idle_storage(node: &GraphNode, need: &Need) -> bool {
    // Unread guests can use it, and so can a volume group that does not name its iSCSI target.
    let has_untraced_storage = node.needs.iter().any(|other| {
        matches!(other.purpose, Purpose::Storage(_)) && other.is_vital() && !other.is_traced()
    });
    let are_users_known = node.is_complete && !has_untraced_storage;

    matches!(need.purpose, Purpose::Storage(_)) && are_users_known && !need.is_in_use()
}

fn has_user(link: &Link, links: &[Link]) -> bool {
    // The kernel adds a link-local address to any port that once had a link.
    let mut addresses = link.addresses.iter().flatten();

    link.master.is_some()
        || addresses.any(|address| address.scope.as_deref() != Some("link"))
        || links
            .iter()
            .any(|upper| upper.link.as_ref() == Some(&link.name))
}
