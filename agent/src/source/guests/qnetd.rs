//! Detects whether the qdevice's server runs in a guest of this node.
//!
//! corosync.conf has the server's address, the kernel's neighbour table maps it to a hardware
//! address, and the guests' files list those of their network cards. A captured tree has no
//! neighbour table.

use core::net::IpAddr;

use facts::guests::{Guest, Guests};
use facts::reading::Reading;
use facts::text::error_chain;

use crate::host::Host;
use crate::netlink;
use crate::source::corosync_conf;
use crate::source::reading_builder::ReadingBuilder;

pub(super) fn mark_qnetd(host: &Host, mut guests: Guests, builder: &mut ReadingBuilder) -> Guests {
    let Some(qnetd) = qnetd(host).filter(|_| !host.is_captured()) else {
        return guests;
    };
    match netlink::reached_by(qnetd) {
        Ok(answer) => {
            for why in answer.problems {
                builder.remark("rtnetlink", why);
            }
            let has_it = |guest: &&Guest| {
                let mut cards = guest.hardware_addresses();
                cards.any(|card| answer.value.contains(card))
            };
            guests.with_qnetd = guests.here.iter().find(has_it).map(|guest| guest.id);
        }
        Err(error) => builder.remark("rtnetlink", error_chain(&error)),
    }
    guests
}

/// Returns the address of the quorum device's server from corosync.conf. Host names are not
/// resolved, because `pvecm qdevice setup` writes an IP address.
fn qnetd(host: &Host) -> Option<IpAddr> {
    // The `corosync_conf` source reports problems with this file.
    let Reading::Known { value, .. } = corosync_conf::collect(host) else {
        return None;
    };
    let conf = value.local.or(value.cluster)?;
    conf.quorum.device?.host?.parse().ok()
}
