//! The sockets of echo tests and frame tests.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd as _;

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::sockopt::{GetStruct, IpMtu, RcvBufForce, SetStruct};
use nix::sys::socket::{MsgFlags, bind, getsockopt, recv, setsockopt};
use nix::{getsockopt_impl, libc, setsockopt_impl};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

pub(super) const UDP_HEADER_BYTES: u32 = 8;
const TCP_HEADER_BYTES: u32 = 20;
/// IEEE 802's first EtherType for local experiments.
pub(super) const ETHER_TYPE: u16 = 0x88b5;
/// The length of a frame's addresses, EtherType, VLAN field and token, without a tag.
pub(super) const HEADER_BYTES: usize = 32;
/// Room for the frames of half a second, in case the agent does not get the processor.
const BUFFER_BYTES: usize = 4 << 20;

// The socket options for which nix has no type, defined in the way that it provides for that.
#[derive(Clone, Copy)]
struct MtuDiscover;
#[derive(Clone, Copy)]
struct Ipv6MtuDiscover;
#[derive(Clone, Copy)]
struct Ipv6Mtu;
#[derive(Clone, Copy)]
struct AddMembership;
#[derive(Clone, Copy)]
pub(crate) struct Statistics;
setsockopt_impl!(
    MtuDiscover,
    libc::IPPROTO_IP,
    libc::IP_MTU_DISCOVER,
    i32,
    SetStruct<i32>
);
setsockopt_impl!(
    Ipv6MtuDiscover,
    libc::IPPROTO_IPV6,
    libc::IPV6_MTU_DISCOVER,
    i32,
    SetStruct<i32>
);
getsockopt_impl!(
    Ipv6Mtu,
    libc::IPPROTO_IPV6,
    libc::IPV6_MTU,
    i32,
    GetStruct<i32>
);
setsockopt_impl!(
    AddMembership,
    libc::SOL_PACKET,
    libc::PACKET_ADD_MEMBERSHIP,
    libc::packet_mreq,
    SetStruct<libc::packet_mreq>
);
getsockopt_impl!(
    Statistics,
    libc::SOL_PACKET,
    libc::PACKET_STATISTICS,
    libc::tpacket_stats,
    GetStruct<libc::tpacket_stats>
);

pub(super) fn ip_header_bytes(address: IpAddr) -> u32 {
    if address.is_ipv4() { 20 } else { 40 }
}

/// Opens a socket to one destination that never blocks and never fragments.
pub(super) fn connect_udp(
    source: Option<SocketAddr>,
    destination: SocketAddr,
) -> io::Result<UdpSocket> {
    let kind = Type::DGRAM.nonblocking();
    let socket = Socket::new(Domain::for_address(destination), kind, None)?;
    if destination.is_ipv4() {
        setsockopt(&socket, MtuDiscover, &libc::IP_PMTUDISC_DO)?;
    } else {
        setsockopt(&socket, Ipv6MtuDiscover, &libc::IPV6_PMTUDISC_DO)?;
    }

    if let Some(source) = source {
        // The sockets to several destinations share one port.
        socket.set_reuse_address(true)?;
        socket.bind(&source.into())?;
    }
    socket.connect(&destination.into())?;
    Ok(socket.into())
}

/// Returns the source address and the MTU of the kernel's route. Nothing is sent.
pub(super) fn route_to(destination: SocketAddr) -> io::Result<(IpAddr, u32)> {
    let socket = connect_udp(None, destination)?;
    let mtu = if destination.is_ipv4() {
        getsockopt(&socket, IpMtu)?
    } else {
        getsockopt(&socket, Ipv6Mtu)?
    };
    Ok((socket.local_addr()?.ip(), mtu.unsigned_abs()))
}

/// A TCP connection that is opened in the background, and carries no data.
#[derive(Debug)]
pub(super) struct TcpAttempt {
    socket: Socket,
    destination: IpAddr,
}

/// The answer of a host that accepted or refused a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct TcpAnswer {
    /// If it was accepted, the largest packet without TCP options that both ends have agreed on.
    pub(super) bytes: Option<u32>,
}

impl TcpAttempt {
    pub(super) fn start(destination: SocketAddr) -> io::Result<Self> {
        let kind = Type::STREAM.nonblocking();
        let socket = Socket::new(Domain::for_address(destination), kind, None)?;
        match socket.connect(&destination.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
            _ => Ok(Self {
                socket,
                destination: destination.ip(),
            }),
        }
    }

