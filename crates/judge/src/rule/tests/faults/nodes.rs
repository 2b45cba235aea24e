//! Nodes that are overloaded, unstable, unreliable or out of step with the others.

use expect_test::expect;
use facts::journal::{Mishap, RecordEntry};
use facts::report::NodeReport;
use facts::system::host::{HostLoad, LoadAverage, Memory, Pressure};
use health::cluster::ConnectionState;
use health::cluster::ha_testing::with_ha;
use health::world::delay::Delay;
use jiff::Timestamp;

use crate::rule::names::*;
use crate::testing::{ClusterFixture, known, value};

fn skewed(skews: &[i64]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(u32::try_from(skews.len()).unwrap());
    for (node, skew) in fixture.cluster.nodes.values_mut().zip(skews) {
        std::sync::Arc::make_mut(node).seen.skew_ms = Some(*skew);
    }
    fixture
}

#[test]
fn reports_the_node_whose_clock_differs() {
    assert!(skewed(&[0, 900, -900]).found(NODE_CLOCK_SKEW).is_empty());
    expect!["warning pve-02: the clock of pve-02 is 5.2 s behind those of the other nodes"]
        .assert_eq(&skewed(&[0, -5_200, 10]).sentences(NODE_CLOCK_SKEW));
    expect!["warning pve-02: the clock of pve-02 is 5.2 s ahead of the collector's"]
        .assert_eq(&skewed(&[0, 5_200]).sentences(NODE_CLOCK_SKEW));
}

#[test]
fn reports_the_collector_clock_if_all_nodes_agree() {
    expect![
        "warning the cluster: the collector's clock is 30.0 s behind the clocks of its 3 nodes"
    ]
    .assert_eq(&skewed(&[30_000, 30_010, 29_990]).sentences(NODE_CLOCK_SKEW));
}

/// Gives pve-02 16 threads and 64 GiB, under this pressure on CPU, I/O and memory.
pub(crate) fn strain(fixture: &mut ClusterFixture, load: f64, free_gib: u64, percent: [f64; 3]) {
    let [cpu_percent, io_percent, memory_percent] = percent;
    let host = HostLoad {
        load: LoadAverage {
            over_5_min: load,
            ..LoadAverage::default()
        },
        cpu_threads: Some(16),
        memory: Some(Memory {
            total_bytes: 64 << 30,
            available_bytes: free_gib << 30,
        }),
        pressure: Some(Pressure {
            cpu_percent,
            io_percent,
            memory_percent,
        }),
        ..HostLoad::default()
    };
    fixture.edit("pve-02", |report| report.host = known(host));
}

fn found(load: f64, free_gib: u64, percent: [f64; 3]) -> String {
    let mut fixture = ClusterFixture::with_nodes(3);
    strain(&mut fixture, load, free_gib, percent);
    fixture.sentences(NODE_OVERLOADED)
}

#[test]
fn names_what_is_short() {
    expect!["warning pve-02: pve-02 is overloaded"].assert_eq(&found(40.0, 30, [85.0, 0.0, 0.0]));
    expect!["warning pve-02: pve-02 is overloaded"].assert_eq(&found(20.0, 30, [5.0, 90.0, 0.0]));
    expect!["warning pve-02: pve-02 is overloaded"].assert_eq(&found(4.0, 1, [5.0, 30.0, 25.0]));
}

#[test]
fn ordinary_load_of_a_large_node_is_no_queue() {
    let mut fixture = ClusterFixture::with_nodes(3);
    strain(&mut fixture, 20.0, 30, [5.0, 90.0, 0.0]);
    fixture.edit("pve-02", |report| {
        value(&mut report.host).cpu_threads = Some(96)
    });
    assert!(fixture.found(NODE_OVERLOADED).is_empty());
}

#[test]
fn ignores_a_busy_node_and_a_container_at_its_limits() {
    assert!(found(18.0, 2, [35.0, 20.0, 1.0]).is_empty());
    assert!(found(3.0, 30, [95.0, 95.0, 60.0]).is_empty());
}

/// Gives each node a record, in which these mishaps happened both one and two days ago.
pub(crate) fn twice(nodes: u32, mishaps: &[(&str, Mishap)]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(nodes);
    set_records(&mut fixture, &[2, 1], mishaps);
    fixture
}

fn set_records(fixture: &mut ClusterFixture, days_ago: &[i64], mishaps: &[(&str, Mishap)]) {
    let now_s = fixture.now.unix_ms / 1_000;
    let ago = |seconds: i64| Timestamp::from_second(now_s - seconds).unwrap();

    fixture.edit_all(|name, report| {
        let mut journal = report.journal.known().cloned().unwrap_or_default();
        journal.record.since = Some(ago(40 * 86_400));
        journal.record.entries.clear();
        for days in days_ago {
            for (_, mishap) in mishaps.iter().filter(|(node, _)| name.as_str() == *node) {
                journal.record.entries.push(RecordEntry {
                    mishap: mishap.clone(),
                    at: ago(days * 86_400),
                    until: Some(ago(days * 86_400 - 300)),
                    quote: String::new(),
                });
            }
        }
        report.journal = known(journal);
    });
}

