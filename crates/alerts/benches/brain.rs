//! Benchmarks of the model: evaluating all rules after a change, and simulating every failure. These are
//! inner steps, so they have no limits, except for the time in which a collector can send no alert.
//! `cargo xtask bench` runs this and stores the result.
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
use std::sync::Arc;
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

const MAX_HELD_UP: Duration = Duration::from_millis(50);

fn main() -> ExitCode {
    let figures = [
        rules("8 nodes", simulated("nodes = 8"), 2_000),
        rules("32 nodes", simulated("nodes = 32"), 2_000),
        // Three minutes, so that all periodic work is among the runs.
        rules("32 nodes and 3,008 guests", cluster_with_guests(), 1_800),
        failures(Depth::Singles, 300),
        failures(Depth::Pairs, 20),
        with_guests("diagnosis and check of a node", |fixture| {
            check(
                fixture,
                &Request::of_nodes([name("pve-03")], Action::Reboot),
            );
        }),
        with_guests("diagnosis and check of a switch", |fixture| {
            let elements = [Element::Switch("sw-a".to_owned())].into();
            check(
                fixture,
                &Request {
                    elements,
                    ..Request::of_nodes([], Action::Reboot)
                },
            );
        }),
        verdict_alone(),
        with_guests("risks", |fixture| {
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

    println!("| inner step | median | slowest |\n| --- | --: | --: |");
    for figure in &figures {
        println!("{figure}");
    }

    let held_up = figures[2].took.slowest;
    println!(
        "\nThe rules hold up an alert of the large cluster for at most {held_up:.0?} (limit {MAX_HELD_UP:?})."
    );
    ExitCode::from(u8::from(held_up > MAX_HELD_UP))
}

struct Figure {
    what: String,
    took: Times,
}

struct Times {
    median: Duration,
    slowest: Duration,
}

impl std::fmt::Display for Figure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let times = [self.took.median, self.took.slowest];
        let [median, slowest] = times.map(|time| time.as_secs_f64() * 1e3);
        write!(f, "| {} | {median:.2} ms | {slowest:.2} ms |", self.what)
    }
}

/// Summarises the durations that `run` returns.
fn times(runs: usize, mut run: impl FnMut(usize) -> Duration) -> Times {
    let mut took: Vec<Duration> = (0..runs).map(&mut run).collect();
    took.sort_unstable();
    Times {
        median: took[runs / 2],
        slowest: took[runs - 1],
    }
}

/// Toggles a port of one node. After each change, evaluates all rules and updates the problems.
fn rules(cluster: &str, mut fixture: ClusterFixture, runs: usize) -> Figure {
    let node = name("pve-03");
    let up = seen(&fixture, &node);
    fixture.edit("pve-03", |report: &mut NodeReport| {
        value(&mut report.links)[2].carrier = Some(false);
    });
    let states = [up, seen(&fixture, &node)];
    let (mut watch, problems) = (ProblemWatch::default(), Problems::default());
    let took = times(runs, |run| {
        fixture.now.mono_ms += 100;
        fixture.base.now.unix_ms += 100;
        // Keep all nodes and facts fresh: a silent node costs nothing to evaluate.
        let now_ms = fixture.base.now.mono_ms;
        for node in fixture.base.cluster.nodes.values_mut() {
            refresh(&mut Arc::make_mut(node).seen, now_ms);
        }
        let mut seen = states[run % 2].clone();
        refresh(&mut seen, now_ms);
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
        what: format!("one change and all rules, {cluster}"),
        took,
    }
}

fn refresh(node: &mut NodeFacts, now_ms: u64) {
    node.heard_at_ms = Some(now_ms);
    for held in Arc::make_mut(&mut node.facts).values_mut() {
        held.read_at_ms = now_ms.try_into().unwrap();
    }
}

fn seen(fixture: &ClusterFixture, node: &NodeName) -> NodeFacts {
    fixture.cluster.nodes[node].seen.clone()
}

/// Measures simulating every failure in a cluster of 32 nodes with four ports each. Two switches
/// form an MLAG pair, and two more are declared in the configuration.
fn failures(depth: Depth, runs: usize) -> Figure {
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
    let took = times(runs, |_| {
        let begun = Instant::now();
        let health = Health::of(&fixture.cluster, fixture.now, &fixture.thresholds, &site);
        let what_if = WhatIf::of(&health);
        let risks = risks::risks(&mut what_if.unwrap(), depth);
        let took = begun.elapsed();
        simulated = risks.simulated;
        took
    });
    let what = match depth {
        Depth::Singles => "single failures",
        Depth::Pairs => "single failures and pairs",
    };
    Figure {
        what: format!("{simulated} {what} of 32 nodes, 4 switches and 128 ports"),
        took,
    }
}

fn check(fixture: &ClusterFixture, request: &Request) {
    let scene = fixture.scene();
    drop(check::check(&scene, &rule::findings(&scene), request));
}

/// Measures a check as the collector answers it: from the diagnosis that it already has.
fn verdict_alone() -> Figure {
    let fixture = cluster_with_guests();
    let found = rule::findings(&fixture.scene());
    let request = Request::of_nodes([name("pve-03")], Action::Reboot);

    let took = times(15, |_| {
        let begun = Instant::now();
        drop(check::check(&fixture.scene(), &found, &request));
        begun.elapsed()
    });
    Figure {
        what: "verdict on a node after the diagnosis, 32 nodes and 3,008 guests".to_owned(),
        took,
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
fn with_guests(what: &str, ask: impl Fn(&ClusterFixture)) -> Figure {
    let mut fixture = cluster_with_guests();
    let took = times(15, |_| {
        fixture.cluster.cache = Cache::default();
        let begun = Instant::now();
        ask(&fixture);
        begun.elapsed()
    });
    Figure {
        what: format!("{what}, 32 nodes and 3,008 guests"),
        took,
    }
}
