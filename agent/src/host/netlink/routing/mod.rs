//! Routes and neighbour entries. Only the two tables are dumped. Everything else is a request for
//! one object, so its cost does not depend on the number of guests.

mod listen;
mod message;

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::io;

use facts::name::hardware_address::HardwareAddress;
use netlink_packet_core::{NLM_F_REQUEST, NetlinkBuffer, parse_i32};
use netlink_sys::{Socket, SocketAddr};
use nix::errno::Errno;
use nix::libc;

pub(crate) use listen::{RoutingListener, RoutingNotice};
pub(crate) use message::{Hop, KernelLink, KernelNeighbour, KernelRoute, NeighbourState};

use super::dump::{DumpRequest, KernelAnswer, NetlinkError, request_dump};
use super::header::{HEADER_BYTES, NLMSG_ERROR, push_attribute, request_header, with_header};
use message::{LINK_BYTES, NEIGHBOUR_BYTES, ROUTE_BYTES};

/// Receive buffer size. The largest answer is a link without its virtual functions.
const BUFFER_BYTES: usize = 32 << 10;
const RTA_IP_PROTO: u16 = 27;
const NDA_MASTER: u16 = 9;

/// Returns the routes of all tables that `filter` accepts, at most `limit` of them, and the number
/// of routes that the kernel listed.
pub(crate) fn routes(
    limit: usize,
    filter: impl Fn(&KernelRoute) -> bool,
) -> Result<(Vec<KernelRoute>, usize), NetlinkError> {
    let take = |(kept, listed): &mut (Vec<KernelRoute>, usize), message: &[u8], _: &mut _| {
        *listed += 1;
        if kept.len() < limit {
            kept.extend(KernelRoute::parse(message).filter(&filter));
        }
    };
    // An interrupted dump is good enough: the change that interrupted it causes another one.
    request_dump(&DumpRequest::ROUTES, Default::default, take).map(|answer| answer.value)
}

/// Returns the hardware addresses of a neighbour, if it is on a directly connected network. The rest
/// of the table, which can be long and changes constantly, is discarded.
pub(crate) fn neighbour_hardware_addresses(
    address: IpAddr,
) -> Result<KernelAnswer<BTreeSet<HardwareAddress>>, NetlinkError> {
    request_dump(
        &DumpRequest::NEIGHBOURS,
        BTreeSet::new,
        |all, message, _| {
            if let Some(entry) = KernelNeighbour::parse(message)
                && entry.address == address
                && let NeighbourState::Valid(mac) = entry.state
            {
                all.insert(mac);
            }
        },
    )
}

/// A socket for requests that have one answer.
pub(crate) struct Kernel {
    socket: Socket,
    buffer: Vec<u8>,
}

impl Kernel {
    pub(crate) fn open() -> io::Result<Self> {
        Self::open_protocol(libc::NETLINK_ROUTE)
    }

