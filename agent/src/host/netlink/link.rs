//! Parses `RTM_NEWLINK` messages into [`Link`] values. Messages refer to other interfaces by index,
//! which is resolved to a name once the list is complete.

use std::collections::BTreeMap;

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, is_guest_interface};
use facts::network::link::{Address, Link, OperState};
use facts::parse::ip::{MAX_LINKS, MAX_PER_LINK};
use netlink_packet_core::{parse_u16, parse_u32};
use netlink_packet_route::link::Stats64;
use nix::libc;

use super::attribute::{Attribute, BadAttribute, ParseProblems, attributes_of, for_each_attribute};
use super::{Names, details, names};

/// Size of the kernel's `struct ifinfomsg`.
const HEADER_BYTES: usize = 16;
const IFLA_ALT_IFNAME: u16 = 53;
/// `sizeof(struct rtnl_link_stats64)` in current kernels. Older ones send less.
const STATISTICS_BYTES: usize = 200;

/// The network interfaces from one netlink dump.
#[derive(Default)]
pub(super) struct LinkDump {
    links: Vec<(Link, RelatedLinks)>,
    /// The guests' interfaces. Only their names are read, because other messages refer to them.
    of_guests: Names,
    /// Whether the guests' interfaces are read like all others.
    includes_guests: bool,
    over_limit_count: usize,
}

/// The other interfaces that a link refers to by index.
#[derive(Default)]
struct RelatedLinks {
    link: Option<u32>,
    /// Whether the interface that `link` refers to is in another network namespace.
    is_elsewhere: bool,
    master: Option<u32>,
}

/// The part of a message before its attributes (struct ifinfomsg).
struct LinkHeader {
    link_type: u16,
    index: u32,
    flags: u32,
}

impl LinkHeader {
    fn parse(message: &[u8]) -> Option<(Self, &[u8])> {
        let header = Self {
            link_type: parse_u16(message.get(2..4)?).ok()?,
            index: parse_u32(message.get(4..8)?).ok()?,
            flags: parse_u32(message.get(8..12)?).ok()?,
        };
        Some((header, message.get(HEADER_BYTES..)?))
    }
}

/// Splits a link message of any family into its interface index and attributes.
pub(super) fn index_and_attributes(message: &[u8]) -> Option<(u32, &[u8])> {
    LinkHeader::parse(message).map(|(header, attributes)| (header.index, attributes))
}

/// Finds the interface name in the attributes of a link message.
pub(super) fn find_interface_name(attributes: &[u8]) -> Option<Result<IfaceName, BadAttribute>> {
    // The name comes first, so this skips nearly all of a long message.
    let mut attributes = attributes_of(attributes).map_while(Result::ok);
    let name = attributes.find(|attribute| attribute.kind == libc::IFLA_IFNAME)?;
    Some(name.name())
}

impl LinkDump {
    /// `known` are the interfaces that messages may refer to, although they are not in this dump.
    pub(super) fn with_guests(known: Names) -> Self {
        Self {
            of_guests: known,
            includes_guests: true,
            ..Self::default()
        }
    }

    /// Parses one `RTM_NEWLINK` message, and adds the interface. Of a guest's interface, only the
    /// name is kept.
    pub(super) fn add_message(&mut self, message: &[u8], unread: &mut ParseProblems) {
        let Some((header, attributes)) = LinkHeader::parse(message) else {
            unread.add("a message on an interface is too short");
            return;
        };
        let index = header.index;
        if self.links.len() >= MAX_LINKS {
            self.over_limit_count += 1;
            return;
        }

        let name = match find_interface_name(attributes) {
            Some(Ok(name)) => name,
            Some(Err(BadAttribute(why))) => {
                unread.add(format!("interface {index}: {why}"));
                return;
            }
            None => {
                unread.add(format!("interface {index} has no name"));
                return;
            }
        };
        if !self.includes_guests && is_guest_interface(name.as_str()) {
            self.of_guests.insert(index, name);
            return;
        }

        let mut reader = LinkReader {
            link: Link::named(name),
            others: RelatedLinks::default(),
            link_type: header.link_type,
            bad: Vec::new(),
        };
        reader.link.ifindex = Some(index);
        reader.link.link_type = Some(names::link_type(header.link_type));
        let is_set = |flag: i32| header.flags & flag.cast_unsigned() != 0;
        let (up, lower_up) = (is_set(libc::IFF_UP), is_set(libc::IFF_LOWER_UP));
        reader.link.set_flags(up, lower_up);

        let bad = for_each_attribute(attributes, |attribute| reader.read_attribute(&attribute));
        for why in bad.iter().chain(&reader.bad) {
            unread.add(format!("{} ({index}): {why}", reader.link.name));
        }
        self.links.push((reader.link, reader.others));
    }

    pub(super) fn names(&self) -> Names {
        let mut names = self.of_guests.clone();
        for (link, _) in &self.links {
            if let Some(index) = link.ifindex {
                names.insert(index, link.name.clone());
            }
        }
        names
    }

    /// Assigns each link its addresses. A link without any gets an empty list instead of `None`.
    pub(super) fn assign_addresses(
        &mut self,
        mut addresses: BTreeMap<u32, Vec<Address>>,
        unread: &mut ParseProblems,
    ) {
        for (link, _) in &mut self.links {
            let own = link.ifindex.and_then(|index| addresses.remove(&index));
            link.addresses = Some(own.unwrap_or_default());
        }

        addresses.retain(|index, _| !self.of_guests.contains_key(index));
        for index in addresses.into_keys() {
            unread.add(format!(
                "interface {index} has addresses, but is not listed"
            ));
        }
    }

