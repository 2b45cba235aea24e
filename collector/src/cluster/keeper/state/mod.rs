//! The state machine of one cluster. It turns inputs into outputs, without I/O or a clock.

mod agents;
mod alerts;
mod input;
mod ledger;
mod maintenance;
mod messages;
mod monitoring;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ::alerts::alert::{self, Policy};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use proto::v1;
use v1::collector_message::Message;

use super::authority::AuthorityTracker;
use super::decoder::{ArrivedMessage, DecodedMessage, NewEvent};
use super::events::Events;
pub use super::events::LedgerRequest;
use super::hello::Greeting;
use super::node::{NodeState, OpenStream};
pub use super::questions::QuestionError;
use super::questions::{Answered, PendingQuestions};
use super::refusal::StreamRefusal;
use super::rule_engine::RuleEngine;
use super::view::{ClusterView, NodeView, TooLarge};
use super::{CollectorRole, Now, SILENT_STREAM_ENDS_MS, STAND_IN_EPOCH, StreamId};
use crate::cluster::declarations::Declarations;
use crate::cluster::rival::{Claim, is_rival_claim};
use crate::store::ledger::Snapshot;
pub use alerts::AlertAnswer;
pub(crate) use input::{Entry, Input, Start};
use maintenance::PendingMaintenance;
pub use maintenance::{BeginMaintenance, MaintenanceAnswer, MaintenanceRequest};

/// An action for the actor. Outputs must be carried out in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    Send {
        stream: StreamId,
        message: v1::CollectorMessage,
    },
    End {
        stream: StreamId,
        refusal: StreamRefusal,
    },
    /// A ledger request, one at a time. Pass the response to [`KeeperState::appended`] or
    /// [`KeeperState::read`].
    Ledger(LedgerRequest),
    Answered {
        question: u64,
        answer: Result<String, QuestionError>,
    },
    /// The answer to a maintenance request.
    Reserved {
        question: u64,
        response: Box<MaintenanceAnswer>,
    },
    /// The answer to a request to mute or unmute.
    Alerted { question: u64, answer: AlertAnswer },
}

/// The state of one cluster.
#[derive(Debug)]
pub struct KeeperState {
    cluster: ClusterId,
    name: String,
    own: CollectorRole,
    deciding: AuthorityTracker,
    version: String,
    nodes: BTreeMap<NodeName, NodeState>,
    /// The nodes that left the nodelist, each with its last connection attempt.
    left: BTreeMap<NodeName, Option<u64>>,
    streams: BTreeMap<StreamId, NodeName>,
    events: Events,
    questions: PendingQuestions,
    maintenances_asked: Vec<PendingMaintenance>,
    rules: RuleEngine,
    policy: Arc<Policy>,
    alerts_asked: Vec<(u64, alert::AlertTransition)>,
    /// The wall clock minus the monotonic clock, when alerts were last decided.
    clock_offset_ms: Option<i64>,

    outputs: VecDeque<Output>,
    views: BTreeMap<NodeName, Arc<NodeView>>,
    changed: BTreeSet<NodeName>,
    has_changed: bool,
    too_large: TooLarge,
}

impl KeeperState {
    /// Creates the state from the ledger's `snapshot`. `version` is the collector's version, and
    /// `writer` the random id of this collector process.
    pub fn new(
        cluster: ClusterId,
        own: CollectorRole,
        version: &str,
        writer: u64,
        snapshot: Snapshot,
    ) -> Self {
        Self {
            cluster,
            name: String::new(),
            events: Events::new(writer, own.member_epoch.unwrap_or(own.epoch), snapshot),
            deciding: AuthorityTracker::default(),
            rules: RuleEngine::new(Declarations::default()),
            own,
            version: version.to_owned(),
            nodes: BTreeMap::new(),
            left: BTreeMap::new(),
            streams: BTreeMap::new(),
            questions: PendingQuestions::default(),
            maintenances_asked: Vec::new(),
            policy: Arc::default(),
            alerts_asked: Vec::new(),
            clock_offset_ms: None,

            outputs: VecDeque::new(),
            views: BTreeMap::new(),
            changed: BTreeSet::new(),
            has_changed: true,
            too_large: TooLarge::default(),
        }
    }

