//! Proof that a port passes the traffic of guests.
//!
//! The node's own traffic does not show that: a switch can admit only known addresses, and a filter
//! on the node can drop only what is bridged. So the proof is that a guest got answers. It holds while
//! the cable, the bridge and the filters stay as they were, also across a reboot and on an empty node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use jiff::{SignedDuration, Timestamp};

use super::{MAX_TAGS, ProofMemory, Readings};
use crate::name::IfaceName;
use crate::network::bridge::fnv1a;
use crate::network::filters::{FIREWALL_BRIDGE, Filters};
use crate::network::guest_ports::Answers;
use crate::network::guest_traffic::{QUIET_ROUNDS, ROUND_MS};
use crate::network::planned::Running;
use crate::network::stack::Stack;
use crate::network::view::NodeView;
use crate::report::NodeReport;
use crate::report::reading::Reading;

/// What the guests behind one port experience.
#[derive(Default)]
struct Service {
    /// The earliest time at which the latest answer can have come, if that is recent.
    answered_at: Option<Timestamp>,
    /// Whether a card that was answered steadily asks in vain.
    has_lost_guest: bool,
}

impl ProofMemory {
    /// Updates which ports have served guests with their present setup. `waiting` are on standby.
    pub(super) fn track_guests(
        &mut self,
        readings: &Readings<'_>,
        report: &NodeReport,
        waiting: &BTreeSet<&str>,
        now: Timestamp,
    ) {
        if report.filters == Reading::NeverHeard {
            return;
        }

        let services = readings.services(report);
        for proof in &mut self.ports {
            let name = &proof.name;
            let setup = readings.setup(name, report.filters.known());
            let known = self.setups.entry(name.clone()).or_insert((setup, now));
            if known.0 != setup {
                *known = (setup, now);
            }

            // An agent of 0.1.0 has saved no setup with its proofs.
            if proof.has_served_guests {
                self.served_with.entry(name.clone()).or_insert(setup);
            }
            match services
                .get(name)
                .filter(|_| !waiting.contains(name.as_str()))
            {
                Some(service) if service.answered_at >= Some(known.1) => {
                    self.served_with.insert(name.clone(), setup);
                }
                // Otherwise the port would count as proven again once its guests have fled.
                Some(service) if service.has_lost_guest && service.answered_at.is_none() => {
                    self.served_with.remove(name);
                }
                _ => {}
            }

            // The old setup is kept: during a boot, the filters return one after the other.
            proof.has_served_guests = self.served_with.get(name) == Some(&setup);
        }
    }
}

impl Readings<'_> {
    /// Returns a hash of the bond and the bridge above a port, and of the filters that apply there.
    fn setup(&self, port: &IfaceName, filters: Option<&Filters>) -> u32 {
        let (mut text, mut bridges) = (String::new(), vec![FIREWALL_BRIDGE]);
        let layers = std::iter::successors(self.link(port.as_str()), |lower| {
            self.link(lower.master.as_ref()?.as_str())
        });
        for link in layers.take(MAX_TAGS) {
            let _ = write!(text, "{} {:?} ", link.name, link.vlan_filtering);
            bridges.push(link.name.as_str());
        }

        for filter in filters.iter().flat_map(|all| &all.bridges) {
            if bridges.contains(&filter.bridge.as_str()) {
                let _ = write!(text, "{} {} ", filter.fingerprint, filter.spares_tagged);
            }
        }
        fnv1a(text.as_bytes())
    }

    /// Returns the uplinks of the running guests, each with what its guests experience.
    fn services(&self, report: &NodeReport) -> BTreeMap<IfaceName, Service> {
        let mut services: BTreeMap<IfaceName, Service> = BTreeMap::new();
        let (Some(ports), Reading::Known { value, at, .. }) =
            (report.guest_ports.known(), &report.guest_traffic)
        else {
            return services;
        };

        let running = Running {
            links: self.links,
            bonds: self.bonds,
            bridges: self.bridges,
            ovs: self.ovs,
            routes: self.routes,
        };
        let (view, mut stacks) = (NodeView::new(&running, None), BTreeMap::new());
        for port in &ports.ports {
            let Some(card) = value.cards.get(&port.name) else {
                continue;
            };
            let answered_at = card.quiet_rounds().filter(|quiet| *quiet < QUIET_ROUNDS);
            let answered_at = answered_at.and_then(|quiet| {
                let age_ms = (quiet as u64 + 1) * ROUND_MS;
                at.checked_sub(SignedDuration::from_millis(age_ms.cast_signed()))
                    .ok()
            });
            let is_lost = card.was_steady() && card.answers() == Answers::Missing;

            let stack = stacks
                .entry((&port.bridge, port.vlan))
                .or_insert_with(|| Stack::of_guest(&view, &port.bridge, port.vlan));
            for uplink in stack.ports.iter().filter(|_| stack.tunnel.is_none()) {
                let service = services.entry(uplink.name.clone()).or_default();
                service.answered_at = service.answered_at.max(answered_at);
                service.has_lost_guest |= is_lost;
            }
        }
        services
    }
}
