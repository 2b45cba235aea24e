//! Guests that are detached or get no answers, and the proof that their answers give.

use expect_test::expect;
use facts::network::active_tests::Delivery;
use facts::network::bridge::Stations;
use facts::network::filters::{BridgeFilter, FilterTool};
use facts::network::guest_ports::Answers::{GivenUp, Idle, Missing, Occasional, Steady};
use facts::network::guest_ports::{Answers, Attachment};
use facts::network::guest_traffic::{CardTraffic, Counts, MAX_ROUNDS};
use facts::proof::ProofMemory;
use facts::report::NodeReport;
use facts::report::reading::Reading;
use health::cluster::tested_testing::{bad_end, set_echoes};
use health::element::Element;
use jiff::SignedDuration;

use crate::check::Verdict;
use crate::request::answer::Answer;
use crate::request::{Action, Request};
use crate::rule::names::{GUEST_UNANSWERED, NETWORK_UNPROVEN};
use crate::testing::network::*;
use crate::testing::*;

/// Three nodes with two talking guests each, on a card of their own.
fn site() -> ClusterFixture {
    ClusterFixture::of_site(
        "extends = 'separate'\nnodes = 3\nguests.test = { stopped = false, busy = true }",
    )
}

/// Gives the two guests of a node the counts that sum up to these answers.
fn set(fixture: &mut ClusterFixture, node: &str, answers: [Answers; 2]) {
    fixture.edit(node, |report| {
        for (port, answers) in value(&mut report.guest_ports).ports.iter_mut().zip(answers) {
            let rounds = (0..MAX_ROUNDS).map(|age| Counts {
                questions: u32::from(answers != Idle && (answers != GivenUp || age > 10)),
                answers: u32::from(answers == Steady || (answers == Occasional && age == 0)),
                ..Counts::default()
            });
            let cards = &mut value(&mut report.guest_traffic).cards;
            cards.get_mut(&port.name).unwrap().rounds = rounds.collect();
            port.answers = answers;
        }
    });
}

fn add_filter(fixture: &mut ClusterFixture, bridge: &str, drops_all: bool, dropped: u64) {
    fixture.edit("pve-02", |report| {
        value(&mut report.filters).bridges = vec![BridgeFilter {
            bridge: bridge.to_owned(),
            tool: FilterTool::IptablesLegacy,
            drops_all,
            spares_tagged: true,
            dropped,
            fingerprint: 1,
        }];
    });
}

/// Makes the collector forget that the guests of pve-02 were steady talkers.
fn idle_site() -> ClusterFixture {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Idle, Idle]);
    fixture.restart_collector();
    fixture
}

/// Asks about pve-01, whose HA guest moves to pve-02.
fn verdict(fixture: &ClusterFixture) -> Verdict {
    let request = Request::of_nodes([name("pve-01")], Action::Reboot);
    crate::check::check(&fixture.scene(), &fixture.problems(), &request)
}

fn answer(fixture: &ClusterFixture) -> Answer {
    verdict(fixture).answer
}

#[test]
fn missing_answers_alone_are_no_alarm() {
    for (answers, verdict) in [
        ([Steady, Idle], Answer::Go),
        ([Missing, Occasional], Answer::Go),
        ([Missing, Idle], Answer::Warn),
        ([Missing, Missing], Answer::Warn),
    ] {
        let mut fixture = site();
        set(&mut fixture, "pve-02", answers);
        assert_eq!(
            (alarms(&fixture), answer(&fixture)),
            (String::new(), verdict)
        );

        set(&mut fixture, "pve-03", answers);
        assert_eq!(alarms(&fixture), "");
    }
}

#[test]
fn agent_without_counts_raises_no_alarm_either() {
    let mut fixture = site();
    fixture.edit("pve-02", |report| {
        (report.guest_traffic, report.filters) = (Reading::NeverHeard, Reading::NeverHeard);
    });
    fixture.restart_collector();
    assert_eq!(answer(&fixture), Answer::Go);

    fixture.advance_s(60).edit("pve-02", |report| {
        for port in &mut value(&mut report.guest_ports).ports {
            port.answers = Missing;
        }
    });
    assert_eq!(
        (alarms(&fixture), answer(&fixture)),
        (String::new(), Answer::Warn)
    );
}

#[test]
fn guests_that_fall_silent_together_prove_nothing() {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Idle, Idle]);
    assert_eq!(
        (alarms(&fixture), answer(&fixture)),
        (String::new(), Answer::Warn)
    );
}

