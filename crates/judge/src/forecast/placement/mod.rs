//! Predicts where guests can run, and what happens to them when their node goes down.
//!
//! [`Placement::obstacle`] says what keeps any one guest from a node. [`Placement::evacuate`]
//! simulates a shutdown and [`Placement::crash`] a crash, with HA's own choice of nodes, which ignores
//! the obstacles. `docs/reference/guests.md` lists the behaviour of Proxmox VE that this module follows.

mod destinations;
mod evacuation;
mod first_move;
mod fit;
mod obstacle;
mod remedy;
mod scheduler;
mod settings;
mod trunks;
mod unproven;
mod way;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::scene::Scene;
use facts::name::NodeName;
use facts::proxmox::ha::Ha;
use facts::proxmox::storage::StorageConfig;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state::{Health, State};
use health::topology::ha_rules::HaRules;
use health::topology::{Graph, Need, PathState};

pub use destinations::Destinations;
pub(crate) use evacuation::migrates_first;
pub use evacuation::{Fate, GuestOutcome};
pub use first_move::is_answered_steadily;
pub use obstacle::{Cause, Impact, Obstacle};
pub use settings::{UnknownSetting, unknown_settings};
pub use unproven::Unproven;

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
    health: Arc<Health<'a>>,
    ha: Option<&'a Ha>,
    rules: HaRules<'a>,
    /// `None` if the witness could not read all of it. The guest's own node is asked then.
    storages: Option<&'a [StorageConfig]>,
    /// The needs that break when the evacuated nodes go down.
    lost: BTreeSet<(NodeName, Purpose)>,
    /// The needs that were judged so far. Many guests share one.
    judged: RefCell<HashMap<NodeName, HashMap<Purpose, Condition>>>,
}

/// How a node's need is doing now.
#[derive(Debug, Clone, Copy)]
struct Condition {
    /// Whether it has no path with a link.
    is_down: bool,
    /// Whether it does not work, also if all its ports have a link.
    is_broken: bool,
}

impl<'a> Placement<'a> {
    /// `nodes` are the reporting nodes. `witness` provides the cluster-wide configuration.
    pub fn new(scene: &Scene<'a>, nodes: &'a [FreshNode<'a>], witness: &'a FreshNode<'a>) -> Self {
        let is_whole = witness.is_fully_read(Family::Storage);
        let storage = witness.storage().filter(|_| is_whole);
        Self {
            nodes,
            graph: scene.cluster.graph(scene.now),
            health: Arc::clone(scene.health()),
            ha: witness.ha(),
            rules: witness.ha().map(HaRules::new).unwrap_or_default(),
            storages: storage.and_then(|storage| storage.configured.as_deref()),
            lost: BTreeSet::new(),
            judged: RefCell::default(),
        }
    }

    /// Returns the available memory of the nodes that report it.
    fn free_mib(&self) -> BTreeMap<&'a NodeName, u64> {
        let mut free = BTreeMap::new();
        for node in self.nodes {
            if let Some(memory) = node.host().and_then(|host| host.memory.as_ref()) {
                free.insert(node.name(), memory.available_bytes >> 20);
            }
        }
        free
    }

    fn is_broken(&self, node: &NodeName, need: &Need) -> bool {
        self.condition(node, need).is_broken
    }

    fn condition(&self, node: &NodeName, need: &Need) -> Condition {
        let mut judged = self.judged.borrow_mut();
        if let Some(known) = judged.get(node).and_then(|needs| needs.get(&need.purpose)) {
            return *known;
        }

        let condition = Condition {
            is_down: self.graph.state(node, need) == PathState::Down,
            is_broken: self.health.traced_need_status(node, need).state == State::Broken,
        };
        let needs = judged.entry(node.clone()).or_default();
        needs.insert(need.purpose.clone(), condition);
        condition
    }

    fn node(&self, name: &NodeName) -> Option<&'a FreshNode<'a>> {
        self.nodes.iter().find(|node| node.name() == name)
    }
}
