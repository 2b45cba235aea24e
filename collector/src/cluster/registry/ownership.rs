//! Several collectors (members) that act as one: a cluster belongs to the member that holds its
//! [lock](super::locks).
//!
//! Once a second each member looks at the locks, and takes free ones. A member that cannot reach
//! PostgreSQL goes on alerting for its clusters, and for those whose agents find no other member
//! ([`Keepers::keeper_or_live_decider`]). Clocks only decide when a lock is tried or released.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::keepers::Keepers;
use super::locks::{self, Holder, Locks, Owner};
use super::placement::{ClusterPlacement, MemberState, Outage, PlacedCluster};
use crate::access::identity::node::KnownCluster;
use crate::access::identity::{Identities, IdentityError};
use crate::store::ledger::store::LedgerStore;
use crate::store::sql::postgres::synchronous_standbys;
use crate::store::sql::transaction::{Sql, SqlResult};

/// Well below the time after which PostgreSQL ends an idle session.
const EVERY: Duration = Duration::from_secs(1);
/// How long a free lock is left to its owner, which may only be reconnecting.
const TAKEN_AFTER: Duration = Duration::from_secs(2);
/// The same after this member's own session began. A new primary has no locks, and each owner needs
/// a moment to find it.
const TAKEN_AFTER_CONNECTING: Duration = Duration::from_secs(8);
/// How long an owner hears no agent before it gives way to a member that does.
const RELEASED_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Ownership {
    identities: Arc<Identities>,
    connected_at: Instant,
    free_since: BTreeMap<ClusterId, Instant>,
    /// This member's clusters of which no agent is connected.
    unheard_since: BTreeMap<ClusterId, Instant>,
    /// The clusters whose agents this member has sent to their owner since the last round.
    redirected: BTreeSet<ClusterId>,
    placement: ClusterPlacement,
}

/// Keeps this member's locks, and tells `keepers` which clusters it owns. Returns only after a
/// panic.
pub(crate) async fn run(identities: Arc<Identities>, keepers: Arc<Keepers>, ledger: &LedgerStore) {
    if identities.membership().is_none() {
        return std::future::pending().await;
    }
    let mut ownership = Ownership {
        identities,
        connected_at: Instant::now(),
        free_since: BTreeMap::new(),
        unheard_since: BTreeMap::new(),
        redirected: BTreeSet::new(),
        placement: ClusterPlacement::default(),
    };

    let mut was_away = false;
    while let Ok((result, same)) = spawn_blocking(move || (ownership.round(), ownership)).await {
        ownership = same;
        ledger.set_can_write(result.is_ok());
        match &result {
            Ok(()) => {
                if was_away {
                    tracing::info!("the store is back");
                }
                let read = &ownership.placement;
                keepers.place(|placement| placement.clone_from(read)).await;
            }
            Err(error) => {
                if !was_away {
                    let why = error_chain(error.as_ref());
                    tracing::error!("cannot use the store: {why}; this member only sends alerts");
                }
                let outage = outage_of(error);
                keepers
                    .place(|placement| placement.begin_outage(outage))
                    .await;
            }
        }
        was_away = result.is_err();

        sleep(EVERY).await;
        ownership.note_agents(&keepers).await;
    }
}

fn outage_of(error: &anyhow::Error) -> Outage {
    let why = error_chain(error.as_ref());
    match error.downcast_ref() {
        Some(IdentityError::Format { .. }) => Outage::NewerFormat(why),
        _ => Outage::Failed(why),
    }
}

impl Ownership {
    async fn note_agents(&mut self, keepers: &Keepers) {
        self.redirected = keepers.take_redirected().await;

        let before = std::mem::take(&mut self.unheard_since);
        for view in keepers.views().await {
            if !view.has_connected_agent() {
                let since = before
                    .get(&view.cluster)
                    .copied()
                    .unwrap_or_else(Instant::now);
                self.unheard_since.insert(view.cluster.clone(), since);
            }
        }
    }

    /// Reads the identities and the locks, and takes or releases clusters.
    fn round(&mut self) -> Result<()> {
        let (identities, began) = (Arc::clone(&self.identities), Instant::now());
        let (own, store) = identities
            .membership()
            .context("this collector is not a member")?;

        let placed = match identities.refresh() {
            // A cache that cannot be saved is kept in memory.
            Ok(()) | Err(IdentityError::Cache(_)) => {
                let placed = store.in_session(|sql| self.place_all(sql, own));
                placed.map_err(anyhow::Error::from).flatten()
            }
            // A member that may have missed a revocation must not hold any lock.
            Err(error) => Err(error.into()),
        };
        let placed = placed.inspect_err(|error| {
            if matches!(outage_of(error), Outage::Failed(_)) {
                return store.end_session();
            }
            // If this fails, the session has ended, and with it all locks.
            drop(store.in_session(|sql| locks::wait_for_upgrade(sql, own)));
        })?;

        // Only a round that succeeds keeps the locks that it took.
        for (id, cluster) in &placed.clusters {
            if cluster.is_own && self.placement.own_epoch(id) != Some(cluster.epoch) {
                tracing::info!(cluster = %id, epoch = cluster.epoch, "taking over");
            }
        }

        self.placement = placed;
        self.placement.read_at = Some(began);
        Ok(())
    }

