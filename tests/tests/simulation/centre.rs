//! The simulated collector: the state machine for one cluster, and the durable log (ledger) that
//! survives its restarts.

use std::collections::BTreeMap;

use collector::keeper::hello;
use collector::keeper::intake::Intake;
use collector::keeper::refusal::StreamRefusal;
use collector::keeper::state::{KeeperState, LeaseAnswer, LeaseRequest, LedgerRequest, Output};
use collector::keeper::view::ClusterView;
use collector::keeper::{CollectorRole, Now, StreamId};
use collector::ledger::testing::Memory;
use facts::identity::ClusterId;
use quorate_collector as collector;

use super::node::Node;
use super::simulator::{COLLECTOR, VERSION};
use super::wire::Wire;

const SLOWEST_LEDGER_MS: u64 = 2_000;

pub(crate) struct Centre {
    cluster: ClusterId,
    core: KeeperState,
    began_ms: u64,
    /// The streams that have sent `Hello`, by the index of their connection.
    streams: BTreeMap<usize, (StreamId, Intake)>,
    opened: u64,
    /// The pending request to the durable log, and the simulated time at which it is answered.
    asked: Option<(u64, LedgerRequest)>,
    pub(crate) view: Option<ClusterView>,
    /// Answers to lease requests that have not been collected yet.
    pub(crate) leased: Vec<LeaseAnswer>,
}

impl Centre {
    pub(crate) fn start(cluster: &ClusterId, ledger: &Memory, writer: u64, now_ms: u64) -> Self {
        // Retry if the store cannot be read, as the collector does.
        let snapshot = loop {
            if let Ok(snapshot) = ledger.snapshot_now(cluster) {
                break snapshot;
            }
        };
        let own = CollectorRole {
            collector: COLLECTOR.to_owned(),
            epoch: 1,
            member_epoch: None,
        };
        Self {
            cluster: cluster.clone(),
            core: KeeperState::new(cluster.clone(), own, VERSION, writer, snapshot),
            began_ms: now_ms,
            streams: BTreeMap::new(),
            opened: 0,
            asked: None,
            view: None,
            leased: Vec::new(),
        }
    }

    pub(crate) fn lease(&mut self, ask: &LeaseRequest, now_ms: u64) {
        let now = self.now(now_ms);
        if let Err(answer) = self.core.lease(0, ask, now) {
            self.leased.push(*answer);
        }
    }

    fn now(&self, now_ms: u64) -> Now {
        Now {
            mono_ms: now_ms - self.began_ms,
            unix_ms: now_ms.cast_signed(),
        }
    }

    /// Runs one step of the collector. `wires` are its simulated connections to `nodes`.
    pub(crate) fn live(
        &mut self,
        wires: &mut [Wire],
        owners: &[usize],
        nodes: &[Node],
        ledger: &Memory,
        now_ms: u64,
        chance: &mut fastrand::Rng,
    ) {
        let now = self.now(now_ms);
        for (wire, owner) in owners.iter().enumerate() {
            if let Some(node) = nodes.get(*owner) {
                self.receive(wire, &mut wires[wire], node, now, now_ms);
            }
        }
        self.core.tick(now);
        if let Some((_, request)) = self.asked.take_if(|(at_ms, _)| *at_ms <= now_ms) {
            self.ask(request, ledger, now);
        }
        while let Some(output) = self.core.next_output() {
            self.put_out(output, wires, now_ms, chance);
        }
        if let Some(view) = self.core.view(now) {
            self.never_younger(&view, nodes);
            self.view = Some(view);
        }
    }

    fn receive(&mut self, number: usize, wire: &mut Wire, node: &Node, now: Now, now_ms: u64) {
        if wire.centre_knows(now_ms) {
            if let Some((stream, _)) = self.streams.remove(&number) {
                self.core.closed(stream);
            }
            return;
        }
        loop {
            if let Some((stream, _)) = self.streams.get(&number)
                && !self.core.wants(*stream, now)
            {
                break;
            }
            let Some(message) = wire.at_centre(now_ms) else {
                break;
            };
            let taken = match self.streams.get_mut(&number) {
                Some((stream, intake)) => intake
                    .take(message, now)
                    .map(|arrived| self.core.message(*stream, arrived, now)),
                None => hello::check(message, &self.cluster, &node.name, VERSION).map(|greeting| {
                    self.opened += 1;
                    let stream = StreamId(self.opened);
                    self.core.opened(stream, &greeting, now);
                    let intake = Intake::new(greeting.version.clone(), greeting.spool);
                    self.streams.insert(number, (stream, intake));
                }),
            };
            taken.unwrap_or_else(|refusal| panic!("{}: {refusal}", node.name));
        }
    }

    fn ask(&mut self, request: LedgerRequest, ledger: &Memory, now: Now) {
        match request {
            LedgerRequest::Append {
                expected,
                epoch,
                decision,
            } => {
                let appended = ledger.append_now(&self.cluster, expected, epoch, &decision);
                self.core.appended(appended, now);
            }
            LedgerRequest::Read { after } => {
                let read = ledger
                    .read_now(&self.cluster, after)
                    .and_then(|records| Ok((records, ledger.snapshot_now(&self.cluster)?)));
                self.core.read(read.map_err(|error| error.to_string()), now);
            }
        }
    }

    fn put_out(
        &mut self,
        output: Output,
        wires: &mut [Wire],
        now_ms: u64,
        chance: &mut fastrand::Rng,
    ) {
        match output {
            Output::Send { stream, message } => {
                if let Some(wire) = self
                    .wire_of(stream)
                    .and_then(|number| wires.get_mut(number))
                {
                    wire.send_to_node(message, now_ms, chance);
                }
            }
            Output::End { stream, refusal } => {
                let is_usual = matches!(
                    refusal,
                    StreamRefusal::Newer { .. }
                        | StreamRefusal::Silent { .. }
                        | StreamRefusal::EventsNotTaken
                );
                assert!(is_usual, "{refusal}");
                if let Some(number) = self.wire_of(stream) {
                    self.streams.remove(&number);
                    wires[number].close(now_ms);
                }
                self.core.closed(stream);
            }
            Output::Ledger(request) => {
                assert!(
                    self.asked.is_none(),
                    "the ledger is asked one thing at a time"
                );
                let at_ms = now_ms + chance.u64(0..=SLOWEST_LEDGER_MS);
                self.asked = Some((at_ms, request));
            }
            Output::Answered { .. } | Output::Alerted { .. } => {}
            Output::Leased { response, .. } => self.leased.push(*response),
        }
    }

    fn wire_of(&self, stream: StreamId) -> Option<usize> {
        let mut all = self.streams.iter();
        all.find(|(_, (of, _))| *of == stream)
            .map(|(number, _)| *number)
    }

    /// Checks that no fact appears fresher than it is.
    fn never_younger(&self, view: &ClusterView, nodes: &[Node]) {
        for node in nodes {
            let Some(seen) = view.nodes.get(&node.name) else {
                continue;
            };
            for (family, aged) in seen.facts.iter() {
                let latest_ms = node.read_ms[family].cast_signed();
                let believed_ms = self.began_ms.cast_signed() + aged.read_at_ms;
                assert!(
                    believed_ms <= latest_ms,
                    "{} {}: read at {latest_ms}, held to be of {believed_ms}",
                    node.name,
                    family.key()
                );
            }
        }
    }
}
