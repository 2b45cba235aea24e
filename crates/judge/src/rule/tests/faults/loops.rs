//! Loops and floods.

use crate::check;
use crate::request::answer::Answer;
use crate::request::{Action, Request};
use crate::testing::network::alarms;
use crate::testing::{name, set_cmap};
use expect_test::expect;
use facts::corosync::cmap::{CmapValue, RECENT_LATENCY, RECENT_LOSS};
use facts::journal::{Journal, JournalEvent, Meaning};
use facts::name::is_guest_interface;
use facts::network::active_tests::{Delivery, EchoRound};
use health::cluster::ConnectionState;
use health::element::Element;
use jiff::Timestamp;

use crate::finding::cause::Causes;
use crate::finding::{Finding, Severity};
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::link;
use crate::testing::{ClusterFixture, iface, known, mac, value};

const BRIDGE_MAC: &str = "02:00:00:00:99:01";

/// Logs lines at the kernel's limit: ten every five seconds, up to now.
fn log(fixture: &mut ClusterFixture, node: &str, port: &str, lines: i64) {
    let now_ms = fixture.now.unix_ms;
    let line = |age: i64| JournalEvent {
        time: Timestamp::from_millisecond(now_ms - age / 10 * 5_000).ok(),
        message: format!(
            "vmbr0: received packet on {port} with own address as source address (addr:{BRIDGE_MAC}, vlan:0)"
        ),
        meaning: Some(Meaning::OwnFrameReturned),
        card: Some(iface(port)),
        ..JournalEvent::default()
    };
    let events = (0..lines).rev().map(line).collect();
    let journal = Journal {
        events,
        ..Journal::default()
    };
    fixture.edit(node, |report| {
        report.journal = known(journal.only_standing());
        link(report, "vmbr0").mac = Some(mac(BRIDGE_MAC));
        if !is_guest_interface(port) {
            link(report, port).master = Some(iface("vmbr0"));
        }
    });
}

/// Takes a corosync link between pve-01 and pve-03 down.
fn cut(fixture: &mut ClusterFixture, link: usize) {
    for (node, peer) in [("pve-01", 3), ("pve-03", 1)] {
        fixture.edit(node, |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let mut peers = links[link].peers.iter_mut().flatten();
            peers.find(|other| other.node_id == peer).unwrap().connected = Some(false);
        });
    }
}

/// Lets a minute pass, in which eno3 of these nodes receives a flood.
fn flood(fixture: &mut ClusterFixture, nodes: &[&str]) {
    flood_port(fixture, nodes, "eno3");
}

fn flood_port(fixture: &mut ClusterFixture, nodes: &[&str], name: &str) {
    fixture.advance_s(60).edit_all(|node, report| {
        let host = value(&mut report.host);
        host.uptime_s += 60;
        for port in &mut host.traffic {
            if port.name == iface(name) && nodes.contains(&node.as_str()) {
                port.rx_packets += 60 * 5_000;
                port.rx_bytes += 60 * 5_000 * 64;
            }
        }
    });
}

#[test]
fn flood_counts_only_on_all_nodes_and_with_loss_between_them() {
    let all = ["pve-01", "pve-02", "pve-03"];
    let sentences = |flooded: &[&str], lossy_link: usize| {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood(&mut fixture, flooded);
        cut(&mut fixture, lossy_link);
        fixture.sentences(BRIDGE_LOOP)
    };

    expect!["critical switch sw-b: probable network loop at switch sw-b"]
        .assert_eq(&sentences(&all, 1));
    assert!(sentences(&all, 0).starts_with("info "));
    assert_eq!(sentences(&["pve-01", "pve-03"], 1), "");
}

