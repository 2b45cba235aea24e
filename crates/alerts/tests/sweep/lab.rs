//! A simulated site with agents and a collector that are reduced to what decides about alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use alerts::alert::{
    self, AlertInput, AlertStep, AlertTransition, Alerts, MessageKind, PendingMessage, Policy,
    Route,
};
use alerts::problem::{FindingRecord, ProblemWatch, Problems, RecordId};
use facts::proxmox::ceph::OkToStop;
use facts::report::measure::{SendDelay, send_delay};
use facts::report::{Fact, Family};
use health::cluster::{Cluster, ConnectionState, HeldFact, NodeFacts, Now};
use health::element::Element;
use health::topology;
use health::world::thresholds::Thresholds;
use health::world::votes;
use judge::check::{self, CephAnswer, Request, Verdict};
use judge::finding::{Finding, Severity};
use judge::maintenance::record::Maintenances;
use judge::scene::Scene;
use judge::testing::{START_UNIX_MS, name};
use serde_json::json;
use site::{Node, Simulator, Site};

const RECEIVER: &str = "chat";
/// The time in which a new collector learns what is normal.
const WARM_UP_MS: u64 = 600_000;
/// The time between two evaluations: for a while after an event, and later.
const SHORT_STEP_MS: u64 = 2_000;
const SHORT_STEPS_FOR_MS: u64 = 30_000;
const STEP_MS: u64 = 5_000;
/// The time without a heartbeat after which the collector calls an agent silent.
const SILENT_MS: u64 = 6_000;

/// A message that notifies people.
#[derive(Debug, Clone)]
pub(crate) struct Notification {
    pub(crate) at_ms: u64,
    pub(crate) kind: MessageKind,
    pub(crate) thread: RecordId,
    pub(crate) named: BTreeSet<Element>,
    /// The nodes that did not reach the collector at that time.
    pub(crate) unheard: BTreeSet<Node>,
    pub(crate) rule: String,
    pub(crate) summary: String,
}

impl fmt::Display for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} s {}", self.at_ms / 1_000, self.kind.name())?;
        if self.kind.is_end() {
            return Ok(());
        }
        let named = Vec::from_iter(self.named.iter().map(Element::to_string));
        write!(f, " {} [{}]", self.rule, named.join(", "))
    }
}

/// One fact of an agent.
#[derive(Clone)]
struct Source {
    sent: HeldFact,
    /// A later reading, and when it will be sent.
    waiting: Option<(Arc<Fact>, u64)>,
}

#[derive(Clone)]
pub(crate) struct Lab {
    pub(crate) simulator: Simulator,
    /// The notifications since [`Self::begin_case`], with their times since then.
    pub(crate) notifications: Vec<Notification>,
    /// The nodes that have been without quorum or without the collector since then.
    pub(crate) troubled: BTreeSet<Node>,
    began_ms: u64,
    last_event_ms: u64,
    revision: u64,
    agents: BTreeMap<Node, BTreeMap<Family, Source>>,
    declared: topology::Site,
    cluster: Cluster,
    watch: ProblemWatch,
    problems: Problems,
    alerts: Alerts,
}

impl Lab {
    /// Creates a site that its collector has watched for a while.
    pub(crate) fn new(site: &Site) -> Self {
        let mut simulator = Simulator::new(site.clone(), "lab", START_UNIX_MS).unwrap();
        simulator.count_packets(0).unwrap();

        let mut lab = Self {
            simulator,
            notifications: Vec::new(),
            troubled: BTreeSet::new(),
            began_ms: 0,
            last_event_ms: 0,
            revision: 0,
            agents: BTreeMap::new(),
            declared: declarations(site),
            cluster: Cluster::default(),
            watch: ProblemWatch::default(),
            problems: Problems::default(),
            alerts: Alerts::default(),
        };
        lab.advance(WARM_UP_MS);
        lab
    }

    /// Forgets the notifications so far, and draws new times and losses for the agents' packets.
    pub(crate) fn begin_case(&mut self, seed: u64) {
        self.simulator.count_packets(seed).unwrap();
        self.notifications.clear();
        self.began_ms = self.simulator.now_ms();
    }

    pub(crate) fn elapsed_ms(&self) -> u64 {
        self.simulator.now_ms() - self.began_ms
    }

    pub(crate) fn play(&mut self, event: &str) {
        self.simulator.play(event).unwrap();
        self.last_event_ms = self.simulator.now_ms();
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        let end_ms = self.simulator.now_ms() + ms;
        while self.simulator.now_ms() < end_ms {
            let now_ms = self.simulator.now_ms();
            let step_ms = match now_ms < self.last_event_ms + SHORT_STEPS_FOR_MS {
                true => SHORT_STEP_MS,
                false => STEP_MS,
            };
            self.simulator.advance_to(now_ms + step_ms).unwrap();

            for node in self.simulator.site().nodes() {
                self.report(node);
            }
            self.revision = self.simulator.revision();
            self.evaluate();
        }
    }

