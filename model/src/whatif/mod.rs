//! What would happen if these things failed now: who is left with whom, who has quorum, who resets itself.
//!
//! The topology is compiled once ([`graph`]); a [`Hypothesis`] then strikes addresses ([`graph::Graph::strike`]), falls apart
//! into groups ([`reach`]), and each group is put before the quorum machine ([`ballot`]), which goes on from the present.
//! An empty hypothesis is the present. What is down stays down; what is not known makes unknown what depends on it.
//!
//! Taken for granted: switches stay connected with each other, and whatever is named fails at once.

mod ballot;
mod graph;
mod mask;
mod outcome;
mod part;
mod play;
mod present;
mod rank;
mod reach;
mod sentence;
#[cfg(test)]
pub(crate) mod tests;

use core::net::IpAddr;

use crate::cluster::{Cluster, Now};
use crate::topology::{PathState, ServicePlace, SharedService, Site, Topology, place};
use crate::unknown_name::UnknownName;
use facts::name::{LinkNumber, NodeName};

pub use outcome::{Fencing, NetworkLoss, Outcome, Partition, Rank, Reforming};
pub use part::{Failure, FailureMode, Hypothesis, Part};
pub use present::NotKnown;

pub use rank::{Risk, RiskEffect};

use graph::{EndpointKind, Graph, ItemId};
use present::Present;

/// An armed node resets itself no sooner than this after corosync reports the loss, unless that takes over 15 s.
pub const FENCES_AFTER_S: u32 = 45;
/// After so long without a renewal the watchdog is not served any more.
pub const WATCHDOG_MS: u64 = 60_000;
/// LACP with the fast rate misses its partner after three seconds.
const LACP_FAST_MS: u64 = 3_000;

/// The present, ready to be asked.
#[derive(Debug, Clone)]
pub struct WhatIf {
    present: Present,
    topology: Topology,
    graph: Graph,
    ballot: ballot::Ballot,
    qdevice: Option<ServicePlace>,
    collector: Option<ServicePlace>,
    reforming_warning_ms: u64,
}

/// Is it so?
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Certainty {
    No,
    Unknown,
    Yes,
}

impl WhatIf {
    /// `reforming_warning_ms`: how long forming anew may take until it is told as a danger.
    pub fn new(
        cluster: &Cluster,
        now: Now,
        site: &Site,
        reforming_warning_ms: u32,
    ) -> Result<Self, NotKnown> {
        let mut present = Present::from_cluster(cluster, now)?;
        let topology = Topology::from_cluster(cluster, now, site);
        let mut graph = Graph::new(&present, &topology);
        for (node, link) in graph.dark() {
            present.doubt(node, link);
        }
        graph.fast_is_in_time = present.token_ms.is_some_and(|ms| ms > LACP_FAST_MS);
        Ok(Self {
            present,
            topology,
            graph,
            ballot: ballot::Ballot::default(),
            qdevice: place(cluster, now, site, SharedService::Qdevice),
            collector: place(cluster, now, site, SharedService::Collector),
            reforming_warning_ms: reforming_warning_ms.into(),
        })
    }

    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Every thing that can be asked about.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        self.graph.items.iter().map(|item| &item.part)
    }

    /// The outcome of a hypothesis; one about a thing that is not there is refused by its name.
    pub fn play(&mut self, hypothesis: &Hypothesis) -> Result<Outcome, UnknownName> {
        let failed = self.failed(hypothesis)?;
        let played = self.played(&failed);
        Ok(self.outcome(&played))
    }

    /// Every address of a node that carries something now, and what becomes of it.
    pub(crate) fn addresses(
        &mut self,
        node: &NodeName,
        hypothesis: &Hypothesis,
    ) -> Result<Vec<(IpAddr, PathState)>, UnknownName> {
        let failed = self.failed(hypothesis)?;
        let mut addresses = Vec::new();
        for stack in self.topology.others.get(node).into_iter().flatten() {
            // What shares its interface with corosync goes with corosync's network.
            let corosyncs = self.topology.stacks.iter().filter(|((of, _), it)| {
                let it = it.as_ref().ok();
                of == node
                    && it.is_some_and(|it| {
                        (&it.through, &it.ports) == (&stack.through, &stack.ports)
                    })
            });
            let needs = corosyncs
                .map(|((_, link), _)| Part::Network(*link))
                .collect();
            let of = (0, node);
            let way = EndpointKind::Other;
            let endpoint = self
                .graph
                .endpoint(&self.topology, of, way, Some(stack), needs);
            let now = self.graph.standing(&endpoint, &[]);
            if let (Ok(address), PathState::Up | PathState::Unknown) = (stack.address.parse(), now)
            {
                addresses.push((address, self.graph.standing(&endpoint, &failed)));
            }
        }
        Ok(addresses)
    }

    pub(crate) fn failed(
        &self,
        hypothesis: &Hypothesis,
    ) -> Result<Vec<(ItemId, FailureMode)>, UnknownName> {
        let mut failed = Vec::new();
        for failure in &hypothesis.failures {
            let found = self.graph.find(&failure.part);
            let id = found.ok_or_else(|| self.no_such(&failure.part))?;
            if !failed.contains(&(id, failure.mode)) {
                failed.push((id, failure.mode));
            }
        }
        Ok(failed)
    }

    fn no_such(&self, asked: &Part) -> UnknownName {
        let kind = std::mem::discriminant(asked);
        let of_kind = |item: &&graph::GraphItem| std::mem::discriminant(&item.part) == kind;
        let named = |item: &graph::GraphItem| match &item.part {
            Part::Switch(_) => item.label.clone(),
            part => part.kind_and_name().1,
        };
        let known = self.graph.items.iter().filter(of_kind).map(named);
        let (kind, name) = asked.kind_and_name();
        UnknownName::new(kind, &name, known)
    }

    fn name(&self, place: usize) -> Option<&NodeName> {
        self.present.names.get(place)
    }

    fn names(&self, of: &mask::NodeMask) -> Vec<NodeName> {
        of.iter()
            .filter_map(|place| self.name(place).cloned())
            .collect()
    }

    fn link(&self, index: usize) -> Option<LinkNumber> {
        self.present.links.get(index).map(|hears| hears.link)
    }
}
