//! Benchmarks of the model: evaluating all rules after a change, and simulating every failure. Each
//! figure is the median of many runs and fails if it exceeds its limit. `cargo xtask bench` runs
//! this and stores the result.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the output is for developers"
)]
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "the input is a fixture"
)]
#![allow(clippy::disallowed_methods, reason = "a benchmark needs a clock")]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use alerts::problem::{ProblemWatch, Problems};
use facts::name::NodeName;
use facts::report::NodeReport;
use health::cluster::{Cache, NodeFacts};
use health::element::Element;
use health::state::Health;
use health::topology::Site;
use health::whatif::WhatIf;
use health::whatif::risks::{self, Depth};
use judge::check::{self, Action, Request};
use judge::forecast::Forecaster;
use judge::rule;
use judge::testing::{ClusterFixture, START_UNIX_MS, iface, name, value};

fn main() -> ExitCode {
    let figures = [
        rules(8, Duration::from_micros(100)),
        rules(32, Duration::from_millis(1)),
        failures(Depth::Singles, 300, Duration::from_millis(2)),
        failures(Depth::Pairs, 20, Duration::from_millis(200)),
        with_guests("check of a node", Duration::from_millis(100), |fixture| {
            check(
                fixture,
                &Request::of_nodes([name("pve-03")], Action::Reboot),
            );
        }),
        with_guests("check of a switch", Duration::from_millis(100), |fixture| {
            let elements = [Element::Switch("sw-a".to_owned())].into();
            check(
                fixture,
                &Request {
                    elements,
                    ..Request::of_nodes([], Action::Reboot)
                },
            );
        }),
        verdict_alone(Duration::from_millis(100)),
        with_guests("risks", Duration::from_secs(1), |fixture| {
            let scene = fixture.scene();
            let nodes = Vec::from_iter(scene.nodes());
            let mut what_if = scene.what_if().unwrap();
            let risks = risks::risks(&mut what_if, Depth::Singles).risks;
            drop((
                Forecaster::new(&scene, &nodes).ranked(risks),
                risks::failure_margin(&mut what_if),
            ));
        }),
    ];

    println!("| | median | limit |\n| --- | --: | --: |");
    let mut code = ExitCode::SUCCESS;
    for figure in &figures {
        println!("{figure}");
        if figure.took > figure.limit {
            eprintln!("over its limit: {}", figure.what);
            code = ExitCode::FAILURE;
        }
    }
    code
}

struct Figure {
    what: String,
    took: Duration,
    limit: Duration,
}

impl std::fmt::Display for Figure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [took, limit] = [self.took, self.limit].map(|time| time.as_secs_f64() * 1e3);
        write!(f, "| {} | {took:.2} ms | {limit:.2} ms |", self.what)
    }
}

/// The median of the durations that `run` returns.
fn median(runs: usize, mut run: impl FnMut(usize) -> Duration) -> Duration {
    let mut took: Vec<Duration> = (0..runs).map(&mut run).collect();
    took.sort_unstable();
    took[runs / 2]
}

/// Toggles a port of one node. After each change, evaluates all rules and updates the problems.
fn rules(nodes: u32, limit: Duration) -> Figure {
    let mut fixture = simulated(&format!("nodes = {nodes}"));
    let node = name("pve-03");
    let up = seen(&fixture, &node);
    fixture.edit("pve-03", |report: &mut NodeReport| {
        value(&mut report.links)[2].carrier = Some(false);
    });
    let states = [up, seen(&fixture, &node)];
    let (mut watch, problems) = (ProblemWatch::default(), Problems::default());
    let took = median(2_000, |run| {
        fixture.now.mono_ms += 100;
        fixture.base.now.unix_ms += 100;
        // Keep all nodes fresh: a silent node costs nothing to evaluate.
        for node in fixture.base.cluster.nodes.values_mut() {
            std::sync::Arc::make_mut(node).seen.heard_at_ms = Some(fixture.base.now.mono_ms);
        }
        let mut seen = states[run % 2].clone();
        seen.heard_at_ms = Some(fixture.base.now.mono_ms);
        let begun = Instant::now();
        fixture.base.cluster.apply(&node, seen, fixture.base.now);
        let scene = fixture.scene();
        let found = rule::findings(&scene);
        let steps = watch.update(&problems, &found, &scene);
        let took = begun.elapsed();
        drop(steps);
        took
    });
    Figure {
        what: format!("one change and all rules, {nodes} nodes"),
        took,
        limit,
    }
}

