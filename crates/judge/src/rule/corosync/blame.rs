//! Names the ports and the tasks that can make a corosync link slow or lossy.

use std::collections::BTreeSet;

use crate::rule::Scene;
use crate::rule::network::stack::blamed_interface_or_node;
use facts::name::{LinkNumber, NodeName};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::{FaultGroup, NodePair};
use health::state::transfer::{self, Transfer};

/// Returns ` at eno3` for an interface, and nothing for another element.
pub(super) fn at_port_suffix(element: &Element) -> String {
    match element {
        Element::Iface(_, port) => format!(" at {port}"),
        _ => String::new(),
    }
}

/// Returns those of the `faulty` pairs that belong to a group.
pub(super) fn pairs_in_group(group: &FaultGroup, faulty: &BTreeSet<NodePair>) -> Vec<NodePair> {
    faulty
        .iter()
        .filter(|pair| match group {
            FaultGroup::Network(link) => pair.link == *link,
            FaultGroup::Part(_, part) => part.contains(pair),
            FaultGroup::Node(node, links) => pair.has(node) && links.contains_key(&pair.link),
            FaultGroup::Pair(only) => *pair == only,
        })
        .cloned()
        .collect()
}

/// Lists the places that can be at fault if only one pair of nodes suffers.
pub(super) fn describe_possible_locations(scene: &Scene<'_>, pair: &NodePair) -> String {
    let [first, second] = [&pair.one, &pair.other].map(|name| {
        match blamed_interface_or_node(scene, name, [&pair.link]) {
            Element::Iface(_, port) => format!("{name} {port}"),
            _ => name.to_string(),
        }
    });
    format!("the fault is at {first}, at {second} or between them")
}

/// Returns the ends of these pairs that can be at fault: the blamed node, or else all.
pub(super) fn suspect_link_ends<'a>(
    subject: &Element,
    pairs: impl IntoIterator<Item = &'a NodePair>,
) -> BTreeSet<(&'a NodeName, LinkNumber)> {
    let mut ends = BTreeSet::new();
    for pair in pairs {
        ends.extend([(&pair.one, pair.link), (&pair.other, pair.link)]);
    }

    if let Some(blamed) = subject.node() {
        ends.retain(|(name, _)| *name == blamed);
    }
    ends
}

/// Names a backup or migration that shares a port with one of these links. Empty if there is none.
pub(super) fn describe_competing_task(
    nodes: &[FreshNode<'_>],
    ends: &BTreeSet<(&NodeName, LinkNumber)>,
) -> String {
    let mut transfers = Vec::new();
    for (name, link) in ends {
        if let Some(node) = nodes.iter().find(|node| node.name() == *name)
            && let Some(transfer) = transfer::on_link(nodes, node, *link)
        {
            transfers.push((*name, transfer));
        }
    }

    match transfers
        .iter()
        .min_by_key(|(_, transfer)| !transfer.fills_port)
    {
        Some((name, transfer)) => describe_transfer(name, transfer),
        None => String::new(),
    }
}

fn describe_transfer(node: &NodeName, transfer: &Transfer<'_>) -> String {
    let Transfer {
        task, source, port, ..
    } = transfer;
    let guest = match task.task.guest() {
        Some(id) => format!(" of guest {id}"),
        None => String::new(),
    };
    let what = match &task.storage {
        Some(storage) => format!("backup{guest} to {storage}"),
        None => format!("migration{guest} from {source}"),
    };

    let verb = if transfer.fills_port {
        "fills"
    } else {
        "probably fills"
    };
    format!("the {what} {verb} {port} of {node}")
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use crate::rule::corosync::{corosync_latency, corosync_packet_loss, corosync_retransmits};
    use crate::testing::{name, set_cmap};
    use expect_test::expect;
    use facts::cmap::{CmapValue, RECENT_LATENCY, RECENT_LOSS};
    use facts::tasks::{RunningTask, Task, TaskKind};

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
        expect!["critical pve-03/nic0: corosync link 0 of pve-03 loses packets at nic0: about 5 % of the pings with pve-01, pve-02; the backup of guest 103 to pbs probably fills nic0 of pve-03"].assert_eq(&fixture.sentences(corosync_packet_loss::RULE));

        fixture.edit("pve-03", |report| {
            link(report, "nic0").speed_mbps = Some(1_000)
        });
        add_traffic(&mut fixture, "pve-03", "nic0", 4_700_000, 0);
        expect!["critical pve-03/nic0: corosync link 0 of pve-03 loses packets at nic0: about 5 % of the pings with pve-01, pve-02; the backup of guest 103 to pbs fills nic0 of pve-03"].assert_eq(&fixture.sentences(corosync_packet_loss::RULE));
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
        expect!["critical pve-03/nic0: link 0 of pve-03 is slow to all its peers at nic0: 6.0 ms on average; the migration of guest 103 from pve-01 probably fills nic0 of pve-03"].assert_eq(&fixture.sentences(corosync_latency::RULE));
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
            fixture.sentences(corosync_retransmits::RULE)
        };
        expect!["warning the cluster: corosync retransmitted messages within the last 10 minutes: pve-01 500; the backup of guest 103 to pbs probably fills nic0 of pve-03"].assert_eq(&sentences(stock(3)));
        expect!["warning the cluster: corosync retransmitted messages within the last 10 minutes: pve-01 500"].assert_eq(&sentences(separate()));
    }

    #[test]
    fn task_on_another_port_or_node_is_not_named() {
        for (mut fixture, node) in [(separate(), "pve-03"), (stock(3), "pve-01")] {
            suffer(&mut fixture, RECENT_LOSS, 50);
            start(&mut fixture, node, TaskKind::Backup);
            let sentence = fixture.sentences(corosync_packet_loss::RULE);
            assert!(sentence.ends_with("with pve-01, pve-02"), "{sentence}");
        }
    }
}
