//! Simulates failures: who loses a network or storage, who keeps quorum, and who is fenced.
//!
//! A [`FailureSet`] names the failed parts ([`catalog`]). The graph of needs says which paths they
//! take down ([`impact`]), the nodes split into groups ([`reach`]), and the quorum model decides for
//! each group ([`vote_cache`]), starting from the current state. An empty set gives the current
//! state. Parts that are down stay down, and an unknown input makes the results that depend on it
//! unknown.
//!
//! The simulation assumes that switches stay connected to each other unless their link is named,
//! and that all named parts fail at once.

mod catalog;
mod failure;
mod impact;
mod mask;
mod outcome;
mod present;
mod rank;
mod reach;
pub mod risks;
mod sentence;
mod simulation;
#[cfg(test)]
pub(crate) mod tests;
mod unplaced;
mod vote_cache;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::Node;
use crate::element::purpose::Purpose;
use crate::state::Health;
use crate::topology::{Failures, PathState, ServicePlace, SharedService, Topology};
use crate::world::service::place;
use crate::world::unknown_name::UnknownName;
use facts::name::NodeName;

use crate::element::Element;
use failure::kind_and_name;
pub use failure::{Failure, FailureMode, FailureSet};
pub use impact::LossGroup;
pub use impact::NeedLoss;
pub use outcome::{Fencing, NetworkLoss, Outcome, Partition, Rank, Regrouping};
pub use present::NotKnown;
pub use unplaced::UnplacedServers;

use catalog::{Catalog, Known};
use present::Present;

/// The minimum time from corosync reporting a loss of quorum until a node with an active HA
/// watchdog resets itself, if the report takes at most 15 s.
pub const FENCES_AFTER_S: u32 = 45;
/// The timeout of the HA watchdog: it resets the node after this long without a renewal
/// (`CLIENT_WATCHDOG_TIMEOUT` in src/watchdog-mux.c, pve-ha-manager 5.2.8).
pub const WATCHDOG_MS: u64 = 60_000;
/// The timeout of fast-rate LACP (`AD_SHORT_TIMEOUT_TIME` in drivers/net/bonding/bond_3ad.c, Linux
/// 6.12).
const LACP_FAST_MS: u64 = 3_000;

/// The failure simulator, initialised with the cluster's current state.
#[derive(Debug, Clone)]
pub struct WhatIf {
    present: Present,
    topology: Arc<Topology>,
    catalog: Catalog,
    /// The nodes' reports, for the names of guests.
    nodes: BTreeMap<NodeName, Arc<Node>>,
    /// The nodes that neither report nor are in a membership.
    absent: BTreeSet<NodeName>,
    /// The ports that keep their link and pass nothing now.
    mute: Failures,
    vote_cache: vote_cache::VoteCache,
    qdevice: Option<ServicePlace>,
    collector: Option<ServicePlace>,
}

/// A yes-or-no answer that can be unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Certainty {
    No,
    Unknown,
    Yes,
}

impl WhatIf {
    /// Creates a simulator from the cluster's current state, including the faults that the graph
    /// alone does not show.
    pub fn of(health: &Health<'_>) -> Result<Self, NotKnown> {
        let world = &health.world;
        let mut present = Present::of(world)?;
        let topology = Arc::clone(world.topology());

        let graph = &topology.graph;
        let mut absent = BTreeSet::new();
        for (place, name) in present.names.iter().enumerate() {
            for link in &mut present.links {
                let need = graph.need(name, &Purpose::Corosync(link.link));
                if need.is_some_and(|need| graph.state(name, need) == PathState::Down) {
                    link.doubt(place);
                }
            }
            if !graph.is_current(name) && !present.is_member(place) {
                absent.insert(name.clone());
            }
        }

        Ok(Self {
            catalog: Catalog::new(&present, &absent, world),
            nodes: world.cluster.nodes.clone(),
            absent,
            present,
            topology,
            mute: health.mute_ports().clone(),
            vote_cache: vote_cache::VoteCache::default(),
            qdevice: place(world, SharedService::Qdevice),
            collector: place(world, SharedService::Collector),
        })
    }

    /// Returns a simulator that takes the qdevice to be outside the cluster, whatever is known.
    pub fn with_qdevice_outside(&self) -> Self {
        Self {
            qdevice: Some(ServicePlace::External),
            ..self.clone()
        }
    }

    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Returns the parts that the cluster rests on. Single guest VLANs, unused interfaces and
    /// nodes that are down are left out, but can be simulated too.
    pub fn parts(&self) -> impl Iterator<Item = &Element> {
        let ranked = self.catalog.items.iter().take(self.catalog.ranked);
        ranked.map(|item| &item.part)
    }

    /// Simulates the failures of the set. Fails if it names a part that does not exist.
    pub fn simulate(&mut self, failure_set: &FailureSet) -> Result<Outcome, UnknownName> {
        let failed = self.failed(failure_set)?;
        Ok(Outcome {
            unplaced: self.unplaced_servers(&failed),
            ..self.outcome_of(&failed)
        })
    }

    /// Looks up the parts that a set of failures names, each once. Fails if one does not exist.
    pub fn failed(&mut self, failure_set: &FailureSet) -> Result<Vec<Known>, UnknownName> {
        let mut failed = Vec::new();
        for failure in &failure_set.failures {
            let found = self.catalog.find(&failure.part);
            let id = found.ok_or_else(|| self.unknown_part_error(&failure.part))?;
            if !failed.contains(&(id, failure.mode)) {
                failed.push((id, failure.mode));
            }
        }
        Ok(failed)
    }

    /// Builds the error for a part that does not exist, with the names of the parts of its kind.
    fn unknown_part_error(&self, asked: &Element) -> UnknownName {
        let (kind, name) = kind_and_name(asked);
        if let Element::SwitchLink(first, second) = asked {
            return match [first, second]
                .into_iter()
                .find(|name| self.topology.switches_called(name).next().is_none())
            {
                Some(unknown) => self.unknown_part_error(&Element::Switch(unknown.clone())),
                None => UnknownName::unfit(kind, &name, "name two different switches"),
            };
        }

        let known = self
            .catalog
            .items
            .iter()
            .filter(|item| std::mem::discriminant(&item.part) == std::mem::discriminant(asked))
            .map(|item| match &item.part {
                Element::Switch(_) => item.label.clone(),
                part => kind_and_name(part).1,
            });
        UnknownName::new(kind, &name, known)
    }

    /// Returns the name of the node at this index.
    fn name(&self, place: usize) -> Option<&NodeName> {
        self.present.names.get(place)
    }

    fn names(&self, of: &mask::NodeMask) -> Vec<NodeName> {
        of.iter()
            .filter_map(|place| self.name(place).cloned())
            .collect()
    }
}
