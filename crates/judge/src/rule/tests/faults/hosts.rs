//! Faults of a node as a machine.

use expect_test::expect;
use facts::proxmox::certificate::Certificate;
use facts::system::clock::Clock;
use health::element::Element;
use health::state::State;
use jiff::Timestamp;

use crate::rule::names::*;
use crate::testing::{ClusterFixture, disk_errors, known, name, value};

fn state(fixture: &ClusterFixture) -> State {
    let node = Element::Node(name("pve-02"));
    fixture.scene().health().state(&node)
}

#[test]
fn alert_quotes_no_unknown_error() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.log("pve-02", "kernel", "tmpfs: Unknown parameter 'call me'");
    disk_errors(&mut fixture, "pve-02", 3);

    let found = format!(
        "{:?}",
        crate::rule::findings_of(NODE_FAILING, &fixture.scene())
    );
    assert!(found.contains("I/O error") && !found.contains("call me"));
}

#[test]
fn repeated_disk_errors_degrade_the_node_for_hours() {
    let mut fixture = ClusterFixture::with_nodes(3);
    disk_errors(&mut fixture, "pve-02", 2);
    assert!(fixture.found(NODE_FAILING).is_empty());
    assert_eq!(state(&fixture), State::Working);

    disk_errors(&mut fixture, "pve-02", 1);
    fixture.advance_s(5 * 3_600);
    expect![[r#"warning pve-02: pve-02 has disk errors: pve-02 logs "I/O error, dev sda, sector 2048 (3 times)""#]]
        .assert_eq(&fixture.sentences(NODE_FAILING));
    assert_eq!(state(&fixture), State::Degraded);

    assert!(fixture.advance_s(3_601).found(NODE_FAILING).is_empty());
    assert_eq!(state(&fixture), State::Working);
}

#[test]
fn dead_daemon_counts_until_it_starts() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.log(
        "pve-02",
        "systemd",
        "pvestatd.service: Failed with result 'signal'.",
    );
    fixture.advance_s(86_400);
    expect![[r#"warning pve-02: pvestatd is dead on pve-02: pve-02 logs "pvestatd.service: Failed with result 'signal'.""#]]
    .assert_eq(&fixture.sentences(NODE_FAILING));

    fixture.log(
        "pve-02",
        "systemd",
        "Started pvestatd.service - PVE Status Daemon.",
    );
    assert!(fixture.found(NODE_FAILING).is_empty());
}

#[test]
fn single_error_is_quoted_until_there_are_more() {
    let mut fixture = ClusterFixture::with_nodes(3);
    disk_errors(&mut fixture, "pve-02", 1);
    expect![[
        r#"info pve-02: pve-02 has disk errors: pve-02 logs "I/O error, dev sda, sector 2048""#
    ]]
    .assert_eq(&fixture.sentences(KERNEL_ERRORS));

    disk_errors(&mut fixture, "pve-02", 2);
    assert!(fixture.found(KERNEL_ERRORS).is_empty());
}

#[test]
fn only_an_unsynchronised_clock_is_a_fault() {
    let mut fixture = ClusterFixture::with_nodes(3);
    let mut found = |node: &str, synchronised| {
        fixture.edit(node, |report| {
            report.time = known(Clock {
                synchronised,
                ..Clock::default()
            })
        });
        fixture.sentences(CLOCK_UNSYNCHRONISED)
    };
    assert!(found("pve-02", None).is_empty());
    assert!(found("pve-02", Some(true)).is_empty());
    expect!["warning the cluster: the clock is not synchronised on pve-02"]
        .assert_eq(&found("pve-02", Some(false)));
    expect!["warning the cluster: the clock is not synchronised on pve-02, pve-03"]
        .assert_eq(&found("pve-03", Some(false)));

    let scene = fixture.scene();
    let health = scene.health();
    assert_eq!(health.state(&Element::Clock(name("pve-02"))), State::Broken);
    assert_eq!(health.state(&Element::Cluster), State::Working);
    let summary = health.node_summary(&name("pve-02"), &health.findings());
    assert_eq!(summary.state, State::Degraded);
}

fn expires(fixture: &mut ClusterFixture, name: &str, days: i64) {
    let at = Timestamp::from_millisecond(fixture.now.unix_ms + days * 86_400_000 + 1_000).ok();
    let certificate = Certificate {
        name: name.to_owned(),
        subject: None,
        unit: None,
        expires: at,
    };
    fixture.edit_all(|_, report| report.certificates = known(vec![certificate.clone()]));
}

#[test]
fn reports_certificate_two_weeks_before_expiry() {
    let mut fixture = ClusterFixture::with_nodes(2);
    expires(&mut fixture, "pve-ssl.pem", 14);
    assert!(fixture.found(CERTIFICATE).is_empty());
    expires(&mut fixture, "pve-ssl.pem", 13);
    expect![[r#"
        warning pve-01: a certificate of pve-01 needs renewal: pve-ssl.pem expires in 13 days
        warning pve-02: a certificate of pve-02 needs renewal: pve-ssl.pem expires in 13 days"#]]
    .assert_eq(&fixture.sentences(CERTIFICATE));
}

#[test]
fn reports_expiring_ca_certificate_once() {
    let mut fixture = ClusterFixture::with_nodes(3);
    expires(&mut fixture, "pve-root-ca.pem", -2);
    expect!["warning the cluster: a certificate of the cluster needs renewal: pve-root-ca.pem has expired"].assert_eq(&fixture.sentences(CERTIFICATE));
}

#[test]
fn reports_differing_copy_with_its_differences() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(CONFIG_DRIFT).is_empty());
    fixture.edit("pve-06", |report| {
        let local = value(&mut report.corosync_conf).local.as_mut().unwrap();
        local.nodes[2].addresses.insert(0, "10.0.0.99".to_owned());
    });
    expect!["warning pve-06: corosync.conf of pve-06 has drifted: the local copy differs from the cluster's (same version, different content: nodelist)"].assert_eq(&fixture.sentences(CONFIG_DRIFT));
}

#[test]
fn reports_outdated_running_version() {
    let mut fixture = ClusterFixture::with_nodes(2);
    fixture.edit("pve-02", |report| {
        value(&mut report.corosync).config_version = Some(7)
    });
    expect!["warning pve-02: corosync.conf of pve-02 has drifted: corosync runs with version 7, and the file has 8"].assert_eq(&fixture.sentences(CONFIG_DRIFT));
}

const HUNG: &str = "INFO: task zstd:612 blocked for more than 122 seconds.";
const SUSPENDED: &str =
    "WARNING: Pool 'tank' has encountered an uncorrectable I/O failure and has been suspended.";

/// A change of the node's present readings, beside its journal.
type Present = fn(&mut facts::report::NodeReport);

fn pool_is_inactive(report: &mut facts::report::NodeReport) {
    let storage = value(&mut report.storage);
    storage.configured = Some(
        facts::parse::storage::parse("zfspool: tank\n\tpool tank\n")
            .unwrap()
            .value,
    );
    storage.inactive = Some(vec!["tank".to_owned()]);
}

fn disks_stall(report: &mut facts::report::NodeReport) {
    value(&mut report.host).pressure = Some(facts::system::host::Pressure {
        io_percent: 99.0,
        ..Default::default()
    });
}

fn nothing_is_read(report: &mut facts::report::NodeReport) {
    value(&mut report.host).pressure = None;
    value(&mut report.storage).inactive = None;
}

#[test]
fn present_state_answers_a_line() {
    let cases: [(&str, u64, Present, bool); 7] = [
        (HUNG, 0, |_| {}, false),
        (HUNG, 0, disks_stall, true),
        (HUNG, 0, pool_is_inactive, true),
        (HUNG, 0, nothing_is_read, true),
        (SUSPENDED, 0, |_| {}, true),
        (SUSPENDED, 7, |_| {}, false),
        (SUSPENDED, 7, pool_is_inactive, true),
    ];
    for (index, (line, hours, present, is_failing)) in cases.into_iter().enumerate() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture
            .log("pve-02", "kernel", line)
            .log("pve-02", "kernel", line);
        fixture.advance_s(hours * 3_600).edit("pve-02", present);
        assert_eq!(
            !fixture.found(NODE_FAILING).is_empty(),
            is_failing,
            "{index}"
        );
    }
}
