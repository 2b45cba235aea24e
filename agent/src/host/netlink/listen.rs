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
//! state), IPv4 and IPv6 addresses, and bridge VLANs. Counters have no notifications. The
//! interfaces of guests are reported apart. Wireless events are ignored: a WLAN card sends them on every
//! scan. Changes of an interface that flaps are reported late (see [`Damper`]).

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use facts::name::is_guest_interface;
use facts::parse::ip::MAX_LINKS;
use netlink_packet_core::parse_u32;
use netlink_sys::{Socket, SocketAddr};
use nix::errno::Errno;
use nix::libc;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{sleep, sleep_until, timeout_at};

use super::attribute::{find_attribute, u32_attribute};
use super::damper::Damper;
use super::header::{HEADER_BYTES, parse_header};
use super::link::{find_interface_name, index_and_attributes};

const GROUPS: &[u32] = &[
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_BRVLAN,
];
/// Maximum number of notifications read per window.
const BUDGET: u32 = 128;
const WINDOW: Duration = Duration::from_millis(100);
/// The pause between two reads while an interface flaps. Waking up costs more than reading.
const BATCH: Duration = Duration::from_millis(50);
/// Receive buffer size. Longer notifications are truncated, as only their start is needed.
const BUFFER_BYTES: usize = 4 << 10;
/// The interface index for lost and unreadable notifications. No interface has it.
const UNKNOWN: u32 = 0;

/// A notice that the network configuration changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KernelNotice {
    /// Number of notifications read since listening started.
    pub(crate) messages: u64,
    /// Number of notifications that were ignored as irrelevant.
    pub(crate) passed_over: u64,
    /// Number of times the socket's buffer overflowed and notifications were lost.
    pub(crate) overruns: u64,
}

/// Calls `on_change` whenever something changed, at most once per batch of pending notifications.
/// `on_guest_change` gets the indexes of guests' interfaces. Returns when the socket fails.
///
/// The caller must read the state once after first polling this future, because earlier changes are
/// not reported.
pub(crate) async fn listen(
    on_change: impl FnMut(KernelNotice),
    on_guest_change: impl Fn(BTreeSet<u32>),
) -> io::Error {
    match open_subscribed_socket() {
        Ok(socket) => receive_notices(&socket, on_change, on_guest_change).await,
        Err(error) => error,
    }
}

fn open_subscribed_socket() -> io::Result<Socket> {
    let socket = Socket::new(libc::NETLINK_ROUTE)?;
    socket.bind(&SocketAddr::new(0, 0))?;
    for group in GROUPS {
        match socket.add_membership(*group) {
            // Kernels before 5.6 have no VLAN group and report VLAN changes in the link group.
            Err(_) if *group == libc::RTNLGRP_BRVLAN => {}
            joined => joined?,
        }
    }
    Ok(socket)
}

/// Reads notifications at a limited rate, and calls `on_change` for relevant ones. Returns when the
/// socket fails.
async fn receive_notices(
    socket: &Socket,
    mut on_change: impl FnMut(KernelNotice),
    on_guest_change: impl Fn(BTreeSet<u32>),
) -> io::Error {
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut notice = KernelNotice {
        messages: 0,
        passed_over: 0,
        overruns: 0,
    };
    let mut window = Window::begin(Instant::now());
    let (mut filter, mut damper) = (Filter::default(), Damper::default());
    loop {
        if let Err(error) = wait_for_notification(socket, damper.due()).await {
            return error;
        }

        let began = Instant::now();
        // Combine all pending notifications into one notice.
        let mut changed = BTreeSet::new();
        loop {
            match socket.recv_from(&mut buffer, libc::MSG_DONTWAIT) {
                Ok((length, _)) => {
                    notice.messages += 1;
                    let index = filter.changed_interface(buffer.get(..length).unwrap_or_default());
                    notice.passed_over += u64::from(index.is_none());
                    changed.extend(index);
                }
                Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                    Some(Errno::ENOBUFS) => {
                        notice.overruns += 1;
                        changed.insert(UNKNOWN);
                        // The lost notifications may have removed or renamed interfaces.
                        filter = Filter::default();
                        // The kernel refuses this index, so the guests' interfaces are all listed.
                        filter.changed_guests.insert(UNKNOWN);
                    }
                    Some(Errno::EINTR) => {}
                    Some(Errno::EAGAIN) => break,
                    _ => return error,
                },
            }
            if !window.count_message(Instant::now()) {
                break;
            }
        }

        if !filter.changed_guests.is_empty() {
            on_guest_change(std::mem::take(&mut filter.changed_guests));
        }
        if damper.record_changes(&changed, began) {
            on_change(notice);
        }
        if let Some(end) = window.exhausted_until() {
            sleep_until(end.into()).await;
        } else if damper.due().is_some() {
            sleep(BATCH).await;
        }
    }
}

/// Waits until the socket is readable, at most until `until`. The runtime watches the socket only
/// meanwhile, so that notifications do not wake it while the listener sleeps.
async fn wait_for_notification(socket: &Socket, until: Option<Instant>) -> io::Result<()> {
    #[expect(
        deprecated,
        reason = "the borrow keeps the descriptor open; the successor is unsafe"
    )]
    let watched = AsyncFd::with_interest(socket.as_fd(), Interest::READABLE)?;
    let readable = async { watched.readable().await.map(drop) };
    match until {
        Some(until) => timeout_at(until.into(), readable).await.unwrap_or(Ok(())),
        None => readable.await,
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
    fn count_message(&mut self, now: Instant) -> bool {
        if now.saturating_duration_since(self.began) >= WINDOW {
            *self = Self::begin(now);
        }
        self.read += 1;
        self.read < BUDGET
    }

    /// Returns when the rate-limit window ends, if no more messages may be read in it.
    fn exhausted_until(&self) -> Option<Instant> {
        (self.read >= BUDGET).then(|| self.began + WINDOW)
    }
}

