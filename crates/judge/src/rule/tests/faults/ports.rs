use expect_test::expect;
use facts::journal::{Journal, JournalEvent, Meaning};
use facts::network::bond::Duplex;
use facts::network::link::{Link, Statistics};
use facts::report::reading::Reading;
use health::element::Element;
use jiff::Timestamp;

use super::{faults, sentences};
use crate::rule::names::{LINK_HUNG, LINK_SLOW};
use crate::testing::network::{ACTIVE_BACKUP, add_traffic, link, separate, stock, trunk};
use crate::testing::{ClusterFixture, iface, known, value};

fn count(fixture: &mut ClusterFixture, statistics: &Statistics) {
    fixture.edit("pve-03", |report| {
        value(&mut report.links)[0].statistics = Some(statistics.clone());
    });
}

#[test]
fn reports_errors_while_the_counter_rises() {
    let mut fixture = ClusterFixture::healthy();
    let mut statistics = Statistics {
        rx_crc_errors: Some(4_000),
        ..Statistics::default()
    };
    count(&mut fixture, &statistics);
    fixture.restart_collector();
    assert!(
        faults(&fixture).is_empty(),
        "what was counted before is not news"
    );
    fixture.advance_s(30);
    statistics.rx_crc_errors = Some(4_025);
    count(&mut fixture, &statistics);
    expect![[r#"
        warning pve-03/eno1: eno1 of pve-03 has errors
          Replace the cable or the transceiver of pve-03 eno1 (sw-a port Ethernet3)."#]]
    .assert_eq(&sentences(&fixture));
    fixture.advance_s(700);
    assert!(faults(&fixture).is_empty());
}

#[test]
fn ignores_few_errors_and_a_counter_reset() {
    let mut fixture = ClusterFixture::healthy();
    let mut statistics = Statistics {
        rx_crc_errors: Some(90),
        tx_errors: Some(0),
        ..Statistics::default()
    };
    count(&mut fixture, &statistics);
    fixture.restart_collector().advance_s(120);
    statistics.tx_errors = Some(3);
    statistics.rx_crc_errors = Some(50);
    count(&mut fixture, &statistics);
    assert!(faults(&fixture).is_empty());
}

/// Lets the storage port of pve-03 receive and drop so many frames, for some minutes.
fn receive(fixture: &mut ClusterFixture, minutes: u32, frames: u64, missed: u64) {
    for _ in 0..minutes {
        add_traffic(fixture, "pve-03", "nic2", frames, missed);
    }
}

#[test]
fn reports_a_port_that_keeps_dropping_frames() {
    let mut fixture = separate();
    receive(&mut fixture, 3, 5_000_000, 60_000);
    expect![[r#"
        warning pve-03/nic2: nic2 of pve-03 is full and drops frames
          Look for the traffic that fills pve-03 nic2."#]]
    .assert_eq(&sentences(&fixture));

    receive(&mut fixture, 10, 5_000_000, 0);
    assert!(faults(&fixture).is_empty());
}

#[test]
fn ignores_drops_in_a_burst_or_on_a_fast_card() {
    for (minutes, frames, missed) in [
        (2, 5_000_000, 60_000),
        (9, 1_000, 50),
        (9, 200_000_000, 9_000),
    ] {
        let mut fixture = separate();
        receive(&mut fixture, minutes, frames, missed);
        assert!(faults(&fixture).is_empty(), "{missed}");
    }
}

#[test]
fn half_duplex_counts_on_a_real_port_in_use() {
    let told = |port: &str, driver: &str| {
        let mut fixture = stock(3);
        fixture.edit("pve-03", |report| {
            let port = link(report, port);
            (port.duplex, port.driver) = (Some(Duplex::Half), Some(driver.to_owned()));
        });
        sentences(&fixture)
    };
    expect![[r#"
        warning pve-03/nic0: nic0 of pve-03 runs at half duplex
          Check the cable of pve-03 nic0, and autonegotiation at both ends."#]]
    .assert_eq(&told("nic0", "igb"));
    assert!(!told("nic1", "igb").contains("warning"));
    assert_eq!(told("nic0", "cdc_ncm"), "");
}

#[test]
fn reports_flapping_port_with_the_count() {
    let mut fixture = ClusterFixture::healthy();
    assert!(faults(&fixture).is_empty());
    for carrier in [false, true, false, true, false, true] {
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].carrier = Some(carrier);
        });
    }
    expect![[r#"
        warning pve-03/eno1: eno1 of pve-03 flaps
          Replace the cable or the transceiver of pve-03 eno1 (sw-a port Ethernet3)."#]]
    .assert_eq(&sentences(&fixture));
}

#[test]
fn kernel_counter_catches_fast_flapping() {
    let mut fixture = ClusterFixture::healthy();
    let count = |fixture: &mut ClusterFixture, changes| {
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].statistics = Some(Statistics {
                carrier_changes: Some(changes),
                ..Statistics::default()
            });
        });
    };
    count(&mut fixture, 400);
    fixture.restart_collector();
    assert!(faults(&fixture).is_empty());
    fixture.advance_s(30);
    count(&mut fixture, 420);
    assert_eq!(faults(&fixture).len(), 1);
    fixture.advance_s(700);
    assert!(faults(&fixture).is_empty());
}

#[test]
fn ignores_a_single_outage() {
    let mut fixture = ClusterFixture::healthy();
    for carrier in [false, true] {
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].carrier = Some(carrier);
        });
    }
    assert!(faults(&fixture).is_empty());
}

