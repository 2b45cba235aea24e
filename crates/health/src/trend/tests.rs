use facts::corosync::cmap::{Cmap, CmapValue};
use facts::name::VlanId;
use facts::network::link::Statistics;
use facts::proxmox::tasks::{EndedTask, RunningTask, Task, TaskKind, Tasks};
use facts::report::NodeReport;
use facts::report::reading::ReadProblem;
use facts::report::reading::Reading;
use facts::system::host::{HostLoad, PortTraffic};
use jiff::Timestamp;

use super::*;
use crate::cluster::ConnectionState;
use crate::cluster::testing::{ClusterFixture, iface, known, name, value};

const NODE: &str = "pve-01";
/// The fixture's clock at the start. It is a full hour.
const START: Minutes = 30_000_000;
const ALWAYS: Range<Minutes> = 0..Minutes::MAX;

struct Recording {
    fixture: ClusterFixture,
    sampler: Sampler,
    trends: Trends,
}

impl Recording {
    fn new() -> Self {
        Self {
            fixture: ClusterFixture::with_nodes(2),
            sampler: Sampler::default(),
            trends: Trends::new(FINE_STEP),
        }
    }

    /// Lets time pass, changes the node's report, and takes a sample.
    fn after(&mut self, seconds: u64, change: impl FnOnce(&mut NodeReport)) {
        self.fixture.advance_s(seconds).edit(NODE, change);
        let (cluster, now) = (&self.fixture.cluster, self.fixture.now);
        self.sampler.sample(cluster, now, &mut self.trends);
    }

    fn node(&self) -> &NodeTrends {
        &self.trends.nodes[&name(NODE)]
    }

    /// Returns the points of a metric, with their minutes since the start.
    fn points(&self, metric: Metric) -> Vec<(Minutes, u32)> {
        let series = self.node().series.iter().filter(|it| it.metric == metric);
        let points = series.flat_map(|it| &it.points);
        points.map(|(at, value)| (at - START, *value)).collect()
    }

    /// Like `points`, for eno1 only.
    fn port_points(&self, metric: Metric) -> Vec<(Minutes, u32)> {
        let origin = Origin::Port(iface("eno1"));
        let mut all = self.node().series.iter();
        let series = all.find(|series| series.metric == metric && series.origin == origin);
        let points = series.unwrap().points.iter();
        points.map(|(at, value)| (at - START, *value)).collect()
    }

    fn changes(&self) -> Vec<String> {
        let line = |it: &SettingChange| {
            format!("{} {} {} → {}", it.subject, it.setting, it.before, it.after)
        };
        self.node().changes.iter().map(line).collect()
    }
}

fn cmap(keys: &[(&str, u64)]) -> impl FnOnce(&mut NodeReport) + use<> {
    let keys = keys.iter();
    let keys = keys.map(|(key, value)| (format!("stats.{key}"), CmapValue::U64(*value)));
    let cmap = Cmap::from_iter(keys);
    move |report: &mut NodeReport| report.cmap = known(cmap)
}

fn counters(errors: u64, changes: u64, carrier: bool) -> impl FnOnce(&mut NodeReport) {
    move |report: &mut NodeReport| {
        let port = &mut value(&mut report.links)[0];
        port.carrier = Some(carrier);
        port.statistics = Some(Statistics {
            rx_errors: Some(errors),
            tx_errors: Some(0),
            carrier_changes: Some(changes),
            ..Statistics::default()
        });
    }
}

fn traffic(uptime_s: u64, rx_bytes: u64) -> impl FnOnce(&mut NodeReport) {
    move |report: &mut NodeReport| {
        let port = PortTraffic {
            name: iface("eno1"),
            rx_bytes,
            tx_bytes: 0,
            rx_packets: 0,
            tx_packets: 0,
            rx_missed: 0,
        };
        report.host = known(HostLoad {
            uptime_s,
            traffic: vec![port],
            ..HostLoad::default()
        });
    }
}

#[test]
fn step_keeps_the_worst_latency_of_connected_peers() {
    let latency = |us| {
        cmap(&[
            ("knet.node2.link0.recent_latency_us", us),
            ("knet.node3.link0.recent_latency_us", 200),
            ("knet.node4.link0.recent_latency_us", 90_000),
            ("knet.node4.link0.connected", 0),
        ])
    };
    let mut recording = Recording::new();
    recording.after(0, latency(300));
    recording.after(30, latency(4_000));
    recording.after(30, latency(300));
    recording.after(300, |_| {});
    assert_eq!(recording.points(Metric::LatencyUs), [(0, 4_000), (5, 300)]);
    assert_eq!(recording.points(Metric::LossPermille), [(0, 0), (5, 0)]);
}

