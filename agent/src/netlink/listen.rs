//! Listens for kernel notifications about links, addresses and VLANs, and reports only that
//! something changed.
//!
//! The current state comes from a fresh dump ([`super::links`]). So notifications are not stored,
//! and losing one is harmless: a socket overrun (`ENOBUFS`) is just another reason to dump.
//!
//! This bounds the work. Up to [`BUDGET`] notifications per [`WINDOW`] are read as they arrive.
//! Then the listener sleeps for the rest of the window; the kernel drops what the buffer cannot
//! hold and reports the overrun. 10,000 flaps a second cost no more than 1,280.
//!
//! The subscribed groups are links (including bonds and bridge ports with their LACP and STP
//! state), IPv4 and IPv6 addresses, and bridge VLANs. Counters have no notifications. Wireless
//! events, which a WLAN card sends on every scan, are ignored.

use std::io;
use std::time::{Duration, Instant};

use netlink_packet_core::NetlinkBuffer;
use netlink_sys::protocols::NETLINK_ROUTE;
use netlink_sys::{AsyncSocket as _, AsyncSocketExt as _, SocketAddr, TokioSocket};
use nix::errno::Errno;
use nix::libc;
use tokio::time::sleep_until;

use super::attribute::each;
use super::link::index_and_attributes;

const GROUPS: &[u32] = &[
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_BRVLAN,
];
/// Maximum number of notifications read per window.
const BUDGET: u32 = 128;
const WINDOW: Duration = Duration::from_millis(100);
/// Receive buffer size. Longer notifications are truncated, as only their start is needed.
const ROOM_BYTES: usize = 4 << 10;

/// A notice that the network configuration changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KernelNotice {
    /// When the first notification since the last notice was read, or its loss was detected.
    pub(crate) at: Instant,
    /// Number of notifications read since listening started.
    pub(crate) messages: u64,
    /// Number of notifications that were ignored as irrelevant.
    pub(crate) passed_over: u64,
    /// Number of times the socket's buffer overflowed and notifications were lost.
    pub(crate) overruns: u64,
}

/// Calls `woke` whenever something changed, once per batch of pending notifications. Returns when
/// the socket fails.
///
/// The caller must read the state once after first polling this future, because earlier changes are
/// not reported.
pub(crate) async fn listen(woke: impl FnMut(KernelNotice)) -> io::Error {
    match open() {
        Ok(socket) => receive_notices(&socket, woke).await,
        Err(error) => error,
    }
}

fn open() -> io::Result<TokioSocket> {
    let mut socket = TokioSocket::new(NETLINK_ROUTE)?;
    socket.socket_mut().bind(&SocketAddr::new(0, 0))?;
    for group in GROUPS {
        match socket.socket_mut().add_membership(*group) {
            // Kernels before 5.6 have no VLAN group and report VLAN changes in the link group.
            Err(_) if *group == libc::RTNLGRP_BRVLAN => {}
            joined => joined?,
        }
    }
    Ok(socket)
}

async fn receive_notices(socket: &TokioSocket, mut woke: impl FnMut(KernelNotice)) -> io::Error {
    let mut room = Vec::with_capacity(ROOM_BYTES);
    let mut notice = KernelNotice {
        at: Instant::now(),
        messages: 0,
        passed_over: 0,
        overruns: 0,
    };
    let mut window = Window::begin(Instant::now());
    loop {
        room.clear();
        let mut next = socket.recv(&mut room).await;
        let mut first = None;
        // Combine all pending notifications into one notice.
        loop {
            match next {
                Ok(()) => {
                    notice.messages += 1;
                    if is_noise(&room) {
                        notice.passed_over += 1;
                    } else {
                        first.get_or_insert_with(Instant::now);
                    }
                }
                Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                    Some(Errno::ENOBUFS) => {
                        notice.overruns += 1;
                        first.get_or_insert_with(Instant::now);
                    }
                    Some(Errno::EINTR) => {}
                    Some(Errno::EAGAIN) => break,
                    _ => return error,
                },
            }
            if !window.has_room(Instant::now()) {
                break;
            }
            room.clear();
            next = socket
                .socket_ref()
                .recv_from(&mut room, libc::MSG_DONTWAIT)
                .map(|_| ());
        }
        if let Some(at) = first {
            notice.at = at;
            woke(notice);
        }
        if let Some(end) = window.is_spent() {
            sleep_until(end.into()).await;
        }
    }
}

/// Counts the messages read in the current rate-limit window.
struct Window {
    began: Instant,
    read: u32,
}

impl Window {
    fn begin(now: Instant) -> Self {
        Self {
            began: now,
            read: 0,
        }
    }

    /// Counts one message and returns whether another may be read.
    fn has_room(&mut self, now: Instant) -> bool {
        if now.saturating_duration_since(self.began) >= WINDOW {
            *self = Self::begin(now);
        }
        self.read += 1;
        self.read < BUDGET
    }

    /// Returns when the rate-limit window ends, if no more messages may be read in it.
    fn is_spent(&self) -> Option<Instant> {
        (self.read >= BUDGET).then(|| self.began + WINDOW)
    }
}

/// Returns whether the notification is certainly irrelevant: a wireless event.
fn is_noise(bytes: &[u8]) -> bool {
    // A long message may be truncated, so the length in its header is not checked against the
    // buffer.
    if bytes.len() < HEADER_BYTES {
        return false;
    }
    let message = NetlinkBuffer::new(bytes);
    if message.message_type() != libc::RTM_NEWLINK {
        return false;
    }
    let end = usize::try_from(message.length()).unwrap_or(usize::MAX);
    let payload = bytes.get(HEADER_BYTES..end.min(bytes.len()));
    let Some((_, attributes)) = payload.and_then(index_and_attributes) else {
        return false;
    };
    let mut wireless = false;
    each(
        attributes,
        |attribute| {
            wireless |= attribute.kind == libc::IFLA_WIRELESS;
            Ok(())
        },
        |_| {},
    );
    wireless
}

const HEADER_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_read_per_time_window_are_limited() {
        let began = Instant::now();
        let mut window = Window::begin(began);
        let read = (1..=BUDGET).take_while(|_| window.has_room(began)).count();
        assert_eq!(read + 1, BUDGET as usize);
        assert_eq!(window.is_spent(), Some(began + WINDOW));
        assert!(window.has_room(began + WINDOW));
        assert_eq!(window.is_spent(), None);
    }

    #[test]
    fn only_wireless_events_are_ignored() {
        let mut message = vec![44, 0, 0, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        message.extend([0; 16]);
        let mtu = [8, 0, 4, 0, 220, 5, 0, 0];
        assert!(!is_noise(&[&message[..], &mtu].concat()));
        let wireless = [&message[..], &[8, 0, 11, 0, 0, 0, 0, 0]].concat();
        assert!(!is_noise(&wireless[..20]));
        let mut whole = wireless;
        whole[0] = whole.len() as u8;
        assert!(is_noise(&whole));
        assert!(!is_noise(&[1, 2]));
    }
}
