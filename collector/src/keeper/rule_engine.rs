//! What the collector makes of what it hears: the rules look at the cluster, and incidents come of what they find.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::name::NodeName;
use facts::report::Family;
use model::cluster::{Cluster, HeldFact, NodeFacts, limit_ms};
use model::finding::Finding;
use model::fleet::FleetFinding;
use model::fleet::Hearing;
use model::glance;
use model::incident::{IncidentTransition, IncidentWatch, Incidents, Number};
use model::lease::{self, Leases};
use model::maintenance;
use model::rule;
use model::scene::Scene;

use crate::declarations::Declarations;

use super::Now;
use super::rule_schedule::RuleSchedule;
use super::view::{ClusterView, NodeView};

/// Findings that are said without an incident, while nothing can be written.
const MAX_NOT_WRITTEN: usize = 50;

/// A clock that moves by more between two heartbeats was set.
const CLOCK_JUMP_MS: u64 = 250;

/// The steps that the rules lead to, to be written down.
#[derive(Debug)]
pub(super) struct RuleDecisions {
    pub(super) incidents: Vec<IncidentTransition>,
    pub(super) leases: Vec<lease::LeaseTransition>,
}

#[derive(Debug)]
pub(super) struct RuleEngine {
    cluster: Cluster,
    declared: Declarations,
    watch: IncidentWatch,
    lease_watch: maintenance::LeaseWatch,
    found: Arc<Vec<Finding>>,
    votes: Arc<[glance::PartitionVotes]>,
    seen: Arc<Cluster>,
    pub(super) schedule: RuleSchedule,
    /// What open incidents were compared with is known again.
    has_recalled: bool,
}

impl RuleEngine {
    pub(super) fn new(declared: Declarations) -> Self {
        let mut schedule = RuleSchedule::default();
        schedule.has_news = true;
        Self {
            cluster: Cluster::default(),
            watch: IncidentWatch::waiting(declared.window_ms),
            declared,
            lease_watch: maintenance::LeaseWatch::default(),
            found: Arc::default(),
            votes: Arc::default(),
            seen: Arc::default(),
            schedule,
            has_recalled: false,
        }
    }

    pub(super) fn saw(&mut self, node: &NodeName, view: &NodeView, now: Now) {
        let seen = seen(view);
        let before = self.cluster.nodes.get(node);
        let is_known = before.is_some();
        self.schedule.has_news |= before.is_some_and(|before| is_news(&before.seen, &seen, now));
        self.schedule.heard_a_node(now.mono_ms);
        self.cluster.apply(node, seen, now);
        // One beyond those that are kept is none, however often it speaks.
        self.schedule.has_news |= !is_known && self.cluster.nodes.contains_key(node);
    }

    pub(super) fn forget(&mut self, node: &NodeName) {
        self.cluster.forget(node);
        self.schedule.has_news = true;
    }

