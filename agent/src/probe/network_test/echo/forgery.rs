//! Notices when a guest diverts the echo tests on its bridge.
//!
//! The nodes find each other there by neighbour discovery, which any guest can answer in their place.
//! The packets are then lost on a healthy network. The sign is that a node's address leads to another
//! hardware address than before.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use facts::name::IfaceName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::active_tests::Echo;

use super::target::Pair;
use crate::host::netlink::routing::{Kernel, NeighbourState};

/// How long a forgery spoils the tests on a bridge (trial `habit-tenant-forges-discovery`). It must
/// outlast the five minutes for which the tests remember a loss.
const SPOILT_FOR: Duration = Duration::from_secs(360);

#[derive(Debug, Default)]
pub(super) struct Forgeries {
    /// The hardware address that each other node had last, by the bridge and its address there.
    last: BTreeMap<(u32, IpAddr), HardwareAddress>,
    seen_at: BTreeMap<IfaceName, Instant>,
}

impl Forgeries {
    pub(super) fn look(&mut self, pairs: &BTreeSet<Pair>) {
        self.seen_at.retain(|_, at| at.elapsed() < SPOILT_FOR);

        let mut kernel = None;
        for pair in pairs {
            if let Some((bridge, index)) = &pair.bridge
                && let Ok(kernel) = kernel.get_or_insert_with(Kernel::open)
                && let Ok(Some(entry)) = kernel.neighbour(pair.other, *index)
                && let NeighbourState::Valid(mac) = entry.state
                && let Some(before) = self.last.insert((*index, pair.other), mac.clone())
                && before != mac
            {
                self.seen_at.insert(bridge.clone(), Instant::now());
            }
        }
    }

    /// Whether a test is on a bridge with a forger. The collector then ignores the tests that other
    /// nodes send to this one there too, because their answers can be diverted as well.
    pub(super) fn spoil(&self, echo: &Echo) -> bool {
        let bridge = echo.bridge.as_ref();
        bridge.is_some_and(|bridge| self.seen_at.contains_key(bridge))
    }
}
