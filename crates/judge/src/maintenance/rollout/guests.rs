//! Where a node's guests can go while it is updated.

use std::collections::BTreeSet;

use super::first_moves;
use super::progress::Progress;
use crate::forecast::placement::{
    Cause, Destinations, Fate, GuestOutcome, Impact, Obstacle, Placement, Transfer, Unproven,
};
use crate::maintenance::recovery::is_member;
use crate::request::{Action, Request};
use crate::scene::Scene;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::proxmox::ceph::DaemonKind;
use health::cluster::FreshNode;
use health::world::ceph::daemons_on;

/// A running guest of a node that is about to be updated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedGuest {
    /// What a reboot does to it if nobody moves it.
    pub outcome: GuestOutcome,
    pub destinations: Destinations,
    /// What HA's node maintenance does to it. `None` without HA.
    pub drained: Option<GuestOutcome>,
    /// The nodes that it tries, in this order, before the other guests move.
    pub tries: Vec<NodeName>,
    /// Whether it tries its own node after the reboot, before the other guests return.
    pub returns_first: bool,
    /// The unproven paths of its move that no guest tries.
    pub(super) unproven: Vec<Unproven>,
}

impl PlannedGuest {
    /// Whether a program can move it away unattended: by HA's node maintenance, or without HA to its
    /// first destination.
    pub fn can_move(&self) -> bool {
        let has_destination = match &self.drained {
            Some(drained) => matches!(drained.fate, Fate::Moves(_)),
            None => !self.outcome.has_ha && !self.destinations.nodes.is_empty(),
        };
        has_destination && self.move_obstacle().is_none()
    }

    /// Returns the nodes at which an evacuation can leave it.
    pub(super) fn possible_nodes(&self) -> &[NodeName] {
        match &self.drained {
            Some(drained) => &drained.candidates,
            None => self.destinations.nodes.get(..1).unwrap_or_default(),
        }
    }

    /// Returns what speaks against moving the guest unattended. An earlier failed migration does not
    /// count.
    pub fn move_obstacle(&self) -> Option<Obstacle> {
        let obstacle = match &self.drained {
            Some(drained) => &drained.obstacle,
            None => &self.destinations.obstacle,
        };
        if let Some(obstacle) = obstacle
            && !obstacle.is_earlier_failure()
            && !matches!(obstacle.cause, Cause::Unproven(_))
        {
            return Some(obstacle.clone());
        }

        let path = self.unproven.first()?;
        Some(Obstacle {
            node: path.node.clone(),
            cause: Cause::Unproven(path.purpose.clone()),
            impact: Impact::Possible,
        })
    }

    /// Describes the guest's fate and where it fits: `stops and starts again at boot; fits on
    /// pve-02..08`.
    pub fn sentence(&self) -> String {
        let to = self.outcome.destination_name();
        let mut fate = match &self.outcome.fate {
            Fate::Moves(Transfer::Live) => format!("moves by HA to {to}"),
            Fate::Moves(_) => format!("restarts on {to}"),
            Fate::Frozen => "stays down until its node is back".to_owned(),
            Fate::StartsAtBoot => "stops and starts again at boot".to_owned(),
            Fate::StaysOff => "stops and will not start again by itself".to_owned(),
            Fate::Unknown => "stops and might not start again".to_owned(),
            Fate::Stuck => "holds up the shutdown".to_owned(),
            Fate::Fails(_) => "would not work again".to_owned(),
        };
        if let Some(obstacle) = &self.outcome.obstacle {
            fate = format!("{fate} ({obstacle})");
        }

        let nodes = listed(BTreeSet::from_iter(&self.destinations.nodes));
        match (nodes.is_empty(), &self.destinations.obstacle) {
            // No other node runs, or HA has yet to start the guest.
            (true, None) => fate,
            (true, Some(why)) => format!("{fate}; fits nowhere else: {why}"),
            (false, Some(why)) => format!("{fate}; might fit on {nodes}: {why}"),
            (false, None) => format!("{fate}; fits on {nodes}"),
        }
    }
}

/// Returns the running guests of a node. Empty if it does not report.
pub fn guests(scene: &Scene<'_>, progress: &Progress<'_>, name: &NodeName) -> Vec<PlannedGuest> {
    let Some(node) = scene.world().node(name) else {
        return Vec::new();
    };

    let mut placement = Placement::new(scene, &scene.world().nodes, node);
    let request = Request::of_nodes([name.clone()], Action::Upgrade);
    let outcomes = placement.evacuate(&request, |node| is_member(scene, node) == Some(false));
    let mut destinations = placement.destinations(node, &progress.updated());
    let drained = placement.drain(name, |node| is_member(scene, node) == Some(false));

    let mut planned = Vec::new();
    for outcome in outcomes {
        let mut guest = PlannedGuest {
            drained: drained.iter().find(|other| other.id == outcome.id).cloned(),
            destinations: destinations.remove(&outcome.id).unwrap_or_default(),
            outcome,
            tries: Vec::new(),
            returns_first: false,
            unproven: Vec::new(),
        };
        let nodes = guest.possible_nodes().iter();
        let paths = nodes.flat_map(|to| placement.unproven_on(&guest.outcome.id, to));
        guest.unproven = paths.filter(|path| path.stack.card().is_some()).collect();
        planned.push(guest);
    }

    let booted = first_moves::newly_booted(&scene.world().nodes, progress);
    first_moves::plan(&placement, node, &booted, &mut planned);
    if progress.accepts_unproven {
        for guest in &mut planned {
            guest.unproven.clear();
        }
    }
    planned
}

/// Whether the node is known to have OSDs of Ceph.
pub fn has_osds(node: &FreshNode<'_>) -> bool {
    let daemons = daemons_on(node, node.name());
    daemons.iter().any(|daemon| daemon.kind == DaemonKind::Osd)
}