/// Takes the link away for `down_s`, `period_s` after the last time.
fn interrupt(fixture: &mut ClusterFixture, down_s: u64, period_s: u64) {
    for (seconds, carrier) in [(period_s - down_s, false), (down_s, true)] {
        fixture.advance_s(seconds).edit("pve-03", |report| {
            value(&mut report.links)[0].carrier = Some(carrier);
        });
    }
}

#[test]
fn reports_a_short_outage_every_few_minutes() {
    let mut fixture = ClusterFixture::healthy();
    for _ in 0..4 {
        assert!(faults(&fixture).is_empty());
        interrupt(&mut fixture, 3, 330);
    }
    expect![[r#"
        warning pve-03/eno1: eno1 of pve-03 flaps
          Replace the cable or the transceiver of pve-03 eno1 (sw-a port Ethernet3)."#]]
    .assert_eq(&sentences(&fixture));

    fixture.advance_s(601);
    assert!(faults(&fixture).is_empty());
}

#[test]
fn ignores_reboots_of_the_switch() {
    let mut fixture = ClusterFixture::healthy();
    for _ in 0..3 {
        interrupt(&mut fixture, 75, 900);
        // The link bounces once more when the switch loads its configuration.
        interrupt(&mut fixture, 3, 130);
        assert!(faults(&fixture).is_empty());
    }
}

#[test]
fn ignores_reboots_and_reloads_of_the_node() {
    let mut fixture = ClusterFixture::healthy();
    for _ in 0..5 {
        fixture.reboot("pve-03");
        interrupt(&mut fixture, 3, 330);
        assert!(faults(&fixture).is_empty());
    }
    for mtu in 2_000..2_005 {
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].mtu_bytes = Some(mtu)
        });
        interrupt(&mut fixture, 3, 330);
        assert!(faults(&fixture).is_empty());
    }
}

fn event(fixture: &ClusterFixture, seconds_ago: i64, meaning: Meaning) -> JournalEvent {
    let at = fixture.now.unix_ms - seconds_ago * 1_000;
    JournalEvent {
        time: Some(Timestamp::from_millisecond(at).unwrap()),
        identifier: Some("kernel".to_owned()),
        message: "e1000e 0000:00:1f.6 eno3: Detected Hardware Unit Hang:".to_owned(),
        meaning: Some(meaning),
        card: Some(iface("eno3")),
        ..JournalEvent::default()
    }
}

fn report_events(fixture: &mut ClusterFixture, events: Vec<JournalEvent>) {
    fixture
        .cluster
        .nodes
        .values_mut()
        .for_each(|node| std::sync::Arc::make_mut(node).seen.skew_ms = Some(0));
    fixture.edit("pve-03", |report| {
        report.journal = known(Journal {
            events,
            ..Journal::default()
        });
    });
}

#[test]
fn reports_hung_card_while_its_link_is_up() {
    let mut fixture = ClusterFixture::healthy();
    assert!(faults(&fixture).is_empty());
    let events = vec![
        event(&fixture, 20, Meaning::CardHung),
        event(&fixture, 5, Meaning::CardHung),
    ];
    report_events(&mut fixture, events);
    expect![[r#"
        warning pve-03/eno3: pve-03 lost corosync link 1: eno3 of pve-03 hangs
          Check the driver and the offloading of pve-03 eno3."#]]
    .assert_eq(&sentences(&fixture));
    let found = crate::rule::findings_of(LINK_HUNG, &fixture.scene());
    assert!(
        found[0]
            .effects
            .iter()
            .any(|thing| matches!(thing, Element::Knet { .. }))
    );
    let events = vec![
        event(&fixture, 20, Meaning::CardHung),
        event(&fixture, 5, Meaning::CardIsBack),
    ];
    report_events(&mut fixture, events);
    expect![[r#"
        warning pve-03/eno3: eno3 of pve-03 hung and was reset
          Check the driver and the offloading of pve-03 eno3."#]]
    .assert_eq(&sentences(&fixture));
}

#[test]
fn ignores_an_old_hang() {
    let mut fixture = ClusterFixture::healthy();
    let events = vec![event(&fixture, 4_000, Meaning::CardHung)];
    report_events(&mut fixture, events);
    assert!(faults(&fixture).is_empty());
}

#[test]
fn reports_port_that_became_slower() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", |report| {
        value(&mut report.links)[0].speed_mbps = Some(100);
    });
    expect!["warning pve-03/eno1: eno1 of pve-03 runs at 100 Mbps"]
        .assert_eq(&fixture.sentences(LINK_SLOW));
}

#[test]
fn ignores_port_without_carrier() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(LINK_SLOW).is_empty());
    fixture.edit("pve-03", |report| {
        let port = &mut value(&mut report.links)[0];
        port.carrier = Some(false);
        port.speed_mbps = Some(100);
    });
    assert!(fixture.found(LINK_SLOW).is_empty());
}

