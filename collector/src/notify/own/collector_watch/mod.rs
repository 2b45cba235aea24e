//! The problems and alerts of the collector itself, without I/O and without a clock.
//!
//! They take the path of any other: rules, [`ProblemWatch`], the alert planner, the workers. But they
//! belong to no cluster, and one of them is that the ledger fails. So the rules run on a cluster
//! without nodes, and the state is saved to a file of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use alerts::alert::{
    self, AlertInput, AlertRecord, AlertStep, AlertTransition, Alerts, Message, Policy, Route,
};
use alerts::problem::{FindingRecord, ProblemWatch, Problems, RecordId};
use health::cluster::{Cluster, CollectorRecord, Now};
use health::element::{CollectorPart, Element};
use judge::finding::{Finding, Severity};
use proto::v1;

use crate::api::problems::collector_problem;
use crate::cluster::declarations::Declarations;
use crate::cluster::keeper::pending_steps::provisional_start;

/// The start of the id that stands in messages where that of a cluster would.
pub(crate) const ID_PREFIX: &str = "collector-";
/// The interval at which a receiver that refuses everything is tried again.
const PROBE_EVERY_MS: i64 = 600_000;

/// The input of one update.
#[derive(Debug)]
pub(crate) struct WatchInput<'a> {
    pub(crate) record: &'a CollectorRecord,
    /// Whether this collector reports the faults that all members see.
    pub(crate) is_first_member: bool,
    pub(crate) policy: &'a Policy,
    /// The name and the id that stand in messages where those of a cluster would.
    pub(crate) name: &'a str,
    pub(crate) id: &'a str,
    pub(crate) now: Now,
}

#[derive(Debug)]
pub(crate) struct CollectorWatch {
    watch: ProblemWatch,
    found: Vec<Finding>,
    problems: Problems,
    alerts: Arc<Alerts>,
}

impl Default for CollectorWatch {
    fn default() -> Self {
        Self::from_json(&[], 0)
    }
}

impl CollectorWatch {
    /// Reads what [`Self::to_json`] returned. Invalid data counts as no problems. `random` selects the
    /// numbers of new problems, so that a lost file does not make them look like old ones.
    pub(crate) fn from_json(json: &[u8], random: u64) -> Self {
        let (faults, records): (Vec<FindingRecord>, Vec<AlertRecord>) =
            serde_json::from_slice(json).unwrap_or_default();

        let last = provisional_start(random);
        let records = [Alerts::after(last).into_records(), records].concat();
        Self {
            watch: ProblemWatch::default(),
            found: Vec::new(),
            problems: Problems::after(last, last).with_records(faults),
            alerts: Arc::new(Alerts::from_records(records)),
        }
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        let faults = Vec::from_iter(self.problems.closed().chain(self.problems.open()));
        let mut records = Alerts::clone(&self.alerts).into_records();
        // No view shows the deliveries of these alerts.
        records.retain(|record| !matches!(record, AlertRecord::Deliveries { .. }));
        serde_json::to_vec(&(faults, records)).unwrap_or_default()
    }

    pub(crate) fn alerts(&self) -> Arc<Alerts> {
        Arc::clone(&self.alerts)
    }

    pub(crate) fn open_problems(&self) -> Vec<v1::Problem> {
        let open = self.problems.open();
        Vec::from_iter(open.map(|fault| collector_problem(fault, &self.found)))
    }

    pub(crate) fn record_step(&mut self, step: AlertStep, at_unix_ms: i64) {
        Arc::make_mut(&mut self.alerts).apply(&AlertTransition { at_unix_ms, step });
    }

    /// Runs the rules, and decides the problems and their messages. Returns whether there is a new message.
    pub(crate) fn update(&mut self, input: &WatchInput<'_>) -> bool {
        let next_message = self.alerts().next_message();

        let mut cluster = Cluster::default();
        cluster.monitoring.collector = Some(input.record.clone());
        let declared = Declarations::default();
        let scene = declared.scene(&cluster, input.now);
        self.found = self.watch.findings(&self.problems, &scene);
        for transition in self.watch.update(&self.problems, &self.found, &scene) {
            self.problems.apply(&transition);
        }

        // Without a receiver, the planner only follows the clock and gives up old messages.
        self.run_planner(&BTreeSet::new(), &Policy::default(), input);
        for (receiver, routes) in input.policy.routes_by_receiver() {
            self.plan_routed_messages(receiver, &routes, input);
            self.plan_probe(receiver, input);
        }

        self.drop_removed_receivers(input);
        self.alerts().next_message() != next_message
    }

