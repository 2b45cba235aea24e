//! The faults of a node as a machine: its journal, its clock, its certificates, its corosync.conf, and
//! reports that contradict those of the others.

use facts::corosync::conf::CorosyncConf;
use facts::journal::{Certainty, Symptom, SymptomKind};
use facts::proxmox::tasks::TaskKind;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::cluster::witness::{self, Topic};
use crate::element::Element;
use crate::fault::{Difference, Drift, Fault, HostFault, Kind};
use crate::world::World;

/// The time before its expiry from which a certificate is reported. This was the default of a retired key.
const EXPIRY_WARNING_S: i64 = 14 * DAY_S;

/// The certificate that is the same on all nodes.
const AUTHORITY: &str = "pve-root-ca.pem";
const DAY_S: i64 = 86_400;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        if let Some((first, others)) = symptoms(world, node).split_first() {
            let kind = HostFault::Fails {
                first: first.clone(),
                others: others.to_vec(),
            };
            faults.push(Fault::of_host(node.name(), kind, Family::Journal));
        }
    }

    faults.extend(unsynchronised_clocks(world));
    skewed_clocks(world, faults);
    expiring_certificates(world, faults);
    faults.extend(disagreement(&world.nodes));

    let inputs = [Family::Corosync, Family::CorosyncConf];
    let search = &world.cluster.cache.searches.drifted_files;
    faults.extend(search.run(&world.nodes, &inputs, (), || drifted_files(&world.nodes)));
}

/// Returns one fault for all clocks, because the nodes usually share their time servers.
fn unsynchronised_clocks(world: &World<'_>) -> Option<Fault> {
    let mut nodes = Vec::new();
    for node in &world.nodes {
        if node
            .time()
            .is_some_and(|time| time.synchronised == Some(false))
        {
            nodes.push(node.name().clone());
        }
    }
    if nodes.is_empty() {
        return None;
    }

    let kind = HostFault::Unsynchronised(nodes.clone());
    Some(Fault::new(Element::Cluster, Kind::Host(kind)).seen_by(&nodes, Family::Time))
}

/// Finds clocks that differ from the others. If the nodes agree, the collector's clock is wrong.
fn skewed_clocks(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut skews = Vec::new();
    for node in &world.nodes {
        if let Some(skew_ms) = node.node.seen.skew_ms {
            skews.push((skew_ms, node.name()));
        }
    }
    skews.sort_unstable();

    // With three or more nodes, their median is a better reference than the collector's clock.
    let median = skews.get(skews.len() / 2).filter(|_| skews.len() >= 3);
    for &(skew_ms, name) in &skews {
        let ahead_ms = skew_ms - median.map_or(0, |(median_ms, _)| *median_ms);
        if ahead_ms.unsigned_abs() > u64::from(world.thresholds.clock_skew_ms) {
            let kind = HostFault::Skewed {
                ahead_ms,
                has_median: median.is_some(),
            };
            faults.push(Fault::of_host(name, kind, Family::Agent));
        }
    }

    if let Some(&(ahead_ms, witness)) = median
        && ahead_ms.unsigned_abs() > u64::from(world.thresholds.clock_skew_ms)
    {
        let kind = Kind::Host(HostFault::CollectorSkewed {
            ahead_ms,
            nodes: skews.len(),
        });
        faults.push(Fault::new(Element::Cluster, kind).seen_by([witness], Family::Agent));
    }
}

