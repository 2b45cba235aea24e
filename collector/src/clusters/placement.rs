//! Which collector of a group (a member) is in charge of which cluster, as last read from the
//! database.

use std::collections::BTreeMap;

use facts::identity::ClusterId;
use proto::v1;
use tokio::time::Instant;

use crate::identity::member::CollectorMember;

use crate::authority::STAND_IN_EPOCH;

#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterPlacement {
    /// This member's name.
    pub(crate) own: String,
    pub(crate) members: BTreeMap<String, MemberState>,
    pub(crate) clusters: BTreeMap<ClusterId, PlacedCluster>,
    /// The error, if the store is unavailable. The other fields then date from before the error.
    pub(crate) store_error: Option<String>,
    /// `identity.db` has all changes that other members made before this instant.
    pub(crate) caught_up_to: Option<Instant>,
    /// PostgreSQL's `synchronous_standby_names`.
    pub(crate) standbys: String,
}

#[derive(Debug, Clone)]
pub(crate) struct MemberState {
    pub(crate) member: CollectorMember,
    pub(crate) is_alive: bool,
    /// An instant after which this collector is known to have been alive, because it incremented
    /// its heartbeat counter.
    pub(crate) lived_after: Option<Instant>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PlacedCluster {
    pub(crate) name: String,
    /// The name of the collector in charge of the cluster; empty until one takes it over.
    pub(crate) decider: String,
    pub(crate) epoch: u64,
    /// Whether this process took the cluster at this epoch.
    pub(crate) is_own: bool,
}

impl ClusterPlacement {
    /// Returns the epoch at which this member took over the cluster, or `None` if it is not in
    /// charge.
    pub(crate) fn own_epoch(&self, cluster: &ClusterId) -> Option<u64> {
        let placed = self.clusters.get(cluster)?;
        placed.is_own.then_some(placed.epoch)
    }

    /// Returns the collector in charge of the cluster, unless it is this one.
    pub(crate) fn decider(&self, cluster: &ClusterId) -> Option<&MemberState> {
        let name = &self.clusters.get(cluster)?.decider;
        self.members.get(name).filter(|_| *name != self.own)
    }

    /// Whether this member is in charge of the cluster, or another one that was alive after
    /// `since`.
    pub(super) fn has_live_decider(&self, cluster: &ClusterId, since: Instant) -> bool {
        if self.own_epoch(cluster).is_some() {
            return true;
        }
        self.decider(cluster)
            .is_some_and(|decider| decider.lived_after >= Some(since))
    }

    /// Returns the addresses at which another member may watch the cluster, the decider's first.
    /// Without the store, that can be any member.
    pub(crate) fn addresses_for(&self, cluster: &ClusterId) -> Vec<String> {
        let decider = self.decider(cluster).map(|state| &state.member);
        let mut addresses = decider.map_or_else(Vec::new, |member| member.addresses.clone());

        if self.store_error.is_some() {
            for other in self.other_members() {
                if Some(other) != decider {
                    addresses.extend_from_slice(&other.addresses);
                }
            }
        }
        addresses
    }

    /// Marks the cluster as handled by this member while PostgreSQL is down. Does nothing
    /// otherwise.
    pub(crate) fn stand_in(&mut self, cluster: &ClusterId) {
        if self.store_error.is_some()
            && let Some(placed) = self.clusters.get_mut(cluster)
            && !placed.is_own
        {
            placed.decider.clone_from(&self.own);
            placed.epoch = STAND_IN_EPOCH;
            placed.is_own = true;
        }
    }

    /// Returns all members except this one.
    pub(crate) fn other_members(&self) -> impl Iterator<Item = &CollectorMember> {
        let members = self.members.values().map(|state| &state.member);
        members.filter(|member| member.name != self.own)
    }

    /// Builds the data for `quorate status`. `is_wanted` filters clusters by id and name.
    pub(crate) fn status(&self, is_wanted: impl Fn(&ClusterId, &str) -> bool) -> v1::StoreStatus {
        let mut wanted = Vec::from_iter(&self.clusters);
        wanted.retain(|(id, placed)| is_wanted(id, &placed.name));

        let mut members = Vec::new();
        for (name, state) in &self.members {
            let own = wanted.iter().filter(|(_, placed)| placed.decider == *name);
            members.push(v1::StoreMember {
                name: name.clone(),
                addresses: state.member.addresses.clone(),
                is_alive: state.is_alive,
                clusters: own.count() as u64,
            });
        }

        let mut remote_clusters = Vec::new();
        for (id, placed) in wanted {
            if !placed.is_own {
                remote_clusters.push(v1::RemoteCluster {
                    id: id.to_string(),
                    name: placed.name.clone(),
                    member: Some(placed.decider.clone()).filter(|name| !name.is_empty()),
                });
            }
        }

        v1::StoreStatus {
            members,
            error: self.store_error.clone(),
            synchronous_standbys: Some(self.standbys.clone()).filter(|names| !names.is_empty()),
            remote_clusters,
        }
    }
}
