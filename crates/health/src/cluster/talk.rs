//! Remembers which cards of guests talk steadily, and since when they miss their answers. An agent
//! knows neither after its restart, or for a guest that has just arrived.

use std::collections::BTreeMap;

use facts::name::{IfaceName, guest_of_interface};
use facts::network::guest_ports::Answers;
use facts::report::Facts;
use serde::{Deserialize, Serialize};

const MAX_CARDS: usize = 4_096;

/// By the name of the card's interface, which is the same on every node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Talks(BTreeMap<IfaceName, Talk>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Talk {
    /// When the card was last known to be answered steadily.
    pub steady_ms: Option<u64>,
    /// Only an answer ends this, or that the guest stops or leaves.
    pub unanswered_since_ms: Option<u64>,
}

impl Talks {
    pub fn of(&self, card: &IfaceName) -> Talk {
        self.0.get(card).copied().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn recall_cut_off(&mut self, card: &IfaceName) {
        let talk = self.0.entry(card.clone()).or_default();
        let since_ms = *talk.unanswered_since_ms.get_or_insert(0);
        talk.steady_ms.get_or_insert(since_ms);
    }

    pub(super) fn learn(&mut self, before: &impl Facts, seen: &impl Facts, now_ms: u64) {
        if self.0.len() >= MAX_CARDS {
            self.0.clear();
        }

        // A fact is sent when it changes, so the one before was true until now.
        for port in before.known_guest_ports().chain(seen.known_guest_ports()) {
            let talk = self.0.entry(port.name.clone()).or_default();
            if port.answers == Answers::Steady {
                talk.steady_ms = Some(now_ms);
            }
            if port.answers.arrive() {
                talk.unanswered_since_ms = None;
            } else if port.answers.stay_out() {
                talk.unanswered_since_ms.get_or_insert(now_ms);
            }
        }

        let Some(guests) = seen.guests() else {
            return;
        };
        for (card, talk) in &mut self.0 {
            talk.unanswered_since_ms.take_if(|_| {
                let id = guest_of_interface(card.as_str());
                !guests
                    .here
                    .iter()
                    .any(|guest| Some(guest.id) == id && guest.running != Some(false))
            });
        }
    }
}
