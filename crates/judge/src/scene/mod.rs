//! The input of the rules and of the maintenance checks: a snapshot of a cluster, with its
//! settings.

mod ceph;
pub mod lookup;
pub mod thing;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::maintenance::record::canary::Regression;
use crate::maintenance::record::{Maintenance, Maintenances};
use facts::name::NodeName;
use facts::report::Facts as _;
use facts::system::power::PowerState;
use health::cluster::{Cluster, FreshNode, Now};
use health::state::Health;
use health::topology::Site;
use health::whatif::{NotKnown, WhatIf};
use health::world::World;

pub use ceph::{CephAnswer, CephDaemons, CephQuestion};
pub use health::world::thresholds::Thresholds;

/// The whole cluster at one moment.
#[derive(Debug, Clone)]
pub struct Scene<'a> {
    pub cluster: &'a Cluster,
    pub now: Now,
    /// The switches and service locations that the operator declared in the configuration.
    pub site: &'a Site,
    /// The cluster's maintenances. `None` if they cannot be read.
    pub maintenances: Option<&'a Maintenances>,
    /// Ceph's answers to the `ok-to-stop` queries for the request being judged.
    pub ceph_answers: &'a [CephAnswer],
    health: Arc<Health<'a>>,
}

impl<'a> Scene<'a> {
    /// Creates a scene with unknown maintenances and no answers from Ceph.
    pub fn new(cluster: &'a Cluster, now: Now, thresholds: &'a Thresholds, site: &'a Site) -> Self {
        Self {
            cluster,
            now,
            site,
            maintenances: None,
            ceph_answers: &[],
            health: Arc::new(Health::of(cluster, now, thresholds, site)),
        }
    }

    pub fn with_maintenances(mut self, maintenances: Option<&'a Maintenances>) -> Self {
        self.maintenances = maintenances;

        let mut in_maintenance = BTreeSet::from_iter(self.cluster.nodes.keys().cloned());
        let work = self
            .current_maintenance()
            .filter(|work| work.expects_downtime());
        in_maintenance.retain(|node| work.is_some_and(|work| work.holds(node)));
        if in_maintenance != self.world().in_maintenance {
            let mut world = self.world().clone();
            world.in_maintenance = in_maintenance;
            self.health = Arc::new(Health::of_world(world));
        }
        self
    }

    pub fn with_ceph_answers(self, ceph_answers: &'a [CephAnswer]) -> Self {
        Self {
            ceph_answers,
            ..self
        }
    }

    pub fn health(&self) -> &Arc<Health<'a>> {
        &self.health
    }

    pub fn world(&self) -> &World<'a> {
        &self.health.world
    }

    /// Returns a simulator of failures that starts from this state.
    pub fn what_if(&self) -> Result<WhatIf, NotKnown> {
        WhatIf::of(&self.health)
    }

    /// Returns the reporting nodes, with their fresh facts.
    pub fn nodes(&self) -> impl Iterator<Item = FreshNode<'a>> {
        self.cluster.fresh(self.now)
    }

    pub fn node(&self, name: &NodeName) -> Option<FreshNode<'a>> {
        self.health.world.node(name).copied()
    }

    /// Returns the maintenance that is held now, if the records can be read.
    pub fn current_maintenance(&self) -> Option<&'a Maintenance> {
        self.maintenances?.current()
    }

    /// Returns the updates that are known to have damaged a node, newest last.
    pub(crate) fn regressions(&self) -> impl Iterator<Item = &'a Regression> + use<'a> {
        self.maintenances
            .into_iter()
            .flat_map(Maintenances::regressions)
    }
}

/// Whether the node reports that it has finished booting, and is not about to shut down.
pub(crate) fn is_running(node: &FreshNode<'_>) -> bool {
    node.power()
        .is_some_and(|power| power.state == PowerState::Running)
}
