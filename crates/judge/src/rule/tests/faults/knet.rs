//! Corosync's connections.

use expect_test::expect;
use facts::corosync::cmap::{Cmap, CmapValue, RECENT_LATENCY, RECENT_LOSS};
use facts::proxmox::tasks::{RunningTask, Task, TaskKind};
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::Reading;
use health::cluster::testing::declared;
use health::element::Element;
use health::world::delay::Delay;

use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::*;
use crate::testing::{ClusterFixture, known, name, set_cmap, value};

fn cut(fixture: &mut ClusterFixture, one: u32, other: u32) {
    for (from, to) in [(one, other), (other, one)] {
        fixture.edit(&format!("pve-{from:02}"), |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let peers = links[1].peers.as_mut().unwrap();
            peers
                .iter_mut()
                .find(|peer| peer.node_id == to)
                .unwrap()
                .connected = Some(false);
        });
    }
}

#[test]
fn reports_link_down_between_two_nodes() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(KNET_LINK_DOWN).is_empty());
    cut(&mut fixture, 2, 5);
    expect![
        "warning pve-02 to pve-05 over link 1: corosync link 1 between pve-02 and pve-05 is down"
    ]
    .assert_eq(&fixture.sentences(KNET_LINK_DOWN));
}

#[test]
fn all_down_links_of_a_node_are_one_finding() {
    let mut fixture = ClusterFixture::healthy();
    for other in [1, 2, 4, 5, 6, 7, 8] {
        cut(&mut fixture, 3, other);
    }
    expect!["warning pve-03/eno3: corosync link 1 of pve-03 is down"]
        .assert_eq(&fixture.sentences(KNET_LINK_DOWN));
}

#[test]
fn split_network_is_one_finding() {
    let mut fixture = ClusterFixture::with_nodes(4);
    for (one, other) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
        cut(&mut fixture, one, other);
    }
    expect!["warning switch sw-b: corosync link 1 is down between 4 pairs of nodes"]
        .assert_eq(&fixture.sentences(KNET_LINK_DOWN));
}

/// Four nodes whose link 1 is at sw-c for the first two, and at sw-d for the others.
fn halves(lost: &[(u32, u32)]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(4);
    fixture.site = declared(&[
        ("sw-c", &["pve-01/eno3", "pve-02/eno3"]),
        ("sw-d", &["pve-03/eno3", "pve-04/eno3"]),
    ]);
    for (one, other) in lost {
        cut(&mut fixture, *one, *other);
    }
    fixture
}

#[test]
fn blames_the_switch_that_explains_all_lost_connections() {
    let mut fixture = halves(&[(1, 3), (1, 4), (2, 3), (2, 4)]);
    expect!["warning switch sw-c: corosync link 1 is down between 4 pairs of nodes"]
        .assert_eq(&fixture.sentences(KNET_LINK_DOWN));

    cut(&mut fixture, 3, 4);
    expect!["warning switch sw-d: corosync link 1 of pve-03, pve-04 is down"]
        .assert_eq(&fixture.sentences(KNET_LINK_DOWN));
}

#[test]
fn blames_no_switch_for_one_node_or_another_split() {
    for lost in [
        &[(1, 2), (1, 3), (1, 4)][..],
        &[(1, 2), (1, 4), (2, 3), (3, 4)],
    ] {
        let [found] = findings_of(KNET_LINK_DOWN, &halves(lost).scene())
            .try_into()
            .unwrap();
        assert!(!matches!(found.subject, Element::Switch(_)), "{found:?}");
    }
}

#[test]
fn ignores_one_way_link() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-01", |report| {
        value(&mut report.corosync).links.as_mut().unwrap()[1]
            .peers
            .as_mut()
            .unwrap()[0]
            .connected = Some(false);
    });
    assert!(fixture.found(KNET_LINK_DOWN).is_empty());
}

