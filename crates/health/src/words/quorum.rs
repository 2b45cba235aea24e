//! The words for corosync's quorum and membership.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;
use facts::shell;
use facts::text::counted;

use super::{Words, path};
use crate::fault::{LossExtent, QuorumFault, QuorumLoss};
use crate::world::place::{Extent, Place};

const MAX_CUTS: usize = 3;

pub(super) fn describe(kind: &QuorumFault) -> Words {
    match kind {
        QuorumFault::Lost(loss) => describe_loss(loss),
        QuorumFault::Split { halves: [(one, ours), (other, theirs)], .. } => Words::new(
            "two parts of the cluster are both quorate",
            format!(
                "{one} with {ours} members and {other} with {theirs}, none in common; both \
                 write to /etc/pve and start guests"
            ),
        )
        .seen("Quorate: Yes, and the other is not a member")
        .fix(
            "Stop the HA services and the guests that run twice on the smaller part, then `systemctl stop pve-cluster \
             corosync` there, before the network is repaired. `pvecm expected` or two separate clusters of one name \
             are the usual cause.",
        ),
        QuorumFault::Lowered { node, expected, listed, .. } => Words::new(
            "expected votes were lowered by hand",
            format!("{node} expects {expected} of {listed}, so two parts of the cluster could both be quorate"),
        )
        .seen(format!("Expected votes: {expected}"))
        .fix(format!(
            "Run `{}` on a node once the others are back. Earlier, it can cost quorum.",
            shell!("pvecm expected {}", listed)
        )),
        QuorumFault::Stuck(stuck) => {
            let names = listed(stuck.iter().map(|(name, _)| name));
            let mut words = Words::new(
                "corosync does not complete its new membership",
                format!("/etc/pve blocks on {names}, and nodes with HA guests can reset"),
            );
            for (name, line) in stuck {
                words = words.seen_on(name, Family::Journal, line);
            }
            words
                .fix("Run `journalctl -u corosync -n 50` on those nodes. Look for the node that joined last, and for `Retransmit List`.")
                .fix("Stop corosync on the node that joined last: `systemctl stop corosync`. If it runs HA guests, it resets.")
                .fix("Check its MTU, firewall and corosync links before you start corosync again.")
        }
    }
}

fn describe_loss(loss: &QuorumLoss) -> Words {
    let reporters = Vec::from_iter(loss.reporters());
    let stopped = listed(&loss.stopped);
    let cuts = Vec::from_iter(loss.cuts.iter().take(MAX_CUTS).flat_map(describe_cut));

    let mut words = match &loss.extent {
        LossExtent::Partition { unknown } => {
            let words = Words::new(lack_quorum(&reporters), describe_votes(loss)).and_all(&cuts);
            match unknown.as_slice() {
                [] => words.and("the others keep running"),
                names => words.and(&format!(
                    "cannot tell if the others keep running: corosync does not answer on {}",
                    listed(names)
                )),
            }
        }
        LossExtent::Cluster { down } => {
            let absent = match down.as_slice() {
                [] => String::new(),
                [name] => format!("{name} is down or cut off"),
                names => format!("{} are down or cut off", listed(names)),
            };
            let qdevice = if loss.lacks_qdevice {
                "the qdevice does not vote"
            } else {
                ""
            };
            Words::new("no quorum", absent)
                .and(qdevice)
                .and(&describe_votes(loss))
                .and_all(&cuts)
                .in_short(lack_quorum(&reporters))
        }
        LossExtent::Stopped {
            is_everywhere: true,
        } => Words::new("no quorum", "corosync runs on no node").seen("corosync does not run"),
        LossExtent::Stopped { .. } => Words::new(
            format!("no quorum on {stopped}"),
            "corosync does not run there, and no other node reports quorum",
        )
        .seen("corosync does not run"),
    };

    words = words.quoting(loss.exit_reason.as_ref());
    if !loss.forced.is_empty() {
        words = words.and(&format!("quorum was forced on {}", listed(&loss.forced)));
    }
    for name in reporters {
        let reading = match loss.forced.contains(name) {
            true => "Quorate: Yes, with lowered expected votes",
            false => "Quorate: No",
        };
        words = words.seen_on(name, Family::Corosync, reading);
    }

    if !loss.stopped.is_empty() {
        words = words.fix(format!("On {stopped}, run `systemctl start corosync` now."));
    }
    words.recovers_as("quorum is back").fix(
        "Bring back the nodes or the network between them, and touch nothing else. `corosync-cfgtool -s` on each shows which \
         links are down. Do not use `pvecm expected`: it can cause a split brain, which destroys data.",
    )
}

fn describe_cut(place: &Place) -> Vec<String> {
    let ports = BTreeSet::from_iter(place.ends.keys().map(|end| &end.port));
    match &place.extent {
        Extent::Node(node) => vec![format!("no peer answers on {} of {node}", listed(ports))],
        Extent::Between => path::suspects(place),
        _ => vec![format!("corosync fails at {}", path::name(place))],
    }
}

fn lack_quorum(nodes: &[&NodeName]) -> String {
    let has = if nodes.len() == 1 { "has" } else { "have" };
    format!("{} {has} no quorum", listed(nodes))
}

/// Describes the votes of the largest partition, for example `3 votes, 5 needed`.
fn describe_votes(loss: &QuorumLoss) -> String {
    let largest = loss.partitions.keys().max_by_key(|part| part.votes);
    let Some((votes, needed)) = largest.and_then(|part| part.votes.zip(part.needed)) else {
        return String::new();
    };

    let mut count = counted(votes, "vote");
    if let parts @ 2.. = loss.partitions.len() {
        count = format!("{count} in the largest of {parts} parts");
    }

    // Corosync keeps its old count while it forms a membership, or waits for all nodes.
    if votes >= needed {
        return format!("corosync counts {count}, but withholds quorum until more nodes agree");
    }
    format!("{count}, {needed} needed")
}
