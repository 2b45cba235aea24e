use std::net::{IpAddr, TcpListener};

use facts::name::NodeName;
use facts::proof::endpoints::Server;
use fastrand::Rng;
use ipnet::IpNet;

use super::history::{History, Packet};
use super::target::{Pair, Target};
use super::*;
use crate::probe::network_test::profile::Profile;
use crate::probe::network_test::socket::TcpAttempt;

const FULL: u32 = 9_000;

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Plays rounds on a simulated network.
struct Wire {
    history: History,
    flows: usize,
    sizes: Vec<u32>,
    next_id: u64,
}

impl Wire {
    /// Sends as much as a round that measures loss between nodes.
    fn to_node() -> Self {
        Self {
            history: History::new(false),
            flows: 4,
            sizes: [FULL, 64, 64].repeat(STEPS),
            next_id: 0,
        }
    }

    fn to_server() -> Self {
        Self {
            history: History::new(true),
            flows: 1,
            sizes: vec![FULL, FULL, 64, 64, 64],
            next_id: 0,
        }
    }

    /// `passes` gets the packet's flow and size, and the number of answers in this round so far.
    fn play(&mut self, rounds: usize, mut passes: impl FnMut(usize, u32, u32) -> bool) {
        for _ in 0..rounds {
            self.history.begin_round(FULL);
            let mut packets = Vec::new();
            for bytes in &self.sizes {
                packets.extend((0..self.flows).map(|flow| (flow, *bytes, true)));
            }
            if let Some(narrow) = self.history.mtu_bottleneck() {
                let sizes = narrow.next_sizes().into_iter();
                packets.extend(sizes.map(|bytes| (narrow.flow, bytes, false)));
            }

            let mut answers = 0;
            for (flow, bytes, shows_loss) in packets {
                let id = self.send(flow, bytes, shows_loss);
                if passes(flow, bytes, answers) {
                    answers += 1;
                    self.history.record_answer(id, Instant::now());
                }
            }
            self.history.end_round();
        }
    }

    fn send(&mut self, flow: usize, bytes: u32, shows_loss: bool) -> u64 {
        self.next_id += 1;
        self.history.add(Packet {
            id: self.next_id,
            flow,
            bytes,
            sent_at: Instant::now(),
            round_trip: None,
            shows_loss,
        });
        self.next_id
    }

    fn is_healthy(&self) -> bool {
        !self.history.loss().is_lasting() && self.history.mtu_bottleneck().is_none()
    }
}

#[test]
fn each_round_is_counted_also_without_an_answer() {
    let (mut node, mut server) = (Wire::to_node(), Wire::to_server());
    node.play(1, |flow, _, _| flow > 0);
    server.play(1, |_, _, answers| answers < 3);

    for (mut wire, expected) in [(node, [(96, 96), (96, 24)]), (server, [(5, 5), (2, 0)])] {
        wire.play(1, |_, _, _| false);

        let rounds = wire
            .history
            .counts(Instant::now() + std::time::Duration::from_secs(60));
        assert!(rounds.iter().all(|round| round.age_s >= 60));
        assert_eq!(
            Vec::from_iter(rounds.iter().map(|round| (round.sent, round.lost))),
            expected
        );
    }
}

#[test]
fn lasting_loss_is_measured_and_ends() {
    for (seed, percent) in (0..50).flat_map(|seed| [5, 32].map(|percent| (seed, percent))) {
        let (mut wire, mut random) = (Wire::to_node(), Rng::with_seed(seed));
        wire.play(10, |_, _, _| true);
        wire.play(5, |_, _, _| random.u32(..100) >= percent);

        let loss = wire.history.loss();
        assert!(loss.is_lasting(), "{seed}: {loss:?}");
        assert!(
            loss.permille.unwrap().abs_diff(percent * 10) < 70,
            "{seed}: {loss:?}"
        );
        assert_eq!(wire.history.mtu_bottleneck(), None, "{seed}");

        wire.play(2, |_, _, _| true);
        assert_eq!(wire.history.loss().packets, 0);
    }
}

