//! Which member decides for which cluster, as this member saw it last.

use std::collections::BTreeMap;

use facts::identity::ClusterId;
use proto::v1;
use tokio::time::Instant;

use crate::identity::member::CollectorMember;

#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterPlacement {
    /// This member's name.
    pub(crate) own: String,
    pub(crate) members: BTreeMap<String, MemberState>,
    pub(crate) clusters: BTreeMap<ClusterId, PlacedCluster>,
    /// Why the store cannot be used. All else is from before then.
    pub(crate) trouble: Option<String>,
    /// PostgreSQL's `synchronous_standby_names`.
    pub(crate) standbys: String,
}

#[derive(Debug, Clone)]
pub(crate) struct MemberState {
    pub(crate) member: CollectorMember,
    pub(crate) is_alive: bool,
    /// It raised its counter after this moment.
    pub(crate) lived_after: Option<Instant>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PlacedCluster {
    pub(crate) name: String,
    /// A member's name; empty before the first one takes it.
    pub(crate) decider: String,
    pub(crate) epoch: u64,
    /// This run of this member took it at this epoch.
    pub(crate) is_own: bool,
}

impl ClusterPlacement {
    pub(crate) fn own_epoch(&self, cluster: &ClusterId) -> Option<u64> {
        let placed = self.clusters.get(cluster)?;
        placed.is_own.then_some(placed.epoch)
    }

    /// The other member that decides.
    pub(crate) fn decider(&self, cluster: &ClusterId) -> Option<&MemberState> {
        let name = &self.clusters.get(cluster)?.decider;
        self.members.get(name).filter(|_| *name != self.own)
    }

    /// For `quorate status`. `is_wanted` is asked with a cluster's id and name.
    pub(crate) fn status(&self, is_wanted: impl Fn(&ClusterId, &str) -> bool) -> v1::StoreStatus {
        let wanted = || {
            self.clusters
                .iter()
                .filter(|(id, placed)| is_wanted(id, &placed.name))
        };
        let member = |(name, state): (&String, &MemberState)| v1::StoreMember {
            name: name.clone(),
            addresses: state.member.addresses.fleet.clone(),
            is_alive: state.is_alive,
            clusters: wanted()
                .filter(|(_, placed)| placed.decider == *name)
                .count() as u64,
        };
        let elsewhere = wanted()
            .filter(|(_, placed)| !placed.is_own)
            .map(|(id, placed)| v1::RemoteCluster {
                id: id.to_string(),
                name: placed.name.clone(),
                member: Some(placed.decider.clone()).filter(|name| !name.is_empty()),
            });
        v1::StoreStatus {
            members: self.members.iter().map(member).collect(),
            error: self.trouble.clone(),
            synchronous_standbys: Some(self.standbys.clone()).filter(|names| !names.is_empty()),
            remote_clusters: elsewhere.collect(),
        }
    }
}
