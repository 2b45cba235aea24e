//! Which collector of a group (a member) is in charge of which cluster, as last read from the
//! database.

use std::collections::BTreeMap;

use facts::name::identity::ClusterId;
use proto::v1;
use tokio::time::Instant;

use crate::access::identity::member::CollectorMember;
use crate::cluster::keeper::STAND_IN_EPOCH;

/// Why a member cannot use its store.
#[derive(Debug, Clone)]
pub(crate) enum Outage {
    /// The store has not answered since this member started.
    NoAnswerYet,
    Failed(String),
    /// Another member was upgraded, and has converted it.
    NewerFormat(String),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterPlacement {
    /// This member's name.
    pub(crate) own: String,
    pub(crate) members: BTreeMap<String, MemberState>,
    pub(crate) clusters: BTreeMap<ClusterId, PlacedCluster>,
    /// Set while the store is unavailable. The other fields then date from before.
    pub(crate) outage: Option<Outage>,
    /// The locks and the identities were read after this instant.
    pub(crate) read_at: Option<Instant>,
    /// PostgreSQL's `synchronous_standby_names`.
    pub(crate) standbys: String,
}

#[derive(Debug, Clone)]
pub(crate) struct MemberState {
    pub(crate) member: CollectorMember,
    /// Whether it holds its own lock.
    pub(crate) is_alive: bool,
    /// Whether it runs, but is too old for the store.
    pub(crate) is_outdated: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PlacedCluster {
    pub(crate) name: String,
    /// The name of the member that holds the cluster's lock; empty while it is free.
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

    /// Takes a cluster without its lock, until the store is back.
    pub(super) fn stand_in(&mut self, cluster: &ClusterId) {
        let placed = self.clusters.entry(cluster.clone()).or_default();
        // The store can have come back just now.
        if !placed.is_own && self.outage.is_some() {
            (placed.epoch, placed.is_own) = (STAND_IN_EPOCH, true);
            placed.decider.clone_from(&self.own);
        }
    }

    /// Records that the store cannot be used. The clusters stay, unless a newer member can have them.
    pub(super) fn begin_outage(&mut self, outage: Outage) {
        if matches!(outage, Outage::NewerFormat(_)) && !self.has_newer_format() {
            for placed in self.clusters.values_mut() {
                (placed.decider, placed.is_own) = (String::new(), false);
            }
        }
        self.outage = Some(outage);
    }

    pub(crate) fn has_newer_format(&self) -> bool {
        matches!(self.outage, Some(Outage::NewerFormat(_)))
    }

    /// Whether a member is known to be down. An outdated member can no longer read the locks, and may
    /// have read them last while the other one restarted for its upgrade.
    pub(crate) fn is_down(&self, member: &MemberState) -> bool {
        !member.is_alive && !self.has_newer_format()
    }

    pub(crate) fn store_error(&self) -> Option<&str> {
        match self.outage.as_ref()? {
            Outage::NoAnswerYet => Some("it has not answered yet"),
            Outage::Failed(why) | Outage::NewerFormat(why) => Some(why),
        }
    }

    /// Returns the collector in charge of the cluster, unless it is this one.
    pub(crate) fn decider(&self, cluster: &ClusterId) -> Option<&MemberState> {
        let name = &self.clusters.get(cluster)?.decider;
        self.members.get(name).filter(|_| *name != self.own)
    }

    /// Whether this member owns the cluster, or another one held its lock after `since`.
    pub(super) fn has_live_decider(&self, cluster: &ClusterId, since: Instant) -> bool {
        self.own_epoch(cluster).is_some()
            || (self.read_at >= Some(since) && self.decider(cluster).is_some())
    }

    /// Returns the addresses of the other member that owns the cluster.
    pub(crate) fn addresses_for(&self, cluster: &ClusterId) -> Vec<String> {
        let decider = self.decider(cluster);
        decider.map_or_else(Vec::new, |state| state.member.addresses.clone())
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
            error: self.store_error().map(str::to_owned),
            synchronous_standbys: Some(self.standbys.clone()).filter(|names| !names.is_empty()),
            remote_clusters,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outdated_member_does_not_know_who_is_down() {
        let restarting = MemberState {
            member: CollectorMember {
                name: "b".to_owned(),
                addresses: Vec::new(),
            },
            is_alive: false,
            is_outdated: false,
        };
        let mut placement = ClusterPlacement::default();
        assert!(placement.is_down(&restarting));

        placement.begin_outage(Outage::NewerFormat("it is newer".to_owned()));
        assert!(!placement.is_down(&restarting));
    }
}
