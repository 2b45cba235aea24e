//! Detects whether the qdevice's server runs in a guest of this node.
//!
//! corosync.conf has the server's address, the kernel's neighbour table maps it to a hardware
//! address, and the guests' files list those of their network cards. A captured tree has no
//! neighbour table.

use core::net::IpAddr;

use facts::proxmox::guests::Guests;

use crate::host::Host;
use crate::host::netlink::routing::neighbour_hardware_addresses;
use crate::source::corosync::conf;
use crate::source::reading_builder::ReadingBuilder;

/// Sets `with_qnetd` to the guest of this node that runs the QDevice's server, if any.
pub(super) fn mark_qnetd(host: &Host, mut guests: Guests, builder: &mut ReadingBuilder) -> Guests {
    let Some(qnetd) = qnetd_address(host).filter(|_| !host.is_captured()) else {
        return guests;
    };
    let Some(addresses) = builder.kernel_answer(neighbour_hardware_addresses(qnetd)) else {
        return guests;
    };

    guests.with_qnetd = guests
        .here
        .iter()
        .find(|guest| {
            guest
                .hardware_addresses()
                .any(|card| addresses.contains(card))
        })
        .map(|guest| guest.id);
    guests
}

/// Returns the address of the quorum device's server from corosync.conf. Host names are not
/// resolved, because `pvecm qdevice setup` writes an IP address.
fn qnetd_address(host: &Host) -> Option<IpAddr> {
    let conf = conf::parse_any_copy(host)?;
    conf.quorum.device?.host?.parse().ok()
}
