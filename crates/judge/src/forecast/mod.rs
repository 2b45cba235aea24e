//! Forecasts what a failure does to the guests, and ranks failures by that.
//!
//! [`health::whatif`] says which nodes are lost or fenced and which networks break. [`Placement`] says what
//! HA then does with their guests.

pub mod placement;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod words;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::forecast::placement::{Fate, GuestOutcome, Obstacle, Placement, unknown_settings};
use crate::scene::Scene;
use facts::name::NodeName;
use facts::proxmox::ha::{Ha, ServiceState};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Guest, Health, State};
use health::whatif::{Certainty, Outcome, Rank};
use health::world::ha::{lacks_master, majority_view};
use health::world::input::Gap;

/// A crashed node's lock expires after 120 s. HA then needs a few rounds of 10 s to start its
/// guests. The lock is that of pmxcfs (`CFS_LOCK_TIMEOUT` in src/pmxcfs/memdb.c, pve-cluster
/// 9.1.17).
const RECOVERY_S: u32 = 180;
/// A new master waits this much longer, because it has not seen the node go
/// (`node_is_offline_delayed` in PVE/HA/NodeStatus.pm, pve-ha-manager 5.2.8).
const FENCE_DELAY_S: u32 = 60;

/// The outcome of some failures, for the cluster and for its guests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forecast {
    /// Its ranks and sentences include the guests.
    pub outcome: Outcome,
    /// The running guests that are affected, ordered by id.
    pub guests: Vec<GuestForecast>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestForecast {
    pub guest: Guest,
    pub effect: Effect,
    /// The age of the replica that it would start from. Newer changes to its disks are lost.
    pub replica_age_ms: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// HA starts it on another node, at most this long after the failure.
    Restarts {
        on: Option<NodeName>,
        within_s: u32,
    },
    StaysDown(RecoveryObstacle),
    MightStayDown(RecoveryObstacle),
    /// Its node might be fenced.
    MightStop,
    /// It runs on, without a network or a storage.
    CutOff {
        is_certain: bool,
    },
}

/// The reason why HA does not bring a guest back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryObstacle {
    Unmanaged,
    /// HA is disarmed, or has frozen the service or given up on it.
    Suspended,
    NoQuorum,
    /// HA has tried already.
    NoNodeFound,
    /// The remaining nodes might be fenced, or lose a network or storage.
    SurvivorsAtRisk,
    /// A manager that the recovery needs does not work now.
    HaStalled,
    /// HA's state was not read, or has a setting that is not understood.
    HaUnknown,
    Obstacle(Obstacle),
}

impl Effect {
    pub fn obstacle(&self) -> Option<&Obstacle> {
        match self {
            Self::StaysDown(RecoveryObstacle::Obstacle(obstacle))
            | Self::MightStayDown(RecoveryObstacle::Obstacle(obstacle)) => Some(obstacle),
            _ => None,
        }
    }
}

impl Forecast {
    /// Orders forecasts by the guests that they hurt, and then by their effect on the cluster.
    pub fn severity(&self) -> impl Ord + use<> {
        let (mut certain, mut possible, mut restarting) = (0, 0, 0);
        for guest in &self.guests {
            match guest.effect {
                Effect::StaysDown(_) | Effect::CutOff { is_certain: true } => certain += 1,
                Effect::Restarts { .. } => restarting += 1,
                _ => possible += 1,
            }
        }
        (
            certain + possible,
            certain,
            restarting,
            self.outcome.worst,
            self.outcome.rank,
        )
    }

    pub fn has_same_effect(&self, other: &Self) -> bool {
        self.guests == other.guests && self.outcome.has_same_effect(&other.outcome)
    }
}

/// Adds the guests to the outcomes of simulated failures.
#[derive(Debug)]
pub struct Forecaster<'a> {
    nodes: &'a [FreshNode<'a>],
    health: Arc<Health<'a>>,
    /// The node whose report of HA is used. `None` if no node reports.
    witness: Option<&'a FreshNode<'a>>,
    placement: Option<Placement<'a>>,
}

impl<'a> Forecaster<'a> {
    /// `nodes` are those whose facts count.
    pub fn new(scene: &Scene<'a>, nodes: &'a [FreshNode<'a>]) -> Self {
        let name = majority_view(nodes).map(|(name, _)| name);
        let witness = nodes.iter().find(|node| Some(node.name()) == name);
        Self::with_witness(scene, nodes, witness.or(nodes.first()))
    }

    pub(crate) fn with_witness(
        scene: &Scene<'a>,
        nodes: &'a [FreshNode<'a>],
        witness: Option<&'a FreshNode<'a>>,
    ) -> Self {
        Self {
            nodes,
            health: Arc::clone(scene.health()),
            witness,
            placement: witness.map(|witness| Placement::new(scene, nodes, witness)),
        }
    }

