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
mod neighbour;
mod offload;
pub(crate) mod routing;
mod vlan;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::bridge::{PortVlans, VlanRange};
use facts::network::link::Link;
use facts::text::error_chain;

pub(crate) use dump::NetlinkError;
pub(crate) use forwarding::{Learnt, PortTable};
#[cfg(test)]
pub(crate) use listen::KernelNotice;
pub(crate) use listen::listen;
pub(crate) use offload::has_tso;

use attribute::ParseProblems;
use dump::{DumpAnswer, DumpRequest, request_dump};

/// The kernel's answer, with the parts that could not be read.
#[derive(Debug)]
pub(crate) struct KernelAnswer<T> {
    pub(crate) value: T,
    /// Error messages for the parts that could not be read. Their number is limited.
    pub(crate) problems: Vec<String>,
}

/// Interface names by interface index, as they were at the time of one netlink dump.
pub(crate) type Names = BTreeMap<u32, IfaceName>;

/// Returns the interfaces of this network namespace with their addresses, except those of guests.
pub(crate) fn links() -> Result<KernelAnswer<Vec<Link>>, NetlinkError> {
    let mut found = request_dump(
        &DumpRequest::LINKS,
        link::LinkDump::default,
        link::LinkDump::add_message,
    )?;
    let mut unread = std::mem::take(&mut found.value.unread);
    unread.extend(found.problems);
    match dump_addresses(&found.value.names()) {
        Ok(addresses) => {
            found
                .value
                .assign_addresses(addresses.value.by_index, &mut unread);
            unread.merge(addresses.value.unread);
            unread.extend(addresses.problems);
        }
        // If the address dump fails, still return the links, with their addresses set to `None`.
        Err(error) => unread.add(error_chain(&error)),
    }
    Ok(KernelAnswer {
        value: found.value.finish(&mut unread),
        problems: unread.into_messages(),
    })
}

/// Like [`links`], but asks for each of these interfaces by itself, so that those of guests cost
/// nothing. Returns `None` after any problem, which [`links`] then avoids or describes.
pub(crate) fn links_named(names: &[String]) -> Option<Vec<Link>> {
    let mut kernel = routing::Kernel::open().ok()?;
    let mut links = link::LinkDump::default();
    for name in names {
        links.add_message(kernel.link_message(name).ok()??);
    }

    let names = links.names();
    let mut addresses = dump_addresses(&names).ok()?;
    addresses
        .value
        .by_index
        .retain(|index, _| names.contains_key(index));

    let mut unread = std::mem::take(&mut links.unread);
    unread.merge(addresses.value.unread);
    unread.extend(addresses.problems);
    links.assign_addresses(addresses.value.by_index, &mut unread);
    let links = links.finish(&mut unread);
    unread.into_messages().is_empty().then_some(links)
}

/// Returns all interfaces, also those of guests, without their addresses and counters.
pub(crate) fn links_with_guests() -> Result<Vec<Link>, NetlinkError> {
    let found = request_dump(
        &DumpRequest::LINKS_WITHOUT_COUNTERS,
        || link::LinkDump::with_guests(Names::new()),
        link::LinkDump::add_message,
    )?;
    Ok(found.value.finish(&mut ParseProblems::default()))
}

/// Returns those of these interfaces that exist, given the names of all `others`. Returns `None` after any
/// problem.
pub(crate) fn links_at(indexes: &BTreeSet<u32>, others: Names) -> Option<Vec<Link>> {
    let mut kernel = routing::Kernel::open().ok()?;
    let mut links = link::LinkDump::with_guests(others);
    for index in indexes {
        if let Some(message) = kernel.link_message_at(*index).ok()? {
            links.add_message(message);
        }
    }

    let mut unread = std::mem::take(&mut links.unread);
    let links = links.finish(&mut unread);
    unread.into_messages().is_empty().then_some(links)
}

/// Returns the VLANs of all bridge ports, also those of guests, by their index.
pub(crate) fn vlans_with_guests() -> Result<BTreeMap<u32, Vec<VlanRange>>, NetlinkError> {
    let found = request_dump(&DumpRequest::BRIDGE_VLANS, BTreeMap::new, |all, message| {
        if let Some((index, attributes)) = link::index_and_attributes(message) {
            all.insert(index, vlan::read_ranges(attributes, &mut Vec::new()));
        }
    })?;
    Ok(found.value)
}

fn dump_addresses(names: &Names) -> Result<DumpAnswer<address::AddressDump>, NetlinkError> {
    request_dump(
        &DumpRequest::ADDRESSES,
        address::AddressDump::default,
        |found, message| found.add_message(message, names),
    )
}

/// Returns the VLANs of every bridge and bridge port that has any, except those of guests.
pub(crate) fn bridge_vlans(names: &Names) -> Result<KernelAnswer<Vec<PortVlans>>, NetlinkError> {
    let found = request_dump(
        &DumpRequest::BRIDGE_VLANS,
        vlan::VlanDump::default,
        |found, message| {
            found.add_message(message, names);
        },
    )?;
    Ok(answer_with_problems(
        found.value.ports,
        found.value.unread,
        found.problems,
    ))
}

/// Returns how many addresses the bridge ports with these indexes have learnt, by port and VLAN.
/// A list that is cut short is no problem, because any guest can cause that.
pub(crate) fn learnt_addresses(
    ports: impl IntoIterator<Item = u32>,
) -> Result<KernelAnswer<Learnt>, NetlinkError> {
    let (mut learnt, mut unread) = (Learnt::new(), ParseProblems::default());
    for port in ports {
        let table = PortTable::read(port)?;
        table.count_into(&mut learnt);
        unread.merge(table.unread);
    }
    Ok(answer_with_problems(learnt, unread, Vec::new()))
}

/// Returns the hardware addresses of a neighbour, if it is on a directly connected network.
pub(crate) fn neighbour_hardware_addresses(
    address: IpAddr,
) -> Result<KernelAnswer<BTreeSet<HardwareAddress>>, NetlinkError> {
    let found = request_dump(
        &DumpRequest::NEIGHBOURS,
        || neighbour::NeighbourDump::new(address),
        neighbour::NeighbourDump::add_message,
    )?;
    Ok(answer_with_problems(
        found.value.reached_by,
        found.value.unread,
        found.problems,
    ))
}

fn answer_with_problems<T>(
    value: T,
    mut unread: ParseProblems,
    problems: Vec<String>,
) -> KernelAnswer<T> {
    unread.extend(problems);
    KernelAnswer {
        value,
        problems: unread.into_messages(),
    }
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
