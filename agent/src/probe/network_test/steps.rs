//! The steps of frame tests, each with the checks that make it safe.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use facts::name::{IfaceName, NodeName};
use facts::network::PortId;
use facts::network::active_tests::{Arrival, Delivery, Flow, Stop};
use facts::proof::endpoints::MAX_ENDPOINTS;
use facts::text::error_chain;

use super::frames::{self, BURSTS, Frame, FrameMaker, SMALL_BYTES};
use super::profile::{self, FrameProfile};
use super::session::{Session, carrier_changes, has_carrier};
use super::{Cluster, TestError, TestedPort, Tester};
use crate::host::state_file::StateFile as _;

/// How often each frame is sent, and the pause before it is sent again.
const REPEATS: usize = 4;
const REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// How long a port keeps its turn after its last frame, so that a switch can react. Port security
/// reacts to a new address.
const AFTER_ANNOUNCEMENT: Duration = Duration::from_secs(5);
const AFTER_FLOWS: Duration = Duration::from_secs(1);
/// How long after the start of its turn a port's lost link is still blamed on the test.
const SLOW_SWITCH: Duration = Duration::from_secs(20);

/// A port that has sent frames lately.
#[derive(Debug)]
pub(super) struct Turn {
    port: IfaceName,
    began: Instant,
    carrier_changes: Option<String>,
}

impl Tester {
    /// Reads all profiles again, and fails unless every node allows frames now.
    fn prepare(&mut self) -> Result<(Cluster, FrameProfile), TestError> {
        self.review_turns();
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
            self.stop_all_tests(stop.clone());
        }
        Err(error)
    }

    fn stop_all_tests(&mut self, stop: Stop) {
        tracing::warn!("frame tests have stopped, because {stop}");
        if let Err(error) = self.set_stop(Some(stop)) {
            tracing::warn!("cannot record the stop: {}", error_chain(&error));
        }
    }

    /// Notices a port that has lost its link in its turn or soon after. Forgets it once it has a link,
    /// so that no later loss is blamed on the test.
    pub(super) fn review_turns(&mut self) {
        for turn in std::mem::take(&mut self.turns) {
            if carrier_changes(&turn.port) != turn.carrier_changes {
                self.record.shut_port = Some(turn.port.clone());
                self.stop_all_tests(Stop::Carrier(turn.port));
            } else if turn.began.elapsed() < SLOW_SWITCH {
                self.turns.push(turn);
            }
        }

        let repaired = self.record.shut_port.take_if(|port| has_carrier(port));
        if repaired.is_some()
            && let Err(error) = self.record.save(&self.host(), &self.options.state_dir)
        {
            tracing::warn!("cannot record the repair: {}", error_chain(&error));
        }
    }

    /// Calls `send` while no other port in the cluster can send. All frames are sent this way.
    ///
    /// The node blocks the others in `/etc/pve` before it looks whether one of them blocks it. So two
    /// turns never overlap, whatever the collector asks, and a crash leaves all tests stopped.
    fn take_turn(
        &mut self,
        port: &IfaceName,
        send: impl FnOnce(&mut Session) -> Result<(), TestError>,
    ) -> Result<(), TestError> {
        let unfinished = Some(Stop::Unfinished(port.clone()));
        let sent = self.set_stop(unfinished.clone()).and_then(|()| {
            let cluster = self.refresh_profiles(true)?;
            self.ensure_no_peer_blocks(&cluster.own)?;

            self.turns.push(Turn {
                port: port.clone(),
                began: Instant::now(),
                carrier_changes: carrier_changes(port),
            });
            self.in_session(send)
        });

        if self.record.stopped == unfinished {
            self.set_stop(None)?;
        }
        sent
    }

    /// Shows the switch one port's test address in each VLAN, and waits for port security to act.
    /// The switches also learn the address, so they need not flood the frames to it.
    pub(super) fn announce(&mut self, port: &IfaceName) -> Result<(), TestError> {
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

        let senders = BTreeSet::from([port.clone()]);
        let facts = &self.options.latest_facts;
        self.session = Some(Session::open(0, senders, &own.endpoints, facts)?);
        let sent = self.take_turn(port, |session| {
            for _ in 0..REPEATS {
                session.send(port, &queue)?;
            }
            session.wait(AFTER_ANNOUNCEMENT)
        });
        self.session = None;

        sent?;
        self.announced.insert(port.clone());
        Ok(())
    }

    /// Begins a run on those of `ports` that were announced, and returns them.
    pub(super) fn listen(
        &mut self,
        run: u64,
        mut ports: BTreeSet<IfaceName>,
    ) -> Result<BTreeSet<IfaceName>, TestError> {
        self.session = None;
        let (_, own) = self.prepare()?;

        ports.retain(|port| self.announced.contains(port));
        ports.retain(|port| own.endpoints.iter().any(|endpoint| endpoint.port == *port));

        let facts = &self.options.latest_facts;
        self.session = Some(Session::open(run, ports.clone(), &own.endpoints, facts)?);
        Ok(ports)
    }

    /// Keeps a run open for the next port's turn.
    pub(super) fn continue_run(&mut self, run: u64) -> Result<(), TestError> {
        self.senders(run)?;

        // A run can take minutes. No frame is under way now, so none is missed meanwhile.
        if self.time_until_round().is_zero() {
            self.run_echoes();
        }
        self.in_session(Session::extend)
    }

    /// Returns the ports that send in this run.
    fn senders(&self, run: u64) -> Result<BTreeSet<IfaceName>, TestError> {
        let session = self.session.as_ref().filter(|session| session.run == run);
        Ok(session.ok_or(TestError::NoRun)?.senders.clone())
    }

    /// Sends the test frames of one port to the `listening` ports of other nodes, and returns the
    /// flows that were sent.
    pub(super) fn send(
        &mut self,
        run: u64,
        port: &IfaceName,
        listening: &BTreeSet<PortId>,
    ) -> Result<Vec<Flow>, TestError> {
        if !self.senders(run)?.contains(port) || !self.announced.remove(port) {
            return Err(TestError::NotInUse(port.clone()));
        }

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
                .filter(|endpoint| endpoint.port == *port),
        );
        let flows = frames::flows(&cluster.own, &ours, &theirs, listening);
        let (queue, bursts) = frames_of_flows(&cluster, run, &peers, &flows);

        self.take_turn(port, |session| {
            session.listening.clone_from(listening);
            for _ in 0..REPEATS {
                session.send(port, &queue)?;
                session.wait(REPEAT_PAUSE)?;
            }
            for burst in &bursts {
                session.send(port, burst)?;
                session.wait(REPEAT_PAUSE)?;
            }
            session.wait(AFTER_FLOWS)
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

/// Returns a small and a full-size frame for each VLAN of `flows`, and the frames of each burst.
fn frames_of_flows(
    cluster: &Cluster,
    run: u64,
    peers: &[(&NodeName, &FrameProfile)],
    flows: &[Flow],
) -> (Vec<Frame>, Vec<Vec<Frame>>) {
    let mut queue = Vec::new();
    let mut bursts = vec![Vec::new(); BURSTS];
    for &(name, peer) in peers {
        let maker = FrameMaker::new(&cluster.name, &peer.key, run);
        for flow in flows.iter().filter(|flow| flow.to.0 == *name) {
            for vlan in &flow.vlans {
                queue.extend(maker.small_and_full_frames(flow, *vlan));
            }
            for (number, burst) in bursts.iter_mut().enumerate() {
                burst.extend(maker.burst(flow, number));
            }
        }
    }
    (queue, bursts)
}
