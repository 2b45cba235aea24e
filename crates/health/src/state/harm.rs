//! The guests that a fault hurts now, and how.

use std::collections::{BTreeMap, BTreeSet};

use facts::report::Facts as _;

use super::{Guest, Health, State};
use crate::element::Element;
use crate::element::guest::{Harm, HurtGuest};
use crate::element::purpose::Purpose;

impl Health<'_> {
    /// Returns the guests that suffer now from the loss of these elements, the worst first.
    ///
    /// An element that is only degraded hurts nobody, even if the caller counts it as lost.
    pub fn hurt_by(&self, lost: &[Element]) -> Vec<HurtGuest> {
        let mut hurt = Vec::new();
        let mut broken: BTreeMap<Guest, BTreeSet<&Purpose>> = BTreeMap::new();
        for element in lost.iter().filter(|element| Harm::can_come_from(element)) {
            let guests = self.guests_on(element);
            if guests.is_empty() {
                continue;
            }

            match element {
                Element::Need(name, purpose) if self.world.node(name).is_some() => {
                    if self.state(element) == State::Broken {
                        for guest in guests {
                            broken.entry(guest).or_default().insert(purpose);
                        }
                    }
                }
                _ => hurt.extend(self.stopped_or_offline_guests(element, guests)),
            }
        }

        for (guest, purposes) in broken {
            let harm = self.harm_of_losing(&guest, &purposes);
            hurt.push(HurtGuest { harm, guest });
        }

        let mut worst = Vec::new();
        HurtGuest::add_to(&mut worst, &hurt);
        worst
    }

    /// Returns those of `guests` that are stopped because their HA service is broken, or that may
    /// be offline because their node has vanished.
    fn stopped_or_offline_guests(
        &self,
        element: &Element,
        mut guests: Vec<Guest>,
    ) -> Vec<HurtGuest> {
        let harm = match element {
            Element::Service(_) if self.state(element) == State::Broken => Harm::Stopped,
            Element::Need(name, _) if self.world.presence(name).has_vanished() => {
                Harm::MayBeOffline
            }
            Element::Node(name)
                if self.world.presence(name).has_vanished()
                    && self.state(element) == State::Broken =>
            {
                Harm::MayBeOffline
            }
            _ => return Vec::new(),
        };

        guests.retain(|guest| {
            let runs = self.reported_guest(guest.id).map(|report| report.running);
            match harm {
                Harm::Stopped => runs == Some(Some(false)),
                // HA may have recovered it on another node.
                _ => runs != Some(Some(true)),
            }
        });
        guests
            .into_iter()
            .map(|guest| HurtGuest { harm, guest })
            .collect()
    }

    pub(super) fn is_seen_running(&self, service: &Element) -> bool {
        let mut guests = self.guests_on(service).into_iter();
        guests.any(|guest| {
            self.reported_guest(guest.id)
                .is_some_and(|report| report.running == Some(true))
        })
    }

    fn reported_guest(&self, id: u32) -> Option<&facts::proxmox::guests::Guest> {
        let mut guests = self.world.nodes.iter().flat_map(|node| node.known_guests());
        guests.find(|guest| guest.id == id)
    }

    /// Classifies what a guest suffers when it loses these storages and networks.
    fn harm_of_losing(&self, guest: &Guest, lost: &BTreeSet<&Purpose>) -> Harm {
        match Harm::of_losing(lost) {
            Harm::OneNetwork if !self.keeps_a_network(guest, lost) => Harm::NoNetwork,
            harm => harm,
        }
    }

    /// Whether the guest still has a network that is not `lost`, or a passed-through device.
    fn keeps_a_network(&self, guest: &Guest, lost: &BTreeSet<&Purpose>) -> bool {
        let keeps_a_bridge = self.needs_of(&guest.node).any(|need| {
            matches!(need.purpose, Purpose::Guests { .. })
                && need.guests.contains(&guest.id)
                && !lost.contains(&need.purpose)
        });

        // A device that is passed through can be a network card.
        let report = self.reported_guest(guest.id);
        let config = report.and_then(|report| report.config.as_ref());
        keeps_a_bridge || config.is_some_and(|config| !config.passthrough.is_empty())
    }
}
