//! The packet filter that applies to a guest network on one node.

use facts::name::VlanId;
use facts::network::filters::{BridgeFilter, FIREWALL_BRIDGE, future_twin};
use facts::network::guest_traffic::learning_bridge;
use facts::report::Facts as _;

use super::World;
use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;

#[derive(Debug, Clone, Copy)]
pub enum Filtering<'a> {
    /// The node has not read its filters.
    Unread,
    Passes,
    /// A filter can drop some of the traffic, or is not understood.
    Unclear,
    Drops(&'a BridgeFilter),
}

impl World<'_> {
    pub fn filtering<'n>(&self, node: &'n FreshNode<'_>, network: &Purpose) -> Filtering<'n> {
        let (Some(filters), Purpose::Guests { bridge, vlan }) = (node.filters(), network) else {
            return Filtering::Unread;
        };
        if filters.bridges.is_empty() {
            return Filtering::Passes;
        }

        let tag = vlan.and_then(|id| VlanId::new(id.into()).ok());
        let (name, is_tagged) = match learning_bridge(bridge.as_str(), tag, node.known_links()) {
            Some((link, inner_vlan)) => (link.name.to_string(), inner_vlan.and(tag).is_some()),
            None => (future_twin(bridge), false),
        };

        // The network's own bridge comes first, because it also cuts off the guests without a firewall.
        let mut all = Vec::from_iter(&filters.bridges);
        all.sort_by_key(|filter| filter.bridge != name);

        let mut worst = Filtering::Passes;
        for filter in all {
            let is_on_way = filter.bridge == name
                || (filter.bridge == FIREWALL_BRIDGE && self.uses_firewall_bridges(network));
            // Tagged guests still pass the filter on their way to each other.
            let is_bypassed = filter.bridge == name && is_tagged && filter.spares_tagged;
            match (is_on_way, filter.drops_all && !is_bypassed) {
                (true, true) => return Filtering::Drops(filter),
                (true, false) => worst = Filtering::Unclear,
                (false, _) => {}
            }
        }
        worst
    }

    /// Whether any running guest of this network has a firewall bridge. It has one on every node.
    fn uses_firewall_bridges(&self, network: &Purpose) -> bool {
        self.guest_networks()
            .with_firewall_bridges
            .contains(network)
    }
}
