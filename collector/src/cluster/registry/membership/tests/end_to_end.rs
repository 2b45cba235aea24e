//! End-to-end tests in virtual time, with reports over streams and the database on disk.

use expect_test::expect;
use proto::token::JoinToken;
use proto::v1;
use tokio::sync::mpsc;
use v1::agent_message::Message as FromAgent;

use super::*;
use crate::access::identity::ca::ProvenKey;
use crate::access::identity::certificate::IssuedCertificate;
use crate::access::identity::enrolment::{Applicant, NotEnrolled};
use crate::access::identity::node::{EnrolmentState, KnownCluster};
use crate::cluster::keeper::decoder::StreamDecoder;
use crate::cluster::keeper::handle::{Keeper, ToAgent, agent_channel};
use crate::cluster::keeper::hello;
use crate::cluster::keeper::mailbox::MailboxSender;
use crate::cluster::registry::roster::Roster;
use crate::store::ledger::testing::Memory;

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const BOOT: &str = "11111111-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const FIVE: [&str; 5] = ["pve-01", "pve-02", "pve-03", "pve-04", "pve-05"];
const FOUR: [&str; 4] = ["pve-01", "pve-02", "pve-03", "pve-04"];

fn cluster() -> ClusterId {
    ClusterId::new(CLUSTER).unwrap()
}

/// Enrols nodes with an operator's token, dated an hour ago.
fn enrol(identities: &Identities, names: &[&str]) {
    let then = Timestamp::now() - Duration::from_secs(3_600);
    let lifetime = Duration::from_secs(7_200);
    let token = identities
        .make_token(Some(&cluster()), 9, lifetime, then)
        .unwrap();
    for node in names {
        ask_to_enrol(identities, &token.token, node, then).unwrap();
    }
}

fn ask_to_enrol(
    identities: &Identities,
    token: &JoinToken,
    node: &str,
    now: Timestamp,
) -> Result<IssuedCertificate, NotEnrolled> {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default()
        .serialize_request(&key)
        .unwrap();
    let applicant = Applicant {
        token: token.clone(),
        cluster: KnownCluster {
            id: cluster(),
            name: "pve".to_owned(),
        },
        node: name(node),
        nodelist: set(&FIVE),
        key: ProvenKey::of_request(request.der()).unwrap(),
        authority: None,
    };
    identities.enrol(&applicant, ([192, 0, 2, 1], 4711).into(), now)
}

struct Agent {
    decoder: StreamDecoder,
    letters: MailboxSender,
    received: mpsc::Receiver<ToAgent>,
    boottime_ms: u64,
}

impl Agent {
    async fn connect(keeper: &Keeper, node: &str) -> Self {
        let hello = v1::Hello {
            cluster: Some(v1::Cluster {
                id: CLUSTER.to_owned(),
                name: "pve".to_owned(),
            }),
            node: node.to_owned(),
            agent: Some(v1::Software {
                version: "0.1.0".to_owned(),
            }),
            boot_id: BOOT.to_owned(),
            spool_id: vec![9; 16],
            spool_first: 1,
            spool_next: 1,
            authority: None,
            instance: vec![1],
        };
        let boottime_ms = 1_000;
        let message = v1::AgentMessage {
            boottime_ms,
            message: Some(FromAgent::Hello(hello)),
        };
        let greeting = hello::check(message, &cluster(), &name(node)).unwrap();
        let decoder = StreamDecoder::new(greeting.version.clone(), greeting.spool);
        let (to_agent, received) = agent_channel();
        Self {
            decoder,
            letters: keeper.open(greeting, to_agent).await.unwrap(),
            received,
            boottime_ms,
        }
    }

    async fn report(&mut self, reported: &NodeReport, keeper: &Keeper) {
        let node = node(reported);
        let facts = node.facts.values().map(|aged| {
            let read = proto::fact::ReadFact {
                fact: Arc::clone(&aged.fact),
                read_at_boottime_ms: self.boottime_ms,
            };
            read.to_wire().unwrap()
        });
        let report = v1::Report {
            facts: facts.collect(),
        };
        let message = v1::AgentMessage {
            boottime_ms: self.boottime_ms,
            message: Some(FromAgent::Report(report)),
        };
        let arrived = self.decoder.take(message, keeper.now()).unwrap();
        self.letters.send(arrived, 1).await;
        // Drain the collector's messages, so that the channel does not fill up.
        while self.received.try_recv().is_ok() {}
    }
}

/// Lets time pass while all agents keep reporting.
async fn pass(seconds: u64, keeper: &Keeper, agents: &mut [(Agent, NodeReport)]) {
    const EVERY_S: u64 = 5;
    for _ in 0..seconds / EVERY_S {
        for (agent, reported) in agents.iter_mut() {
            agent.report(reported, keeper).await;
            agent.boottime_ms += EVERY_S * 1_000;
        }
        tokio::time::sleep(Duration::from_secs(EVERY_S)).await;
    }
}

/// A test collector that tracks cluster membership and has no network listeners.
struct Counting {
    _dir: tempfile::TempDir,
    identities: Arc<Identities>,
    roster: Roster,
    keeper: Keeper,
    looking: tokio::task::JoinHandle<()>,
}

impl Drop for Counting {
    fn drop(&mut self) {
        self.looking.abort();
    }
}