#[test]
fn outage_is_no_partial_loss() {
    let mut wire = Wire::to_node();
    wire.play(3, |_, _, _| true);
    wire.play(1, |_, _, answers| answers < 40);
    wire.play(3, |_, _, _| false);
    assert_eq!(wire.history.silent_rounds(), 3);

    wire.play(1, |flow, _, _| flow > 1);
    assert_eq!(wire.history.silent_rounds(), 0);
    assert!(wire.is_healthy());
}

#[test]
fn outage_is_remembered_after_its_end() {
    let mut wire = Wire::to_node();
    for (rounds, passes, had_outage) in [
        (2, false, false),
        (2, true, false),
        (1, false, false),
        (10, true, true),
        (20, true, false),
    ] {
        wire.play(rounds, |_, _, _| passes);
        assert_eq!(wire.history.had_outage(), had_outage);
    }
}

#[test]
fn path_that_comes_and_goes_is_lossy() {
    let mut wire = Wire::to_node();
    wire.play(3, |_, _, _| true);
    for _ in 0..2 {
        assert!(wire.is_healthy());
        wire.play(2, |_, _, _| false);
        wire.play(1, |_, _, answers| answers < 30);
    }
    assert!(wire.history.loss().is_lasting());
}

#[test]
fn late_answers_are_no_loss() {
    let mut wire = Wire::to_node();
    for _ in 0..10 {
        for id in 1..=wire.next_id {
            wire.history.record_answer(id, Instant::now());
        }
        wire.play(1, |_, _, answers| answers < 48);
        assert!(wire.is_healthy());
    }
}

#[test]
fn rate_limit_of_a_server_is_no_fault() {
    for limit in 1..=5 {
        let mut wire = Wire::to_server();
        wire.play(30, |_, _, answers| answers < limit);
        assert!(wire.is_healthy(), "{limit}");
        assert_eq!(wire.history.loss().packets, 0);
    }
}

#[test]
fn small_mtu_of_a_server_with_a_rate_limit_is_no_loss() {
    for limit in 1..=3 {
        let mut wire = Wire::to_server();
        for _ in 0..10 {
            wire.play(1, |_, bytes, answers| bytes <= 1_500 && answers < limit);
            assert!(!wire.history.loss().is_lasting(), "{limit}");
        }
    }
}

#[test]
fn few_lost_packets_to_a_server_are_no_fault() {
    let mut wire = Wire::to_server();
    for _ in 0..4 {
        let mut sent = 0;
        wire.play(2, |_, _, _| {
            sent += 1;
            sent != 3
        });
    }
    assert!(wire.is_healthy());
}

#[test]
fn loss_at_a_server_is_found() {
    let (mut wire, mut random) = (Wire::to_server(), Rng::with_seed(1));
    wire.play(12, |_, _, _| random.u32(..100) >= 20);
    assert!(wire.history.loss().is_lasting());
}

#[test]
fn search_finds_the_largest_size_without_calling_it_loss() {
    for limit in [576, 1_500, 1_508, 4_074, 8_996] {
        for (mut wire, burst) in [(Wire::to_node(), u32::MAX), (Wire::to_server(), 6)] {
            wire.play(8, |_, bytes, answers| bytes <= limit && answers < burst);
            assert_eq!(
                wire.history.mtu_bottleneck().unwrap().limit_bytes(),
                Some(limit)
            );
            assert_eq!(wire.history.loss().packets, 0);

            wire.play(1, |_, _, _| true);
            assert!(wire.is_healthy());
        }
    }
}

#[test]
fn one_flow_shows_a_bad_member_of_a_bond() {
    let mut wire = Wire::to_node();
    wire.play(2, |flow, bytes, _| flow != 2 || bytes <= 1_500);
    assert_eq!(wire.history.mtu_bottleneck().unwrap().flow, 2);

    let mut wire = Wire::to_node();
    wire.play(3, |flow, _, _| flow != 2);
    assert_eq!(wire.history.mtu_bottleneck(), None);
    assert_eq!(wire.history.loss().permille, Some(250));
}

