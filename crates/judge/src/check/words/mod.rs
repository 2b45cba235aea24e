//! What the checks find, as types, and the words for each: a harm, a cause and one step.
//!
//! A harm must fit behind `NO-GO - do not reboot pve-03: `. What is merely unknown has none. If an open
//! problem is behind an objection, its cause and step replace these ([`super::blocks`]).

mod ceph;
mod cluster;
mod guests;
mod network;
mod notes;
mod target;

pub(super) use ceph::OnCeph;
pub(super) use cluster::{OnMembers, OnVotes};
pub(super) use guests::OnGuests;
pub(super) use network::OnNetwork;
pub(super) use notes::{Gap, Note};
pub(crate) use target::OnWork;
pub(super) use target::{OnReadings, OnReturn};

use facts::name::NodeName;
use health::words::{Loss, Words};

use super::reliance::Consequence;

const TWO_NODES_DOWN: &str = "two nodes would be down at once";
const SETTLE: &str = "Wait a few seconds for corosync to settle, then check again.";

/// Returns words that have only a harm, for an objection that always has a problem as its cause.
fn harm(loss: Loss, sentence: impl Into<String>) -> Words {
    Words::new("").harm(loss, sentence)
}

/// Returns the caution for a reason that rests on one node's word, or on reports that differ.
pub(super) fn contradicted(dissenter: Option<&NodeName>) -> String {
    match dissenter {
        Some(node) => format!("The other nodes contradict {node}: if that lasts, check its agent."),
        None => "The nodes' reports differ: if that lasts, check their agents.".to_owned(),
    }
}

fn ask_agent(words: Words, node: &NodeName) -> Words {
    words.read(node, "quorate-agent snapshot")
}

impl From<&Consequence> for Words {
    fn from(consequence: &Consequence) -> Self {
        match consequence {
            Consequence::NoQuorum(node) => harm(
                Loss::Quorum,
                format!("{node} has no quorum, so its guests can neither move nor start"),
            ),
            Consequence::GuestsStay(node) => harm(
                Loss::Guests,
                format!("the guests of {node} might neither move nor start"),
            ),
            Consequence::SecondNodeDown => harm(Loss::Node, "two nodes could be down at once"),
            Consequence::Unpredictable => harm(Loss::Quorum, "the cluster could lose quorum"),
            Consequence::CouldDropOut(node) => {
                harm(Loss::Node, format!("{node} could drop out of the cluster"))
            }
            Consequence::QuorumRests | Consequence::FewerVotes => {
                harm(Loss::Quorum, "one more failure would cost quorum")
            }
            Consequence::SharedPort(node) => harm(
                Loss::Node,
                format!("a migration could crowd corosync out on {node}"),
            ),
            Consequence::GuestArrives(guest, node) => {
                harm(Loss::Guests, format!("{guest} could fail on {node}"))
            }
            Consequence::CephRests => harm(Loss::Guests, "one more failure could block Ceph"),
            Consequence::TrafficMoves(node, purpose) => {
                harm(Loss::Service, format!("{node} could lose {purpose}"))
            }
            Consequence::NoFailover => harm(Loss::Service, "traffic might not fail over"),
            Consequence::NoFallback => harm(Loss::Node, "a mistake could cut the node off"),
            // A problem that waits for the next boot has this harm as its own.
            Consequence::NoBoot | Consequence::NoRejoin => Self::new(""),
        }
    }
}
