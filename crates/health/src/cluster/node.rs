//! One node: its latest facts and its history.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{GoingDown, NodePast, Now};
use crate::cluster::ConnectionState;
use facts::name::{IfaceName, NodeName};
use facts::network::bond::BondMode;
use facts::report::{Fact, Facts, Family, NodeReport};

/// A fact that a node reported, with the time at which it was read.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HeldFact {
    pub fact: Arc<Fact>,
    /// The latest time at which the fact can have been read, on the collector's monotonic clock.
    /// Negative if that was before the collector started.
    pub read_at_ms: i64,
}

impl HeldFact {
    pub fn age_ms(&self, now: Now) -> u64 {
        let age = now.mono_ms.cast_signed().saturating_sub(self.read_at_ms);
        u64::try_from(age).unwrap_or_default()
    }
}

/// The facts of one node that the collector has at one moment.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub connection: ConnectionState,
    /// When the agent last sent a message, on the collector's monotonic clock.
    pub heard_at_ms: Option<u64>,
    /// The boot id of the running kernel. Empty until the agent reports.
    pub boot_id: String,
    /// The offset of the node's wall clock from the collector's. Positive if the node is ahead.
    pub skew_ms: Option<i64>,
    /// The latest fact of each kind. Copy-on-write, because most heartbeats change neither a fact
    /// nor its read time.
    pub facts: Arc<BTreeMap<Family, HeldFact>>,
}

/// A fact or none, with typed access to its value.
pub(crate) struct SingleFact<'a>(pub(crate) Option<&'a Fact>);

impl Facts for SingleFact<'_> {
    fn fact(&self, _: Family) -> Option<&Fact> {
        self.0
    }
}

/// Exposes the latest facts, however old they are. [`FreshNode`](super::FreshNode) hides stale ones.
impl Facts for NodeFacts {
    fn fact(&self, family: Family) -> Option<&Fact> {
        Some(&self.facts.get(&family)?.fact)
    }
}

impl NodeFacts {
    /// Returns whether connection state, boot id and facts are equal, ignoring the facts' ages.
    pub fn is_same_but_ages(&self, other: &Self) -> bool {
        let [own, others] =
            [self, other].map(|node| node.facts.values().map(|held| Arc::as_ptr(&held.fact)));
        self.connection == other.connection
            && self.boot_id == other.boot_id
            && (Arc::ptr_eq(&self.facts, &other.facts) || own.eq(others))
    }

    /// Returns the mode that the kernel last showed for a bond.
    pub fn running_bond_mode(&self, name: &IfaceName) -> Option<&BondMode> {
        let bond = self.bonds()?.iter().find(|bond| bond.name == *name)?;
        bond.mode.as_ref()
    }

    /// Returns the mode that the network files last gave a bond.
    pub fn configured_bond_mode(&self, name: &IfaceName) -> Option<&BondMode> {
        let conf = self.interfaces()?.current.as_ref()?;
        let details = conf.interface(name.as_str())?.details.as_ref()?;
        details.bond_mode.as_ref()
    }

    /// Treats a whole report as read just now, and keeps the parts that an agent would send.
    pub fn of_snapshot(report: &NodeReport, skew_ms: Option<i64>, now: Now) -> Self {
        let held = |family: &Family| {
            let fact = Arc::new(report.fact(*family).to_send());
            let read_at_ms = now.mono_ms.cast_signed();
            (*family, HeldFact { fact, read_at_ms })
        };
        Self {
            connection: ConnectionState::Connected,
            heard_at_ms: Some(now.mono_ms),
            boot_id: String::new(),
            skew_ms,
            facts: Arc::new(Family::ALL.iter().map(held).collect()),
        }
    }
}

/// How long a node can go without a message before all its facts count as stale. Agents send one
/// every two seconds, so the node may be off by then.
const REPORTS_WITHIN_MS: u64 = 8_000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub name: NodeName,
    pub seen: NodeFacts,
    /// The node's history. Copy-on-write, so that cloning the node is cheap.
    pub past: Arc<NodePast>,
}

impl Node {
    pub(super) fn new(name: NodeName) -> Self {
        Self {
            name,
            seen: NodeFacts::default(),
            past: Arc::default(),
        }
    }

    /// Replaces the node's facts with `seen`, and records their changes in its history.
    pub(super) fn apply(&mut self, seen: NodeFacts, now: Now) {
        // Update the history also if a shutdown is recorded: a restored one may already
        // be over.
        if !self.seen.is_same_but_ages(&seen) || self.past.going_down.is_some() {
            let past = Arc::make_mut(&mut self.past);
            past.learn(&self.seen, &seen, now);
            past.learn_routed_ports(&seen, now);
            past.learn_outages(&seen, now);
            past.learn_countdowns(&self.name, &seen, now);
            past.learn_shutdown(&self.name, &seen, now);
        }
        self.seen = seen;
    }

    /// Returns the latest fact of this kind, even if it is stale.
    pub fn held(&self, family: Family) -> Option<&HeldFact> {
        self.seen.facts.get(&family)
    }

    /// Returns the remembered shutdown, unless the node has booted or was revoked since.
    pub fn going_down(&self) -> Option<&GoingDown> {
        let going = self.past.going_down.as_ref();
        let going = going.filter(|_| self.seen.connection != ConnectionState::Revoked);
        going.filter(|going| going.is_of(&self.seen.boot_id))
    }

    pub fn is_reporting(&self, now: Now) -> bool {
        self.seen.connection == ConnectionState::Connected
            && self
                .silent_for_ms(now)
                .is_none_or(|ms| ms < REPORTS_WITHIN_MS)
    }

    /// Returns the time since the agent's last message, or `None` if it never sent one.
    pub fn silent_for_ms(&self, now: Now) -> Option<u64> {
        let last_seen_ms = self.seen.heard_at_ms?;
        Some(now.mono_ms.saturating_sub(last_seen_ms))
    }
}