#[test]
fn each_target_expects_its_caller() {
    let names = Vec::from_iter((1..=6).map(|node| NodeName::new(format!("pve{node}")).unwrap()));
    // Node 3 is not in the second network, and all nodes have the same bridge for containers.
    let own = |node: usize| {
        let mut addresses = vec![format!("10.0.0.{node}/24"), "172.17.0.1/16".to_owned()];
        addresses.extend((node != 3).then(|| format!("10.40.0.{node}/24")));
        addresses.extend((node == 4).then(|| "10.0.0.200/24".to_owned()));
        Own {
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            ..Own::default()
        }
    };
    let profiles = (1..).zip(&names).map(|(node, name)| {
        let profile = Profile {
            addresses: own(node).addresses.iter().map(IpNet::addr).collect(),
            ..Profile::default()
        };
        (name.clone(), profile)
    });
    let profiles = profiles.collect();

    let (mut calls, mut expected) = (BTreeSet::new(), BTreeSet::new());
    for (node, name) in (1..).zip(&names) {
        let peers = crate::probe::network_test::profile::peers(&profiles, name);
        let plan = Plan::new(&own(node), &peers);
        for target in plan.targets {
            if let Target::Node(pair) = target {
                calls.insert((pair.own, pair.other));
            }
        }
        expected.extend(plan.callers.iter().map(|pair| (pair.other, pair.own)));
    }
    assert_eq!(calls, expected);
    assert_eq!(calls.len(), 2 * (6 + 5));
}

/// Returns two loopback addresses that no other process uses.
fn pair(own: u8, other: u8) -> Pair {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    Pair {
        peer: NodeName::new("b").unwrap(),
        own: IpAddr::from([127, own, high, low]),
        other: IpAddr::from([127, other, high, low]),
        bridge: None,
    }
}

/// Runs rounds until the only path has this result. A busy machine can answer late.
#[track_caller]
fn run_until(echoes: &mut Echoes, target: &Target, delivery: Option<Delivery>) -> Echo {
    for _ in 0..100 {
        echoes.run(Plan {
            targets: [target.clone()].into(),
            ..Plan::default()
        });
        if echoes.results()[0].delivery == delivery {
            return echoes.results().remove(0);
        }
    }
    panic!("{:?}", echoes.results());
}

#[test]
fn agent_answers_and_its_end_is_no_loss() {
    let responder = Responder::start(&[pair(2, 1)].into()).unwrap();

    let (mut echoes, target) = (Echoes::default(), Target::Node(pair(1, 2)));
    run_until(&mut echoes, &target, Some(Delivery::Passed));

    drop(responder);
    run_until(&mut echoes, &target, None);
    assert!(!echoes.has_failure());
}

#[test]
fn node_outside_the_cluster_is_tested_only_while_it_answers() {
    let responder = Responder::start(&[pair(7, 6)].into()).unwrap();
    let (mut echoes, target) = (Echoes::default(), Target::Node(pair(6, 7)));
    run_until(&mut echoes, &target, Some(Delivery::Passed));
    while !echoes.paths[0].is_answered() {
        run_until(&mut echoes, &target, Some(Delivery::Passed));
    }

    let plan = || Plan {
        kept: [target.clone()].into(),
        ..Plan::default()
    };
    echoes.run(plan());
    assert_eq!(echoes.results().len(), 1);

    drop(responder);
    echoes.run(plan());
    echoes.run(plan());
    assert!(echoes.results().is_empty());
}

#[test]
fn responder_ignores_other_senders() {
    let _responder = Responder::start(&[pair(4, 3)].into()).unwrap();

    let mut echoes = Echoes::default();
    for _ in 0..3 {
        run_until(&mut echoes, &Target::Node(pair(5, 4)), None);
    }
    assert!(echoes.paths[0].result().unwrap().latency_us.is_none());
}

#[test]
fn kernel_of_a_server_answers_without_any_capability() {
    let server = Target::Server(Server {
        address: ip("127.0.0.1"),
        port: Some(2_049),
    });
    let echo = run_until(&mut Echoes::default(), &server, Some(Delivery::Passed));
    assert_eq!((echo.peer, echo.latency_us.is_some()), (None, true));
}

#[test]
fn tcp_tells_the_size_that_a_server_accepts() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listener)
        .set_tcp_mss(1_460)
        .unwrap();
    let address = listener.local_addr().unwrap();

    let attempt = TcpAttempt::start(address).unwrap();
    let _accepted = listener.accept().unwrap();
    let bytes = attempt.answer().unwrap().bytes.unwrap();
    assert!((1_488..=1_500).contains(&bytes), "{bytes}");
}
