//! Receives the kernel's notifications about routes and neighbour entries.

use std::io;
use std::os::fd::AsFd as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use netlink_sys::Socket;
use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags};

use super::message::{KernelNeighbour, KernelRoute, NeighbourState, interface_index};
use crate::host::netlink::header::{HEADER_BYTES, parse_header};
use crate::process::wait::poll_until;

const RTNLGRP_NEXTHOP: u32 = 32;
/// The kernel removes IPv4 routes without a notification when their link, address or next hop goes.
const ROUTE_GROUPS: &[u32] = &[
    libc::RTNLGRP_IPV4_ROUTE,
    libc::RTNLGRP_IPV6_ROUTE,
    libc::RTNLGRP_IPV4_RULE,
    libc::RTNLGRP_IPV6_RULE,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_LINK,
    RTNLGRP_NEXTHOP,
];
/// Maximum number of notifications read from each socket per [`WINDOW`]. The kernel drops what the
/// socket's buffer cannot hold.
const BUDGET: usize = 128;
const WINDOW: Duration = Duration::from_millis(100);
/// Receive buffer size. Only the start of a longer notification is needed.
const BUFFER_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub(crate) enum RoutingNotice {
    /// A route was added, changed or removed.
    Route(KernelRoute),
    /// The link with this index changed, or one of its addresses.
    Interface(u32),
    /// A policy rule or a next hop object changed, or notifications about routes were lost.
    AnyRoute,
    Neighbour(KernelNeighbour),
}

/// Two sockets, so that a storm of a bridge's forwarding entries, which share the neighbours'
/// group, cannot displace notifications about routes.
pub(crate) struct RoutingListener {
    routes: Socket,
    neighbours: Socket,
    buffer: Vec<u8>,
}

impl RoutingListener {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            routes: subscribe(ROUTE_GROUPS)?,
            neighbours: subscribe(&[libc::RTNLGRP_NEIGH])?,
            buffer: vec![0; BUFFER_BYTES],
        })
    }

    /// Waits for notifications, at most until `deadline`, and passes them to `take`.
    pub(crate) fn receive(
        &mut self,
        deadline: Instant,
        mut take: impl FnMut(RoutingNotice),
    ) -> io::Result<()> {
        let sockets = [&self.routes, &self.neighbours];
        let mut waiting = sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN));
        if !poll_until(&mut waiting, deadline)? {
            return Ok(());
        }

        // Read in batches: waking up costs more than reading.
        sleep(WINDOW);
        if drain(&self.routes, &mut self.buffer, &mut take)? {
            take(RoutingNotice::AnyRoute);
        }
        // The next regular read makes up for lost notifications about neighbours.
        drain(&self.neighbours, &mut self.buffer, &mut take).map(drop)
    }
}

fn subscribe(groups: &[u32]) -> io::Result<Socket> {
    let socket = Socket::new(libc::NETLINK_ROUTE)?;
    socket.bind_auto()?;
    for group in groups {
        socket.add_membership(*group)?;
    }
    Ok(socket)
}

/// Reads pending notifications, and returns whether any were lost.
fn drain(
    socket: &Socket,
    buffer: &mut [u8],
    take: &mut impl FnMut(RoutingNotice),
) -> io::Result<bool> {
    let mut has_lost = false;
    for _ in 0..BUDGET {
        match socket.recv_from(buffer, libc::MSG_DONTWAIT) {
            Ok((length, from)) if from.port_number() == 0 => {
                let message = buffer.get(..length).unwrap_or_default();
                parse_notice(message).into_iter().for_each(&mut *take);
            }
            Ok(_) => {}
            Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                Some(Errno::ENOBUFS) => has_lost = true,
                Some(Errno::EINTR | Errno::EAGAIN) => break,
                _ => return Err(error),
            },
        }
    }
    Ok(has_lost)
}

fn parse_notice(bytes: &[u8]) -> Option<RoutingNotice> {
    let payload = bytes.get(HEADER_BYTES..)?;
    let header = parse_header(bytes)?;
    match header.message_type {
        libc::RTM_NEWROUTE | libc::RTM_DELROUTE => {
            KernelRoute::parse(payload).map(RoutingNotice::Route)
        }
        libc::RTM_NEWLINK | libc::RTM_DELLINK | libc::RTM_NEWADDR | libc::RTM_DELADDR => {
            interface_index(payload).map(RoutingNotice::Interface)
        }
        libc::RTM_NEWNEIGH => {
            let entry = KernelNeighbour::parse(payload)?;
            // `ip neigh flush` marks an entry as failed before it deletes it.
            let is_flushed = entry.state == NeighbourState::Failed && header.port_number != 0;
            (!is_flushed).then_some(RoutingNotice::Neighbour(entry))
        }
        libc::RTM_DELNEIGH | libc::RTM_GETNEIGH => None,
        _ => Some(RoutingNotice::AnyRoute),
    }
}