    /// Closes the connection. Returns `None` if the host has not answered.
    pub(super) fn answer(self) -> Option<TcpAnswer> {
        // A server can reset a connection that it has accepted, because it stayed idle.
        let error = self.socket.take_error().ok()?.map(|error| error.kind());
        let is_accepted = match error {
            Some(ErrorKind::ConnectionRefused) => return Some(TcpAnswer { bytes: None }),
            Some(kind) => matches!(kind, ErrorKind::ConnectionReset | ErrorKind::BrokenPipe),
            None => self.socket.peer_addr().is_ok(),
        };

        let headers = ip_header_bytes(self.destination) + TCP_HEADER_BYTES;
        let bytes = self.socket.tcp_mss().ok().map(|mss| mss + headers);
        is_accepted.then_some(TcpAnswer { bytes })
    }
}

/// Accepts incoming test frames whose tag is the one that their VLAN field names. The kernel removes
/// the tag before a socket sees the frame, so only a filter can compare the two.
const FILTER: [SockFilter; 13] = {
    const LOAD_WORD: u16 = 0x20;
    const LOAD_HALF: u16 = 0x28;
    const AND: u16 = 0x54;
    const COPY_TO_X: u16 = 0x07;
    const IF_EQUAL: u16 = 0x15;
    const IF_EQUAL_X: u16 = 0x1d;
    const RETURN: u16 = 0x06;
    // SKF_AD_OFF plus SKF_AD_PKTTYPE, SKF_AD_VLAN_TAG and SKF_AD_VLAN_TAG_PRESENT.
    const PACKET_TYPE: u32 = 0xffff_f004;
    const TAG: u32 = 0xffff_f02c;
    const HAS_TAG: u32 = 0xffff_f030;
    const OUTGOING: u32 = 4;
    // The middle numbers are the instructions to skip if a condition holds, and if it does not.
    [
        SockFilter::new(LOAD_WORD, 0, 0, PACKET_TYPE),
        SockFilter::new(IF_EQUAL, 10, 0, OUTGOING),
        SockFilter::new(LOAD_HALF, 0, 0, 12),
        SockFilter::new(IF_EQUAL, 0, 8, ETHER_TYPE as u32),
        SockFilter::new(LOAD_WORD, 0, 0, HAS_TAG),
        SockFilter::new(IF_EQUAL, 2, 0, 0),
        SockFilter::new(LOAD_WORD, 0, 0, TAG),
        SockFilter::new(AND, 0, 0, 0xfff),
        SockFilter::new(COPY_TO_X, 0, 0, 0),
        SockFilter::new(LOAD_HALF, 0, 0, 14),
        SockFilter::new(IF_EQUAL_X, 0, 1, 0),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ]
};

/// A packet socket on one port, below its bond or bridge. It needs `CAP_NET_RAW`.
#[derive(Debug)]
pub(super) struct PortSocket(Socket);

impl PortSocket {
    pub(super) fn open(port: &str) -> io::Result<Self> {
        let address = getifaddrs()?
            .filter(|interface| interface.interface_name == port)
            .find_map(|interface| interface.address?.as_link_addr().copied())
            .ok_or(Errno::ENODEV)?;

        // Only a socket for all protocols gets a frame before the bond or bridge takes it.
        let all = Protocol::from(i32::from((libc::ETH_P_ALL as u16).to_be()));
        let socket = Socket::new(Domain::PACKET, Type::from(libc::SOCK_RAW), Some(all))?;
        socket.attach_filter(&FILTER)?;
        socket.set_nonblocking(true)?;
        setsockopt(&socket, RcvBufForce, &BUFFER_BYTES)?;
        bind(socket.as_raw_fd(), &address)?;

        // The card of a standby port drops frames for other addresses and VLANs than its bond's. The
        // kernel ends promiscuous mode when the socket closes, also after a crash.
        let promiscuous = libc::packet_mreq {
            mr_ifindex: i32::try_from(address.ifindex()).map_err(io::Error::other)?,
            mr_type: libc::PACKET_MR_PROMISC as u16,
            mr_alen: 0,
            mr_address: [0; 8],
        };
        setsockopt(&socket, AddMembership, &promiscuous)?;

        let socket = Self(socket);
        // Forget what was dropped before the filter was in place.
        socket.has_dropped()?;
        Ok(socket)
    }

    pub(super) fn send(&self, frame: &[u8]) -> io::Result<()> {
        self.0.send(frame).map(drop)
    }

    /// Returns the start and the whole length of the next frame, or `None` if none is waiting.
    pub(super) fn receive(&self) -> io::Result<Option<([u8; HEADER_BYTES], usize)>> {
        let mut header = [0; HEADER_BYTES];
        match recv(self.0.as_raw_fd(), &mut header, MsgFlags::MSG_TRUNC) {
            Ok(length) => Ok(Some((header, length))),
            Err(Errno::EAGAIN) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the buffer has overflowed since the last call.
    pub(super) fn has_dropped(&self) -> io::Result<bool> {
        Ok(getsockopt(&self.0, Statistics)?.tp_drops > 0)
    }
}
