//! Finds the paths that a move rests on, but that were never seen working.

use std::collections::BTreeSet;

use super::{Placement, Transfer};
use facts::name::NodeName;
use health::cluster::FreshNode;
use health::purpose::Purpose;
use health::state::Guest;
use health::state::proof::{Proof, is_testable};
use health::topology::{PathState, Stack, guest_need, network_of, storages};

/// A need of one guest that is only assumed to work on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unproven {
    pub guest: Guest,
    /// The destination. For the migration network it can also be the guest's own node.
    pub node: NodeName,
    pub purpose: Purpose,
    pub stack: Stack,
    pub proof: Proof,
    /// Whether frame tests cover the path.
    pub is_testable: bool,
}

impl Placement<'_> {
    /// Returns the unproven paths that a guest of `from` needs to get to `to`, and to run there.
    pub(super) fn unproven(
        &self,
        from: &FreshNode<'_>,
        guest: &facts::guests::Guest,
        to: &NodeName,
        transfer: Transfer,
    ) -> Vec<Unproven> {
        let cards = guest
            .config
            .iter()
            .flat_map(|config| &transfer.config(config).nets);
        let networks = cards
            .filter(|card| !card.is_unplugged)
            .filter_map(network_of);
        let disks = storages(guest).map(|id| Purpose::Storage(id.to_owned()));

        let mut needs = BTreeSet::new();
        for purpose in networks.chain(disks) {
            needs.insert((to, purpose));
        }
        if transfer != Transfer::Recovery {
            needs.extend([from.name(), to].map(|node| (node, Purpose::Migration)));
        }

        let guest = Guest::new(from.name(), guest);
        needs
            .into_iter()
            .filter_map(|(node, purpose)| self.lacks_proof(&guest, self.node(node)?, purpose))
            .collect()
    }

    fn lacks_proof(
        &self,
        guest: &Guest,
        node: &FreshNode<'_>,
        purpose: Purpose,
    ) -> Option<Unproven> {
        let traced;
        let need = match self.graph.need(node.name(), &purpose) {
            Some(need) => need,
            None if matches!(purpose, Purpose::Guests { .. }) => {
                traced = guest_need(node, &purpose)?;
                &traced
            }
            None => return None,
        };

        let proof = self.health.proof(node, need)?;
        if proof.is_proven() {
            return None;
        }

        // A path that is known to be broken is an obstacle.
        if self.graph.state(node.name(), need) == PathState::Down
            || self.graph.tested.breaks_all(node.name(), need, &need.paths)
        {
            return None;
        }

        let stack = need.stacks().find(|stack| stack.leaves_node())?;
        Some(Unproven {
            guest: guest.clone(),
            node: node.name().clone(),
            purpose,
            stack: stack.clone(),
            proof,
            is_testable: is_testable(stack),
        })
    }
}