    /// Sets what the operator declared in the configuration, such as switches and thresholds.
    /// Called at startup.
    pub fn declare(&mut self, declared: Declarations) {
        self.rules = RuleEngine::new(declared);
        self.rules.cluster.monitoring.is_stand_in = self.own.member_epoch == Some(STAND_IN_EPOCH);
    }

    /// Marks a node as enrolled, undoing `revoked`. Called at the start and for each enrolment.
    pub fn enrolled(&mut self, name: &NodeName) {
        self.left.remove(name);
        self.node_mut(name).is_revoked = false;
        self.mark_changed(name);
    }

    /// Marks a node as revoked, and ends its stream.
    pub fn revoked(&mut self, name: &NodeName) {
        self.left.remove(name);
        let node = self.node_mut(name);
        node.is_revoked = true;
        node.contests = None;
        node.cloned_ms = None;

        if let Some(stream) = self.stream_id(name) {
            self.end_stream(stream, StreamRefusal::Revoked { node: name.clone() });
        }
        self.mark_changed(name);
    }

    /// Removes a node from the cluster.
    pub fn forgotten(&mut self, name: &NodeName) {
        self.revoked(name);
        self.nodes.remove(name);
        self.views.remove(name);
        self.changed.remove(name);
        self.rules.forget(name);
    }

    /// Handles a new stream whose Hello was validated.
    pub fn opened(&mut self, stream: StreamId, greeting: &Greeting, now: Now) {
        let name = &greeting.node;
        if self.has_left(name, now) {
            return self.end_stream(stream, StreamRefusal::Left { node: name.clone() });
        }
        self.streams.insert(stream, name.clone());
        if self.node_mut(name).is_revoked {
            return self.end_stream(stream, StreamRefusal::Revoked { node: name.clone() });
        }
        if let Some(older) = self.stream_id(name) {
            self.end_stream(older, StreamRefusal::Newer { node: name.clone() });
        }

        let named = greeting.authority.clone();
        let contests = named.filter(|named| is_rival_claim(&self.own.authority(), named));
        let kept = self.events.persisted_spool(name, greeting.spool);
        self.events.open_queue(stream, name, greeting.spool);
        let node = self.node_mut(name);
        node.contests = contests;
        node.opened(stream, greeting, now);

        self.check_authority(now);
        self.send_welcome(stream, greeting, kept.up_to);
        self.mark_changed(name);
    }

    /// Applies one decoded message from an agent: facts, a heartbeat, events or an answer.
    pub fn message(&mut self, stream: StreamId, arrived: ArrivedMessage, now: Now) {
        let Some(name) = self.streams.get(&stream).cloned() else {
            return;
        };
        self.node_mut(&name)
            .note_message(arrived.at, arrived.boottime_ms);
        self.mark_changed(&name);

        match arrived.decoded {
            DecodedMessage::Facts(facts) if facts.only_measures => {
                // Process earlier messages first: unlike these measurements, they may have to
                // trigger the rules.
                self.update_node_views(now);
                let had_news = self.rules.schedule.has_news;
                self.store_facts(&name, facts, arrived.at, arrived.boottime_ms);
                self.mark_changed(&name);
                self.update_node_views(now);
                self.rules.schedule.record_measurement_update(had_news);
            }
            DecodedMessage::Facts(facts) => {
                self.store_facts(&name, facts, arrived.at, arrived.boottime_ms);
            }
            DecodedMessage::Heartbeat(heartbeat) => {
                let node = self.node_mut(&name);
                node.apply_heartbeat(&heartbeat, arrived.at, arrived.boottime_ms);
                self.answer_heartbeat(stream, &name, &heartbeat, now);
            }
            DecodedMessage::Events(events) => self.enqueue_events(stream, &name, events, now),
            DecodedMessage::Answer { id, answer } => {
                let answered = self.questions.resolve(stream, id, answer);
                self.output_answers(answered);
            }
            DecodedMessage::Nothing => {}
        }
    }

