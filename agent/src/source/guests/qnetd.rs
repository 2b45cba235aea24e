//! Is the qdevice's server in a guest of this node? Its address is in corosync.conf, the kernel knows by which hardware
//! address it is reached, and a guest's file has that of its network card. A captured tree has no neighbour table.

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

/// A name would have to be asked of somebody: `pvecm qdevice setup` writes an address.
fn qnetd(host: &Host) -> Option<IpAddr> {
    // What is wrong in the file is said where it is read for itself.
    let Reading::Known { value, .. } = corosync_conf::collect(host) else {
        return None;
    };
    let conf = value.local.or(value.cluster)?;
    conf.quorum.device?.host?.parse().ok()
}
