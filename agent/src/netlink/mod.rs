//! The kernel's own account of its network, over rtnetlink: links, addresses, VLANs of bridges, what bridges have
//! learnt, who is reached how; and a listener that says at once that something of it changed.
//!
//! netlink-sys and netlink-packet-route are used directly, and not the `rtnetlink` crate on top of them: its channel of
//! messages has no bound, and it silently skips a message that it cannot decode. Here every answer is taken out of the
//! socket by whoever asked, a value that cannot be decoded costs only itself and is said, and of what the listener
//! hears nothing is kept.
//!
//! Truth comes from rtnetlink(7), the kernel's include/uapi/linux/if_link.h, if_addr.h, neighbour.h and if_bridge.h; words
//! (`UP`, `802.1ad`, `global`) are those of iproute2, so that a fact is the same whether it was read here or parsed from a
//! captured `ip -j -d -s addr`.
//!
//! Nothing here needs a privilege. The listener cannot raise its buffer above `net.core.rmem_max`, and does not try to.

mod address;
mod attribute;
mod details;
mod dump;
mod forwarding;
mod link;
mod listen;
mod names;
mod neighbour;
mod vlan;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::bridge::PortVlans;
use facts::hardware_address::HardwareAddress;
use facts::link::Link;
use facts::name::IfaceName;
use facts::text::error_chain;

pub(crate) use dump::NetlinkError;
pub(crate) use forwarding::Learnt;
#[cfg(test)]
pub(crate) use listen::KernelNotice;
pub(crate) use listen::listen;

use attribute::UnreadParts;
use dump::{DumpRequest, ask};

/// The kernel's answer, with the parts that could not be read.
#[derive(Debug)]
pub(crate) struct KernelAnswer<T> {
    pub(crate) value: T,
    /// In sentences; bounded.
    pub(crate) problems: Vec<String>,
}

/// Names by the kernel's numbers, as in the answer that they come from.
pub(crate) type Names = BTreeMap<u32, IfaceName>;

/// Every interface of this network namespace with its addresses.
pub(crate) fn links() -> Result<KernelAnswer<Vec<Link>>, NetlinkError> {
    let mut found = ask(
        &DumpRequest::LINKS,
        link::LinkDump::default,
        link::LinkDump::take,
    )?;
    let mut unread = std::mem::take(&mut found.value.unread);
    unread.extend(found.problems);
    let names = found.value.names();
    match ask(
        &DumpRequest::ADDRESSES,
        address::AddressDump::default,
        |found, message| {
            found.take(message, &names);
        },
    ) {
        Ok(addresses) => {
            found.value.put(addresses.value.by_index, &mut unread);
            unread.merge(addresses.value.unread);
            unread.extend(addresses.problems);
        }
        // The links without their addresses are better than nothing, and say `None` of them.
        Err(error) => unread.add(error_chain(&error)),
    }
    Ok(KernelAnswer {
        value: found.value.finish(&mut unread),
        problems: unread.into_sentences(),
    })
}

/// The VLANs of every bridge and every port of a bridge that has any.
pub(crate) fn bridge_vlans(names: &Names) -> Result<KernelAnswer<Vec<PortVlans>>, NetlinkError> {
    let found = ask(
        &DumpRequest::BRIDGE_VLANS,
        vlan::VlanDump::default,
        |found, message| {
            found.take(message, names);
        },
    )?;
    Ok(answer(
        found.value.ports,
        found.value.unread,
        found.problems,
    ))
}

/// How many addresses every bridge has learnt, by port and VLAN.
pub(crate) fn learnt() -> Result<KernelAnswer<Learnt>, NetlinkError> {
    let found = ask(
        &DumpRequest::FORWARDING,
        forwarding::ForwardingDump::default,
        forwarding::ForwardingDump::take,
    )?;
    Ok(answer(
        found.value.learnt,
        found.value.unread,
        found.problems,
    ))
}

/// By which hardware addresses an address of another machine is reached, if it is on a network of this node's own.
pub(crate) fn reached_by(
    address: IpAddr,
) -> Result<KernelAnswer<BTreeSet<HardwareAddress>>, NetlinkError> {
    let found = ask(
        &DumpRequest::NEIGHBOURS,
        || neighbour::NeighbourDump::new(address),
        neighbour::NeighbourDump::take,
    )?;
    Ok(answer(
        found.value.reached_by,
        found.value.unread,
        found.problems,
    ))
}

fn answer<T>(value: T, mut unread: UnreadParts, problems: Vec<String>) -> KernelAnswer<T> {
    unread.extend(problems);
    KernelAnswer {
        value,
        problems: unread.into_sentences(),
    }
}

/// Names by number.
pub(crate) fn names_of(links: &[Link]) -> Names {
    links
        .iter()
        .filter_map(|link| Some((link.ifindex?, link.name.clone())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    mod as_root;
}
