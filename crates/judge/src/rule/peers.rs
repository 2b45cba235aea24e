//! Compares a value between nodes.
//!
//! If more than half of the nodes agree, the others are at fault. Otherwise it is a tie, and nobody
//! is blamed. A node votes with its last known value, so that a reboot does not change the result.

use std::collections::{BTreeMap, BTreeSet};

use super::Scene;
use crate::finding::{Finding, Severity};
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Fact, Facts, Family};
use health::cluster::{Node, Now, limit_ms};
use health::element::Element;
use health::fleet::Hearing;

/// How long a node's vote is awaited after it or the collector started. Both discard its facts.
const AWAITS_MS: u64 = 900_000;
/// The maximum number of ties listed in a message.
const MAX_LISTED: usize = 4;

/// A view of a node that exposes its latest facts, however old they are.
pub(super) struct LastKnown<'a> {
    pub(super) node: &'a Node,
    now: Now,
}

impl Facts for LastKnown<'_> {
    fn fact(&self, family: Family) -> Option<&Fact> {
        self.node.seen.fact(family)
    }
}

impl LastKnown<'_> {
    pub(super) fn is_fresh(&self, family: Family) -> bool {
        let is_recent = |age_ms| age_ms <= limit_ms(family);
        let held = self.node.held(family);
        self.node.is_speaking(self.now) && held.is_some_and(|it| is_recent(it.age_ms(self.now)))
    }
}

/// One node's value in a comparison.
pub(super) struct Peer<'a, T> {
    pub(super) node: &'a NodeName,
    pub(super) iface: &'a IfaceName,
    pub(super) value: T,
    /// Whether the value is fresh and in use. If not, it only counts as a vote.
    pub(super) is_live: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Difference<T> {
    /// More than half of the nodes have this value.
    Majority {
        value: T,
        agree: usize,
    },
    Tie,
}

/// The nodes that take part in comparisons.
pub(super) struct Voters<'a> {
    pub(super) nodes: Vec<LastKnown<'a>>,
    /// The number of nodes whose first report is still expected.
    awaited: usize,
}

impl<'a> Voters<'a> {
    pub(super) fn of(scene: &Scene<'a>) -> Self {
        let now = scene.now;
        let nodes = scene.cluster.nodes.values();
        let nodes = nodes.filter(|node| node.seen.hearing != Hearing::Revoked);
        let nodes: Vec<LastKnown<'a>> = nodes.map(|node| LastKnown { node, now }).collect();
        let is_awaited = |voter: &&LastKnown<'_>| {
            let has_booted = voter.node.past.boots.within(AWAITS_MS, now) > 0;
            (now.mono_ms < AWAITS_MS || has_booted) && voter.links().is_none()
        };
        let awaited = nodes.iter().filter(is_awaited).count();
        Self { nodes, awaited }
    }

    /// Compares one aspect of the peers' values. Returns `None` if the live peers agree, or if the
    /// awaited nodes can still change the result.
    pub(super) fn compare<T, V: Ord + Copy>(
        &self,
        peers: &[Peer<'_, T>],
        aspect: impl Fn(&T) -> V,
    ) -> Option<Difference<V>> {
        let mut live = live(peers).map(|peer| aspect(&peer.value));
        let first = live.next()?;
        if live.all(|value| value == first) {
            return None;
        }
        let mut counts: BTreeMap<V, usize> = BTreeMap::new();
        for peer in peers {
            *counts.entry(aspect(&peer.value)).or_default() += 1;
        }
        let (value, agree) = counts.into_iter().max_by_key(|(_, agree)| *agree)?;
        let half = (peers.len() + self.awaited) / 2;
        if agree > half {
            Some(Difference::Majority { value, agree })
        } else {
            (agree + self.awaited <= half).then_some(Difference::Tie)
        }
    }
}

pub(super) fn live<'a, T>(peers: &'a [Peer<'a, T>]) -> impl Iterator<Item = &'a Peer<'a, T>> {
    peers.iter().filter(|peer| peer.is_live)
}

