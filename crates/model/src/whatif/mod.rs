//! Simulates failures: which nodes stay together, which have quorum, and which fence themselves.
//!
//! The topology is compiled once ([`graph`]). A [`Hypothesis`], which is a set of failures, takes
//! addresses down ([`graph::Graph::strike`]), the nodes split into groups ([`reach`]), and the
//! quorum model decides for each group ([`ballot`]), starting from the current state. An empty
//! hypothesis gives the current state. Parts that are down stay down, and an unknown input makes
//! the results that depend on it unknown.
//!
//! The simulation assumes that switches stay connected to each other, and that all named parts fail
//! at once.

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

/// The minimum time from corosync reporting a loss of quorum until a node with an active HA
/// watchdog resets itself, if the report takes at most 15 s.
pub const FENCES_AFTER_S: u32 = 45;
/// The timeout of the HA watchdog: it resets the node after this long without a renewal.
pub const WATCHDOG_MS: u64 = 60_000;
/// The timeout of fast-rate LACP.
const LACP_FAST_MS: u64 = 3_000;

/// The failure simulator, initialised with the cluster's current state.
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

/// A yes-or-no answer that can be unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Certainty {
    No,
    Unknown,
    Yes,
}

impl WhatIf {
    /// Creates a simulator from the cluster's current state. It reports forming a new membership as
    /// dangerous if that takes longer than `reforming_warning_ms`.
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

    /// Returns all parts of the cluster whose failure can be simulated.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        self.graph.items.iter().map(|item| &item.part)
    }

    /// Simulates the failures in `hypothesis`. Fails if it names a part that does not exist.
    pub fn play(&mut self, hypothesis: &Hypothesis) -> Result<Outcome, UnknownName> {
        let failed = self.failed(hypothesis)?;
        let result = self.simulate_failures(&failed);
        Ok(self.outcome(&result))
    }

    /// Returns each address of a node that is not down now, with its state under the hypothesis.
    pub(crate) fn addresses(
        &mut self,
        node: &NodeName,
        hypothesis: &Hypothesis,
    ) -> Result<Vec<(IpAddr, PathState)>, UnknownName> {
        let failed = self.failed(hypothesis)?;
        let mut addresses = Vec::new();
        for stack in self.topology.others.get(node).into_iter().flatten() {
            // An address that shares its interface with a corosync link fails with that network.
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
        self.present
            .links
            .get(index)
            .map(|link_state| link_state.link)
    }
}