#[test]
fn network_down_for_all_pairs_is_one_finding() {
    let mut fixture = ClusterFixture::with_nodes(4);
    assert!(fixture.found(KNET_NETWORK_DOWN).is_empty());
    fixture.edit_all(|_, report| {
        for peer in value(&mut report.corosync).links.as_mut().unwrap()[1]
            .peers
            .as_mut()
            .unwrap()
        {
            peer.connected = Some(false);
        }
    });
    expect!["critical corosync network 1: corosync link 1 is down between all nodes"]
        .assert_eq(&fixture.sentences(KNET_NETWORK_DOWN));
    assert!(fixture.found(KNET_LINK_DOWN).is_empty());
}

#[test]
fn one_connected_side_keeps_the_network_up() {
    let mut fixture = ClusterFixture::with_nodes(4);
    fixture.edit_all(|name, report| {
        if name.as_str() != "pve-01" {
            for peer in value(&mut report.corosync).links.as_mut().unwrap()[1]
                .peers
                .as_mut()
                .unwrap()
            {
                peer.connected = Some(false);
            }
        }
    });
    assert!(fixture.found(KNET_NETWORK_DOWN).is_empty());
}

fn deafen(fixture: &mut ClusterFixture, from: &str, to: u32) {
    fixture.edit(from, |report| {
        let links = value(&mut report.corosync).links.as_mut().unwrap();
        let peers = links[1].peers.as_mut().unwrap();
        let peer = peers.iter_mut().find(|peer| peer.node_id == to).unwrap();
        peer.connected = Some(false);
    });
}

#[test]
fn reports_link_down_on_one_side() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(KNET_ONE_WAY_LINK).is_empty());
    deafen(&mut fixture, "pve-01", 2);
    expect![
        "warning pve-01 to pve-02 over link 1: corosync link 1 between pve-01 and pve-02 is one-way"
    ]
    .assert_eq(&fixture.sentences(KNET_ONE_WAY_LINK));
}

#[test]
fn ignores_link_down_on_both_sides() {
    let mut fixture = ClusterFixture::healthy();
    deafen(&mut fixture, "pve-01", 2);
    deafen(&mut fixture, "pve-02", 1);
    assert!(fixture.found(KNET_ONE_WAY_LINK).is_empty());
}

fn connected(fixture: &mut ClusterFixture, to: u32, bit: u8) {
    let keys = [1, 2, 3, 4].map(|id| {
        let bit = if id == to { bit } else { 1 };
        (
            format!("stats.knet.node{id}.link1.connected"),
            CmapValue::U64(bit.into()),
        )
    });
    fixture.edit("pve-01", |report| {
        report.cmap = known(Cmap::from_iter(keys))
    });
    fixture.advance_s(10);
}

#[test]
fn reports_flapping_link_until_it_is_stable() {
    let mut fixture = ClusterFixture::with_nodes(4);
    for _ in 0..3 {
        assert!(fixture.found(KNET_LINK_FLAPPING).is_empty());
        connected(&mut fixture, 2, 1);
        connected(&mut fixture, 2, 0);
    }
    connected(&mut fixture, 2, 1);
    expect![
        "warning pve-01 to pve-02 over link 1: corosync link 1 between pve-01 and pve-02 flaps"
    ]
    .assert_eq(&fixture.sentences(KNET_LINK_FLAPPING));
    fixture.advance_s(700);
    assert!(fixture.found(KNET_LINK_FLAPPING).is_empty());
}

/// Ends corosync on pve-02 and starts it again, while pve-01 watches its link.
fn restart_corosync(fixture: &mut ClusterFixture, end: ReadErrorKind, with_reboot: bool) {
    let mut other = Reading::Failed(ReadError::new(end, "not running"));
    fixture.edit("pve-02", |it| std::mem::swap(&mut it.corosync, &mut other));
    connected(fixture, 2, 0);

    if with_reboot {
        fixture.reboot("pve-02");
    }
    *value(&mut other).pid.as_mut().unwrap() += 1;
    fixture.edit("pve-02", |it| it.corosync = other);
    connected(fixture, 2, 1);
}

