use std::sync::Arc;

use facts::corosync::cmap::{CmapValue, RECENT_LOSS};
use facts::name::{IfaceName, NodeName};
use facts::proxmox::guests::{Guest, GuestConfig, GuestKind};
use facts::report::NodeReport;
use facts::report::reading::Reading;
use health::cluster::{Cluster, ConnectionState, NodeFacts};

use super::super::render_snapshot;
use super::super::snapshot::MetricsSnapshot;
use super::super::tests::{NOW, picture, view};
use super::*;
use crate::cluster::keeper::view::ClusterView;

const LINK: &str = r#"{node="pve-01",link="1",peer="pve-02"}"#;
const LINK_STATE: &str =
    r#"element_state{node="pve-01",kind="corosync-link",name="1",peer="pve-02"}"#;
const COMPLETE: &str = "cluster_elements_complete{}";

/// Three nodes with eno1 and eno2 in bond0, and eno3 for corosync's link 1.
struct Fixture {
    reports: Vec<NodeReport>,
    /// The connection of pve-01.
    connection: ConnectionState,
    reader: ElementReader,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        let site = site::Site::parse("extends = 'simulated/mlag-pair'\nnodes = 3").unwrap();
        let simulator = site::Simulator::new(site, "pve", NOW.unix_ms).unwrap();
        Self {
            reports: simulator.reports().unwrap(),
            connection: ConnectionState::Connected,
            reader: ElementReader::default(),
            now: Instant::now(),
        }
    }

    /// Reads the elements of this many copies of the cluster.
    fn read(&mut self, copies: usize) -> MetricsSnapshot {
        let mut cluster = Cluster::default();
        for (number, report) in (1..).zip(&self.reports) {
            let name = NodeName::new(format!("pve-{number:02}")).unwrap();
            let mut facts = NodeFacts::of_snapshot(report, Some(0), NOW);
            cluster.apply(&name, facts.clone(), NOW);
            if number == 1 {
                facts.connection = self.connection;
                cluster.apply(&name, facts, NOW);
            }
        }

        let view = ClusterView {
            seen: Arc::new(cluster),
            ..view("pve", &[])
        };
        let mut picture = picture(vec![view; copies]);
        self.reader.read(&mut picture.clusters, self.now);
        picture
    }

    /// Returns the value of each series, without the prefix and the cluster's labels.
    fn scrape(&mut self) -> BTreeMap<String, String> {
        let picture = self.read(1);
        let id = &picture.clusters[0].view.cluster;
        let cluster = format!("cluster=\"pve\",cluster_id=\"{id}\"");
        let output = render_snapshot(&picture)
            .replace(&cluster, "")
            .replace("{,", "{");

        let mut values = BTreeMap::new();
        for line in output.lines() {
            if let Some(line) = line.strip_prefix("quorate_") {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let earlier = values.insert(series.to_owned(), value.to_owned());
                assert_eq!(earlier, None, "{series} appears twice");
            }
        }
        values
    }

    fn port(&mut self, name: &str) -> &mut facts::network::link::Link {
        let mut links = value(&mut self.reports[0].links).iter_mut();
        links.find(|link| link.name.as_str() == name).unwrap()
    }

    /// Gives pve-01 many further bonds, in place of those of the last call.
    fn invent_bonds(&mut self, prefix: &str, count: usize) {
        let bonds = value(&mut self.reports[0].bonds);
        bonds.truncate(1);
        for number in 0..count {
            let mut bond = bonds[0].clone();
            bond.name = IfaceName::new(format!("{prefix}{number}")).unwrap();
            bond.slaves.clear();
            bonds.push(bond);
        }

        let mut link = self.port("bond0").clone();
        link.master = None;
        let links = value(&mut self.reports[0].links);
        for number in 0..count {
            link.name = IfaceName::new(format!("{prefix}{number}")).unwrap();
            links.push(link.clone());
        }
    }

    fn run_guests(&mut self, count: u32) {
        let guests = (100..100 + count).map(|id| Guest {
            id,
            kind: GuestKind::Machine,
            running: Some(true),
            config: Some(GuestConfig::default()),
        });
        value(&mut self.reports[0].guests).here = guests.collect();
    }
}

fn value<T>(reading: &mut Reading<T>) -> &mut T {
    match reading {
        Reading::Known { value, .. } => value,
        _ => panic!("not known"),
    }
}