    pub(super) fn open_protocol(protocol: i32) -> io::Result<Self> {
        let socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        // A connected socket receives from nobody but the kernel.
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Self {
            socket,
            buffer: vec![0; BUFFER_BYTES],
        })
    }

    /// Returns the route that a packet would take, or `None` if it would be discarded. With a
    /// source address, the packet is UDP.
    pub(crate) fn lookup(
        &mut self,
        to: IpAddr,
        udp_from: Option<IpAddr>,
    ) -> io::Result<Option<KernelRoute>> {
        let bits = if to.is_ipv4() { 32 } else { 128 };
        let source_bits = udp_from.map_or(0, |_| bits);
        let mut request = vec![address_family(to), bits, source_bits];
        request.resize(ROUTE_BYTES, 0);
        push_attribute(&mut request, libc::RTA_DST, &octets(to));
        if let Some(from) = udp_from {
            push_attribute(&mut request, libc::RTA_SRC, &octets(from));
            push_attribute(&mut request, RTA_IP_PROTO, &[libc::IPPROTO_UDP as u8]);
        }

        // No route, and routes of the types `unreachable`, `blackhole`, `prohibit` and `throw`.
        let discarded = [
            Errno::ENETUNREACH,
            Errno::EHOSTUNREACH,
            Errno::EINVAL,
            Errno::EACCES,
            Errno::EAGAIN,
        ];
        let answer = self.get(libc::RTM_GETROUTE, &request, &discarded)?;
        Ok(answer.and_then(KernelRoute::parse))
    }

    pub(crate) fn link(&mut self, index: u32) -> io::Result<Option<KernelLink>> {
        Ok(self.link_message_at(index)?.and_then(KernelLink::parse))
    }

    pub(super) fn link_message_at(&mut self, index: u32) -> io::Result<Option<&[u8]>> {
        let request = request_header(libc::AF_UNSPEC as u8, index, LINK_BYTES);
        self.get(libc::RTM_GETLINK, &request, &[Errno::ENODEV])
    }

    /// Returns the whole message about one interface.
    pub(super) fn link_message(&mut self, name: &str) -> io::Result<Option<&[u8]>> {
        let mut request = request_header(libc::AF_UNSPEC as u8, 0, LINK_BYTES);
        push_attribute(
            &mut request,
            libc::IFLA_IFNAME,
            format!("{name}\0").as_bytes(),
        );
        self.get(libc::RTM_GETLINK, &request, &[Errno::ENODEV])
    }

    pub(crate) fn neighbour(
        &mut self,
        address: IpAddr,
        interface: u32,
    ) -> io::Result<Option<KernelNeighbour>> {
        let mut request = request_header(address_family(address), interface, NEIGHBOUR_BYTES);
        push_attribute(&mut request, libc::NDA_DST, &octets(address));
        let missing = [Errno::ENOENT, Errno::ENODEV];
        let answer = self.get(libc::RTM_GETNEIGH, &request, &missing)?;
        Ok(answer.and_then(KernelNeighbour::parse))
    }

    /// Returns the port on which a bridge has learnt `mac`.
    pub(crate) fn bridge_port(
        &mut self,
        bridge: u32,
        vlan: Option<u16>,
        mac: &HardwareAddress,
    ) -> io::Result<Option<u32>> {
        let mut request = request_header(libc::AF_BRIDGE as u8, 0, NEIGHBOUR_BYTES);
        push_attribute(&mut request, libc::NDA_LLADDR, mac.as_bytes());
        push_attribute(&mut request, NDA_MASTER, &bridge.to_ne_bytes());
        if let Some(vlan) = vlan {
            push_attribute(&mut request, libc::NDA_VLAN, &vlan.to_ne_bytes());
        }
        let missing = [Errno::ENOENT, Errno::ENODEV];
        let answer = self.get(libc::RTM_GETNEIGH, &request, &missing)?;
        let port = answer.and_then(message::interface_index);
        Ok(port.filter(|port| *port != bridge))
    }

    /// Sends a request and returns the payload of the answer, or `None` for the errors in `missing`.
    pub(super) fn get(
        &mut self,
        kind: u16,
        body: &[u8],
        missing: &[Errno],
    ) -> io::Result<Option<&[u8]>> {
        let request = with_header(kind, NLM_F_REQUEST, 0, body);
        self.socket.send(&request, 0)?;

        // The kernel has queued its answer when `send` returns.
        let length = self.socket.recv(&mut self.buffer, libc::MSG_DONTWAIT)?;
        let answer = NetlinkBuffer::new(self.buffer.get(..length).unwrap_or_default())
            .map_err(|error| io::Error::other(error.to_string()))?;
        let end = answer.length() as usize;
        let payload = self.buffer.get(HEADER_BYTES..end).unwrap_or_default();
        if answer.message_type() != NLMSG_ERROR {
            return Ok(Some(payload));
        }

        let number = payload.get(..4).and_then(|bytes| parse_i32(bytes).ok());
        let errno = Errno::from_raw(number.unwrap_or_default().saturating_neg());
        if missing.contains(&errno) {
            return Ok(None);
        }
        Err(errno.into())
    }
}

fn address_family(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => libc::AF_INET as u8,
        IpAddr::V6(_) => libc::AF_INET6 as u8,
    }
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}