    /// Returns a forecast for each outcome, the worst first.
    pub fn ranked(&mut self, outcomes: Vec<Outcome>) -> Vec<Forecast> {
        let mut all = Vec::from_iter(outcomes.into_iter().map(|outcome| self.forecast(outcome)));
        all.sort_by_cached_key(|forecast| Reverse(forecast.severity()));
        all
    }

    /// Returns the effect of a simulated failure on each guest that it affects, ordered by id.
    pub(crate) fn affected_guests(&mut self, outcome: &Outcome) -> Vec<GuestForecast> {
        let mut affected = self.guests_affected_on_running_nodes(outcome);
        if let Some(crash) = Crash::of(outcome) {
            affected.extend(self.after(&crash));
        }

        // A later entry for the same guest replaces an earlier one.
        let mut guests = BTreeMap::new();
        for forecast in affected {
            guests.insert(forecast.guest.id, forecast);
        }
        Vec::from_iter(guests.into_values())
    }

    /// Adds the effects on guests to the outcome of a simulated failure.
    pub fn forecast(&mut self, mut outcome: Outcome) -> Forecast {
        let guests = self.affected_guests(&outcome);

        for guest in &guests {
            let (rank, worst) = match guest.effect {
                Effect::Restarts { .. } => (Rank::GuestsRestart, Rank::GuestsRestart),
                Effect::MightStayDown(_) => (Rank::GuestsRestart, Rank::GuestsDown),
                Effect::StaysDown(_) => (Rank::GuestsDown, Rank::GuestsDown),
                Effect::MightStop | Effect::CutOff { .. } => continue,
            };
            outcome.rank = outcome.rank.max(rank);
            outcome.worst = outcome.worst.max(worst);
        }

        outcome.consequences.splice(0..0, words::clauses(&guests));
        outcome.trace.splice(0..0, words::sentences(&guests));
        Forecast { outcome, guests }
    }

    /// Returns the guests that lose a need or might be fenced.
    fn guests_affected_on_running_nodes(&self, outcome: &Outcome) -> Vec<GuestForecast> {
        let mut losses: BTreeMap<u32, bool> = BTreeMap::new();
        for loss in &outcome.needs {
            for id in &loss.guests {
                *losses.entry(*id).or_default() |= loss.is_certain;
            }
        }

        let mut forecasts = Vec::new();
        for node in self.nodes {
            let might_reset = outcome
                .fencing
                .iter()
                .any(|reset| reset.node == *node.name());
            for guest in node.known_guests() {
                let effect = match losses.get(&guest.id) {
                    Some(&is_certain) => Effect::CutOff { is_certain },
                    None if might_reset && guest.running != Some(false) => Effect::MightStop,
                    None => continue,
                };
                forecasts.push(GuestForecast {
                    guest: Guest::new(node.name(), guest),
                    effect,
                    replica_age_ms: None,
                });
            }
        }
        forecasts
    }

    /// Returns the fate of each running guest of the crashed nodes.
    pub(crate) fn after(&mut self, crash: &Crash<'_>) -> Vec<GuestForecast> {
        let Some(placement) = &mut self.placement else {
            return Vec::new();
        };
        let outcomes = placement.crash(&crash.nodes, crash.lost.clone(), |name| {
            !crash.survivors.contains(name)
        });
        let general_obstacle = self.general_recovery_obstacle(crash);

        let mut forecasts = Vec::new();
        for outcome in outcomes {
            let effect = self.crash_effect_on_guest(&outcome, crash, general_obstacle.as_ref());
            let can_start = !matches!(effect, Effect::StaysDown(_));
            forecasts.push(GuestForecast {
                replica_age_ms: self.replica_age_ms(&outcome).filter(|_| can_start),
                guest: outcome.guest,
                effect,
            });
        }
        forecasts
    }

    /// Predicts whether HA restarts a guest of a crashed node, and otherwise why not.
    /// `general_obstacle` is a reason not to rely on any recovery.
    fn crash_effect_on_guest(
        &self,
        outcome: &GuestOutcome,
        crash: &Crash<'_>,
        general_obstacle: Option<&RecoveryObstacle>,
    ) -> Effect {
        if !outcome.has_ha && !self.is_ha_read() {
            return Effect::MightStayDown(RecoveryObstacle::HaUnknown);
        }
        if !outcome.has_ha {
            return Effect::StaysDown(RecoveryObstacle::Unmanaged);
        }
        if crash.quorum == Certainty::No {
            return Effect::StaysDown(RecoveryObstacle::NoQuorum);
        }

        let obstacle = outcome.obstacle.clone().map(RecoveryObstacle::Obstacle);
        if !matches!(outcome.fate, Fate::Moves(_)) {
            return Effect::StaysDown(obstacle.unwrap_or(RecoveryObstacle::Suspended));
        }

        // The master looks for a node at once, so a service that stays in this state has found none
        // (`next_state_recovery` in PVE/HA/Manager.pm).
        let service = self.ha().and_then(|ha| ha.service(&outcome.id));
        if service.is_some_and(|service| service.state == Some(ServiceState::Recovery)) {
            return Effect::StaysDown(RecoveryObstacle::NoNodeFound);
        }

        if let Some(obstacle) = obstacle.or_else(|| general_obstacle.cloned()) {
            return Effect::MightStayDown(obstacle);
        }
        if outcome
            .candidates
            .iter()
            .any(|node| crash.at_risk.contains(node))
        {
            return Effect::MightStayDown(RecoveryObstacle::SurvivorsAtRisk);
        }

        let master = self.ha().and_then(Ha::master);
        let needs_master = master.is_none_or(|name| !crash.survivors.contains(name));
        Effect::Restarts {
            on: outcome.destination.clone(),
            within_s: RECOVERY_S + if needs_master { FENCE_DELAY_S } else { 0 },
        }
    }