#[test]
fn restarts_of_corosync_neither_count_nor_hide_flapping() {
    let mut fixture = ClusterFixture::with_nodes(4);
    fixture.edit("pve-02", |it| value(&mut it.corosync).pid = Some(700));
    connected(&mut fixture, 2, 1);
    for with_reboot in [false, true, false, false] {
        restart_corosync(&mut fixture, ReadErrorKind::Other, with_reboot);
    }

    for _ in 0..3 {
        assert!(fixture.found(KNET_LINK_FLAPPING).is_empty());
        connected(&mut fixture, 2, 0);
        connected(&mut fixture, 2, 1);
    }
    assert_eq!(fixture.found(KNET_LINK_FLAPPING).len(), 1);
}

#[test]
fn corosync_that_keeps_crashing_counts_as_flapping() {
    let mut fixture = ClusterFixture::with_nodes(4);
    fixture.edit("pve-02", |it| value(&mut it.corosync).pid = Some(700));
    connected(&mut fixture, 2, 1);
    for _ in 0..3 {
        restart_corosync(&mut fixture, ReadErrorKind::Crashed, false);
    }
    assert_eq!(fixture.found(KNET_LINK_FLAPPING).len(), 1);
}

#[test]
fn repeated_reboots_are_not_flapping() {
    let mut fixture = ClusterFixture::with_nodes(4);
    connected(&mut fixture, 2, 1);
    for _ in 0..4 {
        connected(&mut fixture, 2, 0);
        fixture.reboot("pve-02");
        connected(&mut fixture, 2, 1);
    }
    assert!(fixture.found(KNET_LINK_FLAPPING).is_empty());
}

fn takes(us: impl Fn(u32, u32) -> u32) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(4);
    for from in 1..=4 {
        let to = (1..=4).filter(|to| *to != from);
        let keys = to.map(|to| {
            (
                format!("stats.knet.node{to}.link1.recent_latency_us"),
                CmapValue::U64(us(from, to).into()),
            )
        });
        let cmap = Cmap::from_iter(keys);
        fixture.edit(&format!("pve-{from:02}"), |report| {
            report.cmap = known(cmap)
        });
    }
    fixture
}

#[test]
fn groups_slow_links_by_network_or_node() {
    assert!(takes(|_, _| 300).found(KNET_LATENCY).is_empty());
    expect!["warning corosync network 1: corosync link 1 is slow between all nodes"]
        .assert_eq(&takes(|_, _| 2_500).sentences(KNET_LATENCY));
    expect!["warning pve-03/eno3: corosync link 1 of pve-03 is slow"].assert_eq(
        &takes(|from, to| if from == 3 || to == 3 { 6_000 } else { 300 }).sentences(KNET_LATENCY),
    );
}

#[test]
fn waits_longer_while_only_one_end_reports_it() {
    let delay = |fixture: ClusterFixture| findings_of(KNET_LATENCY, &fixture.scene())[0].delay;
    let one_end = takes(|from, _| if from == 3 { 40_000 } else { 300 });
    assert_eq!(delay(one_end), Delay::LASTING);
    let both = takes(|from, to| if from == 3 || to == 3 { 40_000 } else { 300 });
    assert_eq!(delay(both), Delay::SPREAD);
}

#[test]
fn ignores_the_long_average_of_knet() {
    let mut fixture = ClusterFixture::with_nodes(2);
    let keys = [("stats.knet.node2.link0.latency_ave", CmapValue::U64(40_000))];
    fixture.edit("pve-01", |report| {
        report.cmap = known(Cmap::from_iter(keys))
    });
    assert!(fixture.found(KNET_LATENCY).is_empty());
}