#[test]
fn counters_count_their_growth_but_not_a_reset() {
    let counts = |count| {
        cmap(&[
            ("srp.mcast_retx", count),
            ("knet.node2.link1.down_count", count),
        ])
    };
    let mut recording = Recording::new();
    for count in [100, 103, 2, 4] {
        recording.after(30, counts(count));
    }
    recording.after(300, |_| {});
    assert_eq!(recording.points(Metric::Retransmits), [(0, 5), (5, 0)]);
    assert_eq!(recording.points(Metric::LinkDrops), [(0, 5), (5, 0)]);
}

#[test]
fn flap_counts_once_and_a_boot_not_at_all() {
    let mut recording = Recording::new();
    recording.after(0, counters(7, 2, true));
    recording.after(300, counters(9, 3, false));
    recording.after(300, counters(9, 4, true));
    recording.after(300, counters(9, 8, true));
    recording.fixture.reboot(NODE);
    recording.after(300, counters(20, 10, true));
    let flaps = [(0, 0), (5, 1), (10, 0), (15, 2), (20, 0)];
    assert_eq!(recording.port_points(Metric::PortFlaps), flaps);
    let errors = [(0, 0), (5, 2), (10, 0), (15, 0), (20, 0)];
    assert_eq!(recording.port_points(Metric::PortErrors), errors);
}

#[test]
fn silence_is_a_gap_and_its_flaps_count_afterwards() {
    let mut recording = Recording::new();
    recording.after(0, counters(0, 2, true));
    recording.fixture.connection(NODE, ConnectionState::Silent);
    recording.after(300, counters(0, 4, true));
    recording
        .fixture
        .connection(NODE, ConnectionState::Connected);
    recording.after(300, |_| {});
    assert_eq!(recording.port_points(Metric::PortFlaps), [(0, 0), (10, 1)]);
}

#[test]
fn traffic_is_spread_over_the_time_between_readings() {
    let mut recording = Recording::new();
    recording.after(0, traffic(1_000, 0));
    recording.after(600, traffic(1_600, 75_000_000));
    recording.after(3_600, traffic(5_200, 90_000_000));
    let rates = [(0, 1_000), (5, 1_000), (10, 1_000)];
    assert_eq!(recording.points(Metric::ReceivedKbps), rates);
}

#[test]
fn backup_lasts_until_its_task_ends() {
    let start_ms = unix_ms(START);
    let task = |kind| Task {
        node: NODE.to_owned(),
        pid: 1,
        pid_start: 1,
        started: Timestamp::from_millisecond(start_ms).unwrap(),
        kind,
        id: None,
        user: "root@pam".to_owned(),
    };
    let running = |kind| {
        let task = RunningTask {
            task: task(kind),
            alive: Some(true),
            to: None,
            storage: None,
        };
        known(Tasks {
            running: vec![task],
            ..Tasks::default()
        })
    };
    let mut recording = Recording::new();
    recording.after(0, |report| report.tasks = running(TaskKind::MigrateVm));
    assert!(recording.node().backups.is_empty());
    recording.after(30, |report| report.tasks = running(TaskKind::Backup));
    recording.after(30, |_| {});
    assert_eq!(recording.node().backups[&start_ms], start_ms + 60_000);
    recording.after(30, |report| {
        let tasks = value(&mut report.tasks);
        tasks.running.clear();
        tasks.ended.push(EndedTask {
            task: task(TaskKind::Backup),
            ended: Timestamp::from_millisecond(start_ms + 70_000).ok(),
            outcome: None,
        });
    });
    assert_eq!(recording.node().backups[&start_ms], start_ms + 70_000);
    // A later period does not get the same backup again.
    recording.trends = Trends::new(FINE_STEP);
    recording.after(300, |_| {});
    assert!(recording.node().backups.is_empty());
}

