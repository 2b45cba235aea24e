//! Finds out whether this program would go down with a node.

use std::fs;

use facts::name::hardware_address::HardwareAddress;
use facts::proxmox::guests::Guest;
use facts::report::Fact;

use crate::client::{Client, ClientError, own_node};

/// Returns whether this machine is `node` or one of its guests.
pub(super) fn runs_on_node(client: &Client, node: &str) -> Result<bool, ClientError> {
    if own_node::is_this_node(node) {
        return Ok(true);
    }

    let facts = match client.facts_of(node) {
        // A node that has never reported gets no GO either.
        Err(ClientError::NotFound { .. }) => return Ok(false),
        other => other?,
    };

    let own = own_mac_addresses();
    Ok(facts.iter().any(|fact| has_guest_with_mac(fact, &own)))
}

fn own_mac_addresses() -> Vec<HardwareAddress> {
    let Ok(interfaces) = fs::read_dir("/sys/class/net") else {
        return Vec::new();
    };

    let mut addresses = Vec::new();
    for interface in interfaces.flatten() {
        if let Ok(text) = fs::read_to_string(interface.path().join("address"))
            && let Ok(address) = text.trim().parse::<HardwareAddress>()
            && !address.is_zero()
        {
            addresses.push(address);
        }
    }
    addresses
}

/// Whether the fact lists a guest that has one of these addresses and is not stopped.
fn has_guest_with_mac(fact: &Fact, addresses: &[HardwareAddress]) -> bool {
    let Fact::Guests(reading) = fact else {
        return false;
    };
    let Some(guests) = reading.known() else {
        return false;
    };

    guests
        .here
        .iter()
        .filter(|guest| guest.running != Some(false))
        .flat_map(Guest::hardware_addresses)
        .any(|address| addresses.contains(address))
}
