//! The steps of frame tests, each with the checks that make it safe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use facts::name::{IfaceName, NodeName};
use facts::network_tests::{Arrival, Delivery, Flow, Stop};
use facts::text::error_chain;
use health::topology::PortId;
use health::topology::endpoints::MAX_ENDPOINTS;

use super::frames::{self, BURSTS, Frame, FrameMaker, SMALL_BYTES};
use super::profile::{self, FrameProfile};
use super::session::{Session, carrier_changes};
use super::setting::StateFile as _;
use super::{Cluster, TestError, TestedPort, Tester};

/// How often each frame is sent, and the pause before it is sent again.
const REPEATS: usize = 4;
const REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// How long links are watched after the last frame of a run, and of a port's first test.
const AFTER_RUN: Duration = Duration::from_secs(1);
const AFTER_FIRST_TEST: Duration = Duration::from_secs(5);

/// The frames that each port sends, in order.
type Queues<'a> = BTreeMap<&'a IfaceName, Vec<Frame>>;

impl Tester {
    /// Reads all profiles again, and fails unless every node allows frames now.
    fn prepare(&mut self) -> Result<(Cluster, FrameProfile), TestError> {
        let cluster = self.refresh_profiles(true)?;
        if let Some(stop) = &self.record.stopped {
            return Err(TestError::Stopped(stop.clone()));
        }
        self.ensure_no_peer_blocks(&cluster.own)?;
        let own = self.profiles.get(&cluster.own);
        let own = own
            .and_then(|profile| profile.frames.clone())
            .ok_or(TestError::Off)?;
        Ok((cluster, own))
    }

    fn ensure_no_peer_blocks(&self, own: &NodeName) -> Result<(), TestError> {
        for (name, peer) in profile::peers(&self.profiles, own) {
            if peer
                .frames
                .as_ref()
                .is_some_and(|frames| frames.is_blocking)
            {
                return Err(TestError::Blocked(name.clone()));
            }
        }
        Ok(())
    }

    /// Records on disk and in `/etc/pve` whether tests are stopped.
    fn set_stop(&mut self, stop: Option<Stop>) -> Result<(), TestError> {
        self.record.stopped = stop;
        let saved = self.record.save(&self.host(), &self.options.state_dir);
        self.refresh_profiles(false)?;
        Ok(saved?)
    }

    /// Calls `work` with the open session. Any error ends the session, and a lost link all tests.
    pub(super) fn in_session<T>(
        &mut self,
        work: impl FnOnce(&mut Session) -> Result<T, TestError>,
    ) -> Result<T, TestError> {
        let session = self.session.as_mut().ok_or(TestError::NoRun)?;
        let error = match work(session) {
            Ok(value) => return Ok(value),
            Err(error) => session.root_cause(error),
        };

        self.session = None;
        if let TestError::Stopped(stop) = &error {
            tracing::warn!("{error}");
            if let Err(unsaved) = self.set_stop(Some(stop.clone())) {
                tracing::warn!("cannot record the stop: {}", error_chain(&unsaved));
            }
        }
        Err(error)
    }

    /// Shows the switch one port's test address in each VLAN, and waits for port security to act.
    ///
    /// The node blocks the others in `/etc/pve` before it looks whether one of them blocks it. So two
    /// first tests never overlap, whatever the collector asks, and a crash leaves all tests stopped.
    pub(super) fn run_first_port_test(&mut self, port: &IfaceName) -> Result<(), TestError> {
        self.session = None;
        let (cluster, own) = self.prepare()?;

        let maker = FrameMaker::new(&cluster.name, &own.key, 0);
        // No port has an empty name, so nobody receives these frames.
        let ports = [(&cluster.own, port.as_str()), (&cluster.own, "")];
        let mut queue = Vec::new();
        for endpoint in &own.endpoints {
            if endpoint.port == *port {
                queue.push(maker.frame(ports, endpoint.vlan, SMALL_BYTES));
            }
        }
        if queue.is_empty() {
            return Err(TestError::NotInUse(port.clone()));
        }

        let unfinished = Some(Stop::Unfinished(port.clone()));
        let tried = self
            .set_stop(unfinished.clone())
            .and_then(|()| self.send_first_frames(&cluster.own, &own, port, queue));

        self.session = None;
        if tried.is_ok() {
            self.record.tried.insert(port.clone());
        }
        if self.record.stopped == unfinished {
            self.set_stop(None)?;
        }
        tried
    }

    /// Sends the frames of a port's first test unless a peer blocks it, and then watches the links.
    fn send_first_frames(
        &mut self,
        node: &NodeName,
        own: &FrameProfile,
        port: &IfaceName,
        queue: Vec<Frame>,
    ) -> Result<(), TestError> {
        self.refresh_profiles(true)?;
        self.ensure_no_peer_blocks(node)?;

        let senders = BTreeSet::from([port.clone()]);
        let facts = &self.options.latest_facts;
        self.session = Some(Session::open(0, senders, &own.endpoints, facts)?);

        let queues = BTreeMap::from([(port, queue)]);
        self.in_session(|session| {
            for _ in 0..REPEATS {
                session.send(&queues)?;
            }
            session.wait(AFTER_FIRST_TEST)
        })
    }

    /// Begins a run on those of `ports` that have had their first test, and returns them.
    pub(super) fn listen(
        &mut self,
        run: u64,
        mut ports: BTreeSet<IfaceName>,
    ) -> Result<BTreeSet<IfaceName>, TestError> {
        self.session = None;
        let (_, own) = self.prepare()?;

        ports.retain(|port| self.record.tried.contains(port));
        ports.retain(|port| own.endpoints.iter().any(|endpoint| endpoint.port == *port));

        let facts = &self.options.latest_facts;
        self.session = Some(Session::open(run, ports.clone(), &own.endpoints, facts)?);
        Ok(ports)
    }