/// Tells relevant notifications from irrelevant ones.
#[derive(Default)]
struct Filter {
    /// The indexes of guests' interfaces, as far as notifications have shown them. Those about
    /// addresses and VLANs have no name.
    of_guests: BTreeSet<u32>,
    changed_guests: BTreeSet<u32>,
}

impl Filter {
    /// Returns the index of the interface that changed, or `None` if the notification is certainly
    /// irrelevant.
    fn changed_interface(&mut self, bytes: &[u8]) -> Option<u32> {
        // Link, address and VLAN messages all have the index at the same offset.
        let Some(Ok(index)) = bytes.get(HEADER_BYTES + 4..HEADER_BYTES + 8).map(parse_u32) else {
            return Some(UNKNOWN);
        };

        let Some(attributes) = link_attributes(bytes) else {
            let is_of_guest = self.of_guests.contains(&index);
            self.changed_guests.extend(is_of_guest.then_some(index));
            return (!is_of_guest).then_some(index);
        };

        let name = find_interface_name(attributes).and_then(Result::ok);
        let is_of_guest = name.is_some_and(|name| is_guest_interface(name.as_str()));
        if !is_of_guest {
            self.of_guests.remove(&index);
            return (!is_noise(attributes)).then_some(index);
        }

        self.changed_guests.insert(index);
        if parse_header(bytes)?.message_type == libc::RTM_DELLINK {
            self.of_guests.remove(&index);
        } else if self.of_guests.len() < MAX_LINKS {
            self.of_guests.insert(index);
        }
        None
    }
}

/// Returns the attributes of a notification about a link, or `None` for any other notification.
fn link_attributes(bytes: &[u8]) -> Option<&[u8]> {
    let header = parse_header(bytes)?;
    if ![libc::RTM_NEWLINK, libc::RTM_DELLINK].contains(&header.message_type) {
        return None;
    }

    // A long message may be truncated, so the length in its header can exceed the buffer.
    let end = usize::try_from(header.length).unwrap_or(usize::MAX);
    let payload = bytes.get(HEADER_BYTES..end.min(bytes.len()))?;
    let (_, attributes) = index_and_attributes(payload)?;
    Some(attributes)
}

/// Matches wireless events and changes of offload features. A bridge announces the latter whenever
/// a guest's port joins or leaves.
fn is_noise(attributes: &[u8]) -> bool {
    const IFLA_EVENT_FEATURES: u32 = 2;
    find_attribute(attributes, libc::IFLA_WIRELESS).is_some()
        || u32_attribute(attributes, libc::IFLA_EVENT) == Some(IFLA_EVENT_FEATURES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_read_per_time_window_are_limited() {
        let began = Instant::now();
        let mut window = Window::begin(began);
        let read = (1..=BUDGET)
            .take_while(|_| window.count_message(began))
            .count();
        assert_eq!(read + 1, BUDGET as usize);
        assert_eq!(window.exhausted_until(), Some(began + WINDOW));
        assert!(window.count_message(began + WINDOW));
        assert_eq!(window.exhausted_until(), None);
    }

    /// Builds a notification about interface 7.
    fn message(message_type: u16, attributes: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; 32];
        bytes.extend(attributes);
        let length = bytes.len() as u32;
        bytes[..4].copy_from_slice(&length.to_ne_bytes());
        bytes[4..6].copy_from_slice(&message_type.to_ne_bytes());
        bytes[20..24].copy_from_slice(&7_u32.to_ne_bytes());
        bytes
    }

    #[test]
    fn wireless_and_feature_events_are_ignored() {
        let changed = |bytes: &[u8]| Filter::default().changed_interface(bytes);
        let mtu = message(libc::RTM_NEWLINK, &[8, 0, 4, 0, 220, 5, 0, 0]);
        assert_eq!(changed(&mtu), Some(7));
        let wireless = message(libc::RTM_NEWLINK, &[8, 0, 11, 0, 0, 0, 0, 0]);
        assert_eq!(changed(&wireless), None);
        assert_eq!(changed(&wireless[..28]), Some(7));
        assert_eq!(changed(&[1, 2]), Some(UNKNOWN));
        let event = |event| message(libc::RTM_NEWLINK, &[8, 0, 44, 0, event, 0, 0, 0]);
        let (features, bond_failover) = (event(2), event(3));
        assert_eq!(changed(&features), None);
        assert_eq!(changed(&bond_failover), Some(7));
    }

    #[test]
    fn interface_is_ignored_while_it_belongs_to_a_guest() {
        let (tap, nic) = (b"\x0c\0\x03\0tap100i0", b"\x08\0\x03\0eno1");
        let address = message(libc::RTM_NEWADDR, &[]);
        let mut filter = Filter::default();
        let mut changed = |bytes: &[u8]| filter.changed_interface(bytes);
        assert_eq!(changed(&message(libc::RTM_NEWLINK, tap)), None);
        assert_eq!(changed(&address), None);
        assert_eq!(changed(&message(libc::RTM_DELLINK, tap)), None);
        assert_eq!(changed(&address), Some(7));
        assert_eq!(changed(&message(libc::RTM_NEWLINK, tap)), None);
        assert_eq!(changed(&message(libc::RTM_NEWLINK, nic)), Some(7));
        assert_eq!(changed(&address), Some(7));
    }
}
