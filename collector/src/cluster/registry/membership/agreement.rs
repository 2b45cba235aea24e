//! Counts the nodelists that nodes report, to find the majority's or explain why there is none.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::report::reading::Reading;
use facts::report::{Fact, Family};
use facts::shell;
use health::cluster::ConnectionState;

use crate::access::identity::nodelist::{MAX_NODES, Nodelist};
use crate::cluster::keeper::Now;
use crate::cluster::keeper::view::{ClusterView, NodeView};

/// The maximum age of a node's quorate state. The agent reads it at least every 30 seconds.
const QUORATE_FOR_MS: u64 = 60_000;
/// The maximum age of a node's corosync.conf. The agent reads it at least every five minutes.
const CONF_FOR_MS: u64 = 600_000;

/// The result of counting the nodelists that nodes report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodelistVotes {
    /// The nodelist that more than half of the voters report.
    pub agreed: Option<BTreeSet<NodeName>>,
    pub too_few: Option<MinorityNodelist>,
}

/// A changed nodelist without a majority. The nodes that report it may be right, lying or outdated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MinorityNodelist {
    missing: Vec<NodeName>,
    new: Vec<NodeName>,
    supporters: Vec<NodeName>,
    voters: usize,
}

impl fmt::Display for MinorityNodelist {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            missing,
            new,
            supporters,
            voters,
        } = self;
        let changes = match (missing.is_empty(), new.is_empty()) {
            (false, true) => format!("has no {}", listed(missing)),
            (true, _) => format!("has {}, too", listed(new)),
            (false, false) => format!("has no {}, but {}", listed(missing), listed(new)),
        };
        write!(
            f,
            "the nodelist of {} {changes}: only {} of {voters} enrolled nodes report this list, {} needed",
            listed(supporters),
            supporters.len(),
            voters / 2 + 1
        )?;
        match missing.first() {
            Some(node) => write!(
                f,
                ". If {node} has left, run `{}`; if not, check \
                 /etc/pve/corosync.conf and the agent there",
                shell!("quorate-collector remove node {}", node)
            ),
            None => write!(f, ". Check the agents of the other nodes"),
        }
    }
}

/// Finds the nodelist that a majority of the enrolled nodes report, or else the changed list with
/// the most support.
///
/// A vote is the `config_version` and nodelist of a voter that is connected, quorate and listed in
/// that nodelist.
pub fn count(view: &ClusterView, known: &Nodelist, now: Now) -> NodelistVotes {
    let mut votes: BTreeMap<(u64, BTreeSet<NodeName>), Vec<NodeName>> = BTreeMap::new();
    for name in &known.voters {
        if let Some(node) = view.nodes.get(name)
            && is_connected_and_quorate(node, now)
            && let Some((version, list)) = reported_nodelist(node, now)
            && list.contains(name)
        {
            votes.entry((version, list)).or_default().push(name.clone());
        }
    }

    for ((_, list), supporters) in &votes {
        if supporters.len() * 2 > known.voters.len() {
            return NodelistVotes {
                agreed: Some(list.clone()),
                too_few: None,
            };
        }
    }

    let strongest = votes
        .into_iter()
        .filter(|((_, list), _)| *list != known.names)
        .max_by_key(|(_, supporters)| supporters.len());
    let too_few = strongest.map(|((_, list), supporters)| MinorityNodelist {
        missing: known.names.difference(&list).cloned().collect(),
        new: list.difference(&known.names).cloned().collect(),
        supporters,
        voters: known.voters.len(),
    });
    NodelistVotes {
        agreed: None,
        too_few,
    }
}

fn is_connected_and_quorate(node: &NodeView, now: Now) -> bool {
    node.connection == ConnectionState::Connected && is_quorate(node, now)
}

fn is_quorate(node: &NodeView, now: Now) -> bool {
    let Some(aged) = node.facts.get(&Family::Corosync) else {
        return false;
    };
    match &*aged.fact {
        Fact::Corosync(reading) => {
            let quorate = reading.known().and_then(|corosync| corosync.quorate);
            aged.age_ms(now) <= QUORATE_FOR_MS && quorate == Some(true)
        }
        _ => false,
    }
}

/// Returns the `config_version` and the node names in the node's /etc/pve/corosync.conf.
fn reported_nodelist(node: &NodeView, now: Now) -> Option<(u64, BTreeSet<NodeName>)> {
    let aged = node.facts.get(&Family::CorosyncConf)?;
    if aged.age_ms(now) > CONF_FOR_MS {
        return None;
    }
    let Fact::CorosyncConf(Reading::Known {
        value, problems, ..
    }) = &*aged.fact
    else {
        return None;
    };
    let conf = value.cluster.as_ref().filter(|_| problems.is_empty())?;
    let listed = facts::corosync::conf::node_names(conf)?;
    let names: BTreeSet<NodeName> = listed.iter().cloned().collect();
    // A list with duplicate names is invalid.
    let is_understood = (1..=MAX_NODES).contains(&names.len()) && names.len() == listed.len();
    is_understood.then_some((conf.totem.config_version?, names))
}