#[test]
fn second_mishap_in_30_days_is_a_finding() {
    let mishaps = [("pve-02", Mishap::NoTrace)];
    let mut fixture = twice(3, &mishaps);
    expect!["warning pve-02: pve-02 failed 2 times in 30 days"]
        .assert_eq(&fixture.sentences(NODE_UNRELIABLE));

    set_records(&mut fixture, &[31, 1], &mishaps);
    assert!(fixture.found(NODE_UNRELIABLE).is_empty());
}

#[test]
fn node_is_blamed_only_for_its_own_mishaps() {
    use Mishap::{DropOut, Fenced, NoTrace, Planned};
    let blamed =
        |nodes, mishaps: &[(&str, Mishap)]| twice(nodes, mishaps).found(NODE_UNRELIABLE).join(", ");

    assert_eq!(blamed(3, &[("pve-02", DropOut)]), "warning pve-02");
    assert_eq!(blamed(3, &[("pve-02", Planned)]), "");
    assert_eq!(blamed(2, &[("pve-01", DropOut), ("pve-02", Planned)]), "");
    assert_eq!(
        blamed(
            3,
            &[("pve-01", Fenced), ("pve-02", Fenced), ("pve-03", DropOut)]
        ),
        ""
    );

    let power_cut = [
        ("pve-01", NoTrace),
        ("pve-02", NoTrace),
        ("pve-03", NoTrace),
    ];
    assert_eq!(blamed(3, &power_cut), "");
    assert_eq!(
        blamed(2, &[("pve-01", DropOut), ("pve-02", NoTrace)]),
        "warning pve-02"
    );
}

#[test]
fn drop_out_needs_peers_that_remember_the_time() {
    let mut fixture = twice(3, &[("pve-02", Mishap::DropOut)]);
    fixture.edit("pve-01", |report| {
        report.journal = known(facts::journal::Journal::default())
    });
    assert!(fixture.found(NODE_UNRELIABLE).is_empty());
}

fn without_master(report: &mut NodeReport) {
    value(&mut report.ha).manager.as_mut().unwrap().is_old = Some(true);
}

#[test]
fn names_a_single_dissenter_until_it_is_revoked() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    fixture.edit("pve-02", without_master);
    expect!["warning the cluster: pve-02 contradicts the other nodes about HA"]
        .assert_eq(&fixture.sentences(NODES_DISAGREE));
    assert!(fixture.found(HA_NO_MASTER).is_empty());
    fixture.connection("pve-02", ConnectionState::Revoked);
    assert!(fixture.found(NODES_DISAGREE).is_empty());
}

#[test]
fn tie_blames_nobody_and_reports_the_fault() {
    let mut fixture = ClusterFixture::with_nodes(2);
    with_ha(&mut fixture);
    fixture.edit("pve-02", without_master);
    expect!["warning the cluster: the nodes contradict each other about HA"]
        .assert_eq(&fixture.sentences(NODES_DISAGREE));
    assert_eq!(fixture.found(HA_NO_MASTER), ["warning HA"]);
}

#[test]
fn ignores_timestamps_and_nodes_without_quorum() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    fixture.edit("pve-01", |report| {
        value(&mut report.ha).manager.as_mut().unwrap().timestamp = None;
    });
    fixture.leave(3).edit("pve-03", without_master);
    assert!(fixture.found(NODES_DISAGREE).is_empty());
}

const RETRY: &str = "[status] notice: cpg_send_message retry 10";

#[test]
fn only_a_repeated_complaint_is_alerted() {
    let mut fixture = ClusterFixture::with_nodes(3);
    for is_alerted in [false, false, true] {
        fixture.advance_s(100).log("pve-02", "pmxcfs", RETRY);
        let found = crate::rule::findings_of(SERVICES_UNSTABLE, &fixture.scene());
        assert_eq!(found[0].delay == Delay::CONFIRM, is_alerted);
    }
    expect!["warning pve-02: pmxcfs has to wait for corosync on pve-02"]
        .assert_eq(&fixture.sentences(SERVICES_UNSTABLE));
    fixture.log("pve-01", "pmxcfs", RETRY);
    expect!["warning the cluster: pmxcfs has to wait for corosync on pve-01, pve-02"]
        .assert_eq(&fixture.sentences(SERVICES_UNSTABLE));
    assert_eq!(
        fixture.advance_s(300).found(SERVICES_UNSTABLE),
        ["warning pve-02"]
    );
    assert!(fixture.advance_s(100).found(SERVICES_UNSTABLE).is_empty());
}