/// Returns one fault for the disputes with the same dissenting node, or for those without one. That
/// node is broken, or somebody else uses its key.
fn disagreement(nodes: &[FreshNode<'_>]) -> Option<Fault> {
    let mut disputes = Vec::new();
    for topic in Topic::ALL {
        disputes.extend(topic.dispute(nodes).map(|dispute| (topic, dispute)));
    }
    if disputes.is_empty() {
        return None;
    }

    let dissenter = disputes.iter().find_map(|(_, dispute)| dispute.dissenter());
    disputes.retain(|(_, dispute)| dispute.dissenter() == dissenter);

    let (mut topics, mut witnesses) = (Vec::new(), Vec::new());
    for (topic, dispute) in disputes {
        let mut sides = Vec::new();
        for side in dispute.sides {
            witnesses.extend(side.first().map(|&node| (node.clone(), topic.family())));
            sides.push(side.into_iter().cloned().collect());
        }
        topics.push((topic, sides));
    }

    // It is a fault of the cluster, so that it stays the same when a majority turns into a tie.
    let kind = Kind::Host(HostFault::Disagreement {
        dissenter: dissenter.cloned(),
        topics,
    });
    Some(Fault {
        witnesses,
        ..Fault::new(Element::Cluster, kind)
    })
}

/// Returns the node's symptoms, the most telling first.
///
/// A line about a disk or a hung task only starts a question. The present state answers it, where
/// the node reports one.
fn symptoms(world: &World<'_>, node: &FreshNode<'_>) -> Vec<Symptom> {
    let mut present = Vec::new();
    for symptom in node
        .journal()
        .into_iter()
        .flat_map(|journal| &journal.symptoms)
    {
        let is_recent = node.is_recent(symptom);
        match symptom.kind {
            SymptomKind::StorageFailure | SymptomKind::StorageErrors if !is_recent => {
                // A pool that stays suspended logs nothing more.
                if symptom.certainty == Certainty::Certain
                    && lacks_local_storage(node) == Some(true)
                {
                    present.push(symptom.clone());
                }
            }
            _ if !is_recent => {}
            SymptomKind::HungTasks if is_stalled(world, node) == Some(false) => {
                present.push(Symptom {
                    certainty: Certainty::Isolated,
                    ..symptom.clone()
                });
            }
            _ => present.push(symptom.clone()),
        }
    }

    present.sort_by_key(|symptom| (symptom.certainty, symptom.kind));
    present
}

/// Whether a storage on the node's own disks is inactive.
fn lacks_local_storage(node: &FreshNode<'_>) -> Option<bool> {
    let inactive = node.storage()?.inactive.as_ref()?;
    let mut configured = node.known_storages().iter();
    Some(configured.any(|config| inactive.contains(&config.id) && config.is_shared() != Some(true)))
}

/// Whether tasks still wait for the node's disks. Those of a running backup are expected to.
fn is_stalled(world: &World<'_>, node: &FreshNode<'_>) -> Option<bool> {
    let limit = world.thresholds.io_pressure_percent;
    let pressure = node.host().and_then(|host| host.pressure.as_ref());
    let waits = pressure.map(|pressure| {
        pressure.io_percent >= f64::from(limit)
            && !node
                .running_tasks()
                .any(|task| task.kind == TaskKind::Backup)
    });
    waits.max(lacks_local_storage(node))
}

fn expiring_certificates(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut authority = None;
    for node in &world.nodes {
        let mut own = Vec::new();
        for certificate in node.certificates().into_iter().flatten() {
            let Some(expires) = certificate.expires else {
                continue;
            };
            let left_s = expires.as_second() - world.now.unix_ms / 1_000;
            if left_s >= EXPIRY_WARNING_S {
                continue;
            }

            let expiry = (certificate.name.clone(), left_s);
            if certificate.name != AUTHORITY {
                own.push(expiry);
            } else if authority.is_none() {
                let fault = Fault::new(
                    Element::Cluster,
                    Kind::Host(HostFault::Expires(vec![expiry])),
                );
                authority = Some(fault.seen_by([node.name()], Family::Certificates));
            }
        }

        if !own.is_empty() {
            let kind = HostFault::Expires(own);
            faults.push(Fault::of_host(node.name(), kind, Family::Certificates));
        }
    }
    faults.extend(authority);
}

/// Compares each node's corosync.conf with the cluster's copy, the majority's and the running version.
fn drifted_files(nodes: &[FreshNode<'_>]) -> Vec<Fault> {
    let majority = match witness::are_unanimous(nodes, Family::CorosyncConf) {
        true => None,
        false => majority_conf(nodes),
    };

    let mut faults = Vec::new();
    for node in nodes {
        let Some(files) = node.corosync_conf() else {
            continue;
        };
        let Some(local) = &files.local else {
            continue;
        };

        let mut drifts = Vec::new();
        drifts.extend(difference(local, files.cluster.as_ref()).map(Drift::FromCluster));
        drifts.extend(difference(local, majority).map(Drift::FromMajority));
        if let Some(running) = node.corosync().and_then(|corosync| corosync.config_version)
            && let Some(file) = local.totem.config_version
            && running != file
        {
            drifts.push(Drift::NotLoaded { running, file });
        }

        if !drifts.is_empty() {
            let kind = HostFault::Drifted(drifts);
            faults.push(Fault::of_host(node.name(), kind, Family::CorosyncConf));
        }
    }
    faults
}

/// Returns the corosync.conf that more than half of the nodes, and at least three, have.
fn majority_conf<'a>(nodes: &'a [FreshNode<'_>]) -> Option<&'a CorosyncConf> {
    let copies = witness::accounts(nodes, |node| node.corosync_conf()?.local.as_ref());
    let all: usize = copies.iter().map(|copy| copy.witnesses.len()).sum();

    let commonest = copies.first()?;
    let count = commonest.witnesses.len();
    (count >= 3 && count * 2 > all).then_some(commonest.value)
}

fn difference(own: &CorosyncConf, other: Option<&CorosyncConf>) -> Option<Difference> {
    let other = other.filter(|other| *other != own)?;
    if own.totem.config_version != other.totem.config_version {
        return Some(Difference::Version {
            own: own.totem.config_version,
            other: other.totem.config_version,
        });
    }

    let mut sections = Vec::new();
    for (section, differs) in [
        ("nodelist", own.nodes != other.nodes),
        ("other sections", own.other != other.other),
        ("quorum", own.quorum != other.quorum),
        ("totem", own.totem != other.totem),
    ] {
        if differs {
            sections.push(section);
        }
    }
    Some(Difference::Sections(sections))
}
