//! Parses the kernel's messages about one route, neighbour entry or link.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::routes::RouteOrigin;
use ipnet::IpNet;
use netlink_packet_core::{parse_ip, parse_u16, parse_u32};
use nix::libc;

use crate::host::netlink::attribute::{find_attribute, u32_attribute};

/// Sizes of the kernel's `struct rtmsg`, `struct ndmsg`, `struct ifinfomsg` and `struct rtnexthop`.
pub(super) const ROUTE_BYTES: usize = 12;
pub(super) const NEIGHBOUR_BYTES: usize = 12;
pub(super) const LINK_BYTES: usize = 16;
const HOP_BYTES: usize = 8;
/// Maximum number of next hops kept of one route.
const MAX_HOPS: usize = 16;

const RTA_VIA: u16 = 18;
const RTPROT_RA: u8 = 9;
const RTPROT_DHCP: u8 = 16;
const IFLA_VLAN_ID: u16 = 1;
const IFLA_BR_VLAN_FILTERING: u16 = 7;
const IFLA_BR_VLAN_DEFAULT_PVID: u16 = 39;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KernelRoute {
    pub(crate) destination: IpNet,
    pub(crate) metric: u32,
    pub(crate) origin: RouteOrigin,
    /// Whether the route is in the main table, and is not a cached exception.
    pub(crate) is_main: bool,
    /// Whether the destination is this node.
    pub(crate) is_local: bool,
    /// Whether the route drops its packets, as `blackhole` does.
    pub(crate) discards: bool,
    pub(crate) hops: Vec<Hop>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hop {
    pub(crate) interface: u32,
    pub(crate) gateway: Option<IpAddr>,
}

impl KernelRoute {
    /// Returns `None` for anything but an IPv4 or IPv6 route.
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let [family, bits, _, _, table, protocol, _, kind] = *message.first_chunk()?;
        let any: IpAddr = match i32::from(family) {
            libc::AF_INET => Ipv4Addr::UNSPECIFIED.into(),
            libc::AF_INET6 => Ipv6Addr::UNSPECIFIED.into(),
            _ => return None,
        };
        let flags = parse_u32(message.get(8..12)?).ok()?;
        let attributes = message.get(ROUTE_BYTES..)?;
        let address = find_attribute(attributes, libc::RTA_DST).map_or(Ok(any), parse_ip);

        let is_local = kind == libc::RTN_LOCAL;
        let discards = kind >= libc::RTN_BLACKHOLE;
        // IPv6 names `lo` as the interface of a route that discards.
        let hops = if discards {
            Vec::new()
        } else {
            parse_next_hops(attributes)
        };

        Some(Self {
            destination: IpNet::new(address.ok()?, bits).ok()?,
            metric: u32_attribute(attributes, libc::RTA_PRIORITY).unwrap_or(0),
            origin: route_origin(protocol, &hops),
            is_main: table == libc::RT_TABLE_MAIN && flags & libc::RTM_F_CLONED == 0,
            is_local,
            discards,
            hops,
        })
    }
}

fn route_origin(protocol: u8, hops: &[Hop]) -> RouteOrigin {
    match protocol {
        // ifupdown2 adds the route of a `gateway` line with `proto kernel`.
        libc::RTPROT_KERNEL if hops.iter().all(|hop| hop.gateway.is_none()) => RouteOrigin::Address,
        libc::RTPROT_REDIRECT | RTPROT_RA | RTPROT_DHCP => RouteOrigin::Autoconfigured,
        ..=libc::RTPROT_STATIC => RouteOrigin::Static,
        _ => RouteOrigin::Daemon,
    }
}

fn parse_next_hops(attributes: &[u8]) -> Vec<Hop> {
    let Some(mut rest) = find_attribute(attributes, libc::RTA_MULTIPATH) else {
        let interface = u32_attribute(attributes, libc::RTA_OIF);
        return Vec::from_iter(interface.map(|interface| parse_hop(interface, attributes)));
    };

    let mut hops = Vec::new();
    while hops.len() < MAX_HOPS
        && let Some((hop, tail)) = split_hop(rest)
    {
        hops.push(hop);
        rest = tail;
    }
    hops
}

/// Parses the first `struct rtnexthop`, and returns it with the bytes after it.
fn split_hop(bytes: &[u8]) -> Option<(Hop, &[u8])> {
    let length = usize::from(parse_u16(bytes.get(..2)?).ok()?);
    let first = parse_hop(interface_index(bytes)?, bytes.get(HOP_BYTES..length)?);
    let rest = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((first, rest))
}

