//! The words for corosync's quorum and membership.

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::Family;
use facts::text::counted;

use super::presence::COROSYNC_LOG;
use super::{Loss, Words, by_number, path};
use crate::fault::{LossScope, QuorumFault, QuorumLoss};

pub(super) const NO_QUORUM: &str = "the cluster has no quorum";
pub(super) const NO_FORCED_QUORUM: &str = "Do not run `pvecm expected`: it can destroy data.";
pub(super) fn describe(kind: &QuorumFault) -> Words {
    match kind {
        QuorumFault::Lost(loss) => describe_loss(loss),
        QuorumFault::Split { halves, .. } => describe_split(halves),
        QuorumFault::Lowered {
            node,
            expected,
            listed,
            ..
        } => Words::new(format!("{node} expects {expected} of {listed} votes, so two parts of the cluster could both be quorate"))
            .seen(format!("Expected votes: {expected}"))
            .harm(Loss::Quorum, "quorum was forced by hand")
            .wait(format!("Set the expected votes to {listed} once the other nodes are back."))
            .caution("Start no guest on those nodes meanwhile."),
        QuorumFault::Stuck(stuck) => {
            let names = listed(stuck.iter().map(|(name, _)| name));
            let mut words = Words::new("corosync does not complete its new membership");
            for (name, line) in stuck {
                words = words.seen_on(name, Family::Journal, line);
            }
            words
                .harm(Loss::Quorum, format!("/etc/pve blocks on {names}, and HA can reset nodes")).read(listed(stuck.first().map(|(name, _)| name)), COROSYNC_LOG)
                .caution("To stop corosync resets a node with HA guests.")
        }
    }
}

fn describe_split(halves: &[(NodeName, usize); 2]) -> Words {
    let [smaller, larger] = match halves {
        [one, other] if one.1 < other.1 => [one, other],
        [one, other] => [other, one],
    }
    .map(|(node, members)| match members {
        1 => node.to_string(),
        _ => format!("{node} with {}", counted(members - 1, "more node")),
    });

    Words::new(format!("{smaller} is cut off from {larger}"))
        .seen("Quorate: Yes, and the other is not a member")
        .harm(Loss::Quorum, "two parts of the cluster both have quorum")
        .look(format!(
            "Stop the guests, pve-cluster and corosync on {smaller}."
        ))
        .caution("Do not repair the network before that.")
}

fn describe_loss(loss: &QuorumLoss) -> Words {
    let reporters = Vec::from_iter(loss.reporters());
    let harm = match &loss.scope {
        LossScope::Partition { .. } => lack_quorum(&reporters),
        LossScope::Stopped {
            is_everywhere: false,
        } => format!("there is no quorum on {}", listed(&loss.stopped)),
        LossScope::Cluster { .. } | LossScope::Stopped { .. } => NO_QUORUM.to_owned(),
    };

    let mut words = describe_cause(loss)
        .harm(Loss::Quorum, harm)
        .caution(NO_FORCED_QUORUM);
    match &loss.scope {
        LossScope::Partition { .. } => {}
        LossScope::Cluster { .. } => words = words.in_short(lack_quorum(&reporters)),
        LossScope::Stopped { .. } => words = words.seen("corosync does not run"),
    }

    words = words.quoting(loss.exit_reason.as_ref());
    for name in reporters {
        let reading = match loss.forced.contains(name) {
            true => "Quorate: Yes, with lowered expected votes",
            false => "Quorate: No",
        };
        words = words.seen_on(name, Family::Corosync, reading);
    }

    words.recovers_as("quorum is back")
}

/// Names what has taken the votes away. A command that brings one back comes first.
fn describe_cause(loss: &QuorumLoss) -> Words {
    if !loss.stopped.is_empty() {
        let stopped = listed(&loss.stopped);
        let words = Words::new(format!("corosync does not run on {stopped}"));
        return match &loss.exit_reason {
            Some(reason) => words.read(&reason.node, COROSYNC_LOG),
            None => words.run(stopped, "systemctl start corosync"),
        };
    }

    if let LossScope::Cluster { down } = &loss.scope
        && !down.is_empty()
    {
        let (names, is) = (listed(down), by_number(down.len(), "is", "are"));
        let qdevice = if loss.lacks_qdevice {
            ", and the qdevice does not vote"
        } else {
            ""
        };
        return Words::new(format!("{names} {is} down or cut off{qdevice}"))
            .look(format!("Check power and cables of {names}."));
    }

    if let LossScope::Partition { unknown } = &loss.scope
        && let Some(first) = unknown.first()
    {
        return Words::new(format!("corosync does not answer on {}", listed(unknown)))
            .read(first, COROSYNC_LOG);
    }

    let Some(cut) = loss.cuts.iter().find(|cut| !cut.ends.is_empty()) else {
        return Words::new("corosync has lost its peers")
            .look("Check the switches of corosync's networks.");
    };
    // One link that works again is enough.
    Words::new(format!("corosync fails at {}", path::name(cut)))
        .look(format!("Check the cables at {}.", path::where_to_look(cut)))
}

fn lack_quorum(nodes: &[&NodeName]) -> String {
    let has = by_number(nodes.len(), "has", "have");
    format!("{} {has} no quorum", listed(nodes))
}