#[test]
fn filter_counts_on_its_own_bridge_and_alerts_only_with_victims() {
    for (bridge, drops_all, expected) in [
        ("vmbr0", true, Answer::Go),
        ("vmbr1", false, Answer::Go),
        ("vmbr1", true, Answer::Warn),
    ] {
        let mut fixture = idle_site();
        add_filter(&mut fixture, bridge, drops_all, 0);
        assert_eq!(
            (alarms(&fixture), answer(&fixture)),
            (String::new(), expected)
        );
    }

    let mut fixture = site();
    set(&mut fixture, "pve-02", [Idle, Idle]);
    for dropped in [0, 20] {
        add_filter(fixture.advance_s(30), "vmbr1", true, dropped);
    }
    expect!["critical pve-02/vmbr1: 2 guests on pve-02 have no network: iptables on pve-02 drops the traffic of vmbr1"].assert_eq(&alarms(&fixture));
}

#[test]
fn all_that_is_unproven_is_one_warning_that_can_be_accepted() {
    let mut fixture = ClusterFixture::of_site("extends = 'separate'\nguests.web.nodes = [1, 2]");
    fixture.edit_all(|_, report| value(&mut report.agent).proofs.clear());

    let verdict = verdict(&fixture);
    let [warning] = Vec::from_iter(verdict.reasons_for(Answer::Warn))[..] else {
        panic!("{}", verdict.sentence());
    };
    expect![[r#"
        CT 101 "web-1" might have no network on pve-03: guest network vmbr1 is unproven on pve-03, pve-04: no guest has got an answer through it as it is now
        Move a spare guest to pve-03 first, and let it ping its gateway."#]].assert_eq(&format!("{}\n{}", warning.news, warning.news.step_line()));

    fixture.accepted.push((NETWORK_UNPROVEN, Element::Cluster));
    assert_eq!(answer(&fixture), Answer::Go);
}

#[test]
fn only_an_answer_or_a_stop_ends_it() {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Missing, Missing]);
    set(&mut fixture, "pve-02", [GivenUp, Idle]);
    fixture.reboot("pve-02").advance_s(3_600);
    assert_eq!(
        fixture.found(GUEST_UNANSWERED),
        ["info guest network vmbr1 on pve-02"]
    );

    set(&mut fixture, "pve-02", [Occasional, Idle]);
    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here[1].running = Some(false)
    });
    assert!(fixture.found(GUEST_UNANSWERED).is_empty());
}

#[test]
fn guests_that_never_had_answers_are_no_evidence() {
    let mut fixture = idle_site();
    set(&mut fixture, "pve-02", [Missing, Missing]);
    assert!(fixture.found(GUEST_UNANSWERED).is_empty());
    assert_eq!(answer(&fixture), Answer::Go);
}

#[test]
fn record_follows_a_guest_that_moves() {
    let (mut fixture, mut moved) = (idle_site(), None);
    fixture.edit("pve-01", |report| {
        moved = Some((
            value(&mut report.guests).here.remove(1),
            value(&mut report.guest_ports).ports.remove(1),
        ));
    });
    fixture.advance_s(60).edit("pve-02", |report| {
        let (guest, mut port) = moved.unwrap();
        let card = CardTraffic {
            rounds: vec![Counts::from(10_000); MAX_ROUNDS],
            ..CardTraffic::default()
        };
        port.answers = Missing;
        value(&mut report.guest_traffic)
            .cards
            .insert(port.name.clone(), card);
        value(&mut report.guests).here.push(guest);
        value(&mut report.guest_ports).ports.push(port);
    });
    assert_eq!(answer(&fixture), Answer::Warn);
}

#[test]
fn failed_move_ends_the_proof_until_a_guest_is_answered() {
    let (mut fixture, mut arrival) = (idle_site(), None);
    fixture.edit("pve-01", |report| {
        arrival = value(&mut report.guest_ports).ports.last().cloned();
    });
    let arrival = arrival.unwrap();
    let mut stay = |rounds: usize| {
        fixture.edit("pve-02", |report| {
            let card = CardTraffic {
                rounds: vec![Counts::default(); rounds],
                ..CardTraffic::default()
            };
            let cards = &mut value(&mut report.guest_traffic).cards;
            cards.insert(arrival.name.clone(), card);
            value(&mut report.guest_ports).ports.push(arrival.clone());
        });
        fixture.edit("pve-02", |report| {
            drop(value(&mut report.guest_ports).ports.pop())
        });
        answer(&fixture)
    };
    assert_eq!(stay(3), Answer::Go);
    assert_eq!(stay(15), Answer::Warn);
    assert_eq!(alarms(&fixture), "");

    let remembered = Vec::from_iter(fixture.problems().into_iter().flat_map(|it| it.remembered));
    fixture.restart_collector();
    fixture.cluster.restore(&remembered);
    assert_eq!(answer(&fixture), Answer::Warn);

    set(&mut fixture, "pve-02", [Idle, Occasional]);
    set(&mut fixture, "pve-02", [Idle, Idle]);
    assert_eq!(answer(&fixture), Answer::Go);
}