/// Returns the loops that are sent if eno1 is flooded, and the echo tests of the `failing` pairs have
/// lost so many of 12 packets in each round, the newest first.
fn loops_with_rounds(
    nodes: u32,
    failing: impl Fn(&str, &str) -> bool,
    lost: &[u32],
) -> Vec<String> {
    let mut fixture = ClusterFixture::with_nodes(nodes);
    flood(&mut fixture, &[]);
    flood_port(&mut fixture, &["pve-01", "pve-02", "pve-03"], "eno1");

    let mut rounds = Vec::new();
    for (age_s, &lost) in (0..).step_by(5).zip(lost) {
        let sent = 12;
        rounds.push(EchoRound { age_s, sent, lost });
    }
    fixture.edit_all(|node, report| {
        for echo in &mut value(&mut report.tests).echoes {
            if let Some(peer) = &echo.peer
                && failing(node.as_str(), peer.as_str())
            {
                echo.rounds.clone_from(&rounds);
            }
        }
    });
    loops(&fixture)
}

#[test]
fn flood_is_a_loop_if_echo_tests_drop_out_everywhere() {
    for nodes in [2, 3] {
        let found = loops_with_rounds(nodes, |_, _| true, &[12, 12, 12, 12, 0]);
        assert_eq!(found.len(), 1, "{nodes} nodes");
        assert!(found[0].starts_with("critical "), "{found:?}");
    }
}

#[test]
fn flood_is_no_loop_if_something_else_explains_the_dropouts() {
    let dropout = [12, 12, 12, 12, 0];
    let one_node = |from: &str, to: &str| [from, to].contains(&"pve-03");
    assert_eq!(loops_with_rounds(3, one_node, &dropout), [""; 0]);

    let restarted_agent = |_: &str, to: &str| to == "pve-02";
    assert_eq!(loops_with_rounds(2, restarted_agent, &dropout), [""; 0]);

    // A firewall that was always there, agents that start, and a single round.
    for lost in [[12, 12, 12], [0, 12, 12], [0, 12, 0]] {
        assert_eq!(
            loops_with_rounds(3, |_, _| true, &lost),
            [""; 0],
            "{lost:?}"
        );
    }
}

#[test]
fn frames_of_a_guest_that_come_back_only_name_the_cause() {
    let all = ["pve-01", "pve-02", "pve-03"];
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-02", |report| {
        value(&mut report.tests).returned_guests = vec![(102, iface("bond0"))]
    });
    flood(&mut fixture, &[]);
    assert!(fixture.found(BRIDGE_LOOP).is_empty());

    // That is another network.
    flood_port(&mut fixture, &all, "eno3");
    expect!["info switch sw-b: many broadcasts at switch sw-b"]
        .assert_eq(&fixture.sentences(BRIDGE_LOOP));

    flood_port(&mut fixture, &all, "eno1");
    expect!["info corosync network 0: probable network loop on corosync network 0"]
        .assert_eq(&fixture.sentences(BRIDGE_LOOP));
    cut(&mut fixture, 0);
    assert_eq!(loops(&fixture), ["critical corosync network 0"]);

    flood(&mut fixture, &[]);
    assert!(fixture.found(BRIDGE_LOOP).is_empty());
}

#[test]
fn flood_does_not_turn_latency_or_one_bad_port_into_a_loop() {
    for (field, value) in [(RECENT_LATENCY, 40_000), (RECENT_LOSS, 50)] {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood(&mut fixture, &["pve-01", "pve-02", "pve-03"]);
        let keys = [1, 2].map(|peer| {
            (
                format!("stats.knet.node{peer}.link1.{field}"),
                CmapValue::U64(value),
            )
        });
        fixture.edit("pve-03", |report| set_cmap(report, keys));

        assert_eq!(loops(&fixture), [""; 0], "{field}");
        assert!(
            alarms(&fixture).starts_with("warning pve-03/eno3"),
            "{field}"
        );
    }
}

#[test]
fn signs_without_loss_refuse_no_work() {
    for port in ["bond0", "tap100i0"] {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", port, 60);
        let found = crate::rule::findings(&fixture.scene());
        assert!(found.iter().any(|found| found.rule == BRIDGE_LOOP));

        for node in ["pve-01", "pve-03"] {
            let request = Request::of_nodes([name(node)], Action::Reboot);
            let verdict = check::check(&fixture.scene(), &found, &request);
            assert_eq!(verdict.answer, Answer::Go, "{port}, {node}");
        }
    }
}

