//! Computes which nodes still reach each other once some addresses are down. Corosync's transport
//! (knet) does not relay, so all members of a membership must reach each other directly. If they do
//! not, the resulting membership cannot be predicted.

use super::impact::Impact;
use super::mask::NodeMask;
use super::present::{Membership, Reachability};

/// A group of nodes that may form a membership after the failures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReachableGroup {
    /// All of these nodes reach each other, and no other node.
    Whole(NodeMask),
    /// The nodes in `core` reach each other. Each node in `perhaps` reaches either all of `core` or
    /// none of it; which is unknown.
    Around { core: NodeMask, perhaps: NodeMask },
    /// Some pairs of these nodes reach each other, and some do not.
    Broken(NodeMask),
    /// It is unknown which of these nodes reach each other.
    Unknown(NodeMask),
}

/// Splits a membership into the groups that remain when the `removed` nodes and the addresses
/// in `impact` fail.
pub(crate) fn groups(
    together: &Membership,
    removed: &NodeMask,
    links: &[Reachability],
    impact: &Impact,
) -> Vec<ReachableGroup> {
    let alive = together.members.minus(removed);
    if impact.leaves_corosync_intact() {
        let left = (!alive.is_empty()).then_some(ReachableGroup::Whole(alive));
        return left.into_iter().collect();
    }

    let rows = Rows::new(&alive, links, impact);
    let mut left = alive;
    let mut groups = Vec::new();
    while let Some(seed) = left.iter().next() {
        let component = rows.component(seed, &alive);
        left = left.minus(&component);
        groups.push(rows.classify_component(component, links, impact));
    }
    groups
}

/// For each node, the nodes that it reaches after the failures, itself included.
struct Rows {
    certain: Vec<NodeMask>,
    /// Includes the certain ones.
    possible: Vec<NodeMask>,
}

impl Rows {
    /// Computes, for each `alive` node, the nodes that it reaches after the failures.
    fn new(alive: &NodeMask, links: &[Reachability], impact: &Impact) -> Self {
        let count = alive.iter().last().map_or(0, |last| last + 1);
        let row = |node| match alive.has(node) {
            true => reached_from(node, alive, links, impact),
            false => Default::default(),
        };
        let (certain, possible) = (0..count).map(row).unzip();
        Self { certain, possible }
    }

    /// Returns the nodes that `seed` possibly reaches, directly or over other nodes.
    fn component(&self, seed: usize, alive: &NodeMask) -> NodeMask {
        let mut component = NodeMask::from_places([seed]);
        let mut open = component;
        while let Some(node) = open.iter().next() {
            open = open.minus(&NodeMask::from_places([node]));
            let new = mask_at(&self.possible, node).and(alive).minus(&component);
            component = component.or(&new);
            open = open.or(&new);
        }
        component
    }

    /// Classifies connected nodes by how well they reach each other: all do, some certainly do not,
    /// a core certainly does, or it is unknown.
    fn classify_component(
        &self,
        component: NodeMask,
        links: &[Reachability],
        impact: &Impact,
    ) -> ReachableGroup {
        if self.is_clique(&component) {
            return ReachableGroup::Whole(component);
        }
        if component.iter().all(|node| self.is_certain(node)) {
            return ReachableGroup::Broken(component);
        }

        let mut doubtful = NodeMask::default();
        for on_link in &impact.unknown {
            doubtful = doubtful.or(on_link);
        }
        let perhaps = component.and(&doubtful);
        let core = component.minus(&perhaps);

        if impact.cuts.is_empty()
            && !core.is_empty()
            && self.is_clique(&core)
            && perhaps
                .iter()
                .all(|node| self.reaches_all_or_none(node, &core))
            && can_join(&perhaps, &core, links, impact)
        {
            ReachableGroup::Around { core, perhaps }
        } else {
            ReachableGroup::Unknown(component)
        }
    }

    /// Whether all of these nodes certainly reach each other.
    fn is_clique(&self, nodes: &NodeMask) -> bool {
        nodes
            .iter()
            .all(|node| mask_at(&self.certain, node).holds(nodes))
    }

    /// Whether it is known which nodes this one reaches.
    fn is_certain(&self, node: usize) -> bool {
        mask_at(&self.certain, node) == mask_at(&self.possible, node)
    }

    fn reaches_all_or_none(&self, node: usize, others: &NodeMask) -> bool {
        let reached = mask_at(&self.certain, node);
        reached.and(others).is_empty() || reached.holds(others)
    }
}

/// Returns the nodes that `node` reaches over any link: for certain, and possibly.
fn reached_from(
    node: usize,
    alive: &NodeMask,
    links: &[Reachability],
    impact: &Impact,
) -> (NodeMask, NodeMask) {
    let mut certain = NodeMask::default();
    let mut possible = NodeMask::default();
    let mut peers = NodeMask::default();
    let mut affected_peers = NodeMask::default();

    for (index, link) in links.iter().enumerate() {
        let (cut, perhaps_cut) = impact.cut_from(index, node);
        let down = mask_at(&impact.down, index).or(&cut);
        let doubtful = mask_at(&impact.unknown, index).or(&perhaps_cut);
        let affected = down.or(&doubtful);

        let up = mask_at(&link.up, node);
        let linked = up.or(&mask_at(&link.unknown, node));
        peers = peers.or(&linked);

        if affected.has(node) {
            affected_peers = affected_peers.or(&linked);
        } else {
            affected_peers = affected_peers.or(&linked.and(&affected));
            certain = certain.or(&up.minus(&affected));
        }
        if !down.has(node) {
            possible = possible.or(&linked.minus(&down));
        }
    }

    // Peers whose connections the failures do not touch stay reachable: they are in the same
    // membership now.
    certain = certain.or(&peers.minus(&affected_peers)).and(alive);
    certain.set(node);
    (certain, possible.and(alive).or(&certain))
}

/// Whether the `uncertain` nodes would form one group with `core` if their doubtful links work.
///
/// Each such link must reach all of the core. Several uncertain nodes must use the same link, so
/// that they also reach each other.
fn can_join(
    uncertain: &NodeMask,
    core: &NodeMask,
    links: &[Reachability],
    impact: &Impact,
) -> bool {
    let component = core.or(uncertain);

    let mut first_link = None;
    for (index, link) in links.iter().enumerate() {
        let down = mask_at(&impact.down, index);
        for node in uncertain.and(&mask_at(&impact.unknown, index)).iter() {
            let reached = mask_at(&link.up, node).minus(&down);
            if reached.and(&component).is_empty() {
                continue;
            }

            let is_other_link = *first_link.get_or_insert(index) != index;
            if !reached.holds(core) || (is_other_link && uncertain.len() > 1) {
                return false;
            }
        }
    }
    true
}

/// Returns the mask at `index`, or an empty one if the index is out of range.
fn mask_at(masks: &[NodeMask], index: usize) -> NodeMask {
    masks.get(index).copied().unwrap_or_default()
}