#[test]
fn settings_are_changes_but_states_are_not() {
    let mut recording = Recording::new();
    let trunk = |last: u64| {
        move |report: &mut NodeReport| {
            let bridge = &mut value(&mut report.bridges)[0];
            bridge.vlan_filtering = Some(true);
            bridge.ports[0].vlans = Some(vec![facts::network::bridge::VlanRange {
                first: VlanId::new(2).unwrap(),
                last: VlanId::new(last).unwrap(),
                pvid: false,
                untagged: false,
            }]);
        }
    };
    recording.after(0, trunk(4_094));
    recording.after(30, counters(5, 3, false));
    recording.after(30, |it| value(&mut it.links)[3].mtu_bytes = Some(9_000));
    recording.after(30, trunk(29));
    recording.after(30, |it| {
        value(&mut it.links).retain(|link| link.name != iface("vmbr0"));
    });
    let changes = [
        "bond0 MTU 1500 → 9000",
        "bond0 VLANs 2-4094 → 2-29",
        "vmbr0 addresses 10.0.0.1/24 → none",
    ];
    assert_eq!(recording.changes(), changes);
}

#[test]
fn unreadable_interface_is_no_change() {
    let mut recording = Recording::new();
    recording.after(0, |_| {});
    recording.after(30, |report| {
        if let Reading::Known {
            value, problems, ..
        } = &mut report.links
        {
            value.truncate(4);
            value[3].mtu_bytes = None;
            problems.push(ReadProblem::whole("rtnetlink", "a message is too short"));
        }
    });
    assert_eq!(recording.changes(), [""; 0]);
}

#[test]
fn change_by_a_boot_is_found_once_the_network_is_up() {
    let mut recording = Recording::new();
    recording.after(0, |_| {});
    recording.fixture.reboot(NODE);
    recording.after(30, |it| value(&mut it.links)[0].master = None);
    recording.after(30, |report| {
        let port = &mut value(&mut report.links)[0];
        (port.master, port.mtu_bytes) = (Some(iface("bond0")), Some(9_000));
    });
    recording.after(120, |_| {});
    assert_eq!(recording.changes(), ["eno1 MTU 1500 → 9000"]);
}

#[test]
fn downsampling_keeps_peaks_and_sums() {
    let mut recording = Recording::new();
    let node = recording.trends.nodes.entry(name(NODE)).or_default();
    for (minute, value) in [(0, 1), (55, 7), (60, 2), (120, 9)] {
        for metric in [Metric::LatencyUs, Metric::Retransmits] {
            node.add(metric, &Origin::Node, START + minute, value);
        }
    }
    assert_eq!(recording.trends.period(), Some(START..START + 121));
    let fine = std::mem::replace(&mut recording.trends, Trends::new(COARSE_STEP));
    recording.trends.merge(&fine, &(START..START + 120));
    assert_eq!(recording.points(Metric::LatencyUs), [(0, 7), (60, 2)]);
    assert_eq!(recording.points(Metric::Retransmits), [(0, 8), (60, 2)]);
}

#[test]
fn flood_of_one_node_is_limited_and_shown() {
    let mut recording = Recording::new();
    for round in 0..200 {
        recording.after(30, |report| {
            counters(0, 0, true)(report);
            let links = value(&mut report.links);
            links[0].name = iface(&format!("eno{}", 10 + round / 2));
            links[3].mtu_bytes = Some(1_000 + round);
        });
    }
    let mut merged = Trends::new(COARSE_STEP);
    merged.merge(&recording.trends, &ALWAYS);
    let node = &merged.nodes[&name(NODE)];
    let sizes = (node.series.len(), node.changes.len());
    assert_eq!(sizes, (MAX_SERIES, MAX_CHANGES));
    assert_eq!(node.changes.last().unwrap().after, "1199");
    assert!(node.is_truncated && !merged.nodes[&name("pve-02")].is_truncated);
}

#[test]
fn window_has_the_finest_step_that_is_kept_and_fits() {
    let now = START + 7;
    let window = |from: Minutes, to: Minutes| {
        let window = Window::new(now - from, now - to, now);
        assert!(WINDOW_STEPS.contains(&window.steps()), "{window:?}");
        assert!(window.period.end <= now + window.step, "{window:?}");
        window
    };
    assert_eq!(window(DAY, 0).period, START + 5 - DAY..START + 10);
    for (from, to, step) in [
        (0, 0, FINE_STEP),
        (DAY, 0, FINE_STEP),
        (2 * DAY + 10, 2 * DAY, FINE_STEP),
        (4 * DAY + 10, 4 * DAY, COARSE_STEP),
        (7 * DAY, 0, COARSE_STEP),
        (400 * DAY, 0, OVERVIEW_STEP),
        (0, DAY, FINE_STEP),
    ] {
        assert_eq!(window(from, to).step, step, "{from} to {to}");
    }
}
