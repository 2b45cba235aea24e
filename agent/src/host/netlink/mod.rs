//! Reads the kernel's network state over rtnetlink: links, addresses, bridge VLANs, learnt
//! addresses and neighbours. A listener reports changes at once.
//!
//! This module uses netlink-sys and netlink-packet-route directly. The `rtnetlink` crate built on
//! them has an unbounded message channel and silently skips messages that it cannot decode. Here
//! the caller reads each answer from the socket itself, an undecodable value is reported and
//! affects nothing else, and the listener stores nothing.
//!
//! The references are rtnetlink(7) and the kernel's `if_link.h`, `if_addr.h`, `neighbour.h` and
//! `if_bridge.h` in `include/uapi/linux`. Names (`UP`, `802.1ad`, `global`) follow iproute2, so
//! that a fact is the same whether it is read here or parsed from a captured `ip -j -d -s addr`.
//!
//! Nothing here needs privileges. The listener cannot raise its buffer above `net.core.rmem_max`,
//! and does not try to.

mod address;
mod attribute;
mod damper;
mod details;
mod dump;
mod forwarding;
mod header;
mod link;
mod listen;
mod names;
mod offload;
pub(crate) mod routing;
mod vlan;

use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;
use facts::network::bridge::{PortVlans, VlanRange};
use facts::network::link::Link;
use facts::text::error_chain;

pub(crate) use dump::{KernelAnswer, NetlinkError};
pub(crate) use forwarding::{Learnt, PortTable};
#[cfg(test)]
pub(crate) use listen::KernelNotice;
pub(crate) use listen::listen;
pub(crate) use offload::has_tso;

use attribute::ParseProblems;
use dump::{DumpRequest, request_dump};
use link::LinkDump;

/// Interface names by interface index, as they were at the time of one netlink dump.
pub(crate) type Names = BTreeMap<u32, IfaceName>;

/// Returns the interfaces of this network namespace with their addresses, except those of guests.
pub(crate) fn links() -> Result<KernelAnswer<Vec<Link>>, NetlinkError> {
    let KernelAnswer {
        value: mut links,
        mut problems,
    } = request_dump(
        &DumpRequest::LINKS,
        LinkDump::default,
        LinkDump::add_message,
    )?;

    match dump_addresses(&links.names()) {
        Ok(addresses) => {
            links.assign_addresses(addresses.value, &mut problems);
            problems.merge(addresses.problems);
        }
        // If the address dump fails, still return the links, with their addresses set to `None`.
        Err(error) => problems.add(error_chain(&error)),
    }

    let value = links.finish(&mut problems);
    Ok(KernelAnswer { value, problems })
}

/// Like [`links`], but asks for each of these interfaces by itself, so that those of guests cost
/// nothing. Returns `None` after any problem, which [`links`] then avoids or describes.
pub(crate) fn links_named(names: &[String]) -> Option<Vec<Link>> {
    let mut kernel = routing::Kernel::open().ok()?;
    let (mut links, mut unread) = (LinkDump::default(), ParseProblems::default());
    for name in names {
        links.add_message(kernel.link_message(name).ok()??, &mut unread);
    }

    let names = links.names();
    let mut addresses = dump_addresses(&names).ok()?;
    addresses.value.retain(|index, _| names.contains_key(index));
    unread.merge(addresses.problems);
    links.assign_addresses(addresses.value, &mut unread);
    let links = links.finish(&mut unread);
    unread.into_messages().is_empty().then_some(links)
}

/// Returns all interfaces, also those of guests, without their addresses and counters.
pub(crate) fn links_with_guests() -> Result<Vec<Link>, NetlinkError> {
    let found = request_dump(
        &DumpRequest::LINKS_WITHOUT_COUNTERS,
        || LinkDump::with_guests(Names::new()),
        LinkDump::add_message,
    )?;
    Ok(found.value.finish(&mut ParseProblems::default()))
}

/// Returns those of these interfaces that exist, given the names of all `others`. Returns `None` after any
/// problem.
pub(crate) fn links_at(indexes: &BTreeSet<u32>, others: Names) -> Option<Vec<Link>> {
    let mut kernel = routing::Kernel::open().ok()?;
    let (mut links, mut unread) = (LinkDump::with_guests(others), ParseProblems::default());
    for index in indexes {
        if let Some(message) = kernel.link_message_at(*index).ok()? {
            links.add_message(message, &mut unread);
        }
    }

    let links = links.finish(&mut unread);
    unread.into_messages().is_empty().then_some(links)
}

/// Returns the VLANs of all bridge ports, also those of guests, by their index.
pub(crate) fn vlans_with_guests() -> Result<BTreeMap<u32, Vec<VlanRange>>, NetlinkError> {
    let found = request_dump(
        &DumpRequest::BRIDGE_VLANS,
        BTreeMap::new,
        |all, message, _| {
            if let Some((index, attributes)) = link::index_and_attributes(message) {
                all.insert(index, vlan::read_ranges(attributes).0);
            }
        },
    )?;
    Ok(found.value)
}

fn dump_addresses(names: &Names) -> Result<KernelAnswer<address::Addresses>, NetlinkError> {
    request_dump(
        &DumpRequest::ADDRESSES,
        BTreeMap::new,
        |all, message, unread| address::add_message(all, message, names, unread),
    )
}

/// Returns the VLANs of every bridge and bridge port that has any, except those of guests.
pub(crate) fn bridge_vlans(names: &Names) -> Result<KernelAnswer<Vec<PortVlans>>, NetlinkError> {
    let KernelAnswer { value, problems } = request_dump(
        &DumpRequest::BRIDGE_VLANS,
        vlan::VlanDump::default,
        |found, message, unread| found.add_message(message, names, unread),
    )?;
    let value = value.ports;
    Ok(KernelAnswer { value, problems })
}

/// Returns how many addresses the bridge ports with these indexes have learnt, by port and VLAN.
/// A list that is cut short is no problem, because any guest can cause that.
pub(crate) fn learnt_addresses(
    ports: impl IntoIterator<Item = u32>,
) -> Result<KernelAnswer<Learnt>, NetlinkError> {
    let (mut value, mut problems) = (Learnt::new(), ParseProblems::default());
    for port in ports {
        let table = PortTable::read(port)?;
        table.value.count_into(&mut value);
        problems.merge(table.problems);
    }
    Ok(KernelAnswer { value, problems })
}

/// Maps interface indexes to names.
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
