//! The inputs of a verdict as one value, so that another thread can judge them.

use std::sync::Arc;

use super::{CephAnswer, Request, Verdict, judge};
use crate::finding::Finding;
use crate::maintenance::record::Maintenances;
use crate::scene::{Scene, Thresholds};
use health::cluster::{Cluster, Now};
use health::topology::Site;

/// All inputs of a verdict: the cluster at one moment, and the request.
#[derive(Debug, Clone, PartialEq)]
pub struct Basis {
    pub cluster: Cluster,
    pub now: Now,
    pub thresholds: Arc<Thresholds>,
    pub site: Arc<Site>,
    pub maintenances: Option<Arc<Maintenances>>,
    pub ceph_answers: Vec<CephAnswer>,
    /// The rules' latest findings at the time of the verdict.
    pub found: Arc<Vec<Finding>>,
    pub request: Request,
    /// Whether the requester holds the maintenance for the requested nodes.
    pub is_holder: bool,
}

impl Basis {
    pub fn scene(&self) -> Scene<'_> {
        Scene::new(&self.cluster, self.now, &self.thresholds, &self.site)
            .with_maintenances(self.maintenances.as_deref())
            .with_ceph_answers(&self.ceph_answers)
    }

    pub fn judge(&self) -> Verdict {
        judge(&self.scene(), &self.found, &self.request, self.is_holder)
    }
}