/// Creates four nodes with this loss from one to another on each of `links`.
fn loses(links: &[u8], permille: impl Fn(u32, u32) -> u32) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(4);
    for from in 1..=4 {
        let mut keys = Vec::new();
        for to in (1..=4).filter(|to| *to != from && permille(from, *to) > 0) {
            for link in links {
                let key = format!("stats.knet.node{to}.link{link}.recent_loss_permille");
                keys.push((key, CmapValue::U64(permille(from, to).into())));
            }
        }
        fixture.edit(&format!("pve-{from:02}"), |report| {
            report.cmap = known(Cmap::from_iter(keys))
        });
    }
    fixture
}

fn of_node_3(from: u32, to: u32) -> u32 {
    if from == 3 || to == 3 { 50 } else { 0 }
}

#[test]
fn names_the_node_the_pair_or_the_network() {
    expect!["warning pve-03/eno3: corosync link 1 of pve-03 loses packets"]
        .assert_eq(&loses(&[1], of_node_3).sentences(KNET_PACKET_LOSS));
    expect!["warning corosync network 1: corosync link 1 loses packets between all nodes"]
        .assert_eq(&loses(&[1], |_, _| 50).sentences(KNET_PACKET_LOSS));
    expect!["warning pve-01 to pve-02 over link 1: corosync link 1 between pve-01 and pve-02 loses packets"].assert_eq(
        &loses(&[1], |from, to| if from + to == 3 { 50 } else { 0 }).sentences(KNET_PACKET_LOSS),
    );
}

#[test]
fn names_the_node_despite_a_clean_link_and_a_stray_loss() {
    let fixture = loses(&[1], |from, to| match (from, to) {
        (3, 1 | 2) => 50,
        (1, 2) => 12,
        _ => 0,
    });
    assert_eq!(fixture.found(KNET_PACKET_LOSS), ["warning pve-03/eno3"]);
}

#[test]
fn is_critical_without_another_link() {
    assert_eq!(
        loses(&[0, 1], of_node_3).found(KNET_PACKET_LOSS),
        ["critical pve-03"]
    );
}

#[test]
fn ignores_loss_that_follows_the_failure_of_a_third_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    let mut report = |connected: u8| {
        let keys = [
            ("node2.link0.recent_loss_permille", CmapValue::U64(180)),
            ("node3.link0.connected", CmapValue::U64(connected.into())),
        ];
        let keys = keys.map(|(key, value)| (format!("stats.knet.{key}"), value));
        fixture.edit("pve-01", |it| it.cmap = known(Cmap::from_iter(keys)));
        fixture.found(KNET_PACKET_LOSS).len()
    };
    assert_eq!(report(1), 1);
    assert_eq!(report(0), 0);
}

#[test]
fn counts_loss_that_makes_the_links_flap() {
    let mut fixture = ClusterFixture::with_nodes(3);
    for connected in [1, 0, 1] {
        let keys = [1, 2].into_iter().flat_map(|peer| {
            let key = |field: &str| format!("stats.knet.node{peer}.link0.{field}");
            [
                (key("recent_loss_permille"), CmapValue::U64(50)),
                (key("connected"), CmapValue::U64(connected)),
            ]
        });
        let keys: Vec<_> = keys.collect();
        fixture.edit("pve-03", |it| it.cmap = known(Cmap::from_iter(keys)));
    }
    let found = findings_of(KNET_PACKET_LOSS, &fixture.scene());
    assert_eq!(found.len(), 1);
    assert!(matches!(
        found[0].subject,
        Element::Node(_) | Element::Iface(..)
    ));
}

#[test]
fn ignores_a_small_loss() {
    assert!(loses(&[0, 1], |_, _| 9).found(KNET_PACKET_LOSS).is_empty());
}

#[test]
fn is_critical_while_the_other_link_is_down() {
    let mut fixture = loses(&[1], of_node_3);
    crate::testing::network::disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
    assert_eq!(fixture.found(KNET_PACKET_LOSS), ["critical pve-03/eno3"]);
}

#[test]
fn waits_less_if_one_node_reports_several_peers() {
    let fixture = loses(&[1], |from, _| if from == 3 { 50 } else { 0 });
    let found = findings_of(KNET_PACKET_LOSS, &fixture.scene());
    assert_eq!(found[0].delay, Delay::SPREAD);
}