fn seen(fixture: &ClusterFixture, node: &NodeName) -> NodeFacts {
    fixture.cluster.nodes[node].seen.clone()
}

/// Measures simulating every failure in a cluster of 32 nodes with four ports each. Two switches
/// form an MLAG pair, and two more are declared in the configuration.
fn failures(depth: Depth, runs: usize, limit: Duration) -> Figure {
    let mut fixture = simulated("nodes = 32");
    fixture.edit_all(|_, report| {
        let links = value(&mut report.links);
        let mut fourth = links[2].clone();
        fourth.name = iface("eno4");
        fourth.addresses = Some(Vec::new());
        links.push(fourth);
        value(&mut report.lldp).retain(|seen| seen.interface != Some(iface("eno3")));
    });
    let site: Site = serde_json::from_str(
        r#"{"switch": [{"name": "sw-c", "ports": ["*/eno3"]}, {"name": "sw-d", "ports": ["*/eno4"]}]}"#,
    )
    .unwrap();
    let mut simulated = 0;
    let took = median(runs, |_| {
        let begun = Instant::now();
        let health = Health::of(&fixture.cluster, fixture.now, &fixture.thresholds, &site);
        let what_if = WhatIf::of(&health);
        let risks = risks::risks(&mut what_if.unwrap(), depth);
        let took = begun.elapsed();
        simulated = risks.singles_simulated + risks.pairs_simulated;
        took
    });
    let what = match depth {
        Depth::Singles => "single failures",
        Depth::Pairs => "single failures and pairs",
    };
    Figure {
        what: format!("{simulated} {what} of 32 nodes, 4 switches and 128 ports"),
        took,
        limit,
    }
}

fn check(fixture: &ClusterFixture, request: &Request) {
    let scene = fixture.scene();
    drop(check::check(&scene, &rule::findings(&scene), request));
}

/// Measures a check as the collector answers it: from the diagnosis that it already has.
fn verdict_alone(limit: Duration) -> Figure {
    let fixture = cluster_with_guests();
    let found = rule::findings(&fixture.scene());
    let request = Request::of_nodes([name("pve-03")], Action::Reboot);

    let took = median(15, |_| {
        let begun = Instant::now();
        drop(check::check(&fixture.scene(), &found, &request));
        begun.elapsed()
    });
    Figure {
        what: "verdict on a node after the diagnosis, 32 nodes and 3,008 guests".to_owned(),
        took,
        limit,
    }
}

/// Creates 32 nodes with 3,008 HA guests in 50 VLANs and on NFS.
fn cluster_with_guests() -> ClusterFixture {
    let mut keys = "nodes = 32\nstorages.nas.server = '10.0.0.200'\n".to_owned();
    keys += "hosts.nas = { switches = ['sw-a'], addresses = [[0, '10.0.0.200/24']] }\n";
    let vlans = Vec::from_iter(100..150);
    keys += &format!("cards.eno1.vlans = {vlans:?}\ncards.eno2.vlans = {vlans:?}\n");
    for group in 1..=94 {
        let (id, tag) = (100 * group, 100 + group % 50);
        keys += &format!(
            "guests.g{group} = {{ id = {id}, vm = true, bridge = 'vmbr0', tag = {tag}, storage = 'nas', ha = true }}\n"
        );
    }
    simulated(&keys)
}

/// Creates the healthy cluster of the usual site, with some of its keys replaced.
fn simulated(keys: &str) -> ClusterFixture {
    let site = site::Site::parse(&format!("extends = 'simulated/mlag-pair'\n{keys}")).unwrap();
    let simulator = site::Simulator::new(site, "lab", START_UNIX_MS).unwrap();
    ClusterFixture::new(simulator.reports().unwrap())
}

/// Measures `ask` on [`cluster_with_guests`]. Each run includes building the graph.
fn with_guests(what: &str, limit: Duration, ask: impl Fn(&ClusterFixture)) -> Figure {
    let mut fixture = cluster_with_guests();
    let took = median(15, |_| {
        fixture.cluster.cache = Cache::default();
        let begun = Instant::now();
        ask(&fixture);
        begun.elapsed()
    });
    Figure {
        what: format!("{what}, 32 nodes and 3,008 guests"),
        took,
        limit,
    }
}
