//! Finds the nodes that can take each running guest of a node, for a person who empties it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::scheduler::{Choice, DEFAULT_MEMORY_MIB, candidates, positions};
use super::{Cause, Impact, Obstacle, Placement, Transfer};
use crate::scene::is_running;
use facts::name::NodeName;
use facts::proxmox::guests::Guest;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;

/// The nodes that can take one guest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Destinations {
    /// The best comes first.
    pub nodes: Vec<NodeName>,
    /// Why there is no node, or why the first one is uncertain.
    pub obstacle: Option<Obstacle>,
}

impl Destinations {
    /// Keeps the nodes without an obstacle. If there are none, keeps those that might work.
    fn best_of(mut choices: Vec<Choice<'_>>) -> Self {
        choices.sort_by_key(|choice| {
            let is_retry = choice
                .obstacle
                .as_ref()
                .is_some_and(Obstacle::is_earlier_failure);
            (choice.impact(), !is_retry)
        });
        let best = choices.first();
        let limit = best.and_then(Choice::impact).min(Some(Impact::Possible));

        let kept = choices.iter().filter(|choice| choice.impact() <= limit);
        Self {
            nodes: kept.map(|choice| choice.node.clone()).collect(),
            obstacle: best.and_then(|choice| choice.obstacle.clone()),
        }
    }
}

impl<'a> Placement<'a> {
    /// Returns the destinations of each running guest of `from`, by its id in HA's form. Each guest
    /// takes memory from its best node. Nodes in `preferred` come first, then idle and roomy ones.
    pub fn destinations(
        &self,
        from: &FreshNode<'_>,
        preferred: &BTreeSet<NodeName>,
    ) -> BTreeMap<String, Destinations> {
        let mut others = Vec::from_iter(self.nodes);
        others.retain(|node| node.name() != from.name() && is_running(node));
        let mut free_mib = self.free_mib();

        let mut all = BTreeMap::new();
        for guest in from.known_guests() {
            if guest.running == Some(false) {
                continue;
            }

            others.sort_by_key(|node| {
                let (name, is_busy) = (node.name(), is_busy(node));
                let free = free_mib.get(name).copied();
                (is_busy, !preferred.contains(name), Reverse(free), name)
            });
            let names = Vec::from_iter(others.iter().map(|node| node.name()));
            let found = self.destinations_of(from, guest, names, &free_mib);

            if let Some(best) = found.nodes.first()
                && let Some(free) = free_mib.get_mut(best)
            {
                *free = free.saturating_sub(memory_mib(guest));
            }
            all.insert(guest.service_id(), found);
        }
        all
    }

    /// Returns those of `others` that can take the guest, judged by HA's rules, obstacles, unproven
    /// paths and free memory.
    fn destinations_of(
        &self,
        from: &FreshNode<'_>,
        guest: &Guest,
        others: Vec<&'a NodeName>,
        free_mib: &BTreeMap<&NodeName, u64>,
    ) -> Destinations {
        let allowed = match self.allowed_by_ha(guest, others) {
            Ok(allowed) => allowed,
            Err(cause) => {
                let obstacle = Some(cause.on(from.name(), Impact::Refused));
                let nodes = Vec::new();
                return Destinations { nodes, obstacle };
            }
        };

        let mut judged = Vec::new();
        for node in allowed {
            let obstacle = self.migration_obstacle(from, guest, node, free_mib.get(node).copied());
            judged.push(Choice { node, obstacle });
        }
        Destinations::best_of(judged)
    }

    /// Returns what speaks against a migration to `to`, which has `free_mib` of memory left. An
    /// earlier failure is returned only if nothing else is found.
    fn migration_obstacle(
        &self,
        from: &FreshNode<'_>,
        guest: &Guest,
        to: &NodeName,
        free_mib: Option<u64>,
    ) -> Option<Obstacle> {
        let transfer = Transfer::of(guest);
        let earlier_failure = match self.obstacle(from, guest, to, transfer) {
            Some(obstacle) if !obstacle.is_earlier_failure() => return Some(obstacle),
            other => other,
        };

        let paths = self.unproven_paths(from, guest, to, transfer);
        if let Some(path) = paths.into_iter().rfind(|path| !path.proof.is_proven()) {
            return Some(Cause::Unproven(path.purpose).on(&path.node, Impact::Possible));
        }

        let wanted_mib = memory_mib(guest);
        let cause = match free_mib {
            None => Cause::Unknown(Family::Host),
            Some(free_mib) if free_mib < wanted_mib => Cause::Memory {
                wanted_mib,
                free_mib,
            },
            Some(_) => return earlier_failure,
        };
        // Memory can be overcommitted, so a lack of it is never a certain failure.
        Some(cause.on(to, Impact::Possible))
    }

    /// Returns those of `nodes` that HA's rules allow. They do not bind a guest without HA.
    ///
    /// These are the nodes that HA itself would choose. With `failback 0`, it also accepts a manual
    /// move to a node of lower priority (`get_resource_motion_info` in PVE/HA/Helpers.pm,
    /// pve-ha-manager 5.2.8).
    fn allowed_by_ha(
        &self,
        guest: &Guest,
        nodes: Vec<&'a NodeName>,
    ) -> Result<Vec<&'a NodeName>, Cause> {
        match (self.ha, self.ha_id(guest)) {
            (Some(ha), Some(id)) => candidates(&self.rules, id, &nodes, &positions(ha)),
            _ => Ok(nodes),
        }
    }
}

pub(super) fn memory_mib(guest: &Guest) -> u64 {
    let configured = guest.config.as_ref().and_then(|config| config.memory_mib);
    configured.unwrap_or(DEFAULT_MEMORY_MIB)
}

/// Whether more processes want to run than the node has threads.
fn is_busy(node: &FreshNode<'_>) -> bool {
    node.host().is_some_and(|host| {
        let threads = host.cpu_threads;
        threads.is_some_and(|threads| host.load.over_5_min > f64::from(threads))
    })
}
