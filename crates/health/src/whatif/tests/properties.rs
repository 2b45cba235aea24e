//! Property tests over random clusters and random sets of failures, with fixed seeds.

use fastrand::Rng;

use super::*;
use crate::whatif::simulation::UnknownReason;

/// The number of random clusters: many with `QUORATE_LONG`, and otherwise a few.
fn rounds() -> u64 {
    std::env::var_os("QUORATE_LONG").map_or(60, |_| 300)
}

/// Generates a random cluster in which some parts are down or unknown.
fn draw(rng: &mut Rng) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(rng.u32(2..=6));
    let nodes = u32::try_from(fixture.cluster.nodes.len()).unwrap();
    without_ha(&mut fixture);
    if rng.u32(0..3) == 0 {
        with_qdevice(&mut fixture);
    }
    if rng.u32(0..3) == 0 {
        corosync_only_over_link_0(&mut fixture);
    }
    for _ in 0..rng.u32(0..4) {
        spoil(&mut fixture, rng, nodes);
    }
    fixture
}

fn spoil(fixture: &mut ClusterFixture, rng: &mut Rng, nodes: u32) {
    let node = node_name(rng.u32(1..=nodes)).to_string();
    match rng.u32(0..4) {
        0 => {
            fixture.edit(&node, |report| {
                if let Reading::Known { value, .. } = &mut report.links {
                    value[0].carrier = Some(false);
                }
            });
        }
        1 => {
            let (one, other) = (rng.u32(1..=nodes), rng.u32(1..=nodes));
            if one != other {
                cut(fixture, one, other, 0);
            }
        }
        _ => forget(fixture, rng, nodes),
    }
}

/// Removes a random reading.
fn forget(fixture: &mut ClusterFixture, rng: &mut Rng, nodes: u32) {
    let node = node_name(rng.u32(1..=nodes)).to_string();
    match rng.u32(0..6) {
        0 => {
            fixture.edit(&node, |report| report.lldp = Reading::Absent);
        }
        1 => {
            fixture.edit(&node, |report| report.links = Reading::NeverHeard);
        }
        2 => {
            fixture.edit(&node, |report| report.bonds = Reading::NeverHeard);
        }
        3 => {
            fixture.edit(&node, |report| report.corosync = Reading::NeverHeard);
        }
        4 => {
            fixture.edit(&node, |report| {
                if let Reading::Known { value, .. } = &mut report.corosync {
                    value.links = None;
                }
            });
        }
        _ => {
            fixture.connection(&node, ConnectionState::Silent);
        }
    }
}

fn ask(fixture: &ClusterFixture, site: &Site) -> Option<WhatIf> {
    let health = Health::of(&fixture.cluster, fixture.now, &fixture.thresholds, site);
    WhatIf::of(&health).ok()
}

fn some_parts(what_if: &WhatIf, rng: &mut Rng) -> Vec<Element> {
    let parts: Vec<Element> = what_if.parts().cloned().collect();
    (0..rng.usize(1..=3))
        .map(|_| parts[rng.usize(..parts.len())].clone())
        .collect()
}

#[test]
fn simulating_no_failure_matches_what_corosync_reports() {
    let mut rng = Rng::with_seed(1);
    for _ in 0..rounds() {
        let fixture = draw(&mut rng);
        let Some(mut what_if) = ask(&fixture, &Site::default()) else {
            continue;
        };
        let outcome = what_if.simulate(&FailureSet::default()).unwrap();
        assert_eq!(
            (outcome.rank, outcome.worst),
            (Rank::Nothing, Rank::Nothing)
        );
        assert!(outcome.networks.is_empty() && outcome.gone.is_empty());
        let reports = fixture.cluster.fresh(fixture.now);
        let reports = reports.filter_map(|node| facts::report::Facts::corosync(&node).cloned());
        for corosync in reports {
            let mut partitions = outcome.partitions.iter();
            assert!(
                partitions.any(|partition| Some(partition.votes) == corosync.total_votes
                    && Some(partition.needed) == corosync.quorum
                    && (partition.quorate == Certainty::Yes) == corosync.quorate.unwrap()),
                "{:?}",
                outcome.partitions
            );
        }
    }
}