/// Adds the values of the live peers as evidence, beginning with the subject's node.
pub(super) fn with_evidence<T>(
    found: Finding,
    family: Family,
    peers: &[Peer<'_, T>],
    describe: impl Fn(&T) -> String,
) -> Finding {
    let mut peers: Vec<_> = live(peers).collect();
    peers.sort_by_key(|peer| !found.subject.nodes().contains(&peer.node));
    peers.into_iter().fold(found, |found, peer| {
        let words = format!("{}: {}", peer.iface, describe(&peer.value));
        found.seen_in(peer.node, family, words)
    })
}

/// The ties that one rule has found. They become one finding about the cluster, because a subject
/// must not depend on which nodes differ.
#[derive(Default)]
pub(super) struct Ties {
    /// For each tie, what was compared and which nodes have which value.
    lines: Vec<String>,
    nodes: BTreeSet<NodeName>,
    evidence: BTreeSet<(NodeName, String)>,
}

impl Ties {
    pub(super) fn add<T>(
        &mut self,
        what: &str,
        peers: &[Peer<'_, T>],
        describe: impl Fn(&T) -> String,
    ) {
        let mut sides: Vec<(String, Vec<&NodeName>)> = Vec::new();
        for peer in peers {
            let value = describe(&peer.value);
            self.nodes.insert(peer.node.clone());
            if peer.is_live {
                let words = format!("{}: {value}", peer.iface);
                self.evidence.insert((peer.node.clone(), words));
            }
            match sides.iter_mut().find(|(known, _)| *known == value) {
                Some((_, nodes)) => nodes.push(peer.node),
                None => sides.push((value, vec![peer.node])),
            }
        }
        let side = |(value, nodes): (String, Vec<_>)| format!("{value} on {}", listed(nodes));
        let sides: Vec<String> = sides.into_iter().map(side).collect();
        self.lines
            .push(format!("{what} has {}", sides.join(", but ")));
    }

    pub(super) fn finding(mut self, headline: &str, family: Family) -> Option<Finding> {
        if self.lines.is_empty() {
            return None;
        }
        if self.lines.len() > MAX_LISTED {
            let more = self.lines.split_off(MAX_LISTED).len();
            self.lines.push(format!("and {more} more"));
        }
        let text = Text::new(headline, self.lines.join("; "));
        let found = Finding::new(Severity::Warning, Element::Cluster, text).affects(&self.nodes);
        let seen =
            |found: Finding, (node, words): (NodeName, String)| found.seen_in(&node, family, words);
        Some(self.evidence.into_iter().fold(found, seen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{iface, name};

    fn compare(live: &[u32], silent: &[u32], awaited: usize) -> Option<Difference<u32>> {
        let (node, iface) = (name("pve-01"), iface("eno1"));
        let peer = |value: &u32, is_live| Peer {
            node: &node,
            iface: &iface,
            value: *value,
            is_live,
        };
        let live = live.iter().map(|value| peer(value, true));
        let silent = silent.iter().map(|value| peer(value, false));
        let peers: Vec<_> = live.chain(silent).collect();
        let nodes = Vec::new();
        Voters { nodes, awaited }.compare(&peers, |value| *value)
    }

    #[test]
    fn majority_is_more_than_half() {
        let majority = |value, agree| Some(Difference::Majority { value, agree });
        assert_eq!(compare(&[1, 2, 1], &[], 0), majority(1, 2));
        assert_eq!(compare(&[1, 1, 1, 2, 2, 1, 1, 1], &[], 0), majority(1, 6));
        for tie in [&[1, 2][..], &[1, 1, 2, 2], &[1, 2, 3], &[1, 1, 2, 3]] {
            assert_eq!(compare(tie, &[], 0), Some(Difference::Tie), "{tie:?}");
        }
        for same in [&[][..], &[1], &[1, 1]] {
            assert_eq!(compare(same, &[], 0), None, "{same:?}");
        }
    }

    #[test]
    fn silent_node_votes_but_makes_no_difference_alone() {
        assert_eq!(compare(&[1, 2], &[1], 0), compare(&[1, 2, 1], &[], 0));
        assert_eq!(compare(&[1, 1, 2], &[2], 0), Some(Difference::Tie));
        assert_eq!(compare(&[1, 1], &[2, 2], 0), None);
    }

    #[test]
    fn result_waits_for_nodes_that_can_change_it() {
        assert_eq!(compare(&[1, 2], &[], 1), None);
        assert_eq!(compare(&[1, 1, 2], &[], 1), None);
        assert_eq!(
            compare(&[1, 1, 1, 2], &[], 1),
            compare(&[1, 1, 1, 2], &[], 0)
        );
    }
}