    /// Plans the messages that a receiver gets by its routes. The faults affect every cluster.
    fn plan_routed_messages(&mut self, receiver: &str, routes: &[&Route], input: &WatchInput<'_>) {
        let mut own_routes = Vec::new();
        for route in routes {
            own_routes.push(Route {
                clusters: Vec::new(),
                ..Route::clone(route)
            });
        }

        self.plan_for_receiver(receiver, own_routes, input, |fault| {
            let is_for_another_member = is_seen_by_all_members(fault) && !input.is_first_member;
            !is_about_receiver(fault, receiver) && !is_for_another_member
        });
    }

    /// Tells a receiver of its own fault if it has nothing else to send, to find out whether it works again.
    fn plan_probe(&mut self, receiver: &str, input: &WatchInput<'_>) {
        let failure = input.record.failing_receivers.get(receiver);
        if !failure.is_some_and(|failure| failure.needs_probe) {
            return;
        }

        let route = Route {
            to: BTreeSet::from([receiver.to_owned()]),
            severity: Severity::Info,
            rules: Vec::new(),
            nodes: Vec::new(),
            clusters: Vec::new(),
            times: None,
            repeat_ms: Some(PROBE_EVERY_MS),
            sends_resolved: true,
        };
        self.plan_for_receiver(receiver, vec![route], input, |fault| {
            is_about_receiver(fault, receiver)
        });
    }

    /// Plans one receiver's messages as if the problems that `is_wanted` rejects were muted.
    fn plan_for_receiver(
        &mut self,
        receiver: &str,
        routes: Vec<Route>,
        input: &WatchInput<'_>,
        is_wanted: impl Fn(&FindingRecord) -> bool,
    ) {
        let unwanted = self.problems.open().filter(|open| !is_wanted(open));
        let muted = unwanted.map(|fault| fault.id).collect();

        let policy = Policy {
            receivers: BTreeSet::from([receiver.to_owned()]),
            routes,
            ..Policy::default()
        };
        self.run_planner(&muted, &policy, input);
    }

    /// Runs the alert planner on the collector's own problems, and queues the resulting steps.
    fn run_planner(&mut self, muted: &BTreeSet<RecordId>, policy: &Policy, input: &WatchInput<'_>) {
        let alert_input = AlertInput {
            problems: &self.problems,
            findings: &self.found,
            cluster_name: input.name,
            cluster_id: input.id,
            votes: &[],
            rollout: None,
            unix_ms: input.now.unix_ms,
        };
        for transition in alert::decide_with_muted(muted, &self.alerts, policy, &alert_input) {
            Arc::make_mut(&mut self.alerts).apply(&transition);
        }
    }

    /// Drops the pending messages of receivers that are no longer configured.
    fn drop_removed_receivers(&mut self, input: &WatchInput<'_>) {
        for pending in self.alerts().pending() {
            for receiver in pending.to.difference(&input.policy.receivers) {
                let (id, receiver) = (pending.id, receiver.clone());
                self.record_step(AlertStep::Overtaken { id, receiver }, input.now.unix_ms);
            }
        }
    }
}

/// Whether the message is about the collector, and not about a cluster.
pub(crate) fn is_about_collector(message: &Message) -> bool {
    message.cluster_id.starts_with(ID_PREFIX)
}

/// Returns a message as a receiver gets it. No command takes the number of one of the collector's problems.
pub(crate) fn for_delivery(message: &Message) -> Message {
    let mut message = message.clone();
    if is_about_collector(&message) {
        message.problem = 0;
    }
    message
}

fn is_about_receiver(fault: &FindingRecord, receiver: &str) -> bool {
    matches!(&fault.subject, Element::Collector(CollectorPart::Receiver(name)) if name == receiver)
}

/// Whether every member of the collector finds this fault, so that only one should report it. A
/// store fault does not count: without the store, they cannot agree on who reports.
fn is_seen_by_all_members(fault: &FindingRecord) -> bool {
    matches!(
        fault.subject,
        Element::Collector(CollectorPart::Member(_) | CollectorPart::Route(_))
    )
}

#[cfg(test)]
mod tests;
