//! Active network tests. docs/reference/network-tests.md describes them and their limits.
//!
//! One thread owns all state. It runs the echo tests by itself, and the steps of frame tests when the
//! collector asks. Ports, VLANs and destinations come from the node's own facts and from the profiles
//! that the agents share in `/etc/pve`.

mod echo;
mod frames;
mod guest_bridge;
mod profile;
mod returned;
mod session;
pub(crate) mod setting;
pub(crate) mod socket;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};
use std::{io, thread};

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::PortId;
use facts::network::active_tests::{
    Arrival, Echo, FrameTests, NetworkTests, Step, StepAnswer, Stop, TestPort,
};
use facts::proof::endpoints::{self, Endpoint, LinkLocal, Server};
use facts::report::{Fact, Facts, Family};
use facts::text::error_chain;
use ipnet::IpNet;
use proto::fact::ReadFact;
use tokio::sync::oneshot;

use crate::host::state_file::StateFile as _;
use crate::host::{Host, HostError, Timeouts};
use crate::source::SOURCES;
use crate::source::known_now;
use crate::source::latest_facts::LatestFacts;
use crate::source::network::routes;
use echo::{Echoes, Own, Plan};
use profile::{FrameProfile, Profile, Profiles};
use session::Session;
use setting::{Record, Setting};