impl Counting {
    /// Starts a collector with these nodes enrolled.
    async fn begin(names: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let identities = Identities::init(dir.path(), &[], Timestamp::now()).unwrap();
        enrol(&identities, names);
        let identities = Arc::new(identities);
        let own = CollectorRole {
            collector: BOOT.to_owned(),
            epoch: 1,
            member_epoch: None,
        };
        let keepers = Keepers::new(Arc::new(Memory::new()), "0.1.0", 7, own);
        let keepers = Arc::new(keepers);
        let mut roster = Roster::new(Arc::clone(&identities), Arc::clone(&keepers));
        roster.update_keepers().await.unwrap();
        let keeper = keepers.keeper(&cluster()).await.unwrap();
        let departures = MembershipTracker::new(Arc::clone(&identities), Arc::clone(&keepers));
        Self {
            _dir: dir,
            identities,
            roster,
            keeper,
            looking: tokio::spawn(departures.run()),
        }
    }

    async fn agents(&self, reported: &[(&str, &NodeReport)]) -> Vec<(Agent, NodeReport)> {
        let mut agents = Vec::new();
        for (node, reported) in reported {
            let agent = Agent::connect(&self.keeper, node).await;
            agents.push((agent, (*reported).clone()));
        }
        agents
    }

    fn standings(&self) -> Vec<(String, EnrolmentState)> {
        let nodes = self.identities.nodes().unwrap();
        let standings = nodes.into_iter();
        standings
            .map(|node| (node.name.to_string(), node.standing))
            .collect()
    }
}

#[tokio::test(start_paused = true)]
async fn removed_node_is_revoked_even_if_one_node_lies() {
    let mut fixture = Counting::begin(&FIVE).await;
    // The name comes from enrolment: no agent has connected yet.
    let mut views = fixture.keeper.views();
    views.wait_for(|view| view.name == "pve").await.unwrap();

    // pve-01 lies, or has an outdated configuration.
    let liar = node_report(99, &["pve-01", "pve-02"]);
    let honest = node_report(3, &FIVE);
    let mut agents = fixture.agents(&FIVE.map(|node| (node, &honest))).await;
    agents[0].1 = liar;
    pass(180, &fixture.keeper, &mut agents).await;
    let all = FIVE.map(|node| (node.to_owned(), EnrolmentState::Enrolled));
    assert_eq!(fixture.standings(), all);

    for (_, reported) in &mut agents[1..4] {
        *reported = node_report(4, &FOUR);
    }
    // The new nodelist is less than a minute old, so it has no effect yet.
    pass(45, &fixture.keeper, &mut agents).await;
    assert_eq!(fixture.standings(), all);
    pass(60, &fixture.keeper, &mut agents).await;
    let mut expect = all.clone();
    expect[4].1 = EnrolmentState::Left;
    assert_eq!(fixture.standings(), expect);

    fixture.roster.update_keepers().await.unwrap();
    let (mut gone, _) = agents.pop().unwrap();
    let why = loop {
        match gone.received.recv().await.unwrap() {
            Ok(_) => {}
            Err(why) => break why,
        }
    };
    expect!["most nodes of the cluster no longer have pve-05 in their nodelist: if this is a mistake, put it back into /etc/pve/corosync.conf"].assert_eq(why.message());
    pass(10, &fixture.keeper, &mut agents).await;
    assert_eq!(fixture.keeper.view().nodes.len(), 4);
    assert!(fixture.keeper.view().seen.monitoring.departed.is_empty());

    // The removal was a mistake and is undone.
    for (_, reported) in &mut agents[1..4] {
        *reported = node_report(5, &FIVE);
    }
    pass(20, &fixture.keeper, &mut agents).await;
    assert_eq!(fixture.standings(), all);

    for (_, reported) in &mut agents[1..4] {
        *reported = node_report(6, &FOUR);
    }
    pass(80, &fixture.keeper, &mut agents).await;
    let in_hours = |hours: u64| Timestamp::now() + Duration::from_secs(hours * 3_600);
    assert_eq!(fixture.identities.revoke_left(in_hours(23)).unwrap(), []);
    fixture.identities.revoke_left(in_hours(25)).unwrap();
    expect[4].1 = EnrolmentState::Removed;
    assert_eq!(fixture.standings(), expect);
}

/// An attacker with the key of pve-01 and a token invents nodes to outvote the others.
#[tokio::test(start_paused = true)]
async fn invented_nodes_have_no_vote() {
    const INVENTED: [&str; 6] = ["pve-01", "pve-81", "pve-82", "pve-83", "pve-84", "pve-85"];
    let fixture = Counting::begin(&FIVE).await;
    enrol(&fixture.identities, &INVENTED[1..]);
    let (lie, honest) = (node_report(99, &INVENTED), node_report(3, &FIVE));
    let mut reported: Vec<(&str, &NodeReport)> =
        INVENTED.iter().map(|node| (*node, &lie)).collect();
    reported.extend(["pve-03", "pve-04", "pve-05"].map(|node| (node, &honest)));
    let mut agents = fixture.agents(&reported).await;
    pass(180, &fixture.keeper, &mut agents).await;
    let mut expect = FIVE
        .map(|node| (node.to_owned(), EnrolmentState::Enrolled))
        .to_vec();
    expect.extend(
        INVENTED[1..]
            .iter()
            .map(|node| ((*node).to_owned(), EnrolmentState::Left)),
    );
    assert_eq!(fixture.standings(), expect);
}