/// Returns the loops that are sent.
fn loops(fixture: &ClusterFixture) -> Vec<String> {
    let mut found = fixture.found(BRIDGE_LOOP);
    found.retain(|found| !found.starts_with("info"));
    found
}

#[test]
fn first_reading_is_a_flood_only_far_above_the_mean_since_boot() {
    for (mean_per_s, expected) in [(500, vec!["critical switch sw-b"]), (5_000, vec![])] {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|_, report| {
            let host = value(&mut report.host);
            for port in &mut host.traffic {
                port.rx_packets = host.uptime_s * mean_per_s;
                port.tx_packets = 2 * port.rx_packets;
            }
        });

        flood(&mut fixture, &["pve-01", "pve-02", "pve-03"]);
        cut(&mut fixture, 1);
        assert_eq!(loops(&fixture), expected);
    }
}

#[test]
fn node_that_started_during_a_flood_does_not_hide_it() {
    let all = ["pve-01", "pve-02", "pve-03"];
    for (started, expected) in [(1, vec!["critical switch sw-b"]), (2, vec![])] {
        let mut fixture = ClusterFixture::with_nodes(3);
        for (index, node) in all.iter().enumerate() {
            let mean_per_s = if index < started { 5_000 } else { 500 };
            fixture.edit(node, |report| {
                let host = value(&mut report.host);
                for port in &mut host.traffic {
                    port.rx_packets = host.uptime_s * mean_per_s;
                }
            });
        }

        flood(&mut fixture, &all);
        cut(&mut fixture, 1);
        assert_eq!(loops(&fixture), expected);
    }
}

#[test]
fn node_that_dies_during_a_flood_is_no_loop() {
    let mut fixture = ClusterFixture::with_nodes(3);
    flood(&mut fixture, &[]);
    flood(&mut fixture, &["pve-01", "pve-02"]);
    cut(&mut fixture, 1);
    fixture.connection("pve-03", ConnectionState::Silent);
    assert!(loops(&fixture).is_empty());
}

#[test]
fn one_silent_node_does_not_make_a_flood_harmful() {
    let mut fixture = ClusterFixture::with_nodes(3);
    flood(&mut fixture, &[]);
    flood_port(&mut fixture, &["pve-01", "pve-02", "pve-03"], "eno1");
    cut(&mut fixture, 0);
    fixture.connection("pve-03", ConnectionState::Silent);
    assert!(loops(&fixture).is_empty());
}

#[test]
fn flood_explains_silence_only_on_the_path_to_the_collector() {
    for (port, expected) in [("eno1", Some(BRIDGE_LOOP)), ("eno3", None)] {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood_port(&mut fixture, &["pve-01", "pve-02"], port);
        for node in ["pve-01", "pve-02", "pve-03"] {
            fixture.connection(node, ConnectionState::Silent);
        }

        let found = findings_of(BRIDGE_LOOP, &fixture.scene());
        let silence = findings_of(CLUSTER_OUT_OF_SIGHT, &fixture.scene());
        let cause = Causes::among(found.iter().chain(&silence)).cause_of(&silence[0]);
        assert_eq!(cause.map(|cause| cause.rule), expected, "{port}");
    }
}

#[test]
fn last_reporting_node_shows_a_loop_only_if_its_peers_answer_some_tests() {
    let sentences = |delivery: Delivery| {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood_port(&mut fixture, &["pve-01"], "eno1");
        fixture.edit("pve-01", |report| {
            for echo in &mut value(&mut report.tests).echoes {
                echo.delivery = Some(delivery);
            }
        });

        fixture.connection("pve-02", ConnectionState::Silent);
        fixture.connection("pve-03", ConnectionState::Silent);
        fixture.sentences(BRIDGE_LOOP)
    };

    expect!["critical corosync network 0: probable network loop on corosync network 0"]
        .assert_eq(&sentences(Delivery::Lossy));
    assert!(sentences(Delivery::Lost).starts_with("info "));
    assert!(sentences(Delivery::Passed).starts_with("info "));
}