#[test]
fn waits_for_other_pairs_only_if_there_are_any() {
    let waits = |nodes: u32| {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        for (node, peer) in [("pve-01", 2), ("pve-02", 1)] {
            let key = format!("stats.knet.node{peer}.link0.recent_loss_permille");
            let keys = [(key, CmapValue::U64(50))];
            fixture.edit(node, |it| it.cmap = known(Cmap::from_iter(keys)));
        }
        let found = findings_of(KNET_PACKET_LOSS, &fixture.scene());
        found[0].delay == Delay::LASTING
    };
    assert!(waits(3));
    assert!(!waits(2));
}

#[test]
fn small_loss_to_another_peer_shows_the_port() {
    let fixture = loses(&[1], |from, to| match (from, to) {
        (1, 3) => 12,
        (3, 2) => 6,
        _ => 0,
    });
    assert_eq!(fixture.found(KNET_PACKET_LOSS), ["warning pve-03/eno3"]);
}

#[test]
fn counters_show_which_port_of_a_pair_is_bad() {
    let mut fixture = loses(&[1], |from, to| if (from, to) == (1, 3) { 12 } else { 0 });
    fixture.advance_s(60).edit("pve-03", |report| {
        let port = crate::testing::network::link(report, "eno3");
        port.statistics.as_mut().unwrap().rx_crc_errors = Some(500);
    });
    assert_eq!(fixture.found(KNET_PACKET_LOSS), ["warning pve-03/eno3"]);
}

#[test]
fn heavy_loss_does_not_blame_the_other_nodes() {
    // The links of pve-03 keep going down, so the others also lose pings to each other.
    let mut fixture = ClusterFixture::with_nodes(3);
    for connected in [1, 0, 1, 0] {
        for (node, peer) in [("pve-01", 2), ("pve-02", 1)] {
            let keys = [
                (
                    format!("node{peer}.link1.recent_loss_permille"),
                    CmapValue::U64(180),
                ),
                (
                    "node3.link1.recent_loss_permille".to_owned(),
                    CmapValue::U64(300),
                ),
                (
                    "node3.link1.connected".to_owned(),
                    CmapValue::U64(connected),
                ),
            ];
            let keys = keys.map(|(key, value)| (format!("stats.knet.{key}"), value));
            fixture.edit(node, |report| report.cmap = known(Cmap::from_iter(keys)));
        }
    }
    assert!(fixture.found(KNET_PACKET_LOSS).is_empty());

    fixture.edit("pve-01", |report| {
        crate::testing::set_cmap(
            report,
            [("stats.knet.node3.link1.connected", CmapValue::U64(1))],
        );
    });
    fixture.edit("pve-02", |report| {
        crate::testing::set_cmap(
            report,
            [("stats.knet.node3.link1.connected", CmapValue::U64(1))],
        );
    });
    assert_eq!(fixture.found(KNET_PACKET_LOSS), ["warning pve-03/eno3"]);
}

fn sent_again(fixture: &mut ClusterFixture, count: u64) {
    let keys = [("stats.srp.mcast_retx".to_owned(), CmapValue::U64(count))];
    fixture.edit("pve-01", |report| set_cmap(report, keys));
    fixture.advance_s(60);
}

#[test]
fn reports_rising_counter_but_not_a_high_one() {
    let mut fixture = ClusterFixture::with_nodes(3);
    sent_again(&mut fixture, 90_000);
    fixture.restart_collector();
    sent_again(&mut fixture, 90_050);
    assert!(fixture.found(RETRANSMITS).is_empty());
    sent_again(&mut fixture, 90_150);
    expect!["warning the cluster: corosync retransmitted messages within the last 10 minutes"]
        .assert_eq(&fixture.sentences(RETRANSMITS));
}