    /// When [`Self::evaluate`] is to be called at the latest.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.schedule.deadline_ms(self.cluster.nodes.len())
    }

    /// What the rules find now, and what is to be written down because of it. Without `incidents` (they could not be
    /// read, or no more can be written) the rules look all the same.
    pub(super) fn evaluate(
        &mut self,
        incidents: Option<&Incidents>,
        leases: Option<&Leases>,
        now: Now,
    ) -> RuleDecisions {
        let mut runs_rules = self.schedule.begin_turn(now.mono_ms);
        if let Some(incidents) = incidents.filter(|_| !self.has_recalled) {
            (self.has_recalled, runs_rules) = (true, true);
            self.cluster.recall(incidents.recalls());
        }
        let scene = self.declared.scene(&self.cluster, now).with_leases(leases);
        if runs_rules {
            let found = match incidents {
                Some(incidents) => self.watch.findings(incidents, &scene),
                None => rule::findings(&scene),
            };
            if found != *self.found {
                self.found = Arc::new(found);
                self.schedule.stay_awake(now.mono_ms);
            }
            self.votes = glance::votes(&self.cluster, now).into();
        }
        let found = Arc::clone(&self.found);
        let steps = incidents.map(|incidents| self.watch.update(incidents, &found, &scene));
        let lease_steps = leases.map(|leases| self.lease_watch.update(leases, &found, &scene));
        self.seen = Arc::new(self.cluster.clone());
        self.schedule.settled_ms = incidents.and(self.watch.settled_ms());
        let unheard = || {
            self.cluster
                .nodes
                .values()
                .filter(|node| !node.is_speaking(now))
        };
        self.schedule.is_waiting = unheard().next().is_some();
        self.schedule.is_tense = leases.is_some_and(|leases| leases.current().is_some())
            || unheard().any(|node| node.seen.heard_at_ms.is_some());
        RuleDecisions {
            incidents: steps.unwrap_or_default(),
            leases: lease_steps.unwrap_or_default(),
        }
    }

    /// What the nodes said of their votes when the rules ran last.
    pub(super) fn votes(&self) -> Arc<[glance::PartitionVotes]> {
        Arc::clone(&self.votes)
    }

    pub(super) fn declared(&self) -> &Declarations {
        &self.declared
    }

    /// The cluster as it is seen now.
    pub(super) fn scene<'a>(&'a self, leases: &'a Leases, now: Now) -> Scene<'a> {
        self.declared
            .scene(&self.cluster, now)
            .with_leases(Some(leases))
    }

    /// For how long nothing has kept the lease from its end.
    pub(super) fn well_for_ms(&self, now: Now) -> Option<u64> {
        self.lease_watch.well_for_ms(now.mono_ms)
    }

    /// What the rules found last and no incident tells of; of a cause and what it hides, the cause.
    pub(super) fn not_written(&self, kept: &Incidents) -> Vec<FleetFinding> {
        let is_told = |found: &&Finding| {
            let mut open = kept.open();
            open.any(|open| open.rule == found.rule && open.subject == found.subject)
        };
        let is_hidden = |found: &&Finding| self.found.iter().any(|other| other.explains(found));
        let not = self
            .found
            .iter()
            .filter(|found| !is_told(found) && !is_hidden(found));
        let not = not.map(|found| FleetFinding::NotWritten {
            sentence: found.text.to_string(),
        });
        not.take(MAX_NOT_WRITTEN).collect()
    }

    /// The cluster as the rules saw it last: who asks judges what they judged.
    pub(super) fn cluster(&mut self) -> Arc<Cluster> {
        // Without news only the ages are newer.
        if !self.schedule.has_news {
            self.seen = Arc::new(self.cluster.clone());
        }
        Arc::clone(&self.seen)
    }

    pub(super) fn recovering(&self, incidents: &Incidents) -> BTreeSet<Number> {
        self.watch.recovering(incidents, &self.found)
    }

    /// What the rules found last.
    pub(super) fn findings(&self) -> Arc<Vec<Finding>> {
        Arc::clone(&self.found)
    }
}

/// What the nodes of a view say of their votes. Nothing else of them is looked at: it is asked of every cluster at once.
pub(crate) fn votes_of(view: &ClusterView, now: Now) -> Vec<glance::PartitionVotes> {
    let mut cluster = Cluster::default();
    for (name, node) in &view.nodes {
        let corosync = node
            .facts
            .get(&Family::Corosync)
            .map(|held| (Family::Corosync, held.clone()));
        let facts = Arc::new(BTreeMap::from_iter(corosync));
        cluster.apply(
            name,
            NodeFacts {
                facts,
                ..seen(node)
            },
            now,
        );
    }
    glance::votes(&cluster, now)
}

/// Not a heartbeat, which only makes young again what is known: thousands of agents send one every two seconds.
fn is_news(before: &NodeFacts, seen: &NodeFacts, now: Now) -> bool {
    // The first Hello since the start: its report follows.
    if before.heard_at_ms.is_none() && seen.hearing == Hearing::Connected && seen.facts.is_empty() {
        return false;
    }
    let then = Now {
        mono_ms: before.heard_at_ms.unwrap_or_default(),
        ..now
    };
    let is_fresh =
        |at| move |(family, held): (&Family, &HeldFact)| held.age_ms(at) <= limit_ms(*family);
    let skew_ms = |facts: &NodeFacts| facts.skew_ms.unwrap_or_default();
    !before.is_same_but_ages(seen)
        || skew_ms(before).abs_diff(skew_ms(seen)) > CLOCK_JUMP_MS
        || before
            .facts
            .iter()
            .map(is_fresh(then))
            .ne(seen.facts.iter().map(is_fresh(now)))
}

fn seen(view: &NodeView) -> NodeFacts {
    NodeFacts {
        hearing: view.hearing,
        heard_at_ms: view.heard_at_ms,
        boot_id: view.boot_id.clone(),
        skew_ms: view.skew_ms,
        facts: Arc::clone(&view.facts),
    }
}