    /// Returns the ports that send in this run.
    fn senders(&self, run: u64) -> Result<BTreeSet<IfaceName>, TestError> {
        let session = self.session.as_ref().filter(|session| session.run == run);
        Ok(session.ok_or(TestError::NoRun)?.senders.clone())
    }

    /// Sends the test frames of a run to the `listening` ports of other nodes, and returns the
    /// flows that were sent.
    pub(super) fn send(
        &mut self,
        run: u64,
        listening: &BTreeSet<PortId>,
    ) -> Result<Vec<Flow>, TestError> {
        let senders = self.senders(run)?;
        // The other nodes have updated their profiles when they began to listen.
        let (cluster, own) = self.prepare()?;

        let mut peers = Vec::new();
        let mut theirs = Vec::new();
        for (name, peer) in profile::peers(&self.profiles, &cluster.own) {
            if let Some(frames) = &peer.frames {
                let limited = frames.endpoints.get(..MAX_ENDPOINTS);
                theirs.push((name, limited.unwrap_or(frames.endpoints.as_slice())));
                peers.push((name, frames));
            }
        }
        let ours = Vec::from_iter(
            own.endpoints
                .iter()
                .filter(|endpoint| senders.contains(&endpoint.port)),
        );
        let flows = frames::flows(&cluster.own, &ours, &theirs, listening);
        let (queues, bursts) = frame_queues(&cluster, run, &peers, &flows);

        self.in_session(|session| {
            session.listening.clone_from(listening);
            for _ in 0..REPEATS {
                session.send(&queues)?;
                session.wait(REPEAT_PAUSE)?;
            }
            for burst in &bursts {
                session.send(burst)?;
                session.wait(REPEAT_PAUSE)?;
            }
            session.wait(AFTER_RUN)
        })?;
        Ok(flows)
    }

    /// Ends a run, and records which frames of `flows` have arrived on this node.
    pub(super) fn finish(
        &mut self,
        run: u64,
        senders: &BTreeSet<NodeName>,
        flows: &[Flow],
    ) -> Result<(), TestError> {
        let ports = self.senders(run)?;
        self.in_session(Session::finish)?;
        let session = self.session.take().ok_or(TestError::NoRun)?;
        let cluster = self.cluster.clone().ok_or(TestError::NoRun)?;

        let is_member = |node: &NodeName| cluster.members.contains_key(node);
        let flows = Vec::from_iter(flows.iter().filter(|Flow { from, to, .. }| {
            let is_ours = to.0 == cluster.own && ports.contains(&to.1);
            is_ours && senders.contains(&from.0) && is_member(&from.0)
        }));
        let maker = FrameMaker::new(&cluster.name, &self.record.key, run);
        let mut fresh = maker.arrivals(&flows, |port, frame| session.has_received(port, frame));
        frames::keep_lasting_losses(&mut fresh, &self.record.arrivals);
        self.note_tested_ports(&fresh);

        let was_missed = |flow: &Flow| {
            let Flow { from, to, .. } = flow;
            let was_tested = senders.contains(&from.0)
                && session.listening.contains(from)
                && session.listening.contains(to);
            is_member(&from.0) && !was_tested
        };
        let arrivals = frames::merge_earlier_arrivals(fresh, &self.record.arrivals, was_missed);
        self.store_arrivals(arrivals)
    }

    /// Replaces the list of tested ports with the receivers of `arrivals`.
    fn note_tested_ports(&mut self, arrivals: &[Arrival]) {
        self.tested.clear();
        for arrival in arrivals {
            let (_, port) = &arrival.flow.to;
            let tested = self
                .tested
                .entry(port.clone())
                .or_insert_with(|| TestedPort {
                    at: Instant::now(),
                    carrier_changes: carrier_changes(port),
                    senders: BTreeSet::new(),
                });
            tested.senders.insert(arrival.flow.from.clone());
        }
    }

    /// Saves `arrivals` on disk, if they differ from the stored ones.
    fn store_arrivals(&mut self, arrivals: Vec<Arrival>) -> Result<(), TestError> {
        if arrivals == self.record.arrivals {
            return Ok(());
        }

        for arrival in &arrivals {
            if arrival.delivery != Delivery::Lost {
                self.record.received.insert(arrival.flow.to.1.clone());
            }
        }
        self.record.arrivals = arrivals;
        self.record.save(&self.host(), &self.options.state_dir)?;
        Ok(())
    }
}

/// Builds the frames of `flows`. Returns the queues with a small and a full-size frame for each
/// VLAN, and the queues of each burst.
fn frame_queues<'a>(
    cluster: &Cluster,
    run: u64,
    peers: &[(&NodeName, &FrameProfile)],
    flows: &'a [Flow],
) -> (Queues<'a>, Vec<Queues<'a>>) {
    let mut queues: Queues<'a> = BTreeMap::new();
    let mut bursts = vec![queues.clone(); BURSTS];
    for &(name, peer) in peers {
        let maker = FrameMaker::new(&cluster.name, &peer.key, run);
        for flow in flows.iter().filter(|flow| flow.to.0 == *name) {
            let (_, port) = &flow.from;
            let queue = queues.entry(port).or_default();
            for vlan in &flow.vlans {
                queue.extend(maker.small_and_full_frames(flow, *vlan));
            }

            for (number, burst) in bursts.iter_mut().enumerate() {
                let queue = burst.entry(port).or_default();
                queue.extend(maker.burst(flow, number));
            }
        }
    }

    // The small frames go first. They teach the switches all addresses, so that no large one is
    // flooded.
    for queue in queues.values_mut() {
        queue.sort_by_key(|frame| frame.bytes);
    }
    (queues, bursts)
}
