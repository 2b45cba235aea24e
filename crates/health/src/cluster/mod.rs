//! The collector's view of one cluster: each node's facts, their age, and their history.
//!
//! Only [`Cluster::apply`] and [`Cluster::forget`] change the facts. Rules and failure simulations
//! read the cluster and [`Now`]; nothing here reads a clock. They see only fresh facts: a reading
//! that is too old, or comes from a silent node, counts as unknown.

mod awaited;
mod cache;
mod connection;
mod flood;
mod freshness;
#[cfg(any(test, feature = "testing"))]
pub mod ha_testing;
mod identities;
mod monitoring;
#[cfg(any(test, feature = "testing"))]
pub mod network_testing;
mod node;
mod outage;
mod past;
mod port_use;
pub mod settings;
#[cfg(any(test, feature = "testing"))]
pub mod tested_testing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod traffic_history;
pub mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

pub use cache::Cache;
pub(crate) use cache::{GraphCache, Search};
pub use connection::ConnectionState;
pub use flood::Surplus;
pub use freshness::limit_ms;
pub use identities::{IdentityRecords, NodeIdentities};
pub use monitoring::{AgentRecord, CollectorRecord, FailingReceiver, Monitoring, RivalCollector};
pub(crate) use node::SingleFact;
pub use node::{HeldFact, Node, NodeFacts};
pub use outage::{PortOutage, ServerReply};
pub use past::{
    BondPast, GoingDown, NodePast, PortPast, RememberedValue, Return, Sample, ShutdownProgress,
    SwitchChassis, TransitionTimes,
};

use facts::journal::{JournalEvent, Symptom};
use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::network::signal::Signal;
use facts::proxmox::tasks::Task;
use facts::report::{Fact, Facts, Family, NodeReport};
use facts::system::power::PowerState;

/// The maximum number of nodes stored. A corosync cluster has far fewer.
pub const MAX_NODES: usize = 256;

/// The collector's current time: `mono_ms` for ages and deadlines, `unix_ms` for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// Milliseconds since the collector started, on a monotonic clock.
    pub mono_ms: u64,
    /// Milliseconds since 1970.
    pub unix_ms: i64,
}

impl Now {
    /// Whether `at_ms`, a time on the monotonic clock, is less than `window_ms` ago.
    pub fn is_within(self, at_ms: Option<u64>, window_ms: u64) -> bool {
        at_ms.is_some_and(|at_ms| self.mono_ms < at_ms.saturating_add(window_ms))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    /// The cluster's name, as the nodes report it. Empty until the first one does.
    pub name: String,
    /// The state of each node. Copy-on-write, so that cloning the cluster is cheap.
    pub nodes: BTreeMap<NodeName, Arc<Node>>,
    /// Nodes that were explicitly removed from the cluster, as opposed to not known yet.
    pub gone: BTreeSet<NodeName>,
    pub identities: NodeIdentities,
    /// The collector derives this from its connections, so a recording lacks it.
    #[serde(skip)]
    pub monitoring: Monitoring,
    /// Historical values, such as a port's best speed, that were restored from open problems for
    /// nodes that have not reported yet.
    #[serde(rename = "recalled")]
    pub to_restore: BTreeMap<NodeName, BTreeSet<RememberedValue>>,
    #[serde(skip)]
    pub cache: Cache,
}

impl Cluster {
    /// Returns what a node last reported, however long ago. A node that is not known has no facts.
    pub fn last_facts(&self, name: &NodeName) -> &NodeFacts {
        static NONE: LazyLock<NodeFacts> = LazyLock::new(NodeFacts::default);
        self.nodes.get(name).map_or(&NONE, |node| &node.seen)
    }

    /// Returns the history of a node. It is empty if the node is not known.
    pub fn past(&self, name: &NodeName) -> &NodePast {
        static NONE: LazyLock<NodePast> = LazyLock::new(NodePast::default);
        self.nodes.get(name).map_or(&NONE, |node| &node.past)
    }

    /// Builds a cluster from one node's report, for use on that node.
    ///
    /// Ages come from the node's own clock. A fact is left out if the agent has not read it yet, or
    /// if its timestamp is in the future.
    pub fn of_one(name: &NodeName, report: &NodeReport, now: Now) -> Self {
        let mut facts = BTreeMap::new();
        for &family in Family::ALL {
            if let Some(held) = held_fact(report, family, now) {
                facts.insert(family, held);
            }
        }
        let seen = NodeFacts {
            connection: ConnectionState::Connected,
            heard_at_ms: Some(now.mono_ms),
            facts: Arc::new(facts),
            ..NodeFacts::default()
        };

        let mut cluster = Self::default();
        cluster.apply(name, seen, now);
        cluster.restore_last_working(name, report);
        cluster
    }

    /// Restores the speeds that a node's agent has remembered, for a cluster without history.
    pub fn restore_last_working(&mut self, name: &NodeName, report: &NodeReport) {
        let cards = report.agent.known().into_iter();
        let speeds = cards
            .flat_map(|agent| &agent.last_working)
            .filter_map(|card| {
                let (port, best_mbps) = (card.name.clone(), card.speed_mbps?);
                Some((name.clone(), RememberedValue::Speed { port, best_mbps }))
            });
        self.restore(&Vec::from_iter(speeds));
    }

    /// Stores the current facts of one node and updates its history.
    pub fn apply(&mut self, node: &NodeName, seen: NodeFacts, now: Now) {
        if self.nodes.len() >= MAX_NODES && !self.nodes.contains_key(node) {
            return;
        }
        self.gone.remove(node);
        let kept = self
            .nodes
            .entry(node.clone())
            .or_insert_with(|| Arc::new(Node::new(node.clone())));
        let kept = Arc::make_mut(kept);
        for value in self.to_restore.remove(node).unwrap_or_default() {
            Arc::make_mut(&mut kept.past).restore(&value);
        }
        kept.apply(seen, now);
        self.cache.update(kept, now);
        self.learn_failed_moves(node, now.mono_ms);
    }

