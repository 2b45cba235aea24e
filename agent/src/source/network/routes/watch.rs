//! Wakes the source when something changes that it reports, and retries failed gateways.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::UdpSocket;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt::BindToDevice};

use super::neighbours::Neighbour;
use super::table::RouteFilter;
use crate::host::netlink::routing::{Kernel, RoutingListener, RoutingNotice};
use crate::process::lock::locked;

/// Minimum time between two wakes.
const WAKE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const DISCARD_PORT: u16 = 9;

/// The state that the source and the listener share.
#[derive(Default)]
pub(super) struct Watched {
    pub(super) filter: RouteFilter,
    /// The indexes of the interfaces that the fact names.
    pub(super) interfaces: BTreeSet<u32>,
    /// The entries by address and interface index.
    pub(super) neighbours: BTreeMap<(IpAddr, u32), Neighbour>,
    /// Whether a listener runs, without which the table can change unnoticed.
    pub(super) is_listening: bool,
    pub(super) has_table_changed: bool,
}

impl Watched {
    /// Applies a notification, and returns whether the fact may have changed.
    pub(super) fn apply(&mut self, notice: &RoutingNotice, now: Instant) -> bool {
        let (wakes, changes_table) = match notice {
            RoutingNotice::Neighbour(entry) => {
                let known = self.neighbours.get_mut(&(entry.address, entry.interface));
                return known.is_some_and(|known| known.apply_notification(&entry.state, now));
            }
            RoutingNotice::Route(route) => (self.filter.concerns(route), self.filter.keeps(route)),
            RoutingNotice::Interface(index) => (false, self.interfaces.contains(index)),
            RoutingNotice::AnyRoute => (true, true),
        };
        self.has_table_changed |= changes_table;
        wakes || changes_table
    }
}

/// Listens until the socket fails, and calls `wake` after changes.
pub(super) fn listen(watched: &Mutex<Watched>, wake: &impl Fn()) -> io::Result<()> {
    let mut listener = RoutingListener::open()?;
    let mut state = locked(watched);
    (state.is_listening, state.has_table_changed) = (true, true);
    drop(state);

    let (mut wake_at, mut retry_at) = (Instant::now(), Instant::now());
    let mut has_changed = false;
    loop {
        let deadline = if has_changed {
            wake_at.min(retry_at)
        } else {
            retry_at
        };
        listener.receive(deadline, |notice| {
            let now = Instant::now();
            if locked(watched).apply(&notice, now) {
                has_changed = true;
            }
        })?;

        let now = Instant::now();
        if has_changed && wake_at <= now {
            wake();
            has_changed = false;
            wake_at = now + WAKE_INTERVAL;
        }
        if retry_at <= now {
            retry_gateways(watched);
            retry_at = now + RETRY_INTERVAL;
        }
    }
}

/// Sends an empty datagram to each gateway whose entry has failed. The kernel resolves an address
/// only when it has something to send, so one lost ARP exchange would look like a lasting outage.
pub(super) fn retry_gateways(watched: &Mutex<Watched>) {
    let failed: Vec<(IpAddr, u32)> = locked(watched)
        .neighbours
        .iter()
        .filter(|(_, entry)| entry.is_gateway && entry.has_failed)
        .map(|(key, _)| *key)
        .collect();
    for (gateway, interface) in failed {
        // If nothing can be sent, the entry rightly stays failed.
        let _ = send_empty_datagram(gateway, interface);
    }
}

fn send_empty_datagram(gateway: IpAddr, interface: u32) -> io::Result<()> {
    let link = Kernel::open()?.link(interface)?;
    let name = OsString::from(link.ok_or(io::ErrorKind::NotFound)?.name.as_str());
    let any: IpAddr = match gateway {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };

    let socket = UdpSocket::bind((any, 0))?;
    setsockopt(&socket, BindToDevice, &name)?;
    socket.set_nonblocking(true)?;
    let to = SocketAddr::new(gateway, DISCARD_PORT);
    socket.send_to(&[], to).map(drop)
}
