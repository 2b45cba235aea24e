//! The pulse of a collector in a failover group: once a second it syncs the identities, increments
//! its heartbeat counter, and takes over the clusters that it should handle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use facts::identity::ClusterId;
use facts::text::error_chain;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::tables;
use super::takeover::{Liveness, TakeReason};
use crate::clusters::keepers::Keepers;
use crate::clusters::placement::{ClusterPlacement, MemberState, PlacedCluster};
use crate::clusters::redirects::StrandedNodes;
use crate::identity::Identities;
use crate::ledger::store::LedgerStore;
use crate::sql_backend::postgres::Postgres;
use crate::sql_backend::sql::SqlAccess;

const EVERY: Duration = Duration::from_secs(1);
/// The most clusters taken over in one pulse, so that the next pulse is not late. Rebalancing has
/// the lower limit `MAX_TAKEN_FOR_BALANCE`.
const MAX_TAKEN: usize = 256;
const MAX_TAKEN_FOR_BALANCE: usize = 4;
/// The minimum time between attempts to rebalance one cluster. If its nodes cannot reach this
/// member, the cluster moves back and stays there for this long.
const BALANCE_AGAIN: Duration = Duration::from_hours(24);

struct MemberPulse {
    identities: Arc<Identities>,
    liveness: Liveness,
    run: u64,
    stranded: StrandedNodes,
    /// When each cluster was taken over from a live collector for load balancing.
    balanced: BTreeMap<ClusterId, Instant>,
    last_began: Option<Instant>,
    placement: ClusterPlacement,
}

/// Sends this member's heartbeat once a second, and tells `keepers` which clusters it is in charge
/// of. Returns only after a panic.
pub(crate) async fn run(identities: Arc<Identities>, keepers: &Keepers, ledger: &LedgerStore) {
    if identities.membership().is_none() {
        return std::future::pending().await;
    }
    let mut pulse = MemberPulse {
        identities,
        liveness: Liveness::default(),
        run: 0,
        stranded: StrandedNodes::new(),
        balanced: BTreeMap::new(),
        last_began: None,
        placement: ClusterPlacement::default(),
    };

    let mut was_away = false;
    while let Ok((result, same)) = spawn_blocking(move || (pulse.sync_and_take_over(), pulse)).await
    {
        pulse = same;
        ledger.set_can_write(result.is_ok());
        match &result {
            Ok(()) => {
                if was_away {
                    tracing::info!("the store is back");
                }
                keepers
                    .place(|placement| placement.clone_from(&pulse.placement))
                    .await;
            }
            Err(error) => {
                let why = error_chain(error.as_ref());
                if !was_away {
                    tracing::error!(
                        "cannot use the store: {why}; this member only sends alerts, for the nodes that report to it"
                    );
                }
                pulse.liveness.restart_timeouts();
                keepers
                    .place(|placement| record_store_error(placement, &pulse.identities, why))
                    .await;
            }
        }
        was_away = result.is_err();

        sleep(EVERY).await;
        pulse.stranded = keepers.redirects.lock().await.stranded_nodes();
    }
}

/// Marks the store as unavailable. A placement that was never read is filled from `identity.db`.
fn record_store_error(placement: &mut ClusterPlacement, identities: &Identities, why: String) {
    if placement.members.is_empty() {
        // On an error the next pulse tries again.
        *placement = local_placement(identities).unwrap_or_default();
    }
    placement.store_error = Some(why);
}

/// Returns the members and clusters in `identity.db`, without deciders, so that a member that starts
/// without the store can stand in.
fn local_placement(identities: &Identities) -> Result<ClusterPlacement> {
    let (own, _) = identities
        .membership()
        .context("this collector is not a member")?;
    let mut placement = ClusterPlacement {
        own: own.to_owned(),
        ..ClusterPlacement::default()
    };
    for member in identities.members()? {
        let state = MemberState {
            member,
            is_alive: true,
            lived_after: None,
        };
        placement.members.insert(state.member.name.clone(), state);
    }
    for cluster in identities.clusters()? {
        let placed = PlacedCluster {
            name: cluster.name,
            ..PlacedCluster::default()
        };
        placement.clusters.insert(cluster.id, placed);
    }
    Ok(placement)
}