/// Sets a statistic of link 0 from pve-03 to both peers.
fn suffer(fixture: &mut ClusterFixture, field: &str, count: u64) {
    for (node, peers) in [
        ("pve-03", vec![1, 2]),
        ("pve-01", vec![3]),
        ("pve-02", vec![3]),
    ] {
        let keys = peers.iter().map(|peer| {
            (
                format!("stats.knet.node{peer}.link0.{field}"),
                CmapValue::U64(count),
            )
        });
        fixture.edit(node, |report| set_cmap(report, keys));
    }
}

fn start(fixture: &mut ClusterFixture, node: &str, kind: TaskKind) {
    let is_backup = kind == TaskKind::Backup;
    let task = RunningTask {
        task: Task {
            node: node.to_owned(),
            pid: 7,
            pid_start: 7,
            started: jiff::Timestamp::UNIX_EPOCH,
            kind,
            id: Some("103".to_owned()),
            user: "root@pam".to_owned(),
        },
        alive: Some(true),
        to: (!is_backup).then(|| name("pve-03")),
        storage: is_backup.then(|| "pbs".to_owned()),
    };
    fixture.edit(node, |report| value(&mut report.tasks).running = vec![task]);
}

#[test]
fn backup_is_certain_once_the_port_is_full() {
    let mut fixture = stock(3);
    suffer(&mut fixture, RECENT_LOSS, 50);
    start(&mut fixture, "pve-03", TaskKind::Backup);
    expect!["critical pve-03/nic0: the backup of guest 103 to pbs probably fills nic0 of pve-03: corosync link 0 of pve-03 loses packets"].assert_eq(&fixture.sentences(KNET_PACKET_LOSS));

    fixture.edit("pve-03", |report| {
        link(report, "nic0").speed_mbps = Some(1_000)
    });
    add_traffic(&mut fixture, "pve-03", "nic0", 4_700_000, 0);
    expect!["critical pve-03/nic0: the backup of guest 103 to pbs fills nic0 of pve-03: corosync link 0 of pve-03 loses packets"].assert_eq(&fixture.sentences(KNET_PACKET_LOSS));
}

#[test]
fn migration_loads_its_target_too() {
    let mut fixture = stock(3);
    fixture.edit("pve-01", |report| {
        set_cmap(
            report,
            [(
                format!("stats.knet.node2.link0.{RECENT_LATENCY}"),
                CmapValue::U64(300),
            )],
        );
    });
    suffer(&mut fixture, RECENT_LATENCY, 6_000);
    start(&mut fixture, "pve-01", TaskKind::MigrateVm);
    expect!["warning pve-03/nic0: the migration of guest 103 from pve-01 probably fills nic0 of pve-03: corosync link 0 of pve-03 is slow"].assert_eq(&fixture.sentences(KNET_LATENCY));
}

#[test]
fn retransmits_name_only_a_task_on_the_first_link() {
    let sentences = |mut fixture: ClusterFixture| {
        start(&mut fixture, "pve-03", TaskKind::Backup);
        for count in [0, 500] {
            let keys = [("stats.srp.mcast_retx", CmapValue::U64(count))];
            fixture
                .edit("pve-01", |report| set_cmap(report, keys))
                .advance_s(60);
        }
        fixture.sentences(RETRANSMITS)
    };
    expect!["warning the cluster: the backup of guest 103 to pbs probably fills nic0 of pve-03: corosync retransmitted messages within the last 10 minutes"].assert_eq(&sentences(stock(3)));
    expect!["warning the cluster: corosync retransmitted messages within the last 10 minutes"]
        .assert_eq(&sentences(separate()));
}

#[test]
fn task_on_another_port_or_node_is_not_named() {
    for (mut fixture, node) in [(separate(), "pve-03"), (stock(3), "pve-01")] {
        suffer(&mut fixture, RECENT_LOSS, 50);
        start(&mut fixture, node, TaskKind::Backup);
        let sentence = fixture.sentences(KNET_PACKET_LOSS);
        assert!(
            sentence.contains("loses packets") && !sentence.contains("fills"),
            "{sentence}"
        );
    }
}