    /// Returns a reason why HA might recover no guest at all: quorum is uncertain, or HA is unread
    /// or stalled.
    fn general_recovery_obstacle(&self, crash: &Crash<'_>) -> Option<RecoveryObstacle> {
        let ha = self.ha()?;
        if crash.quorum != Certainty::Yes {
            return Some(RecoveryObstacle::NoQuorum);
        }
        if !self.is_ha_read() || !unknown_settings(ha, &crash.nodes).is_empty() {
            return Some(RecoveryObstacle::HaUnknown);
        }

        self.is_ha_stalled(ha, &crash.survivors)
            .then_some(RecoveryObstacle::HaStalled)
    }

    /// Whether the master or the LRM of a surviving node has stopped.
    fn is_ha_stalled(&self, ha: &Ha, survivors: &BTreeSet<&NodeName>) -> bool {
        let keeps_master = ha.master().is_some_and(|name| survivors.contains(name));
        if keeps_master && lacks_master(self.nodes, ha) {
            return true;
        }

        survivors
            .iter()
            .any(|&name| self.health.state(&Element::Lrm(name.clone())) == State::Broken)
    }

    fn ha(&self) -> Option<&'a Ha> {
        self.witness?.ha()
    }

    fn is_ha_read(&self) -> bool {
        self.witness
            .is_some_and(|node| Gap::of(node, Family::Ha).is_none())
    }

    /// Returns the age of the oldest replica that HA can start the guest from.
    fn replica_age_ms(&self, outcome: &GuestOutcome) -> Option<i64> {
        let node = self
            .nodes
            .iter()
            .find(|node| *node.name() == outcome.guest.node)?;
        let targets = match &outcome.destination {
            Some(destination) => std::slice::from_ref(destination),
            None => &outcome.candidates,
        };

        let mut oldest_ms = None;
        for job in node.storage()?.replication.iter().flatten() {
            if job.guest == Some(outcome.guest.id)
                && job.target.as_ref().is_some_and(|to| targets.contains(to))
            {
                oldest_ms = oldest_ms.max(job.state.last_sync.map(|at| node.age_ms(at)));
            }
        }
        oldest_ms
    }
}

/// Nodes that are lost without a shutdown, and the cluster that remains.
#[derive(Debug)]
pub(crate) struct Crash<'a> {
    pub(crate) nodes: BTreeSet<NodeName>,
    /// The nodes that keep quorum, or might.
    pub(crate) survivors: BTreeSet<&'a NodeName>,
    pub(crate) quorum: Certainty,
    /// The needs that the survivors lose.
    pub(crate) lost: BTreeSet<(NodeName, Purpose)>,
    /// The nodes that might be fenced too, or might lose something that guests need.
    pub(crate) at_risk: BTreeSet<&'a NodeName>,
}

impl<'a> Crash<'a> {
    /// Returns `None` if no node fails or is certain to be fenced.
    fn of(outcome: &'a Outcome) -> Option<Self> {
        let mut crash = Self {
            nodes: outcome.gone.iter().cloned().collect(),
            survivors: BTreeSet::new(),
            quorum: outcome.is_quorum_kept(),
            lost: BTreeSet::new(),
            at_risk: BTreeSet::new(),
        };
        for reset in &outcome.fencing {
            crash.at_risk.insert(&reset.node);
            if reset.is_certain {
                crash.nodes.insert(reset.node.clone());
            }
        }
        if crash.nodes.is_empty() {
            return None;
        }

        for partition in &outcome.partitions {
            if partition.quorate != Certainty::No {
                crash.survivors.extend(&partition.nodes);
            }
        }

        for loss in &outcome.needs {
            if loss.is_certain {
                for node in &loss.nodes {
                    crash.lost.insert((node.clone(), loss.purpose.clone()));
                }
            }

            // The placement knows storages and guest networks, but not who needs Ceph's networks.
            let is_at_risk = match loss.purpose {
                Purpose::Storage(_) | Purpose::Guests { .. } => !loss.is_certain && loss.is_traced,
                Purpose::CephPublic | Purpose::CephCluster => loss.is_traced,
                _ => false,
            };
            if is_at_risk {
                crash.at_risk.extend(&loss.nodes);
            }
        }
        Some(crash)
    }
}