    /// Queues an agent's events for the ledger. Acknowledges them at once if they are already
    /// stored.
    fn enqueue_events(
        &mut self,
        stream: StreamId,
        name: &NodeName,
        events: Vec<NewEvent>,
        now: Now,
    ) {
        self.count_oversized_events(&events);
        let Some(open) = self.open_stream(name) else {
            return;
        };
        let (first, spool) = (open.spool_first, open.spool);
        let skew_ms = self.node_mut(name).skew_ms();

        match self.events.enqueue(stream, first, events, skew_ms, now) {
            Ok(Some(up_to)) => self.acknowledge_events(stream, spool.0, up_to),
            Ok(None) => {}
            Err(refusal) => self.end_stream(stream, refusal),
        }
        self.ask_ledger(now);
    }

    /// Sends a question to a node. The answer comes as an output with the returned id.
    pub fn ask(
        &mut self,
        name: &NodeName,
        question: v1::probe::Question,
        now: Now,
    ) -> Result<u64, QuestionError> {
        let Some(stream) = self.stream_id(name) else {
            return Err(QuestionError::NotConnected { node: name.clone() });
        };

        let probe = self.questions.ask(name, stream, question, now)?;
        let id = probe.id;
        self.send(stream, Message::Probe(probe));
        Ok(id)
    }

    /// Returns whether a stream's next message can be processed now.
    pub fn wants(&self, stream: StreamId, now: Now) -> bool {
        self.events.can_accept_more(stream, now)
    }

    /// Handles all deadlines that have passed.
    pub fn tick(&mut self, now: Now) {
        let mut due = Vec::new();
        for (name, node) in &self.nodes {
            if node.deadline_ms().is_some_and(|at_ms| at_ms <= now.mono_ms) {
                due.push(name.clone());
            }
        }
        for name in due {
            self.tick_node(&name, now);
        }

        let late = self.questions.take_timed_out(now);
        self.output_answers(late);

        self.has_changed |= self.events.record_error(now);
        self.check_authority(now);
        self.evaluate_if_due(now);
        self.ask_ledger(now);
    }

    /// Returns the latest time to call [`Self::tick`].
    pub fn deadline_ms(&self) -> Option<u64> {
        let first = self.nodes.values().filter_map(NodeState::deadline_ms).min();
        let all = [
            first,
            self.rules.deadline_ms(),
            self.questions.deadline_ms(),
            self.events.deadline_ms(),
        ];
        all.into_iter().flatten().min()
    }

    pub fn next_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns a new view if anything has changed since the last one.
    pub fn view(&mut self, now: Now) -> Option<ClusterView> {
        self.has_changed.then(|| self.current_view(now))
    }

    pub(crate) fn current_view(&mut self, now: Now) -> ClusterView {
        self.has_changed = false;
        self.update_node_views(now);
        let problems = self.events.problems_for_view(now);
        ClusterView {
            cluster: self.cluster.clone(),
            name: self.name.clone(),
            own: self.own.clone(),
            claim: self.claim(),
            nodes: self.views.clone(),
            ledger_error: self.events.write_error(now),
            seen: self.rules.cluster(),
            declared: self.rules.declared.clone(),
            found: Arc::clone(&self.rules.found),
            recovering: self.rules.recovering(&problems),
            unconfirmed: self.rules.unconfirmed(),
            problems,
            maintenances: self.events.persisted_maintenances(),
            alerts: self.alerts_to_deliver(now),
            alerts_kept: self.events.persisted_alerts(),
            are_alerts_kept: self.events.write_error(now).is_none(),
            well_since_ms: self.healthy_since_ms(now),
            steps_waiting: self.events.unsaved_problem_step_count(),
            revision: self.events.revision(),
            last_place: self.events.last_place(),
            too_large: self.too_large,
        }
    }