    /// Whether no message is to be expected any more.
    pub(crate) fn is_quiet(&self) -> bool {
        let began_unix_ms = START_UNIX_MS + self.began_ms.cast_signed();
        let mut threads = self.alerts.threads_of(RECEIVER);
        let mut records = self.problems.open();
        threads.all(|(_, thread)| thread.is_over)
            && records.all(|record| {
                record.details.severity == Severity::Info || record.opened_unix_ms <= began_unix_ms
            })
    }

    fn now(&self) -> Now {
        let mono_ms = self.simulator.now_ms();
        let unix_ms = START_UNIX_MS + mono_ms.cast_signed();
        Now { mono_ms, unix_ms }
    }

    fn is_heard(&self, node: Node) -> bool {
        self.simulator.runs_agent(node) && self.simulator.reaches_collector(node)
    }

    /// Gives the collector what it has of a node now.
    fn report(&mut self, node: Node) {
        let (now, node_name) = (self.now(), name(&node.to_string()));
        if !self.is_heard(node) || !self.simulator.is_quorate(node) {
            self.troubled.insert(node);
        }

        let seen = if self.is_heard(node) {
            NodeFacts {
                connection: ConnectionState::Connected,
                heard_at_ms: Some(now.mono_ms),
                boot_id: self.simulator.boot_id(node),
                skew_ms: Some(0),
                facts: Arc::new(self.read(node)),
            }
        } else {
            // A new connection begins with all facts.
            self.agents.remove(&node);
            let mut seen = self.cluster.nodes[&node_name].seen.clone();
            if !now.is_within(seen.heard_at_ms, SILENT_MS) {
                seen.connection = ConnectionState::Silent;
            }
            seen
        };
        self.cluster.apply(&node_name, seen, now);
    }

    /// Reads a node's sources. Like an agent, it holds back the changes of mere measures.
    fn read(&mut self, node: Node) -> BTreeMap<Family, HeldFact> {
        let now_ms = self.simulator.now_ms();
        let read_at_ms = now_ms.cast_signed();
        let has_changed = self.simulator.revision() != self.revision;
        let sources = self.agents.entry(node).or_default();

        for &family in Family::ALL {
            let read = || Arc::new(self.simulator.read(node, family).unwrap());
            let source = sources.entry(family).or_insert_with(|| Source {
                sent: HeldFact {
                    fact: read(),
                    read_at_ms,
                },
                waiting: None,
            });

            let age_ms = (read_at_ms - source.sent.read_at_ms).cast_unsigned();
            if has_changed || age_ms >= family.read_every_s() * 1_000 {
                source.take(read(), now_ms);
            }
            if let Some((fact, _)) = source.waiting.take_if(|(_, due_ms)| *due_ms <= now_ms) {
                source.sent.fact = fact;
            }
        }
        sources
            .iter()
            .map(|(family, source)| (*family, source.sent.clone()))
            .collect()
    }

    /// Ceph is not simulated, and agrees to everything.
    pub(crate) fn check(&self, request: &Request) -> Verdict {
        let (now, thresholds, maintenances) =
            (self.now(), Thresholds::default(), Maintenances::default());
        let scene = Scene::new(&self.cluster, now, &thresholds, &self.declared);
        let scene = scene.with_maintenances(Some(&maintenances));

        let mut answers = Vec::new();
        let asked = check::ceph_questions(&scene, request);
        for question in asked.iter().flat_map(|asked| &asked.questions) {
            let yes = OkToStop {
                what: question.what.kind(),
                ids: question.ids.iter().cloned().collect(),
                ok: Some(true),
                text: String::new(),
                inactive_pgs: Vec::new(),
            };
            answers.extend(self.cluster.nodes.keys().map(|node| CephAnswer {
                question: question.clone(),
                node: node.clone(),
                asked_at_ms: now.mono_ms,
                said: Ok(yes.clone()),
            }));
        }

        let mut findings = self.watch.clone().findings(&self.problems, &scene);
        self.alerts
            .annotate(&mut findings, &self.problems, now.unix_ms);
        check::check(&scene.with_ceph_answers(&answers), &findings, request)
    }

    /// Names the parts at which the open problems locate their faults, or suspect them.
    pub(crate) fn suspects(&self) -> String {
        let (now, thresholds) = (self.now(), Thresholds::default());
        let scene = Scene::new(&self.cluster, now, &thresholds, &self.declared);
        let mut parts = Vec::new();
        for found in self.watch.clone().findings(&self.problems, &scene) {
            parts.push(found.subject.to_string());
            parts.extend(found.suspects.iter().map(ToString::to_string));
        }
        parts.join(" ")
    }

