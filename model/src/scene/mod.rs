//! All that is looked at, at one moment: what rules and the gate judge by.

mod ceph;
mod thresholds;

use crate::cluster::{Cluster, FreshNode, Now};
use crate::lease::Leases;
use crate::topology::Site;
use facts::name::NodeName;

pub use ceph::{CephAnswer, CephDaemons, CephQuestion};
pub use thresholds::{NodeThresholds, Override, Thresholds};

/// The whole cluster at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Scene<'a> {
    pub cluster: &'a Cluster,
    pub now: Now,
    pub thresholds: &'a Thresholds,
    /// What the operator declared.
    pub site: &'a Site,
    /// `None`: which are held cannot be read.
    pub leases: Option<&'a Leases>,
    /// What Ceph was asked for this verdict.
    pub ceph_answers: &'a [CephAnswer],
}

impl<'a> Scene<'a> {
    /// Of what was decided nothing can be read.
    pub fn new(cluster: &'a Cluster, now: Now, thresholds: &'a Thresholds, site: &'a Site) -> Self {
        Self {
            cluster,
            now,
            thresholds,
            site,
            leases: None,
            ceph_answers: &[],
        }
    }

    pub fn with_leases(self, leases: Option<&'a Leases>) -> Self {
        Self { leases, ..self }
    }

    pub fn with_ceph_answers(self, ceph_answers: &'a [CephAnswer]) -> Self {
        Self {
            ceph_answers,
            ..self
        }
    }

    /// The nodes that are heard, with their fresh facts.
    pub fn nodes(&self) -> impl Iterator<Item = FreshNode<'a>> {
        self.cluster.fresh(self.now)
    }

    pub fn node(&self, name: &NodeName) -> Option<FreshNode<'a>> {
        self.nodes().find(|node| node.name() == name)
    }

    pub fn tuned(&self, node: &'a NodeName) -> NodeThresholds<'a> {
        self.thresholds.for_node(node)
    }
}