    fn place_all(&mut self, sql: &dyn Sql, own: &str) -> Result<ClusterPlacement> {
        let members = self.identities.members()?;
        ensure!(
            members.iter().any(|member| member.name == own),
            "the member {own} was removed: stop this collector"
        );

        let locks = Locks::read(sql)?;
        if locks.of_member(own) != Holder::This {
            ensure!(
                locks::lock_member(sql, own)?,
                "another connection acts as the member {own}: if two collectors have that name, stop one"
            );
            self.connected_at = Instant::now();
        }

        let mut next = ClusterPlacement {
            own: own.to_owned(),
            standbys: synchronous_standbys(sql)?,
            ..ClusterPlacement::default()
        };
        for member in members {
            let state = MemberState {
                is_alive: member.name == own || locks.is_running(&member.name),
                is_outdated: locks.is_outdated(&member.name),
                member,
            };
            next.members.insert(state.member.name.clone(), state);
        }

        // Each member takes no more than its share, which spreads the load. While a cluster is
        // free, some member has less.
        let clusters = self.identities.clusters()?;
        let running = next.members.values().filter(|state| state.is_alive).count();
        let held = clusters
            .iter()
            .filter(|cluster| locks.of_cluster(&cluster.id) == Holder::This);
        let mut room = clusters
            .len()
            .div_ceil(running)
            .saturating_sub(held.count());

        let mut owners = locks::owners(sql)?;
        for cluster in clusters {
            let owner = owners.remove(cluster.id.as_str()).unwrap_or_default();
            let placed = self.place(sql, own, &locks, &cluster, &owner, room > 0)?;
            if placed.is_own && locks.of_cluster(&cluster.id) == Holder::Nobody {
                room = room.saturating_sub(1);
            }
            next.clusters.insert(cluster.id, placed);
        }
        Ok(next)
    }

    /// Takes, keeps or releases one cluster, and returns whose it is now.
    fn place(
        &mut self,
        sql: &dyn Sql,
        own: &str,
        locks: &Locks,
        cluster: &KnownCluster,
        owner: &Owner,
        has_room: bool,
    ) -> SqlResult<PlacedCluster> {
        let id = &cluster.id;
        let own_epoch = self.placement.own_epoch(id);
        let mut placed = PlacedCluster {
            name: cluster.name.clone(),
            decider: owner.member.clone(),
            epoch: owner.epoch,
            is_own: owner.member == own && own_epoch == Some(owner.epoch),
        };
        let free_since = self.free_since.remove(id).unwrap_or_else(Instant::now);

        match locks.of_cluster(id) {
            Holder::This if !placed.is_own || self.should_release(id, owner, locks) => {
                tracing::info!(cluster = %id, to = owner.wanted_by, "releasing");
                locks::release(sql, id, &owner.wanted_by)?;
                (placed.decider, placed.is_own) = (String::new(), false);
            }
            Holder::This => {
                if !owner.wanted_by.is_empty() && !self.unheard_since.contains_key(id) {
                    locks::set_wanted_by(sql, id, "")?;
                }
            }
            Holder::Other => {
                if self.redirected.contains(id) && owner.wanted_by != own {
                    locks::set_wanted_by(sql, id, own)?;
                }
            }
            Holder::Nobody => {
                let is_due = has_room && is_abandoned(owner, free_since, self.connected_at);
                if (owner.member == own || is_due)
                    && let Some(epoch) = locks::take(sql, id, own, own_epoch)?
                {
                    (placed.decider, placed.epoch, placed.is_own) = (own.to_owned(), epoch, true);
                } else {
                    self.free_since.insert(id.clone(), free_since);
                    (placed.decider, placed.is_own) = (String::new(), false);
                }
            }
        }
        Ok(placed)
    }

    /// Whether the cluster's agents reach another member, and not this one. A cluster that nobody
    /// hears stays, or it would wander between the members for as long as it is switched off.
    fn should_release(&self, cluster: &ClusterId, owner: &Owner, locks: &Locks) -> bool {
        let unheard_since = self.unheard_since.get(cluster);
        unheard_since.is_some_and(|since| since.elapsed() >= RELEASED_AFTER)
            && locks.is_running(&owner.wanted_by)
    }
}

/// Whether the last owner of a free lock has had its chance to take it again.
fn is_abandoned(owner: &Owner, free_since: Instant, connected_at: Instant) -> bool {
    owner.member.is_empty()
        || (free_since.elapsed() >= TAKEN_AFTER && connected_at.elapsed() >= TAKEN_AFTER_CONNECTING)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn free_lock_waits_for_its_owner() {
        let start = Instant::now();
        let owner = Owner {
            member: "a".to_owned(),
            ..Owner::default()
        };
        assert!(is_abandoned(&Owner::default(), start, start));

        sleep(TAKEN_AFTER).await;
        assert!(!is_abandoned(&owner, start, start), "the primary is new");

        sleep(TAKEN_AFTER_CONNECTING).await;
        assert!(is_abandoned(&owner, start, start));
        assert!(!is_abandoned(&owner, Instant::now(), start));
    }
}
