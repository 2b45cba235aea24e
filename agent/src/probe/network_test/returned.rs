//! Finds the guests whose own frames come back from the network, as they do in a loop.
//!
//! The bridge then learns the guest's address on its uplink, and stops delivering frames to the guest.
//! The kernel logs that only for the node's own addresses. Nothing is sent for this check.

use std::collections::BTreeMap;
use std::io;

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, VlanId};
use facts::network::guest_traffic::learning_bridge;
use facts::network::link::Link;
use facts::proxmox::guests::GuestNet;
use facts::report::Facts;

use crate::host::netlink::routing::Kernel;

/// The maximum number of cards that are looked up in each network. A loop hits all its guests that send.
const MAX_CARDS: usize = 16;

/// Returns the running guests that their bridge has learnt on an uplink, each with that uplink.
pub(super) fn returned_guests(facts: &impl Facts) -> io::Result<Vec<(u32, IfaceName)>> {
    let mut returned = Vec::new();
    let Some(links) = facts.links() else {
        return Ok(returned);
    };

    let mut kernel = Kernel::open()?;
    let mut by_network = BTreeMap::new();
    for (id, card) in running_cards(facts) {
        let count = by_network.entry((&card.bridge, card.vlan)).or_insert(0);
        *count += 1;
        if *count > MAX_CARDS {
            continue;
        }

        if let (Some(mac), Some(bridge)) = (&card.hardware_address, &card.bridge)
            && let Some(uplink) = uplink_with(mac, bridge, card.vlan, links, &mut kernel)?
        {
            returned.push((id, uplink));
        }
    }
    Ok(returned)
}

/// Returns the connected cards of the node's running guests, each with its guest.
pub(super) fn running_cards(facts: &impl Facts) -> Vec<(u32, &GuestNet)> {
    let mut cards = Vec::new();
    for guest in facts.known_guests().filter(|it| it.running == Some(true)) {
        cards.extend(guest.plugged_cards().map(|card| (guest.id, card)));
    }
    cards
}

/// Returns the uplink on which a guest network has learnt this address.
pub(super) fn uplink_with(
    mac: &HardwareAddress,
    bridge: &str,
    tag: Option<VlanId>,
    links: &[Link],
    kernel: &mut Kernel,
) -> io::Result<Option<IfaceName>> {
    let Some((bridge, vlan)) = learning_bridge(bridge, tag, links) else {
        return Ok(None);
    };
    let Some(port) = kernel.bridge_port(bridge.ifindex.unwrap_or(0), vlan, mac)? else {
        return Ok(None);
    };

    // The links leave out the interfaces of guests.
    let uplink = links.iter().find(|link| link.ifindex == Some(port));
    Ok(uplink.map(|link| link.name.clone()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::host::netlink;
    use crate::testing::{in_namespace, run};

    #[test]
    #[ignore = "needs root"]
    fn only_an_uplink_of_the_guests_own_bridge_counts() {
        in_namespace(|| {
            run("ip link add vmbr0 type bridge");
            run("ip link add vmbr0v30 type bridge");
            run("ip link add eno1 master vmbr0 type veth");
            run("ip link add eno2 master vmbr0v30 type veth");
            run("ip link add veth100i0 master vmbr0v30 type veth");

            let mac = serde_json::from_value(json!("02:00:00:00:01:00")).unwrap();
            let tag = serde_json::from_value(json!(30)).unwrap();
            let links = netlink::links().unwrap().value;
            let mut kernel = Kernel::open().unwrap();

            for (port, expected) in [("eno1", None), ("veth100i0", None), ("eno2", Some("eno2"))] {
                run(&format!(
                    "bridge fdb replace {mac} dev {port} master static"
                ));
                let uplink = uplink_with(&mac, "vmbr0", tag, &links, &mut kernel).unwrap();
                assert_eq!(uplink.as_ref().map(IfaceName::as_str), expected, "{port}");
            }
        });
    }
}