#[test]
fn missing_reading_never_improves_the_outcome() {
    let mut rng = Rng::with_seed(2);
    for _ in 0..rounds() {
        let mut fixture = draw(&mut rng);
        let nodes = u32::try_from(fixture.cluster.nodes.len()).unwrap();
        let Some(mut what_if) = ask(&fixture, &Site::default()) else {
            continue;
        };
        let asked: Vec<FailureSet> = (0..20)
            .map(|_| FailureSet::down(some_parts(&what_if, &mut rng)))
            .collect();
        let before: Vec<Outcome> = asked
            .iter()
            .map(|it| what_if.simulate(it).unwrap())
            .collect();
        forget(&mut fixture, &mut rng, nodes);
        let Some(mut less) = ask(&fixture, &Site::default()) else {
            continue;
        };
        for (failure_set, before) in asked.iter().zip(before) {
            // Skip failures of parts that are no longer known without the removed reading.
            if let Ok(after) = less.simulate(failure_set) {
                assert!(
                    after.is_quorum_kept() != Certainty::Yes
                        || before.is_quorum_kept() == Certainty::Yes,
                    "{failure_set:?}\nbefore {before:#?}\nafter {after:#?}"
                );
            }
        }
    }
}

#[test]
fn more_failures_never_improve_the_outcome() {
    let mut rng = Rng::with_seed(3);
    for _ in 0..rounds() {
        let fixture = draw(&mut rng);
        let Some(mut what_if) = ask(&fixture, &Site::default()) else {
            continue;
        };
        for _ in 0..20 {
            let mut parts = some_parts(&what_if, &mut rng);
            let failed = what_if.failed(&FailureSet::down(parts.clone())).unwrap();
            let result = what_if.simulate_failures(&failed);
            let before = what_if.outcome(&result);
            parts.extend(some_parts(&what_if, &mut rng));
            let after = what_if.simulate(&FailureSet::down(parts.clone())).unwrap();
            if before.is_quorum_kept() == Certainty::No {
                assert_eq!(
                    after.is_quorum_kept(),
                    Certainty::No,
                    "{parts:?}\n{after:#?}"
                );
            }
            // If connectivity is partial or unknown, removing one node can leave the rest fully
            // connected, so the outcome can improve.
            let hangs_on_reach = result.partitions.iter().any(|partition| {
                matches!(
                    partition.doubt,
                    Some(UnknownReason::NoClique | UnknownReason::WhoReachesWhom)
                )
            });
            if before.is_quorum_kept() == Certainty::Unknown && !hangs_on_reach {
                assert_ne!(
                    after.is_quorum_kept(),
                    Certainty::Yes,
                    "{parts:?}\n{before:#?}\n{after:#?}"
                );
            }
        }
    }
}

#[test]
fn renaming_nodes_keeps_the_outcome() {
    let mut rng = Rng::with_seed(4);
    for _ in 0..rounds() {
        let fixture = draw(&mut rng);
        let Some(mut what_if) = ask(&fixture, &Site::default()) else {
            continue;
        };
        let (other, rename) = renamed(&fixture);
        let mut renamed = ask(&other, &Site::default()).unwrap();
        for _ in 0..10 {
            let parts = some_parts(&what_if, &mut rng);
            let theirs = parts.iter().cloned().map(|part| match part {
                Element::Node(node) => Element::Node(rename(&node)),
                Element::Iface(node, iface) => Element::Iface(rename(&node), iface),
                other => other,
            });
            let theirs = renamed.simulate(&FailureSet::down(theirs)).unwrap();
            let ours = what_if.simulate(&FailureSet::down(parts)).unwrap();
            assert_eq!((ours.rank, ours.worst), (theirs.rank, theirs.worst));
            let partition = |partition: &Partition| {
                (
                    partition.nodes.len(),
                    partition.votes,
                    partition.needed,
                    partition.quorate,
                )
            };
            let one: Vec<_> = ours.partitions.iter().map(partition).collect();
            let two: Vec<_> = theirs.partitions.iter().map(partition).collect();
            assert_eq!(one, two);
        }
    }
}

/// Renames the nodes to reverse their alphabetical order. Their ids stay the same.
fn renamed(fixture: &ClusterFixture) -> (ClusterFixture, impl Fn(&NodeName) -> NodeName) {
    let rename = |node: &NodeName| {
        let number: u32 = node.as_str().strip_prefix("pve-").unwrap().parse().unwrap();
        crate::cluster::testing::name(&format!("x{}", 99 - number))
    };
    let mut other = ClusterFixture::with_nodes(0);
    other.now = fixture.now;
    for (name, node) in &fixture.cluster.nodes {
        let mut seen = node.seen.clone();
        let conf =
            std::sync::Arc::make_mut(&mut seen.facts).get_mut(&facts::report::Family::CorosyncConf);
        if let Some(held) = conf
            && let facts::report::Fact::CorosyncConf(conf) = &*held.fact
        {
            let mut conf = conf.clone();
            for node in &mut value(&mut conf).local.as_mut().unwrap().nodes {
                let was = crate::cluster::testing::name(node.name.as_ref().unwrap());
                node.name = Some(rename(&was).to_string());
            }
            held.fact = std::sync::Arc::new(facts::report::Fact::CorosyncConf(conf));
        }
        other.cluster.apply(&rename(name), seen, fixture.now);
    }
    (other, rename)
}
