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

/// Splits a membership into the groups that remain when the `removed` nodes and the `affected`
/// addresses fail.
pub(crate) fn groups(
    together: &Membership,
    removed: &NodeMask,
    links: &[Reachability],
    affected: &Impact,
) -> Vec<ReachableGroup> {
    let alive = together.members.minus(removed);
    if affected.is_nothing() {
        let left = (!alive.is_empty()).then_some(ReachableGroup::Whole(alive));
        return left.into_iter().collect();
    }

    let rows = Rows::new(&alive, links, affected);
    let mut left = alive;
    let mut groups = Vec::new();
    while let Some(seed) = left.iter().next() {
        let component = rows.component(seed, &alive);
        left = left.minus(&component);
        groups.push(rows.judge(component, links, affected));
    }
    groups
}

struct Rows {
    certain: Vec<NodeMask>,
    possible: Vec<NodeMask>,
}

impl Rows {
    fn new(alive: &NodeMask, links: &[Reachability], affected: &Impact) -> Self {
        let many = alive.iter().last().map_or(0, |last| last + 1);
        let mut certain = vec![NodeMask::default(); many];
        let mut possible = certain.clone();
        for node in alive.iter() {
            let (mut touched, mut yes, mut perhaps) = (
                NodeMask::default(),
                NodeMask::default(),
                NodeMask::default(),
            );
            let mut has_link = NodeMask::default();
            for (index, link_state) in links.iter().enumerate() {
                let (cut, perhaps_cut) = affected.cut_from(index, node);
                let down = affected.down.get(index).map_or(cut, |down| down.or(&cut));
                let doubtful = affected.unknown.get(index).copied().unwrap_or_default();
                let doubtful = doubtful.or(&perhaps_cut);
                let affected = down.or(&doubtful);
                let up = link_state.up.get(node).copied().unwrap_or_default();
                let linked = up.or(&link_state.unknown.get(node).copied().unwrap_or_default());
                has_link = has_link.or(&linked);
                touched = touched.or(&if affected.has(node) {
                    linked
                } else {
                    linked.and(&affected)
                });
                if !affected.has(node) {
                    yes = yes.or(&up.minus(&affected));
                }
                if !down.has(node) {
                    perhaps = perhaps.or(&linked.minus(&down));
                }
            }

            // Peers whose connections the failures do not touch stay reachable: they are in the
            // same membership now.
            let left_alone = alive.minus(&touched).and(&has_link);
            let own = NodeMask::from_places([node]);
            let row = |mask: NodeMask| mask.or(&left_alone).and(alive).or(&own);
            if let (Some(one), Some(other)) = (certain.get_mut(node), possible.get_mut(node)) {
                *one = row(yes);
                *other = row(perhaps.or(&yes));
            }
        }
        Self { certain, possible }
    }

    fn component(&self, seed: usize, alive: &NodeMask) -> NodeMask {
        let mut component = NodeMask::from_places([seed]);
        let mut open = component;
        while let Some(node) = open.iter().next() {
            open = open.minus(&NodeMask::from_places([node]));
            let row = self.possible.get(node).copied().unwrap_or_default();
            let new = row.and(alive).minus(&component);
            component = component.or(&new);
            open = open.or(&new);
        }
        component
    }

    fn judge(
        &self,
        component: NodeMask,
        links: &[Reachability],
        affected: &Impact,
    ) -> ReachableGroup {
        let row = |rows: &[NodeMask], node: usize| rows.get(node).copied().unwrap_or_default();
        let is_clique = |of: &NodeMask| of.iter().all(|node| row(&self.certain, node).holds(of));
        if is_clique(&component) {
            return ReachableGroup::Whole(component);
        }

        let is_certain = component
            .iter()
            .all(|node| row(&self.certain, node) == row(&self.possible, node));
        if is_certain {
            return ReachableGroup::Broken(component);
        }

        let doubtful = affected
            .unknown
            .iter()
            .fold(NodeMask::default(), |all, mask| all.or(mask));
        let perhaps = component.and(&doubtful);
        let core = component.minus(&perhaps);
        let core_is_whole = !core.is_empty() && is_clique(&core);

        let mut over = Vec::new();
        for (index, link_state) in links.iter().enumerate() {
            let unknown = affected.unknown.get(index).copied().unwrap_or_default();
            let down = affected.down.get(index).copied().unwrap_or_default();
            for node in perhaps.and(&unknown).iter() {
                let up = row(&link_state.up, node).minus(&down);
                if !up.and(&component).is_empty() {
                    over.push((node, index, up));
                }
            }
        }

        // An uncertain node can join the core only over a link that reaches all of the core.
        // Several uncertain nodes must use the same link, so that they also reach each other.
        let reaches_all = over.iter().all(|(_, _, up)| up.holds(&core));
        let one_link = over
            .iter()
            .all(|(_, index, _)| Some(*index) == over.first().map(|(_, first, _)| *first));
        let alone = perhaps.len() == 1;
        let nothing_certain = perhaps.iter().all(|node| {
            row(&self.certain, node).and(&core).is_empty() || row(&self.certain, node).holds(&core)
        });

        if affected.cuts.is_empty()
            && core_is_whole
            && reaches_all
            && nothing_certain
            && (alone || one_link)
        {
            ReachableGroup::Around { core, perhaps }
        } else {
            ReachableGroup::Unknown(component)
        }
    }
}
