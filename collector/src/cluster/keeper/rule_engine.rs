//! Runs the rules on a cluster and turns their findings into problems.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerts::alert::Alerts;
use alerts::problem::{ProblemTransition, ProblemWatch, Problems, RecordId};
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::ConnectionState;
use health::cluster::{AgentRecord, Cluster, IdentityRecords, NodeFacts, limit_ms};
use health::topology::Site;
use health::world::votes;
use judge::finding::Finding;
use judge::maintenance::record::{MaintenanceTransition, Maintenances};
use judge::maintenance::watch;
use judge::rule;
use judge::scene::Scene;

use crate::cluster::declarations::Declarations;

use super::Now;
use super::rule_schedule::RuleSchedule;
use super::view::{ClusterView, NodeView};

/// A larger change of skew between two heartbeats means that a clock was set.
const CLOCK_JUMP_MS: u64 = 250;

/// The problem and maintenance changes from one run of the rules, to be written to the ledger.
#[derive(Debug)]
pub(super) struct RuleDecisions {
    pub(super) problems: Vec<ProblemTransition>,
    pub(super) maintenances: Vec<MaintenanceTransition>,
}

#[derive(Debug)]
pub(super) struct RuleEngine {
    pub(super) cluster: Cluster,
    pub(super) declared: Declarations,
    watch: ProblemWatch,
    maintenance_watch: watch::MaintenanceWatch,
    /// The findings of the last run, and the votes that the nodes reported then.
    pub(super) found: Arc<Vec<Finding>>,
    pub(super) votes: Vec<votes::PartitionVotes>,
    seen: Arc<Cluster>,
    pub(super) schedule: RuleSchedule,
    /// Whether the baselines of open problems have been restored.
    has_recalled: bool,
}

impl RuleEngine {
    pub(super) fn new(declared: Declarations) -> Self {
        let mut schedule = RuleSchedule::default();
        schedule.has_news = true;
        Self {
            cluster: Cluster::default(),
            watch: ProblemWatch::waiting(declared.window_ms),
            declared,
            maintenance_watch: watch::MaintenanceWatch::default(),
            found: Arc::default(),
            votes: Vec::new(),
            seen: Arc::default(),
            schedule,
            has_recalled: false,
        }
    }

    /// Stores a node's latest facts, and schedules the rules if they have changed.
    pub(super) fn update_node(&mut self, node: &NodeName, view: &NodeView, now: Now) {
        let seen = node_facts(view);
        let before = self.cluster.nodes.get(node);
        let is_known = before.is_some();
        self.schedule.has_news |=
            before.is_some_and(|before| should_trigger_rules(&before.seen, &seen, now));
        self.schedule.note_node_reported(now.mono_ms);

        self.cluster.apply(node, seen, now);
        // A node beyond the cluster's node limit is not stored, so its messages must not trigger
        // the rules.
        self.schedule.has_news |= !is_known && self.cluster.nodes.contains_key(node);
    }

    pub(super) fn forget(&mut self, node: &NodeName) {
        self.cluster.forget(node);
        self.cluster.identities.cloned.remove(node);
        self.schedule.has_news = true;
    }

    pub(super) fn set_identity_records(&mut self, records: IdentityRecords) {
        self.cluster.identities.records = records;
        self.schedule.has_news = true;
    }

    pub(super) fn set_cloned(&mut self, node: &NodeName, is_cloned: bool) {
        let cloned = &mut self.cluster.identities.cloned;
        self.schedule.has_news |= if is_cloned {
            cloned.insert(node.clone())
        } else {
            cloned.remove(node)
        };
    }

    pub(super) fn set_agent(&mut self, node: &NodeName, record: AgentRecord) {
        let agents = &mut self.cluster.monitoring.agents;
        if record == AgentRecord::default() {
            self.schedule.has_news |= agents.remove(node).is_some();
        } else if agents.get(node) != Some(&record) {
            agents.insert(node.clone(), record);
            self.schedule.has_news = true;
        }
    }

    pub(super) fn set_departed(&mut self, departed: BTreeSet<NodeName>) {
        self.schedule.has_news |= self.cluster.monitoring.departed != departed;
        self.cluster.monitoring.departed = departed;
    }

    pub(super) fn set_site(&mut self, site: Arc<Site>) {
        self.schedule.has_news |= self.declared.site != site;
        self.declared.site = site;
    }

    pub(super) fn set_reminders(&mut self, reminders: Vec<String>) {
        self.cluster.monitoring.reminders = reminders;
        self.schedule.has_news = true;
    }

    /// Schedules a run of the rules that first restores, from the open problems, what the cluster
    /// looked like before them.
    pub(super) fn schedule_baseline_restore(&mut self) {
        self.has_recalled = false;
        self.schedule.has_news = true;
    }

