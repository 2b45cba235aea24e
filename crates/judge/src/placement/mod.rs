//! Predicts where guests can run, and what happens to them when their node shuts down.
//!
//! [`Placement::obstacle`] says what keeps any one guest from a node. [`Placement::evacuate`]
//! simulates a shutdown, with HA's own choice of nodes. That choice ignores the obstacles, as HA
//! does. `docs/guests.md` lists the behaviour of Proxmox VE that this module follows.

mod affinity;
mod destinations;
mod evacuation;
mod fit;
mod obstacle;
mod unproven;
mod way;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::scene::Scene;
use facts::ha::Ha;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::storage::StorageConfig;
use health::cluster::FreshNode;
use health::purpose::Purpose;
use health::state::Health;
use health::topology::Graph;

pub use affinity::{UnknownSetting, unknown_settings};
pub use destinations::Destinations;
pub(crate) use evacuation::migrates_first;
pub use evacuation::{Fate, GuestOutcome};
pub use obstacle::{Cause, Impact, Obstacle};
pub use unproven::Unproven;
pub(crate) use way::login_remedy;

/// The way in which a guest gets to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// A running VM migrates, and takes its local disks along.
    Live,
    /// The guest stops, migrates with its local disks, and starts. Containers always move this way.
    Offline,
    /// HA starts the guest after its node has gone. No disk is copied.
    Recovery,
}

/// The cluster as a set of destinations for guests.
#[derive(Debug)]
pub struct Placement<'a> {
    nodes: &'a [FreshNode<'a>],
    graph: Arc<Graph>,
    health: Health<'a>,
    ha: Option<&'a Ha>,
    /// `None` if the witness could not read all of it. The guest's own node is asked then.
    storages: Option<&'a [StorageConfig]>,
    /// The needs that break when the evacuated nodes go down.
    lost: BTreeSet<(NodeName, Purpose)>,
}

impl<'a> Placement<'a> {
    /// `nodes` are the reporting nodes. `witness` provides the cluster-wide configuration.
    pub fn new(scene: &Scene<'a>, nodes: &'a [FreshNode<'a>], witness: &'a FreshNode<'a>) -> Self {
        let fact = witness.fact(Family::Storage);
        let is_whole = fact.is_some_and(|it| it.standing().problems.is_empty());
        let storage = witness.storage().filter(|_| is_whole);
        Self {
            nodes,
            graph: scene.cluster.graph(scene.now),
            health: scene.health(),
            ha: witness.ha(),
            storages: storage.and_then(|it| it.configured.as_deref()),
            lost: BTreeSet::new(),
        }
    }

    fn node(&self, name: &NodeName) -> Option<&'a FreshNode<'a>> {
        self.nodes.iter().find(|node| node.name() == name)
    }
}