/// The interval of echo tests. A firewall forgets an idle connection after 30 s. Neither interval
/// divides a minute, or the tests could keep missing a fault that returns every minute (trial
/// `repair-storage-stalls`).
const INTERVAL: Duration = Duration::from_secs(22);
/// The interval during and after a failure, and while the agents of a new cluster may still be finding
/// each other.
const SHORT_INTERVAL: Duration = Duration::from_secs(9);
const START_UP: Duration = Duration::from_secs(60);
/// The time in which the other sources deliver their first readings.
const FIRST_ROUND: Duration = Duration::from_secs(2);
/// The minimum time between two rounds, however often the collector asks. Rounds follow each other
/// this closely until their result is certain.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before a round that confirms a failure for the collector.
const SECOND_ROUND: Duration = Duration::from_millis(1_200);
/// The age at which the other nodes' profiles are read again for echo tests.
const MAX_PROFILE_AGE: Duration = Duration::from_secs(300);
const MAX_WAITING: usize = 8;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TestError {
    #[error("this agent runs no network tests, or is busy with one")]
    Unavailable,
    #[error("frame tests are off")]
    Off,
    #[error("frame tests have stopped, because {0}")]
    Stopped(Stop),
    #[error("{0} has stopped all frame tests, or is testing a port")]
    Blocked(NodeName),
    #[error("{0} is not known")]
    Unknown(&'static str),
    #[error("{0} is not in use, or has no link")]
    NotInUse(IfaceName),
    #[error("this run has ended")]
    NoRun,
    #[error("more frames arrived than the agent could read")]
    Overrun,
    #[error("the agent cannot open packet sockets; run `quorate-agent frame-tests enable` again")]
    NotPermitted(#[source] io::Error),
    #[error("cannot send or receive test frames")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Host(#[from] HostError),
}

impl TestError {
    fn from_open_error(error: io::Error) -> Self {
        // systemd answers a forbidden address family with EAFNOSUPPORT.
        match error.raw_os_error() {
            Some(nix::libc::EPERM | nix::libc::EAFNOSUPPORT) => Self::NotPermitted(error),
            _ => Self::Socket(error),
        }
    }
}

type Request = (Step, oneshot::Sender<Result<StepAnswer, TestError>>);

/// Passes the collector's requests to the tester. The default has no tester.
#[derive(Debug, Clone, Default)]
pub(crate) struct TesterHandle(Option<SyncSender<Request>>);

impl TesterHandle {
    pub(crate) async fn ask(&self, step: Step) -> Result<StepAnswer, TestError> {
        let (answer, answered) = oneshot::channel();
        let requests = self.0.as_ref().ok_or(TestError::Unavailable)?;
        let sent = requests.try_send((step, answer));
        sent.map_err(|_| TestError::Unavailable)?;
        answered.await.map_err(|_| TestError::Unavailable)?
    }
}

#[derive(Debug)]
pub(crate) struct TesterOptions {
    pub(crate) state_dir: PathBuf,
    pub(crate) timeouts: Timeouts,
    pub(crate) latest_facts: LatestFacts,
    pub(crate) has_echo_tests: bool,
}

/// The newest facts of some families.
pub(crate) struct Snapshot(Vec<Arc<ReadFact>>);

impl Snapshot {
    pub(crate) fn of(latest_facts: &LatestFacts, families: &[Family]) -> Self {
        let newest = families
            .iter()
            .filter_map(|family| latest_facts.newest(*family));
        Self(newest.collect())
    }
}

impl Facts for Snapshot {
    fn fact(&self, family: Family) -> Option<&Fact> {
        let mut facts = self.0.iter().map(|read| &*read.fact);
        facts.find(|fact| fact.family() == family)
    }
}

/// The cluster as pmxcfs lists it.
#[derive(Debug, Clone)]
struct Cluster {
    name: String,
    own: NodeName,
    /// All nodes, and whether each is online.
    members: BTreeMap<NodeName, bool>,
}

impl Cluster {
    fn of(facts: &Snapshot) -> Option<Self> {
        let members = facts.members()?;
        Some(Self {
            name: members.cluster.as_ref()?.name.clone()?,
            own: members.node_name.clone()?,
            members: members
                .nodes
                .iter()
                .map(|node| (node.name.clone(), node.online == Some(true)))
                .collect(),
        })
    }
}

/// A port that received frames in the latest run.
#[derive(Debug)]
struct TestedPort {
    at: Instant,
    carrier_changes: Option<String>,
    senders: BTreeSet<PortId>,
}

impl TestedPort {
    /// Returns whether the port's test still counts. A pass ends with the link: the switch may have
    /// restarted, or the cable may have moved.
    fn is_recent(&self, carrier_changes: Option<&str>) -> bool {
        self.at.elapsed().as_secs() < Arrival::RECENT_S
            && self.carrier_changes.as_deref() == carrier_changes
    }
}

#[derive(Debug)]
pub(crate) struct Tester {
    options: TesterOptions,
    requests: Receiver<Request>,
    /// The last known state. Tests matter most when `/etc/pve` does not answer.
    cluster: Option<Cluster>,
    profiles: Profiles,
    profiles_read: Option<Instant>,
    echoes: Echoes,
    returned_guests: Vec<(u32, IfaceName)>,
    /// The last known storage servers and gateways.
    servers: Vec<Server>,
    started: Instant,
    last_round: Option<Instant>,
    traffic_read: Option<Instant>,
    setting: Option<Setting>,
    record: Record,
    endpoints: Vec<Endpoint>,
    /// The ports that have kept their link after an announcement. Each may send once.
    announced: BTreeSet<IfaceName>,
    turns: Vec<steps::Turn>,
    tested: BTreeMap<IfaceName, TestedPort>,
    session: Option<Session>,
}

impl Tester {
    pub(crate) fn new(options: TesterOptions) -> (Self, TesterHandle) {
        let (sender, requests) = mpsc::sync_channel(MAX_WAITING);
        let record = Record::load(&Host::live(&options.timeouts), &options.state_dir);
        let tester = Self {
            options,
            requests,
            cluster: None,
            profiles: Profiles::new(),
            profiles_read: None,
            echoes: Echoes::default(),
            returned_guests: Vec::new(),
            servers: Vec::new(),
            started: Instant::now(),
            last_round: None,
            traffic_read: None,
            setting: None,
            record: record.unwrap_or_default(),
            endpoints: Vec::new(),
            announced: BTreeSet::new(),
            turns: Vec::new(),
            tested: BTreeMap::new(),
            session: None,
        };
        (tester, TesterHandle(Some(sender)))
    }

    /// Starts the thread. It passes the results to `publish` after each round and each request.
    pub(crate) fn start(self, publish: impl Fn(Fact) + Send + 'static) -> io::Result<()> {
        let thread = thread::Builder::new().name("network-tests".to_owned());
        thread.spawn(move || self.run(publish)).map(drop)
    }

    /// The thread's main loop: runs the echo tests that are due, and the steps that the collector
    /// requests.
    fn run(mut self, publish: impl Fn(Fact)) {
        self.load_setting();
        publish(self.fact());

        loop {
            let wait = match self.session {
                Some(_) => session::PACE,
                None => self.time_until_round(),
            };

            match self.requests.recv_timeout(wait) {
                Ok((step, answer)) => {
                    if step == Step::Echo {
                        self.reread_learnt_addresses(&publish);
                    }
                    let result = self.run_step(step);
                    publish(self.fact());
                    // The stream that asked may have ended.
                    let _ = answer.send(result);
                }
                Err(RecvTimeoutError::Timeout) if self.session.is_some() => {
                    if self.in_session(Session::poll).is_err() {
                        publish(self.fact());
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    self.run_echoes();
                    // The ports' counters show whether a flood is the reason.
                    if self.sees_trouble() {
                        self.reread_sources(&[Family::Host], &publish);
                    }
                    publish(self.fact());
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn sees_trouble(&self) -> bool {
        self.echoes.is_undecided() || self.echoes.has_failure() || !self.returned_guests.is_empty()
    }

    fn time_until_round(&self) -> Duration {
        let due = match self.last_round {
            Some(at) => at + self.round_interval(),
            None => self.started + FIRST_ROUND,
        };
        due.saturating_duration_since(Instant::now())
    }

    fn round_interval(&self) -> Duration {
        if self.echoes.is_undecided() {
            MIN_INTERVAL
        } else if self.echoes.has_failure()
            || self.echoes.had_outage()
            || self.started.elapsed() < START_UP
        {
            SHORT_INTERVAL
        } else {
            INTERVAL
        }
    }

    /// Reads the learnt addresses again. A verdict compares what the nodes hear, so they must all look
    /// at the same moment.
    fn reread_learnt_addresses(&mut self, publish: &impl Fn(Fact)) {
        if self
            .traffic_read
            .is_some_and(|at| at.elapsed() < MIN_INTERVAL)
        {
            return;
        }
        self.traffic_read = Some(Instant::now());
        self.reread_sources(&[Family::Bridges, Family::Ovs], publish);
    }

    /// Reads the sources of these families now, and publishes their facts. A source that is
    /// disabled, absent or failing is left to its own schedule.
    fn reread_sources(&self, families: &[Family], publish: &impl Fn(Fact)) {
        for source in SOURCES {
            let newest = self.options.latest_facts.newest(source.family);
            if families.contains(&source.family)
                && newest.is_some_and(|read| read.fact.read_state().known)
            {
                publish(source.read(&self.host()));
            }
        }
    }

    fn run_step(&mut self, step: Step) -> Result<StepAnswer, TestError> {
        let mut answer = StepAnswer::default();
        match step {
            Step::Echo => self.run_requested_echoes(),
            Step::Announce { port } => self.announce(&port)?,
            Step::Listen { run, ports } => answer.listening = self.listen(run, ports)?,
            Step::Continue { run } => self.continue_run(run)?,
            Step::Send {
                run,
                port,
                listening,
            } => answer.flows = self.send(run, &port, &listening)?,
            Step::Finish {
                run,
                senders,
                flows,
            } => self.finish(run, &senders, &flows)?,
        }
        Ok(answer)
    }

    /// Runs the echo tests for the collector, unless they have just run or a frame test is running.
    fn run_requested_echoes(&mut self) {
        let has_just_run = self
            .last_round
            .is_some_and(|at| at.elapsed() < MIN_INTERVAL);
        if has_just_run || self.session.is_some() {
            return;
        }

        self.run_echoes();
        // A verdict must not rest on an older pass, if this round has failed.
        if self.echoes.is_undecided() {
            thread::sleep(SECOND_ROUND);
            self.run_echoes();
        }
    }

    fn host(&self) -> Host {
        Host::live(&self.options.timeouts)
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(&self.options.latest_facts, Family::ALL)
    }

    /// Rereads root's setting for frame tests. Enabling the tests again ends a stop.
    fn load_setting(&mut self) {
        self.setting = Setting::load(&self.host(), &self.options.state_dir);
        if let Some(setting) = &self.setting
            && setting.key != self.record.key
        {
            self.record.key = setting.key;
            self.record.stopped = None;
        }
    }

    /// Brings the node's own profile up to date. Reads those of the others if `is_urgent`, if they are
    /// old, or if one is missing.
    fn refresh_profiles(&mut self, is_urgent: bool) -> Result<Cluster, TestError> {
        let (host, facts) = (self.host(), self.snapshot());
        self.load_setting();
        self.cluster = Cluster::of(&facts).or(self.cluster.take());
        let cluster = self.cluster.clone();
        let cluster = cluster.ok_or(TestError::Unknown("the list of nodes in /etc/pve"))?;

        if is_urgent || self.needs_profiles(&cluster) {
            self.profiles = profile::read(&host, cluster.members.keys())?;
            self.profiles_read = Some(Instant::now());
        }

        let own = self.own_profile(&cluster.own, &facts)?;
        if own != self.profiles.get(&cluster.own).cloned().unwrap_or_default() {
            profile::write(&host, &cluster.own, &own)?;
            self.profiles.insert(cluster.own.clone(), own);
        }
        Ok(cluster)
    }

    /// Returns whether the profiles are old, or that of an online node is missing.
    fn needs_profiles(&self, cluster: &Cluster) -> bool {
        if self
            .profiles_read
            .is_none_or(|at| at.elapsed() > MAX_PROFILE_AGE)
        {
            return true;
        }

        let has_tests = self.options.has_echo_tests || self.setting.is_some();
        has_tests
            && cluster
                .members
                .iter()
                .any(|(name, is_online)| *is_online && !self.profiles.contains_key(name))
    }

    /// Builds the profile that this node shares with the others, and updates its endpoints.
    fn own_profile(&mut self, own: &NodeName, facts: &Snapshot) -> Result<Profile, TestError> {
        let addresses = endpoints::addresses(facts).ok_or(TestError::Unknown("the network"))?;
        let mut profile = Profile::default();
        if self.options.has_echo_tests {
            profile.addresses = addresses.iter().map(IpNet::addr).collect();
            for overlay in endpoints::overlays(facts) {
                profile.bridges.insert(overlay.bridge, overlay.address);
            }

            let echoes = self.echo_results();
            if let Some(last) = self.profiles.get(own) {
                profile.reached.clone_from(&last.reached);
            }
            if let Some(links) = facts.links() {
                profile.learn_reached(&echoes, links);
            }
            guest_bridge::add_to(&mut profile, facts, own, &self.profiles, &echoes);
        }

        let Some(setting) = &self.setting else {
            return Ok(profile);
        };
        let guest_networks = endpoints::guest_networks(facts);
        let in_use = profile::peers(&self.profiles, own)
            .into_iter()
            .filter_map(|(_, peer)| peer.frames.as_ref())
            .flat_map(|frames| &frames.guest_networks)
            .chain(&guest_networks);
        self.endpoints = endpoints::endpoints(facts, &in_use.cloned().collect());

        let frames = Some(FrameProfile {
            key: setting.key,
            is_blocking: self.record.stopped.is_some(),
            guest_networks,
            endpoints: self.endpoints.clone(),
        });
        Ok(Profile { frames, ..profile })
    }

    fn run_echoes(&mut self) {
        self.last_round = Some(Instant::now());
        // A node that has stopped answering may have another address.
        let is_urgent = self.echoes.has_new_silence() || self.started.elapsed() < START_UP;
        if let Err(error) = self.refresh_profiles(is_urgent) {
            tracing::debug!("network tests: {}", error_chain(&error));
        }

        let plan = self.plan().unwrap_or_default();
        self.echoes.run(plan);

        self.returned_guests.clear();
        match returned::returned_guests(&self.snapshot()) {
            Ok(guests) => self.returned_guests = guests,
            Err(error) => tracing::debug!("cannot look up the guests' addresses: {error}"),
        }
    }

    /// Chooses the targets of the next round of echo tests. Returns `None` if echo tests are off,
    /// or if the cluster or the node's network is unknown.
    fn plan(&mut self) -> Option<Plan> {
        if !self.options.has_echo_tests {
            return None;
        }

        let facts = self.snapshot();
        let cluster = self.cluster.as_ref()?;
        if let Some(servers) = endpoints::servers(&facts, &cluster.own) {
            self.servers = servers;
        }

        let mut own = Own {
            addresses: endpoints::addresses(&facts)?,
            routed: BTreeSet::new(),
            bridges: Vec::new(),
            servers: self.servers.clone(),
        };
        if let Some(profile) = self.profiles.get(&cluster.own) {
            for link in facts.links()? {
                if profile.bridges.contains_key(&link.name) {
                    own.bridges.extend(LinkLocal::of(link));
                }
            }
        }
        if let Some(routes) = facts.routes() {
            for lookup in &routes.lookups {
                own.routed.extend(&lookup.destinations);
            }
        }

        let all = profile::peers(&self.profiles, &cluster.own);
        routes::note_peers(own.neighbours_among(&all));

        let mut online = all.clone();
        online.retain(|(name, _)| cluster.members.get(*name) == Some(&true));

        let mut plan = Plan::new(&own, &online);
        if online.len() < all.len() {
            plan.keep_while_answered(Plan::new(&own, &all));
        }
        Some(plan)
    }

    /// Returns the results of the echo tests, judged with what the node's profile remembers.
    fn echo_results(&self) -> Vec<Echo> {
        let mut echoes = self.echoes.results();
        if let Some(cluster) = &self.cluster
            && let Some(profile) = self.profiles.get(&cluster.own)
        {
            for echo in &mut echoes {
                profile.mark_if_lost(echo);
            }
        }
        echoes
    }

    fn test_ports(&self, setting: &Setting) -> Vec<TestPort> {
        let Some(cluster) = &self.cluster else {
            return Vec::new();
        };
        let mut aggregates = BTreeMap::new();
        for endpoint in &self.endpoints {
            aggregates.insert(&endpoint.port, &endpoint.aggregate);
        }

        let mut ports = Vec::new();
        for (name, aggregate) in aggregates {
            let mac = frames::test_mac(&cluster.name, &cluster.own, name.as_str());
            let Some(mac) = HardwareAddress::from_bytes(&mac) else {
                continue;
            };
            ports.push(TestPort {
                name: name.clone(),
                mac,
                aggregate: aggregate.clone(),
                is_named: setting.named_ports.contains(name),
                has_received: self.record.received.contains(name),
            });
        }
        ports
    }

    /// Returns the recorded arrivals, each marked with whether it is still recent.
    fn arrivals(&self) -> Vec<Arrival> {
        let mut recent = BTreeMap::from_iter(&self.tested);
        recent.retain(|port, tested| tested.is_recent(session::carrier_changes(port).as_deref()));

        let mut arrivals = self.record.arrivals.clone();
        for arrival in &mut arrivals {
            let tested = recent.get(&arrival.flow.to.1);
            arrival.is_recent =
                tested.is_some_and(|tested| tested.senders.contains(&arrival.flow.from));
        }
        arrivals
    }

    /// Returns the current results of the echo tests and the frame tests.
    fn fact(&mut self) -> Fact {
        self.review_turns();

        let frames = self.setting.as_ref().map(|setting| FrameTests {
            ports: self.test_ports(setting),
            stopped: self.record.stopped.clone(),
            shut_port: self.record.shut_port.clone(),
            arrivals: self.arrivals(),
        });
        Fact::Tests(known_now(NetworkTests {
            echoes: self.echo_results(),
            frames,
            returned_guests: self.returned_guests.clone(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pass_ends_when_the_link_has_been_down() {
        let tested = TestedPort {
            at: Instant::now(),
            carrier_changes: Some("2".to_owned()),
            senders: BTreeSet::new(),
        };
        assert!(tested.is_recent(Some("2")));
        assert!(!tested.is_recent(Some("4")) && !tested.is_recent(None));
    }
}