    /// Returns the latest time to call [`Self::evaluate`].
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.schedule.deadline_ms(self.cluster.nodes.len())
    }

    /// Runs the rules if they are due, and returns the changes to write to the ledger.
    ///
    /// `problems` is `None` if another member decides about them. The rules still run.
    pub(super) fn evaluate(
        &mut self,
        problems: Option<&Problems>,
        alerts: Option<&Alerts>,
        maintenances: Option<&Maintenances>,
        now: Now,
    ) -> RuleDecisions {
        let mut runs_rules = self.schedule.record_wake_up(now.mono_ms);
        if !self.has_recalled
            && let Some(problems) = problems
        {
            self.has_recalled = true;
            runs_rules = true;
            self.cluster.restore(problems.remembered());
        }

        let scene = self
            .declared
            .scene(&self.cluster, now)
            .with_maintenances(maintenances);
        if runs_rules {
            let mut found = match problems {
                Some(problems) => self.watch.findings(problems, &scene),
                None => rule::findings(&scene),
            };
            if let (Some(alerts), Some(problems)) = (alerts, problems) {
                alerts.annotate(&mut found, problems, now.unix_ms);
            }
            if found != *self.found {
                self.found = Arc::new(found);
                self.schedule.stay_awake(now.mono_ms);
            }
            self.votes = votes::partitions(&self.cluster, now);
        }

        let found = Arc::clone(&self.found);
        let steps = problems.map(|problems| self.watch.update(problems, &found, &scene));
        let maintenance_steps = maintenances
            .map(|maintenances| self.maintenance_watch.update(maintenances, &found, &scene));
        self.seen = Arc::new(self.cluster.clone());

        self.schedule.settled_ms = problems.and(self.watch.settled_ms());
        self.schedule.is_waiting = false;
        self.schedule.is_urgent =
            maintenances.is_some_and(|maintenances| maintenances.current().is_some());
        for node in self.cluster.nodes.values() {
            if !node.is_reporting(now) {
                self.schedule.is_waiting = true;
                self.schedule.is_urgent |= node.seen.heard_at_ms.is_some();
            }
        }

        RuleDecisions {
            problems: steps.unwrap_or_default(),
            maintenances: maintenance_steps.unwrap_or_default(),
        }
    }

    /// Returns the input for the rules: the cluster's current state with thresholds and
    /// declarations.
    pub(super) fn scene<'a>(&'a self, maintenances: &'a Maintenances, now: Now) -> Scene<'a> {
        self.declared
            .scene(&self.cluster, now)
            .with_maintenances(Some(maintenances))
    }

    /// Returns for how long the conditions for ending the current maintenance have been met.
    pub(super) fn healthy_for_ms(&self, now: Now) -> Option<u64> {
        self.maintenance_watch.well_for_ms(now.mono_ms)
    }

    /// Returns the cluster as the rules last saw it, so that verdicts use the same data.
    pub(super) fn cluster(&mut self) -> Arc<Cluster> {
        // If no change is waiting for the rules, only the ages of facts differ, so a fresh copy
        // matches what the rules saw.
        if !self.schedule.has_news {
            self.seen = Arc::new(self.cluster.clone());
        }
        Arc::clone(&self.seen)
    }

    /// Returns the faults that are still open although their element works again.
    pub(super) fn recovering(&self, problems: &Problems) -> BTreeSet<RecordId> {
        self.watch.recovering(problems, &self.found)
    }

    /// Returns the faults that are no longer found but cannot close yet, each with the reason.
    pub(super) fn unconfirmed(&self) -> BTreeMap<RecordId, String> {
        self.watch.unconfirmed()
    }
}

/// Returns the votes that a view's nodes report. Reads only corosync facts, because it runs for all
/// clusters at once.
pub(crate) fn votes_of(view: &ClusterView, now: Now) -> Vec<votes::PartitionVotes> {
    let mut cluster = Cluster::default();
    for (name, node) in &view.nodes {
        let mut only_corosync = BTreeMap::new();
        if let Some(held) = node.facts.get(&Family::Corosync) {
            only_corosync.insert(Family::Corosync, held.clone());
        }
        let seen = NodeFacts {
            facts: Arc::new(only_corosync),
            ..node_facts(node)
        };
        cluster.apply(name, seen, now);
    }
    votes::partitions(&cluster, now)
}

/// Returns whether an update should trigger the rules. A heartbeat that only refreshes ages does
/// not: thousands of agents send one every two seconds.
fn should_trigger_rules(before: &NodeFacts, seen: &NodeFacts, now: Now) -> bool {
    // Skip the agent's first `Hello` since the collector started: its report follows and triggers
    // the rules.
    if before.heard_at_ms.is_none()
        && seen.connection == ConnectionState::Connected
        && seen.facts.is_empty()
    {
        return false;
    }
    if !before.is_same_but_ages(seen) {
        return true;
    }

    let skew_before_ms = before.skew_ms.unwrap_or_default();
    if skew_before_ms.abs_diff(seen.skew_ms.unwrap_or_default()) > CLOCK_JUMP_MS {
        return true;
    }

    let then = Now {
        mono_ms: before.heard_at_ms.unwrap_or_default(),
        ..now
    };
    fresh_flags(before, then).ne(fresh_flags(seen, now))
}

/// Returns for each of the node's facts whether it is fresh at this time.
fn fresh_flags(node: &NodeFacts, at: Now) -> impl Iterator<Item = bool> {
    node.facts
        .iter()
        .map(move |(family, held)| held.age_ms(at) <= limit_ms(*family))
}

fn node_facts(view: &NodeView) -> NodeFacts {
    NodeFacts {
        connection: view.connection,
        heard_at_ms: view.heard_at_ms,
        boot_id: view.boot_id.clone(),
        skew_ms: view.skew_ms,
        facts: Arc::clone(&view.facts),
    }
}