/// Creates one node for each speed that eno3 always had.
fn with_speeds(speeds: &[u32]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(speeds.len().try_into().unwrap());
    for node in fixture.cluster.nodes.values_mut() {
        std::sync::Arc::make_mut(node).past = std::sync::Arc::default();
    }
    for (id, mbps) in (1..).zip(speeds) {
        edit(&mut fixture, &format!("pve-{id:02}"), |port| {
            (port.speed_mbps, port.ifindex) = (Some(*mbps), Some(4))
        });
    }
    fixture
}

fn edit(fixture: &mut ClusterFixture, node: &str, change: impl FnOnce(&mut Link)) {
    fixture.edit(node, |report| change(&mut value(&mut report.links)[2]));
}

#[test]
fn reports_port_that_is_slower_than_the_majority() {
    expect!["warning pve-03/eno3: eno3 of pve-03 runs at 1000 Mbps"]
        .assert_eq(&with_speeds(&[10_000, 10_000, 1_000, 10_000]).sentences(LINK_SLOW));
    let mut fixture = with_speeds(&[1_000, 1_000, 100]);
    assert_eq!(fixture.found(LINK_SLOW), ["warning pve-03/eno3"]);
    edit(&mut fixture, "pve-01", |port| {
        (port.carrier, port.speed_mbps) = (Some(false), None)
    });
    assert_eq!(fixture.found(LINK_SLOW), ["warning pve-03/eno3"]);
}

#[test]
fn fallback_speed_needs_no_majority() {
    assert_eq!(
        with_speeds(&[1_000, 100]).found(LINK_SLOW),
        ["warning pve-02/eno3"]
    );
    assert!(with_speeds(&[1_000, 100, 100]).found(LINK_SLOW).is_empty());
}

#[test]
fn ignores_mixed_hardware() {
    let mixed = [
        &[10_000, 1_000][..],
        &[2_500, 2_500, 1_000],
        &[10_000, 10_000, 1_000, 1_000],
        &[1_000, 1_000, 1_000, 10_000],
    ];
    for speeds in mixed {
        assert!(
            with_speeds(speeds).found(LINK_SLOW).is_empty(),
            "{speeds:?}"
        );
    }
}

#[test]
fn ignores_other_driver_other_role_and_unused_port() {
    let changes: [fn(&mut Link); 3] = [
        |port| port.driver = Some("tg3".to_owned()),
        |port| port.master = Some(iface("vmbr9")),
        |port| port.addresses = Some(Vec::new()),
    ];
    for change in changes {
        let mut fixture = with_speeds(&[1_000, 100]);
        // Otherwise the file would say that the port is meant to be used.
        fixture.edit("pve-02", |report| report.interfaces = Reading::NeverHeard);
        assert_eq!(fixture.found(LINK_SLOW).len(), 1);

        edit(&mut fixture, "pve-02", change);
        assert!(fixture.found(LINK_SLOW).is_empty());
    }
}

#[test]
fn port_that_was_faster_before_is_one_fault() {
    let mut fixture = ClusterFixture::with_nodes(2);
    edit(&mut fixture, "pve-02", |port| port.speed_mbps = Some(100));
    assert_eq!(fixture.scene().health().faults().len(), 1);
}

#[test]
fn errors_count_as_a_share_of_the_traffic() {
    for (frames, errors, severity) in [
        (5_000_000, 25, "info"),
        (5_000_000, 2_500, "warning"),
        (1_000, 25, "warning"),
    ] {
        let mut fixture = separate();
        for rx_crc_errors in [Some(0), Some(errors)] {
            receive(&mut fixture, 2, frames, 0);
            fixture.edit("pve-03", |report| {
                link(report, "nic2").statistics = Some(Statistics {
                    rx_crc_errors,
                    ..Statistics::default()
                });
            });
        }
        assert_eq!(
            faults(&fixture),
            [format!("link-errors {severity} pve-03/nic2")]
        );
    }
}

#[test]
fn hang_hurts_guests_only_on_the_active_port() {
    for (port, severity, hurt) in [("nic0", "critical", true), ("nic1", "warning", false)] {
        let mut fixture = trunk(ACTIVE_BACKUP);
        let hang = JournalEvent {
            card: Some(iface(port)),
            ..event(&fixture, 5, Meaning::CardHung)
        };
        report_events(&mut fixture, vec![hang]);

        assert_eq!(
            faults(&fixture),
            [format!("link-hung {severity} pve-03/{port}")]
        );
        let found = crate::rule::findings_of(LINK_HUNG, &fixture.scene());
        assert_eq!(!found[0].news.hurt.is_empty(), hurt);
    }
}
