//! Remembers which guests ran on a node before its boot, until they run again.

use std::collections::BTreeSet;

use facts::proxmox::guests::Guests;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AwaitedGuests {
    /// The guests that run, or that the shutdown has stopped.
    ran: BTreeSet<u32>,
    /// `None` until the collector has seen a boot.
    awaited: Option<BTreeSet<u32>>,
}

impl AwaitedGuests {
    /// Whether the guest ran before the last boot, and has not run since. `None` if that is unknown.
    pub fn contains(&self, guest: u32) -> Option<bool> {
        Some(self.awaited.as_ref()?.contains(&guest))
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn restore(&mut self, guest: u32) {
        self.awaited.get_or_insert_default().insert(guest);
    }

    pub(super) fn learn_boot(&mut self) {
        self.awaited.get_or_insert_default().append(&mut self.ran);
    }

    pub(super) fn learn_guests(&mut self, guests: &Guests, is_going_down: bool) {
        if !is_going_down {
            self.ran.clear();
        }

        let mut not_back = BTreeSet::new();
        for guest in &guests.here {
            match guest.running {
                Some(true) => self.ran.insert(guest.id),
                _ => not_back.insert(guest.id),
            };
        }
        if let Some(awaited) = &mut self.awaited {
            awaited.retain(|guest| not_back.contains(guest));
        }
    }
}