    /// Restores historical values, such as a port's best speed, from open problems after a
    /// collector restart.
    pub fn restore<'a>(
        &mut self,
        remembered: impl IntoIterator<Item = &'a (NodeName, RememberedValue)>,
    ) {
        for (node, value) in remembered {
            match self.nodes.get_mut(node) {
                Some(node) => {
                    Arc::make_mut(&mut Arc::make_mut(node).past).restore(value);
                    self.cache = Cache::default();
                }
                None => {
                    let later = self.to_restore.entry(node.clone()).or_default();
                    later.insert(value.clone());
                }
            }
        }
    }

    /// Removes the node from the cluster.
    pub fn forget(&mut self, node: &NodeName) {
        self.nodes.remove(node);
        self.monitoring.agents.remove(node);
        self.cache = Cache::default();
        if self.gone.len() < MAX_NODES {
            self.gone.insert(node.clone());
        }
    }

    /// Returns the nodes that are currently reporting.
    pub fn fresh(&self, now: Now) -> impl Iterator<Item = FreshNode<'_>> {
        self.nodes
            .values()
            .filter(move |node| node.is_reporting(now))
            .map(move |node| FreshNode {
                cluster: self,
                node,
                now,
            })
    }
}

/// Returns one fact of a report with the time of its reading, unless it is unread or from the future.
fn held_fact(report: &NodeReport, family: Family, now: Now) -> Option<HeldFact> {
    let fact = report.fact(family);
    if fact == family.never_heard() {
        return None;
    }

    let age_ms = match fact.read_state().at {
        Some(at) => now.unix_ms.checked_sub(at.as_millisecond())?,
        None => 0,
    };
    if age_ms < 0 {
        return None;
    }

    Some(HeldFact {
        read_at_ms: now.mono_ms.cast_signed().checked_sub(age_ms)?,
        fact: Arc::new(fact),
    })
}

/// A view of a reporting node that exposes only its fresh facts.
#[derive(Debug, Clone, Copy)]
pub struct FreshNode<'a> {
    pub cluster: &'a Cluster,
    pub node: &'a Node,
    pub now: Now,
}

impl<'a> FreshNode<'a> {
    pub fn port_past(&self, port: &IfaceName) -> &'a PortPast {
        self.node.past.port(port)
    }

    /// Returns the age of one of the node's journal lines, by the node's own clock. It is negative
    /// if that clock was set back.
    pub fn age_of_line_ms(&self, line: &JournalEvent) -> Option<i64> {
        Some(self.age_ms(line.time?))
    }

    pub(crate) fn is_line_within(&self, line: &JournalEvent, window_ms: u64) -> bool {
        self.age_of_line_ms(line)
            .is_some_and(|age_ms| age_ms.unsigned_abs() < window_ms)
    }

    /// Returns the age of a timestamp from the node's own clock, corrected for that clock's skew.
    pub fn age_ms(&self, time: jiff::Timestamp) -> i64 {
        let skew_ms = self.node.seen.skew_ms.unwrap_or_default();
        let now_ms = self.now.unix_ms.saturating_add(skew_ms);
        now_ms.saturating_sub(time.as_millisecond())
    }

    pub fn name(&self) -> &'a NodeName {
        &self.node.name
    }

    /// Returns the address that the node's name resolves to, at which Proxmox VE reaches it.
    pub fn management_address(&self) -> Option<core::net::IpAddr> {
        let mut members = self.members()?.nodes.iter();
        members.find(|member| member.name == *self.name())?.ip
    }

    pub fn is_booting(&self) -> bool {
        self.power()
            .is_some_and(|power| power.state == PowerState::Booting)
    }

    pub fn is_shutting_down(&self) -> bool {
        self.power()
            .is_some_and(|power| power.state == PowerState::ShuttingDown)
    }

    /// Judges a port by both its own state and that in its bond.
    pub fn signal(&self, port: &Link) -> Signal {
        Signal::combined(port, self.bonds().map_or(&[], Vec::as_slice), self.ovs())
    }

    /// Returns the signs of trouble in the node's journal that are not over yet, the most
    /// significant first.
    pub fn symptoms(&self) -> impl Iterator<Item = &Symptom> {
        let all = self
            .journal()
            .into_iter()
            .flat_map(|journal| &journal.symptoms);
        all.filter(|symptom| self.is_recent(symptom))
    }

    pub(crate) fn is_recent(&self, symptom: &Symptom) -> bool {
        symptom.until.is_none_or(|until| self.age_ms(until) < 0)
    }

    /// Returns the tasks that are listed as running, except those whose process is known to be dead.
    pub fn running_tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks()
            .into_iter()
            .flat_map(|tasks| &tasks.running)
            .filter(|running| running.alive != Some(false))
            .map(|running| &running.task)
    }

    /// Returns the fact of this kind if it is fresh.
    fn shared_fact(&self, family: Family) -> Option<&'a Arc<Fact>> {
        let held = self.node.held(family)?;
        (held.age_ms(self.now) <= limit_ms(family)).then_some(&held.fact)
    }

    /// Whether the node reports that it could not read this kind of fact.
    pub fn has_failed(&self, family: Family) -> bool {
        self.read_error(family).is_some()
    }
}

impl Facts for FreshNode<'_> {
    fn fact(&self, family: Family) -> Option<&Fact> {
        self.shared_fact(family).map(|fact| &**fact)
    }
}