    /// Updates the views of changed nodes, and passes them to the rules.
    fn update_node_views(&mut self, now: Now) {
        self.note_departed_nodes(now);

        for name in std::mem::take(&mut self.changed) {
            let Some(node) = self.nodes.get_mut(&name) else {
                continue;
            };
            let view = node.view(self.events.persisted_event_count(&name));

            self.rules.set_cloned(&name, node.cloned_ms.is_some());
            // A revoked node never reports again, so its findings could never be seen to clear.
            if node.is_revoked {
                self.rules.forget(&name);
            } else {
                self.rules.update_node(&name, &view, now);
                let agent = node.agent_record(&self.name, &self.version);
                self.rules.set_agent(&name, agent);
            }
            self.views.insert(name, Arc::new(view));
        }
    }

    /// Runs the rules if they are due, and queues the resulting changes for the ledger.
    fn evaluate_if_due(&mut self, now: Now) {
        self.update_node_views(now);
        if self
            .rules
            .deadline_ms()
            .is_some_and(|at_ms| at_ms <= now.mono_ms)
        {
            self.evaluate(now);
        }
    }

    /// Runs the rules before a verdict if their findings are outdated, as in a quiet cluster.
    pub fn refresh(&mut self, now: Now) {
        self.update_node_views(now);
        if !self.rules.schedule.is_current(now.mono_ms) {
            self.rules.schedule.has_news = true;
            self.evaluate(now);
            self.ask_ledger(now);
        }
    }

    /// Runs the rules, and queues the resulting problem, maintenance and alert changes for the ledger.
    fn evaluate(&mut self, now: Now) {
        let (problems, maintenances) = (self.events.problems(), self.events.maintenances());
        let decided = self.rules.evaluate(
            problems,
            self.events.alerts().map(Arc::as_ref),
            maintenances,
            now,
        );
        if !decided.problems.is_empty() {
            self.rules.schedule.stay_awake(now.mono_ms);
        }

        self.events.steps.decide(decided.problems);
        self.events.steps.decide_maintenances(decided.maintenances);
        self.decide_alerts(now);
        self.has_changed = true;
    }

    /// Returns whether this collector is in charge of the cluster, is contested by another, or was
    /// replaced.
    fn claim(&self) -> Claim {
        if self.events.superseding_epoch().is_some() {
            Claim::Superseded
        } else if self.deciding.is_contested() {
            Claim::Contested
        } else {
            Claim::Held
        }
    }

    /// Applies a node's timeouts, and ends its stream if it has been silent for too long.
    fn tick_node(&mut self, name: &NodeName, now: Now) {
        if let Some(dead) = self.node_mut(name).tick(now) {
            let seconds = SILENT_STREAM_ENDS_MS / 1000;
            self.end_stream(dead, StreamRefusal::Silent { seconds });
        }
        self.mark_changed(name);
    }

    fn end_stream(&mut self, stream: StreamId, refusal: StreamRefusal) {
        self.closed(stream);
        self.outputs.push_back(Output::End { stream, refusal });
    }

    /// Forgets a stream that has ended on either side, with its queued events, and fails the questions
    /// that were sent on it. Produces no `Output::End`.
    pub fn closed(&mut self, stream: StreamId) {
        self.events.close_queue(stream);
        let ended = self.questions.fail_for_stream(stream);
        self.output_answers(ended);

        let Some(name) = self.streams.remove(&stream) else {
            return;
        };
        let node = self.node_mut(&name);
        node.stream.take_if(|open| open.id == stream);
        self.mark_changed(&name);
    }

    fn output_answers(&mut self, answers: impl IntoIterator<Item = Answered>) {
        for (question, answer) in answers {
            self.outputs
                .push_back(Output::Answered { question, answer });
        }
    }

    fn open_stream(&self, name: &NodeName) -> Option<&OpenStream> {
        self.nodes.get(name)?.stream.as_ref()
    }

    fn stream_id(&self, name: &NodeName) -> Option<StreamId> {
        Some(self.open_stream(name)?.id)
    }

    fn node_mut(&mut self, name: &NodeName) -> &mut NodeState {
        self.nodes.entry(name.clone()).or_default()
    }

    fn mark_changed(&mut self, name: &NodeName) {
        self.changed.insert(name.clone());
        self.has_changed = true;
    }
}