    /// Resolves indexes to names and returns the links sorted by index.
    pub(super) fn finish(mut self, unread: &mut ParseProblems) -> Vec<Link> {
        if self.over_limit_count > 0 {
            unread.add(format!(
                "only the first {MAX_LINKS} interfaces are kept, {} are not",
                self.over_limit_count
            ));
        }

        let names = self.names();
        for (link, others) in &mut self.links {
            if let Some(index) = others.master {
                link.master = names.get(&index).cloned();
                if link.master.is_none() {
                    unread.add(format!("{}: its master {index} is not listed", link.name));
                }
            }
            let here = others.link.filter(|_| !others.is_elsewhere);
            link.link = here.and_then(|index| names.get(&index).cloned());
        }

        let mut links: Vec<Link> = self.links.into_iter().map(|(link, _)| link).collect();
        links.sort_by_key(|link| link.ifindex);
        links
    }
}

struct LinkReader {
    link: Link,
    others: RelatedLinks,
    link_type: u16,
    /// The errors in nested attributes.
    bad: Vec<String>,
}

impl LinkReader {
    fn read_attribute(&mut self, attribute: &Attribute<'_>) -> Result<(), BadAttribute> {
        let link = &mut self.link;
        match attribute.kind {
            libc::IFLA_MTU => link.mtu_bytes = Some(attribute.u32()?),
            // Zero means a tunnel without an underlying interface.
            libc::IFLA_LINK => self.others.link = Some(attribute.u32()?).filter(|link| *link > 0),
            libc::IFLA_LINK_NETNSID => self.others.is_elsewhere = true,
            libc::IFLA_MASTER => self.others.master = Some(attribute.u32()?),
            libc::IFLA_OPERSTATE => {
                link.operstate = Some(OperState::from_word(&names::operstate(attribute.u8()?)));
            }
            libc::IFLA_ADDRESS => link.mac = hardware_address(self.link_type, attribute.bytes)?,
            libc::IFLA_STATS64 => {
                let mut bytes = attribute.bytes.to_vec();
                bytes.resize(bytes.len().max(STATISTICS_BYTES), 0);
                let all = Stats64::parse(bytes.as_slice())?;
                let statistics = link.statistics.get_or_insert_default();
                statistics.rx_errors = Some(all.rx_errors);
                statistics.rx_crc_errors = Some(all.rx_crc_errors);
                statistics.tx_errors = Some(all.tx_errors);
            }
            libc::IFLA_LINKINFO => self.read_link_info(attribute.bytes),
            libc::IFLA_PROP_LIST => self.read_altnames(attribute.bytes),
            libc::IFLA_CARRIER_CHANGES => {
                let changes = attribute.u32()?;
                link.statistics.get_or_insert_default().carrier_changes = Some(changes.into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Reads the interface's alternative names.
    fn read_altnames(&mut self, bytes: &[u8]) {
        let altnames = &mut self.link.altnames;
        let take = |attribute: Attribute<'_>| {
            if attribute.kind == IFLA_ALT_IFNAME {
                if altnames.len() >= MAX_PER_LINK {
                    return Err(BadAttribute(format!(
                        "only {MAX_PER_LINK} other names are kept"
                    )));
                }
                altnames.push(attribute.text());
            }
            Ok(())
        };
        self.bad.extend(for_each_attribute(bytes, take));
    }

    /// Reads the interface kind and port kind with their details. Each kind precedes its details.
    fn read_link_info(&mut self, bytes: &[u8]) {
        let link = &mut self.link;
        let mut port_kind = String::new();
        let mut bad = for_each_attribute(bytes, |attribute| {
            match attribute.kind {
                libc::IFLA_INFO_KIND => link.kind = Some(attribute.text()),
                libc::IFLA_INFO_SLAVE_KIND => port_kind = attribute.text(),
                libc::IFLA_INFO_DATA => {
                    let kind = link.kind.clone().unwrap_or_default();
                    let take = |detail| details::parse_kind_attribute(link, &kind, &detail);
                    for why in for_each_attribute(attribute.bytes, take) {
                        self.bad.push(format!("{kind}: {why}"));
                    }
                }
                libc::IFLA_INFO_SLAVE_DATA => {
                    let take = |detail| details::parse_port_attribute(link, &port_kind, &detail);
                    for why in for_each_attribute(attribute.bytes, take) {
                        self.bad.push(format!("port of a {port_kind}: {why}"));
                    }
                }
                _ => {}
            }
            Ok(())
        });
        self.bad.append(&mut bad);
    }
}

/// Parses a hardware address. Returns `None` for IP tunnels, where this attribute holds the
/// tunnel's endpoint.
fn hardware_address(link_type: u16, bytes: &[u8]) -> Result<Option<HardwareAddress>, BadAttribute> {
    if names::has_ip_for_mac(link_type) || bytes.is_empty() {
        return Ok(None);
    }
    let mac = HardwareAddress::from_bytes(bytes).ok_or("it is not a hardware address")?;
    Ok(Some(mac))
}