impl MemberPulse {
    /// Syncs the identities, increments this member's heartbeat counter, reads who is in charge of
    /// each cluster, and takes over those that fall to this member.
    fn sync_and_take_over(&mut self) -> Result<()> {
        let (identities, began) = (Arc::clone(&self.identities), Instant::now());
        let (own, store) = identities
            .membership()
            .context("this collector is not a member")?;
        // Sync the identities first: a collector that may have missed a revocation must not be in
        // charge of any cluster.
        identities.catch_up()?;
        let members = identities.members()?;
        ensure!(
            members.iter().any(|member| member.name == own),
            "the member {own} was removed: stop this collector"
        );

        let owner = store.transaction(SqlAccess::Write, tables::owning_collector)?;
        ensure!(
            owner == Some((identities.id().to_owned(), tables::FORMAT)),
            "the database belongs to another collector, or to a newer version of Quorate"
        );

        let (run, mut counters, mut deciders, standbys) =
            store.transaction(SqlAccess::Write, |sql| {
                let run = tables::increment_heartbeat(sql, own, self.run)?;
                Ok((
                    run,
                    tables::heartbeat_counters(sql)?,
                    tables::deciders(sql)?,
                    tables::synchronous_standbys(sql)?,
                ))
            })?;
        ensure!(
            run > 0,
            "another collector runs as the member {own}: stop one of them"
        );
        self.run = run;

        counters.retain(|name, _| members.iter().any(|member| member.name == *name));
        let raised = self.liveness.record_heartbeats(counters);
        let last_began = self.last_began.replace(began);
        let mut next = ClusterPlacement {
            own: own.to_owned(),
            caught_up_to: Some(began),
            standbys,
            ..ClusterPlacement::default()
        };
        for member in members {
            let name = member.name.clone();
            let state = MemberState {
                member,
                is_alive: self.liveness.is_alive(&name),
                lived_after: last_began.filter(|_| raised.contains(&name)),
            };
            next.members.insert(name, state);
        }

        for cluster in identities.clusters()? {
            let (decider, epoch) = deciders.remove(cluster.id.as_str()).unwrap_or_default();
            let is_own = decider == own && self.placement.own_epoch(&cluster.id) == Some(epoch);
            let placed = PlacedCluster {
                name: cluster.name,
                decider,
                epoch,
                is_own,
            };
            next.clusters.insert(cluster.id, placed);
        }

        self.take_over_clusters(store, &mut next)?;
        self.placement = next;
        Ok(())
    }

    /// Whether most nodes of a cluster connect here because they cannot reach the collector in
    /// charge of it.
    fn is_stranded(&self, cluster: &ClusterId, epoch: u64) -> Result<bool> {
        let Some(nodes) = self.stranded.get(&(cluster.clone(), epoch)) else {
            return Ok(false);
        };
        let voters = self.identities.nodelist(cluster)?.voters;
        Ok(nodes.iter().filter(|node| voters.contains(node)).count() * 2 > voters.len())
    }

    /// Takes over the clusters that have no live decider, that cannot reach theirs, or that move
    /// here for load balancing, and records them in `next`.
    fn take_over_clusters(&mut self, store: &Postgres, next: &mut ClusterPlacement) -> Result<()> {
        let mut wanted = Vec::new();
        self.balanced.retain(|_, at| at.elapsed() < BALANCE_AGAIN);
        for (id, placed) in &mut next.clusters {
            if placed.is_own {
                continue;
            }

            let reason = self
                .liveness
                .reason_to_take(id.as_str(), &placed.decider, &next.own);
            let is_wanted = match reason {
                Some(TakeReason::NoDecider) => true,
                Some(TakeReason::Balance)
                    if wanted.len() < MAX_TAKEN_FOR_BALANCE && !self.balanced.contains_key(id) =>
                {
                    self.balanced.insert(id.clone(), Instant::now());
                    true
                }
                _ => self.is_stranded(id, placed.epoch)?,
            };
            if is_wanted && wanted.len() < MAX_TAKEN {
                wanted.push((id, placed));
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }

        Ok(store.transaction(SqlAccess::Write, |sql| {
            for (id, placed) in wanted {
                if tables::take_over_cluster(sql, id.as_str(), placed.epoch, &next.own)? {
                    tracing::info!(cluster = %id, from = placed.decider, "taking over");
                    placed.decider.clone_from(&next.own);
                    placed.epoch += 1;
                    placed.is_own = true;
                }
            }
            Ok(())
        })?)
    }
}