    fn evaluate(&mut self) {
        let (now, thresholds, maintenances) =
            (self.now(), Thresholds::default(), Maintenances::default());
        let scene = Scene::new(&self.cluster, now, &thresholds, &self.declared);
        let scene = scene.with_maintenances(Some(&maintenances));

        let findings = self.watch.findings(&self.problems, &scene);
        for transition in self.watch.update(&self.problems, &findings, &scene) {
            self.problems.apply(&transition);
        }

        let input = AlertInput {
            problems: &self.problems,
            findings: &findings,
            cluster_name: "lab",
            cluster_id: "lab",
            votes: &votes::partitions(&self.cluster, now),
            rollout: None,
            unix_ms: now.unix_ms,
        };
        for pending in deliver(&mut self.alerts, &input) {
            let message = &pending.message;
            if matches!(message.kind, MessageKind::Changed | MessageKind::Closed) {
                continue;
            }

            let nodes = self.simulator.site().nodes();
            self.notifications.push(Notification {
                at_ms: self.elapsed_ms(),
                kind: message.kind,
                thread: pending.head,
                named: self.named_by(&pending, &findings),
                unheard: nodes.filter(|node| !self.is_heard(*node)).collect(),
                rule: message.rule.clone(),
                summary: message.summary(),
            });
        }
    }

    /// Returns the elements of a message's headline, of its cause, and of the other problems that it
    /// lists. One sentence can cover the same finding on several nodes.
    fn named_by(&self, pending: &PendingMessage, findings: &[Finding]) -> BTreeSet<Element> {
        let mut ids = pending.members.clone();
        ids.insert(pending.message.record);
        ids.extend(pending.message.cause);

        let mut named = BTreeSet::new();
        for first in ids.into_iter().filter_map(|id| self.problems.get(id)) {
            let problem = self.problems.problem(first.assignment.problem).unwrap();
            for record in problem.line_of(first).records {
                named.extend(elements_of(record, findings, self.simulator.site()));
            }
        }
        named
    }
}

impl Source {
    fn take(&mut self, fact: Arc<Fact>, now_ms: u64) {
        let delay_ms = send_delay(&self.sent.fact, &fact).map(|delay| match delay {
            SendDelay::AtOnce => 0,
            SendDelay::Minute => 60_000,
            SendDelay::QuarterHour => 900_000,
        });
        let earlier_ms = self.waiting.take().map_or(u64::MAX, |(_, due_ms)| due_ms);

        self.waiting = delay_ms.map(|delay_ms| (fact, earlier_ms.min(now_ms + delay_ms)));
        self.sent.read_at_ms = now_ms.cast_signed();
    }
}

/// Returns a finding's subject and suspects. If the subject is a bond and the finding shows at some of its
/// ports, these replace it.
fn elements_of(record: &FindingRecord, findings: &[Finding], site: &Site) -> Vec<Element> {
    let Some(finding) = record.finding(findings) else {
        return vec![record.subject.clone()];
    };

    let mut elements = Vec::new();
    for element in finding.shows_at() {
        if let (Element::Iface(node, bond), Element::Iface(own, port)) = (&record.subject, element)
            && let Some(card) = site.cards.get(port.as_str())
            && own == node
            && card.bond.as_deref() == Some(bond.as_str())
        {
            elements.push(element.clone());
        }
    }
    if elements.is_empty() {
        elements.push(record.subject.clone());
    }
    elements.extend(finding.suspects.iter().cloned());
    elements
}

/// Returns the messages that are due on a route for all warnings, and marks them as delivered.
fn deliver(alerts: &mut Alerts, input: &AlertInput<'_>) -> Vec<PendingMessage> {
    let receivers = BTreeSet::from([RECEIVER.to_owned()]);
    let route = Route {
        to: receivers.clone(),
        severity: Severity::Warning,
        rules: Vec::new(),
        nodes: Vec::new(),
        clusters: Vec::new(),
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    };
    let policy = Policy {
        receivers,
        routes: vec![route],
        ..Policy::default()
    };

    let mut messages = Vec::new();
    loop {
        let transitions = alert::decide(alerts, &policy, input);
        if transitions.is_empty() {
            return messages;
        }

        for transition in transitions {
            alerts.apply(&transition);
            if let AlertStep::Pending(pending) = transition.step {
                let step = AlertStep::Delivered {
                    id: pending.id,
                    receiver: RECEIVER.to_owned(),
                    receipt: None,
                };
                let at_unix_ms = input.unix_ms;
                alerts.apply(&AlertTransition { at_unix_ms, step });
                messages.push(*pending);
            }
        }
    }
}

/// Returns the switches that the site declares in collector.toml.
fn declarations(site: &Site) -> topology::Site {
    let mut switches = Vec::new();
    for switch in site.switches().into_iter().filter(|_| site.declared) {
        let ports = Vec::from_iter(site.ports_of(switch).iter().map(ToString::to_string));
        switches
            .push(json!({ "name": switch, "ports": ports, "servers": site.servers_of(switch) }));
    }
    serde_json::from_value(json!({ "switch": switches })).unwrap()
}