fn state(kind: &str, name: &str) -> String {
    format!(r#"element_state{{node="pve-01",kind="{kind}",name="{name}",peer=""}}"#)
}

fn count(values: &BTreeMap<String, String>, part: &str) -> usize {
    values.keys().filter(|series| series.contains(part)).count()
}

#[test]
fn port_has_the_worst_results_of_its_echo_tests() {
    let mut fixture = Fixture::new();
    for (number, echo) in (1..).zip(&mut value(&mut fixture.reports[0].tests).echoes) {
        let is_worst = echo
            .peer
            .as_ref()
            .is_some_and(|peer| peer.as_str() == "pve-03");
        echo.loss_permille = Some(if is_worst { 40 } else { 0 });
        echo.latency_us = Some(if is_worst { 3_000 } else { number });
    }

    let values = fixture.scrape();
    let port = r#"{node="pve-01",kind="port",name="eno3"}"#;
    assert_eq!(values[&format!("interface_loss_ratio{port}")], "0.04");
    assert_eq!(values[&format!("interface_latency_seconds{port}")], "0.003");
}

#[test]
fn healthy_cluster_has_states_and_measures() {
    let values = Fixture::new().scrape();

    assert_eq!(values[COMPLETE], "1");
    assert_eq!(values[&state("node", "")], "0");
    assert_eq!(values[&state("bond", "bond0")], "0");
    assert_eq!(values[LINK_STATE], "0");
    let latency = format!("corosync_link_latency_seconds{LINK}");
    assert_eq!(values[&latency], "0.0002");
    assert_eq!(values[&format!("corosync_link_loss_ratio{LINK}")], "0");
    assert_eq!(count(&values, "corosync_link_disconnects_total"), 12);
    assert_eq!(count(&values, "interface_receive_errors_total"), 12);
    assert_eq!(count(&values, "interface_receive_missed_total"), 9);
}

#[test]
fn pulled_cable_breaks_the_port_and_degrades_the_bond() {
    let mut fixture = Fixture::new();
    let port = fixture.port("eno1");
    port.carrier = Some(false);
    port.statistics.as_mut().unwrap().rx_errors = Some(7);

    let values = fixture.scrape();
    assert_eq!(values[&state("port", "eno1")], "4");
    assert_eq!(values[&state("bond", "bond0")], "2");
    let errors = r#"interface_receive_errors_total{node="pve-01",kind="port",name="eno1"}"#;
    assert_eq!(values[errors], "7");
}

#[test]
fn sustained_loss_is_a_ratio() {
    let mut fixture = Fixture::new();
    let cmap = value(&mut fixture.reports[0].cmap);
    let mut keys: BTreeMap<Box<str>, CmapValue> = BTreeMap::new();
    for (key, value) in cmap.entries() {
        keys.insert(key.into(), value.clone());
    }
    let key = format!("stats.knet.node2.link1.{RECENT_LOSS}");
    keys.insert(key.into(), CmapValue::U64(33));
    *cmap = keys.into();

    let values = fixture.scrape();
    assert_eq!(values[&format!("corosync_link_loss_ratio{LINK}")], "0.033");
}

#[test]
fn broken_link_has_counters_but_no_latency_or_loss() {
    let mut fixture = Fixture::new();
    let corosync = value(&mut fixture.reports[0].corosync);
    for peer in corosync.links.as_mut().unwrap()[1].peers.as_mut().unwrap() {
        peer.connected = Some(false);
    }

    let values = fixture.scrape();
    assert_eq!(values[LINK_STATE], "4");
    assert_eq!(count(&values, &format!("_total{LINK}")), 2);
    assert_eq!(count(&values, LINK), 2);
}

#[test]
fn silent_node_is_unknown_and_has_no_measures() {
    let mut fixture = Fixture::new();
    fixture.run_guests(2);
    fixture.connection = ConnectionState::Silent;

    let values = fixture.scrape();
    assert_eq!(values[&state("node", "")], "3");
    assert_eq!(values[&state("bond", "bond0")], "3");
    assert_eq!(values[LINK_STATE], "3");
    assert_eq!(values[r#"node_guests{node="pve-01",state="unknown"}"#], "2");
    assert_eq!(count(&values, r#"_total{node="pve-01""#), 0);
    assert_eq!(count(&values, r#"_seconds{node="pve-01""#), 0);
    assert_eq!(count(&values, r#"_ratio{node="pve-01""#), 0);
    for (kind, series) in [("link", 4), ("interface", 2)] {
        let name = format!(r#"{kind}_latency_seconds{{node="pve-02""#);
        assert_eq!(count(&values, &name), series);
    }
}

#[test]
fn guests_and_their_interfaces_add_no_series() {
    let mut fixture = Fixture::new();
    let before = fixture.scrape();

    fixture.run_guests(200);
    let mut tap = fixture.port("eno3").clone();
    tap.name = IfaceName::new("tap100i0").unwrap();
    tap.addresses = None;
    value(&mut fixture.reports[0].links).push(tap);

    let values = fixture.scrape();
    assert_eq!(Vec::from_iter(values.keys()), Vec::from_iter(before.keys()));
    let working = r#"node_guests{node="pve-01",state="working"}"#;
    assert_eq!(values[working], "200");
}

#[test]
fn too_many_guests_are_not_counted_in_part() {
    let mut fixture = Fixture::new();
    fixture.run_guests(u32::try_from(MAX_GUESTS).unwrap() + 1);

    let values = fixture.scrape();
    assert_eq!(values[COMPLETE], "0");
    assert_eq!(count(&values, r#"node_guests{node="pve-01""#), 0);
    assert_eq!(count(&values, r#"node_guests{node="pve-02""#), 5);
}

#[test]
fn invented_names_are_limited_across_scrapes() {
    let bonds = r#"element_state{node="pve-01",kind="bond""#;
    let mut fixture = Fixture::new();
    fixture.scrape();

    fixture.invent_bonds("aa", 2 * MAX_NAMES);
    let values = fixture.scrape();
    assert_eq!(values[COMPLETE], "0");
    assert_eq!(count(&values, bonds), MAX_NAMES);
    assert_eq!(count(&values, &state("bond", "bond0")), 1);
    assert_eq!(count(&values, &state("port", "eno1")), 1);

    fixture.invent_bonds("ab", 2);
    assert_eq!(count(&fixture.scrape(), bonds), 1);

    fixture.now += NAME_LIFETIME;
    let values = fixture.scrape();
    assert_eq!(values[COMPLETE], "1");
    assert_eq!(count(&values, bonds), 3);
}

#[test]
fn large_fleet_stops_at_the_limit() {
    let mut fixture = Fixture::new();
    fixture.run_guests(1_000);

    let picture = fixture.read(MAX_ELEMENTS / 1_000 + 2);
    assert!(picture.clusters[0].elements.is_complete);
    let last = &picture.clusters.last().unwrap().elements;
    assert!(!last.is_complete && last.samples.is_empty());
}
