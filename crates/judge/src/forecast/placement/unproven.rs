//! Finds the paths that a move rests on, but that were not seen working lately.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{Placement, Transfer};
use facts::name::NodeName;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state::Guest;
use health::state::proof::Proof;
use health::topology::{Need, PathState, Stack, guest_need, network_of, storages};

/// A need of one guest that is only assumed, or remembered, to work on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unproven {
    pub guest: Guest,
    /// The destination. For the migration network it can also be the guest's own node.
    pub node: NodeName,
    pub purpose: Purpose,
    pub stack: Stack,
    pub proof: Proof,
}

impl Placement<'_> {
    /// Returns the unproven paths that a guest of `from` needs to get to `to`, and to run there.
    pub(super) fn unproven_paths(
        &self,
        from: &FreshNode<'_>,
        guest: &facts::proxmox::guests::Guest,
        to: &NodeName,
        transfer: Transfer,
    ) -> Vec<Unproven> {
        let mut needs = BTreeSet::new();
        let configs = guest.config.iter().map(|config| transfer.config(config));
        for card in configs.flat_map(|config| &config.nets) {
            if !card.is_unplugged {
                needs.extend(network_of(card).map(|purpose| (to, purpose)));
            }
            // A trunk often lists VLANs that carry nothing, so only those that work now count.
            for trunked in self.trunked_vlans(from, card) {
                if self.is_proven(from, &trunked.purpose) {
                    needs.insert((to, trunked.purpose));
                }
            }
        }
        for id in storages(guest) {
            needs.insert((to, Purpose::Storage(id.to_owned())));
        }
        if transfer != Transfer::Recovery {
            needs.extend([from.name(), to].map(|node| (node, Purpose::Migration)));
        }

        let guest = Guest::new(from.name(), guest);
        needs
            .into_iter()
            .filter_map(|(node, purpose)| self.unproven_path(&guest, self.node(node)?, purpose))
            .collect()
    }

    fn is_proven(&self, node: &FreshNode<'_>, purpose: &Purpose) -> bool {
        let need = self.need(node, purpose);
        let proof = need.and_then(|need| self.health.proof(node, &need));
        proof.is_some_and(Proof::is_proven)
    }

    /// Returns a need of a reporting node. The graph has a guest network only if a guest runs there or
    /// HA can move one there.
    pub(super) fn need(&self, node: &FreshNode<'_>, purpose: &Purpose) -> Option<Cow<'_, Need>> {
        match self.graph.need(node.name(), purpose) {
            Some(need) => Some(Cow::Borrowed(need)),
            None if matches!(purpose, Purpose::Guests { .. }) => {
                guest_need(node, purpose).map(Cow::Owned)
            }
            None => None,
        }
    }

    /// Returns the guest's path for this purpose on a node, if it is neither known to be broken nor
    /// was seen working lately.
    fn unproven_path(
        &self,
        guest: &Guest,
        node: &FreshNode<'_>,
        purpose: Purpose,
    ) -> Option<Unproven> {
        let need = self.need(node, &purpose)?;
        let need = need.as_ref();

        let proof = self.health.proof(node, need)?;
        if proof.is_current() {
            return None;
        }

        // A path that is known to be broken is an obstacle.
        if self.graph.state(node.name(), need) == PathState::Down
            || self.graph.tested.breaks_all(node.name(), need)
        {
            return None;
        }

        let mut stacks = need.stacks();
        let stack = stacks.find(|stack| stack.leaves_node() || proof == Proof::Routed)?;
        Some(Unproven {
            guest: guest.clone(),
            node: node.name().clone(),
            purpose,
            stack: stack.clone(),
            proof,
        })
    }
}