#[test]
fn echoes_between_bridges_are_critical_only_with_a_guest() {
    let mut fixture = super::echoes::with_tests_on("vmbr1", site(), |_, _| false);
    set_echoes(&mut fixture, "fe80", bad_end(2, Delivery::Lost));
    assert!(alarms(&fixture).starts_with("warning pve-02/nic3"));
    set(&mut fixture, "pve-02", [Missing, Idle]);
    assert!(alarms(&fixture).starts_with("critical pve-02/nic3"));
}

#[test]
fn detached_guest_does_not_stop_others_from_arriving() {
    let mut said = String::new();
    for attachment in [Attachment::Loose(iface("fwpr102p0")), Attachment::Gone] {
        let mut fixture = site();
        fixture.edit("pve-02", |report| {
            value(&mut report.guest_ports).ports[0].attachment = attachment
        });
        assert_eq!(answer(&fixture), Answer::Go);
        said += &(alarms(&fixture) + "\n");
    }
    expect![[r#"
        critical pve-02/vmbr1: CT 102 "web-2" has no network: the card of CT 102 "web-2" is not attached to vmbr1 on pve-02
        warning pve-02/vmbr1: the card of CT 102 "web-2" is not attached to vmbr1 on pve-02
    "#]].assert_eq(&said);
}

#[test]
fn bridge_needs_a_guest_that_was_answered() {
    let mut fixture = idle_site();
    assert_eq!(answer(&fixture), Answer::Go);
    fixture.edit("pve-02", |report| value(&mut report.agent).proofs.clear());
    assert_eq!(answer(&fixture), Answer::Warn);

    let mut uncounted = fixture.clone();
    uncounted.edit("pve-02", |report| {
        value(&mut report.guest_ports).is_counted = false
    });
    assert_eq!(answer(&uncounted), Answer::Go);
    set(&mut fixture, "pve-02", [Idle, Occasional]);
    assert_eq!(answer(&fixture), Answer::Go);
}

#[test]
fn proof_outlasts_the_guests_and_the_agent_but_not_a_new_filter() {
    let read = |fixture: &mut ClusterFixture| {
        let mut copy = NodeReport::never_heard();
        fixture.edit("pve-02", |report| copy = report.clone());
        copy
    };
    let mut fixture = site();
    let busy = read(&mut fixture);
    set(&mut fixture, "pve-02", [Idle, Idle]);
    let idle = read(&mut fixture);
    add_filter(&mut fixture, "vmbr0", false, 0);
    let filtered_elsewhere = read(&mut fixture);
    add_filter(&mut fixture, "vmbr1", false, 0);
    let filtered = read(&mut fixture);

    let Reading::Known { at: now, .. } = busy.guest_traffic else {
        panic!("the guests are not counted");
    };
    let mut memory = ProofMemory::default();
    memory.update(&busy, now - SignedDuration::from_mins(1));
    memory.update(&busy, now);

    for (report, is_proven) in [
        (&idle, true),
        (&filtered_elsewhere, true),
        (&filtered, false),
        (&idle, true),
    ] {
        memory = ProofMemory::new(memory.ports().to_vec(), memory.served_with);
        memory.update(report, now);
        let mut ports = memory.ports().iter();
        assert_eq!(ports.any(|port| port.has_served_guests), is_proven);
    }
}

#[test]
fn lively_network_must_be_the_same_one() {
    for (heard, verdict) in [([1, 9], Answer::Go), ([8, 9], Answer::Warn)] {
        let mut fixture = idle_site();
        fixture.edit_all(|node, report| {
            let mut stations = Stations::default();
            for last in if number_of(node) == 2 { heard } else { [1, 2] } {
                stations.add(&[6, 0, 0, 0, 0, last]);
            }
            value(&mut report.bridges)[1].seen.as_mut().unwrap()[0].stations = stations;
        });
        assert_eq!(answer(&fixture), verdict);
    }
}