#[test]
fn silent_node_that_answers_in_another_network_is_cut_off_by_the_flood() {
    let mut fixture = ClusterFixture::with_nodes(3);
    flood(&mut fixture, &[]);
    flood_port(&mut fixture, &["pve-01", "pve-02"], "eno1");
    fixture.connection("pve-02", ConnectionState::Silent);
    fixture.connection("pve-03", ConnectionState::Silent);
    assert!(loops(&fixture).is_empty());

    fixture.edit("pve-01", |report| {
        let peer = Some(crate::testing::name("pve-03"));
        let mut echoes = value(&mut report.tests).echoes.iter_mut();
        echoes.find(|echo| echo.peer == peer).unwrap().delivery = Some(Delivery::Lost);
    });
    assert_eq!(loops(&fixture), ["critical corosync network 0"]);
}

#[test]
fn critical_only_while_corosync_suffers() {
    for (link, expected) in [(0, "critical pve-03/bond0"), (1, "info pve-03/bond0")] {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", "bond0", 60);
        cut(&mut fixture, link);
        assert_eq!(fixture.found(BRIDGE_LOOP), [expected]);
    }
}

#[test]
fn guest_ports_are_never_critical() {
    for port in ["tap100i0", "veth100i0", "fwpr100p0"] {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-01", port, 60);
        log(&mut fixture, "pve-03", port, 60);
        cut(&mut fixture, 0);
        let expected = ["pve-01", "pve-03"].map(|node| format!("info {node}/{port}"));
        assert_eq!(fixture.found(BRIDGE_LOOP), expected);
    }
}

#[test]
fn ignores_bridge_of_a_container() {
    let mut fixture = ClusterFixture::with_nodes(3);
    log(&mut fixture, "pve-03", "bond0", 60);
    fixture.edit("pve-03", |report| {
        link(report, "vmbr0").mac = Some(mac("02:00:00:00:99:02"));
    });
    assert!(fixture.found(BRIDGE_LOOP).is_empty());
}

#[test]
fn reports_sustained_lines_until_they_stop() {
    let mut fixture = ClusterFixture::with_nodes(3);
    log(&mut fixture, "pve-03", "bond0", 60);
    expect!["info pve-03/bond0: network loop at bond0 of pve-03"]
        .assert_eq(&fixture.sentences(BRIDGE_LOOP));
    assert!(fixture.advance_s(30).found(BRIDGE_LOOP).is_empty());
}

#[test]
fn ignores_single_lines_and_bursts() {
    for lines in [1, 10, 30] {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", "bond0", lines);
        assert!(fixture.found(BRIDGE_LOOP).is_empty());
    }
}

#[test]
fn several_nodes_are_one_finding() {
    let mut fixture = ClusterFixture::with_nodes(3);
    log(&mut fixture, "pve-01", "bond0", 60);
    log(&mut fixture, "pve-02", "bond0", 60);
    expect!["info corosync network 0: network loop on corosync network 0"]
        .assert_eq(&fixture.sentences(BRIDGE_LOOP));
    // Unlike the bond, this port leads to a single switch.
    log(&mut fixture, "pve-01", "eno3", 60);
    log(&mut fixture, "pve-02", "eno3", 60);
    assert_eq!(fixture.found(BRIDGE_LOOP), ["info switch sw-b"]);
}

#[test]
fn explains_only_the_corosync_links_on_its_bridge() {
    let mut fixture = ClusterFixture::with_nodes(3);
    log(&mut fixture, "pve-03", "bond0", 60);
    cut(&mut fixture, 0);
    let found = findings_of(BRIDGE_LOOP, &fixture.scene());
    let explains = |link: u8| {
        let [from, to] = ["pve-01", "pve-03"].map(crate::testing::name);
        let link = link.to_string().parse().unwrap();
        found[0].explains(&Finding::new(
            Severity::Warning,
            Element::Knet { from, to, link },
            String::new(),
        ))
    };
    assert!(explains(0) && !explains(1));
}
