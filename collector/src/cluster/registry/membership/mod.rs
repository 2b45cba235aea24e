//! Tracks cluster membership: the nodelist in /etc/pve/corosync.conf that a majority agrees on.
//!
//! Only nodes in the last agreed nodelist vote on the next one, so invented names and nodes
//! enrolled with a stolen token decide nothing. A removed node counts as departed after a minute,
//! and is ignored. It is revoked a day later; until then, a mistake in corosync.conf can be undone.
//! A new nodelist without a majority is logged.

mod agreement;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use jiff::Timestamp;
use tokio::time::MissedTickBehavior;

pub use agreement::{MinorityNodelist, NodelistVotes, count};

use crate::access::identity::{Identities, IdentityError};
use crate::cluster::keeper::Now;
use crate::cluster::registry::keepers::Keepers;

/// How often the nodelists that nodes report are compared.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a result must stay unchanged before it is acted on or logged.
const SETTLED_AFTER_MS: u64 = 60_000;
/// The minimum interval between warnings about a missing majority. An unchanged one is not
/// repeated.
const LOG_INTERVAL_MS: u64 = 600_000;

/// A value and the time since which it has been unchanged.
#[derive(Debug, Default)]
struct StableValue<T> {
    same: Option<(T, u64)>,
}

impl<T: Clone + PartialEq> StableValue<T> {
    /// Records `answer`, and returns it once it has been unchanged for long enough.
    fn value_if_stable(&mut self, answer: Option<T>, now: Now) -> Option<T> {
        let Some(answer) = answer else {
            self.same = None;
            return None;
        };
        match &self.same {
            Some((same, since_ms)) if *same == answer => {
                (now.mono_ms.saturating_sub(*since_ms) >= SETTLED_AFTER_MS).then_some(answer)
            }
            _ => {
                self.same = Some((answer, now.mono_ms));
                None
            }
        }
    }
}

/// The voting state of one cluster between polls.
#[derive(Debug, Default)]
struct ClusterAgreement {
    agreed: StableValue<BTreeSet<NodeName>>,
    too_few: StableValue<MinorityNodelist>,
    logged: Option<(MinorityNodelist, u64)>,
}

impl ClusterAgreement {
    /// Returns the warning about a missing majority, if it has lasted a minute and was not logged
    /// before. Warnings are at least ten minutes apart.
    fn due_warning(
        &mut self,
        too_few: Option<MinorityNodelist>,
        now: Now,
    ) -> Option<MinorityNodelist> {
        let settled = self.too_few.value_if_stable(too_few, now)?;
        let is_logged = self.logged.as_ref().is_some_and(|(logged, at_ms)| {
            *logged == settled || now.mono_ms.saturating_sub(*at_ms) < LOG_INTERVAL_MS
        });
        if is_logged {
            return None;
        }
        self.logged = Some((settled.clone(), now.mono_ms));
        Some(settled)
    }
}

/// Tracks the membership of all clusters of the collector.
#[derive(Debug)]
pub struct MembershipTracker {
    identities: Arc<Identities>,
    keepers: Arc<Keepers>,
    agreements: BTreeMap<ClusterId, ClusterAgreement>,
}

impl MembershipTracker {
    pub fn new(identities: Arc<Identities>, keepers: Arc<Keepers>) -> Self {
        Self {
            identities,
            keepers,
            agreements: BTreeMap::new(),
        }
    }

    /// Updates the stored nodelists periodically. Never returns.
    pub async fn run(mut self) {
        let mut tick = tokio::time::interval(COUNT_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            self.update_nodelists().await;
        }
    }

    /// Stores the nodelist that a majority of each cluster reports, and revokes nodes that left
    /// long ago. New names count at once, removals only after a minute.
    async fn update_nodelists(&mut self) {
        let keepers = self.keepers.all().await;
        let clusters = self.with_identities(move |identities| {
            let mut clusters = Vec::new();
            for (cluster, keeper) in keepers {
                clusters.push((identities.nodelist(&cluster), cluster, keeper));
            }
            Ok(clusters)
        });

        for (known, cluster, keeper) in clusters.await.unwrap_or_default() {
            let Ok(known) = known.inspect_err(log_failure) else {
                continue;
            };

            let (view, now) = (keeper.view(), keeper.now());
            let agreement = self.agreements.entry(cluster.clone()).or_default();
            let NodelistVotes { agreed, too_few } = count(&view, &known, now);
            if let Some(too_few) = agreement.due_warning(too_few, now) {
                tracing::warn!("cluster {cluster}: {too_few}");
            }

            let settled = agreement.agreed.value_if_stable(agreed.clone(), now);
            if let Some(names) = agreed
                && !names.is_subset(&known.names)
            {
                self.add_to_nodelist(cluster.clone(), names).await;
            }
            if let Some(names) = settled
                && (names != known.names || !known.others.is_empty())
            {
                self.remove_unlisted_nodes(cluster, names).await;
            }
        }

        self.with_identities(|identities| identities.revoke_left(Timestamp::now()))
            .await;
    }

    async fn add_to_nodelist(&self, cluster: ClusterId, names: BTreeSet<NodeName>) {
        self.with_identities(move |identities| {
            identities.add_to_nodelist(&cluster, &names, Timestamp::now())
        })
        .await;
    }

    /// Reduces the stored nodelist to `names`, and logs the nodes that have left as a result.
    async fn remove_unlisted_nodes(&self, cluster: ClusterId, names: BTreeSet<NodeName>) {
        let id = cluster.clone();
        let left = self.with_identities(move |identities| {
            identities.cut_nodelist(&id, &names, Timestamp::now())
        });
        let left = left.await.unwrap_or_default();
        if !left.is_empty() {
            tracing::warn!(
                "{} left the cluster {cluster}: most nodes no longer list it. The collector ignores it now, and \
                 revokes it in a day. If this is a mistake, put it back into /etc/pve/corosync.conf",
                facts::name::list::listed(&left)
            );
        }
    }

    /// Runs `work` on a blocking thread, and logs its error.
    async fn with_identities<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Identities) -> Result<T, IdentityError> + Send + 'static,
    ) -> Option<T> {
        let identities = Arc::clone(&self.identities);
        let answer = tokio::task::spawn_blocking(move || work(&identities)).await;
        answer.ok()?.inspect_err(log_failure).ok()
    }
}

fn log_failure(error: &IdentityError) {
    tracing::error!("cannot save the nodelists: {}", error_chain(error));
}

#[cfg(test)]
mod tests;