fn parse_hop(interface: u32, attributes: &[u8]) -> Hop {
    // `RTA_VIA` is a gateway of the other address family, after two bytes that name the family.
    let via = || find_attribute(attributes, RTA_VIA)?.get(2..);
    let gateway = find_attribute(attributes, libc::RTA_GATEWAY).or_else(via);
    Hop {
        interface,
        gateway: gateway.and_then(|bytes| parse_ip(bytes).ok()),
    }
}

/// An entry of the ARP or IPv6 neighbour table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KernelNeighbour {
    pub(crate) address: IpAddr,
    pub(crate) interface: u32,
    pub(crate) state: NeighbourState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NeighbourState {
    /// Reachable, stale, being confirmed or permanent.
    Valid(HardwareAddress),
    Failed,
    /// Being resolved.
    Asked,
    /// On an interface without hardware addresses.
    Undecided,
}

impl KernelNeighbour {
    /// Returns `None` for a bridge's forwarding entry, which uses the same message type.
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        if !has_ip_family(message) {
            return None;
        }
        let state = parse_u16(message.get(8..10)?).ok()?;
        let attributes = message.get(NEIGHBOUR_BYTES..)?;
        // The kernel includes the hardware address only in a valid state. On a tunnel it is an IP
        // address.
        let mac =
            find_attribute(attributes, libc::NDA_LLADDR).filter(|bytes| parse_ip(bytes).is_err());
        let state = match mac.and_then(HardwareAddress::from_bytes) {
            _ if state & libc::NUD_FAILED != 0 => NeighbourState::Failed,
            _ if state & libc::NUD_INCOMPLETE != 0 => NeighbourState::Asked,
            Some(mac) if !mac.is_zero() => NeighbourState::Valid(mac),
            _ => NeighbourState::Undecided,
        };
        Some(Self {
            address: parse_ip(find_attribute(attributes, libc::NDA_DST)?).ok()?,
            interface: interface_index(message)?,
            state,
        })
    }
}

/// The properties of a link that lead to a bridge's forwarding entry.
#[derive(Debug, Clone)]
pub(crate) struct KernelLink {
    pub(crate) name: IfaceName,
    pub(crate) is_bridge: bool,
    /// For a VLAN-aware bridge, the default VLAN of untagged frames.
    pub(crate) default_vlan: Option<u16>,
    /// For a VLAN interface, the index of its parent and the VLAN id.
    pub(crate) vlan_of: Option<(u32, u16)>,
}

impl KernelLink {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let attributes = message.get(LINK_BYTES..)?;
        let name = find_attribute(attributes, libc::IFLA_IFNAME)?.strip_suffix(b"\0")?;
        let info = find_attribute(attributes, libc::IFLA_LINKINFO).unwrap_or_default();
        let kind = find_attribute(info, libc::IFLA_INFO_KIND).unwrap_or_default();
        let data = find_attribute(info, libc::IFLA_INFO_DATA).unwrap_or_default();

        let is_bridge = kind == b"bridge\0";
        let mut default_vlan = None;
        if is_bridge && matches!(find_attribute(data, IFLA_BR_VLAN_FILTERING), Some([1])) {
            default_vlan = u16_attribute(data, IFLA_BR_VLAN_DEFAULT_PVID);
        }

        // The index of a parent in another network namespace means nothing in this one.
        let mut vlan_of = None;
        if kind == b"vlan\0"
            && find_attribute(attributes, libc::IFLA_LINK_NETNSID).is_none()
            && let Some(parent) = u32_attribute(attributes, libc::IFLA_LINK)
            && let Some(id) = u16_attribute(data, IFLA_VLAN_ID)
        {
            vlan_of = Some((parent, id));
        }

        Some(Self {
            name: IfaceName::new(String::from_utf8_lossy(name).into_owned()).ok()?,
            is_bridge,
            default_vlan,
            vlan_of,
        })
    }
}

/// Returns the interface of a link, an address, a neighbour entry or a next hop.
pub(super) fn interface_index(message: &[u8]) -> Option<u32> {
    parse_u32(message.get(4..8)?).ok()
}

fn has_ip_family(message: &[u8]) -> bool {
    let family = message.first().copied().map(i32::from);
    matches!(family, Some(libc::AF_INET | libc::AF_INET6))
}

fn u16_attribute(attributes: &[u8], kind: u16) -> Option<u16> {
    parse_u16(find_attribute(attributes, kind)?).ok()
}
