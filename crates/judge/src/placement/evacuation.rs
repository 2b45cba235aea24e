//! Simulates what Proxmox VE does with the guests of nodes that shut down.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::affinity::Rules;
use super::{Cause, Impact, Obstacle, Placement, Transfer, Unproven};
use crate::request::{Action, Request};
use facts::guests::Guest;
use facts::ha::{Ha, HaNodeState, HaService, ServiceState};
use facts::ha_config::ShutdownPolicy;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::topology::{Failures, PathState};

/// The memory of a guest whose configuration sets none (qm(1), pct(1)).
pub(super) const DEFAULT_MEMORY_MIB: u64 = 512;

/// What happens to one running guest when its node shuts down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestOutcome {
    /// The guest, as HA names it: `vm:100`.
    pub id: String,
    pub node: NodeName,
    pub fate: Fate,
    /// The cause of a bad fate, or a risk to a good one.
    pub obstacle: Option<Obstacle>,
    /// The unproven paths on all nodes that HA can move it to.
    pub unproven: Vec<Unproven>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// It keeps running, on this node.
    Migrates(NodeName),
    /// It stops, and HA starts it on this node.
    RestartsOn(NodeName),
    /// It stops, and HA starts it when its node is back.
    Frozen,
    StartsAtBoot,
    /// It stops, and nothing starts it.
    StaysOff,
    /// It stops. Whether it starts again is unknown.
    Unknown,
    /// It cannot leave, and the shutdown waits for it forever.
    Stuck,
    /// It gets to the node of its obstacle in this way, and does not work there. `None` if that is
    /// its own node.
    Fails(Option<Transfer>),
}

/// What HA does with the services of a node that shuts down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Policy {
    Freeze,
    Recover,
    Migrate,
}

impl Policy {
    fn of(ha: &Ha, node: &NodeName, action: Action) -> Self {
        let state = ha.manager.as_ref().and_then(|it| it.node_status.get(node));
        let datacenter = ha.config.datacenter.as_ref();
        match datacenter.and_then(|it| it.shutdown_policy.as_ref()) {
            // A node in maintenance waits for its services to leave, whatever the policy.
            _ if state == Some(&HaNodeState::Maintenance) => Self::Migrate,
            // Assume that an unknown policy is the one that can hold up the shutdown.
            Some(ShutdownPolicy::Migrate | ShutdownPolicy::Other(_)) => Self::Migrate,
            Some(ShutdownPolicy::Failover) => Self::Recover,
            Some(ShutdownPolicy::Conditional) | None if action == Action::Shutdown => Self::Recover,
            Some(ShutdownPolicy::Freeze | ShutdownPolicy::Conditional) | None => Self::Freeze,
        }
    }
}

fn is_disarmed(ha: &Ha) -> bool {
    ha.is_disarmed() || ha.is_disarming()
}

/// Whether HA moves one of the started services that `counts` accepts before its node goes down.
pub(crate) fn migrates_first(
    ha: &Ha,
    action: Action,
    counts: impl Fn(&str, Option<&NodeName>) -> bool,
) -> bool {
    let mut services = ha
        .services()
        .filter(|(id, it)| counts(id, it.node.as_ref()));
    let migrates = |service: &HaService| {
        let policy = service.node.as_ref().map(|it| Policy::of(ha, it, action));
        service.state == Some(ServiceState::Started) && policy == Some(Policy::Migrate)
    };
    action.stops_guests() && !is_disarmed(ha) && services.any(|(_, it)| migrates(it))
}

/// A service that HA takes off its node.
#[derive(Clone, Copy)]
struct Leaving<'a> {
    id: &'a str,
    from: &'a FreshNode<'a>,
    guest: Option<&'a Guest>,
    transfer: Transfer,
}

impl Leaving<'_> {
    fn outcome(&self, fate: Fate, obstacle: Option<Obstacle>) -> GuestOutcome {
        GuestOutcome {
            id: self.id.to_owned(),
            node: self.from.name().clone(),
            fate,
            obstacle,
            unproven: Vec::new(),
        }
    }
}

impl<'a> Placement<'a> {
    /// Returns the outcome for each running guest of the request's nodes, ordered by id. Services that
    /// HA is moving already are left out. `is_out` tells the nodes that have left the cluster.
    pub fn evacuate(
        &mut self,
        request: &Request,
        is_out: impl Fn(&NodeName) -> bool,
    ) -> Vec<GuestOutcome> {
        let (mut outcomes, mut leaving) = (Vec::new(), Vec::new());
        for node in self
            .nodes
            .iter()
            .filter(|it| request.nodes.contains(it.name()))
        {
            outcomes.extend(self.without_ha(node));
            self.with_ha(node, request.action, &mut outcomes, &mut leaving);
        }
        if let Some(ha) = self.ha.filter(|_| !leaving.is_empty()) {
            self.take_down(ha, request);
            let states = ha.manager.iter().flat_map(|it| &it.node_status);
            let online = states.filter(|(name, state)| {
                **state == HaNodeState::Online && !request.nodes.contains(*name) && !is_out(name)
            });
            let online = online.map(|(name, _)| name).collect();
            leaving.sort_by_key(|one| one.id);
            outcomes.extend(Scheduler::new(self, ha, online).place_all(leaving));
        }
        outcomes.sort_by(|one, other| one.id.cmp(&other.id));
        outcomes
    }

    /// Returns the running guests of a node that HA does not manage.
    pub fn unmanaged(&self, node: &'a FreshNode<'a>) -> impl Iterator<Item = &'a Guest> + use<'a> {
        let services = self
            .ha
            .and_then(|ha| ha.manager.as_ref()?.service_status.as_ref());
        let guests = node.guests().into_iter().flat_map(|it| &it.here);
        guests.filter(move |guest| {
            guest.running != Some(false)
                && services.is_none_or(|all| !all.contains_key(&guest.service_id()))
        })
    }

    fn without_ha(&self, node: &'a FreshNode<'a>) -> Vec<GuestOutcome> {
        let outcome = |guest: &Guest| {
            let fate = match &guest.config {
                Some(config) if config.onboot => Fate::StartsAtBoot,
                Some(_) => Fate::StaysOff,
                None => Fate::Unknown,
            };
            self.staying(node, guest.service_id(), Some(guest), fate)
        };
        self.unmanaged(node).map(outcome).collect()
    }

    /// Returns the outcome for a guest that stays on its node. `fate` is what is meant to happen.
    fn staying(
        &self,
        node: &FreshNode<'_>,
        id: String,
        guest: Option<&Guest>,
        fate: Fate,
    ) -> GuestOutcome {
        let starting = guest.filter(|_| matches!(fate, Fate::StartsAtBoot | Fate::Frozen));
        let obstacle = starting.and_then(|guest| self.obstacle_at_boot(node, guest));
        let fails = obstacle
            .as_ref()
            .is_some_and(|it| it.impact > Impact::Possible);
        GuestOutcome {
            id,
            node: node.name().clone(),
            fate: if fails { Fate::Fails(None) } else { fate },
            obstacle,
            unproven: Vec::new(),
        }
    }

    fn with_ha(
        &self,
        from: &'a FreshNode<'a>,
        action: Action,
        outcomes: &mut Vec<GuestOutcome>,
        leaving: &mut Vec<Leaving<'a>>,
    ) {
        use ServiceState::{Error, Fence, Migrate, Recovery, Relocate, RequestStop, Stopped};
        let Some(ha) = self.ha else { return };
        let guests = from.guests().into_iter().flat_map(|it| &it.here);
        let guests = BTreeMap::from_iter(guests.map(|it| (it.service_id(), it)));
        let services = ha.services();
        for (id, service) in
            services.filter(|(_, it)| it.node.as_ref().is_none_or(|on| on == from.name()))
        {
            let guest = guests.get(id).copied();
            let mut stays = |fate| outcomes.push(self.staying(from, id.clone(), guest, fate));
            let transfer = match (&service.state, Policy::of(ha, from.name(), action)) {
                (Some(Stopped | RequestStop | Migrate | Relocate | Fence | Recovery), _) => None,
                (Some(Error), _) if guest.is_some_and(|it| it.running == Some(false)) => None,
                (state, _) if *state == Some(Error) || is_disarmed(ha) => {
                    stays(Fate::StaysOff);
                    None
                }
                (_, Policy::Freeze) => {
                    stays(Fate::Frozen);
                    None
                }
                (_, Policy::Recover) => Some(Transfer::Recovery),
                (_, Policy::Migrate) if id.starts_with("ct:") => Some(Transfer::Offline),
                (_, Policy::Migrate) => Some(Transfer::Live),
            };
            leaving.extend(transfer.map(|transfer| Leaving {
                id,
                from,
                guest,
                transfer,
            }));
        }
    }

    /// Records the needs that the other nodes lose with the request's nodes.
    fn take_down(&mut self, ha: &Ha, request: &Request) {
        let failures = Failures {
            nodes: request.nodes.clone(),
            ..Failures::default()
        };
        // A container stops to move.
        let migrates_live =
            |guest: u32| migrates_first(ha, request.action, |id, _| id == format!("vm:{guest}"));
        let lost = self.graph.evaluate(&failures).into_iter().filter(|effect| {
            let hosts = effect.need.paths.iter().flat_map(|path| &path.hosts);
            let mut guests = hosts.filter_map(|host| host.guest.as_ref());
            effect.after == PathState::Down && !guests.any(|(id, _)| migrates_live(*id))
        });
        self.lost = lost
            .map(|it| (it.node.clone(), it.need.purpose.clone()))
            .collect();
    }
}

/// The state of HA's scheduler during a simulation.
struct Scheduler<'p, 'a> {
    placement: &'p Placement<'a>,
    rules: Rules<'a>,
    online: Vec<&'a NodeName>,
    /// Whether HA counts guests. The other modes weigh processor and memory, which is not simulated.
    is_basic: bool,
    /// The node of each active service, or the destination of a leaving one.
    placed: BTreeMap<&'a str, &'a NodeName>,
    /// Like `placed`, but without the moves of `guessed`.
    certain: BTreeMap<&'a str, &'a NodeName>,
    /// The services for which a scheduler that is not simulated has several nodes.
    guessed: Vec<&'a str>,
    /// The number of active guests on each node, with and without HA.
    load: BTreeMap<&'a NodeName, usize>,
    free_mib: BTreeMap<&'a NodeName, u64>,
    /// The memory that the guests of one node have taken on another.
    moved_mib: BTreeMap<(&'a NodeName, &'a NodeName), u64>,
}

impl<'p, 'a> Scheduler<'p, 'a> {
    fn new(placement: &'p Placement<'a>, ha: &'a Ha, online: Vec<&'a NodeName>) -> Self {
        let active = ha.services().filter(|(_, it)| {
            !matches!(
                it.state,
                Some(ServiceState::Stopped | ServiceState::RequestStart)
            )
        });
        let placed: BTreeMap<&str, &NodeName> = active
            .filter_map(|(id, it)| Some((id.as_str(), it.node.as_ref()?)))
            .collect();
        let (mut load, mut free_mib) = (BTreeMap::new(), BTreeMap::new());
        for node in placement.nodes {
            load.insert(node.name(), placement.unmanaged(node).count());
            let memory = node.host().and_then(|it| it.memory.as_ref());
            free_mib.extend(memory.map(|it| (node.name(), it.available_bytes >> 20)));
        }
        for node in placed.values() {
            *load.entry(*node).or_default() += 1;
        }
        let mode = ha
            .config
            .datacenter
            .as_ref()
            .and_then(|it| it.scheduler.as_deref());
        Self {
            placement,
            rules: Rules::new(ha),
            online,
            is_basic: matches!(mode, None | Some("basic")),
            certain: placed.clone(),
            guessed: Vec::new(),
            placed,
            load,
            free_mib,
            moved_mib: BTreeMap::new(),
        }
    }

    /// Places all services in rounds. HA repeats a failed migration, and can then choose another node
    /// because the loads have changed.
    fn place_all(mut self, mut waiting: Vec<Leaving<'a>>) -> Vec<GuestOutcome> {
        let mut outcomes = Vec::new();
        loop {
            let round = Vec::from_iter(waiting.iter().map(|one| (*one, self.place(*one))));
            let (stuck, done): (Vec<_>, Vec<_>) = round
                .into_iter()
                .partition(|(_, it)| it.fate == Fate::Stuck);
            if done.is_empty() {
                outcomes.extend(stuck.into_iter().map(|(_, outcome)| outcome));
                return outcomes;
            }
            outcomes.extend(done.into_iter().map(|(_, outcome)| outcome));
            waiting = stuck.into_iter().map(|(one, _)| one).collect();
            for one in &waiting {
                let tried = self.placed.remove(one.id);
                if let Some(load) = tried.and_then(|node| self.load.get_mut(node)) {
                    *load = load.saturating_sub(1);
                }
            }
        }
    }

    fn place(&mut self, one: Leaving<'a>) -> GuestOutcome {
        let is_recovery = one.transfer == Transfer::Recovery;
        let choices = self.choices(one, &self.placed);
        let Some((to, obstacle)) = choices.as_ref().ok().and_then(|all| all.first()).cloned()
        else {
            let cause = choices.err().unwrap_or(Cause::NoNodeOnline);
            let fate = if is_recovery {
                Fate::Frozen
            } else {
                Fate::Stuck
            };
            return one.outcome(fate, Some(cause.on(one.from.name(), Impact::Refused)));
        };
        self.placed.insert(one.id, to);
        *self.load.entry(to).or_default() += 1;
        let fate = match (obstacle.as_ref().map(|it| it.impact), one.transfer) {
            (None | Some(Impact::Possible), Transfer::Live) => Fate::Migrates(to.clone()),
            (None | Some(Impact::Possible), _) => Fate::RestartsOn(to.clone()),
            (Some(Impact::Refused | Impact::NoStart), Transfer::Live)
            | (Some(Impact::Refused), Transfer::Offline) => {
                return one.outcome(Fate::Stuck, obstacle);
            }
            (Some(_), transfer) => return one.outcome(Fate::Fails(Some(transfer)), obstacle),
        };
        let unproven = self.unproven_anywhere(one, to);
        let risks = if self.is_basic {
            let memory = self.take_memory(one, to, 1);
            // The loads can change before the shutdown, and HA's choice with them.
            let others = choices.into_iter().flatten().filter_map(|(_, it)| it);
            Vec::from_iter(memory.into_iter().chain(others))
        } else {
            self.risks_of_any_choice(one, to)
        };
        let risk = risks.into_iter().min_by_key(|it| Reverse(it.impact));
        GuestOutcome {
            unproven,
            ..one.outcome(fate, risk.map(|it| it.cause.on(&it.node, Impact::Possible)))
        }
    }

    /// Returns the unproven paths on `to`, and on all other nodes that HA can choose instead.
    fn unproven_anywhere(&self, one: Leaving<'a>, to: &'a NodeName) -> Vec<Unproven> {
        let Some(guest) = one.guest else {
            return Vec::new();
        };

        let mut nodes = BTreeSet::from([to]);
        for placed in [&self.placed, &self.certain] {
            let candidates = self.rules.candidates(one.id, &self.online, placed);
            nodes.extend(candidates.unwrap_or_default());
        }

        nodes
            .into_iter()
            .flat_map(|node| self.placement.unproven(one.from, guest, node, one.transfer))
            .collect()
    }

    /// Returns the obstacles on all nodes that HA can choose, wherever the earlier services go.
    fn risks_of_any_choice(&mut self, one: Leaving<'a>, to: &'a NodeName) -> Vec<Obstacle> {
        let choices = self.choices(one, &self.certain).unwrap_or_default();
        let shut_out = self.left_at_worst(one.id).err();
        let mut risks = Vec::from_iter(shut_out.map(|cause| cause.on(to, Impact::Possible)));
        let count = choices.len() as u64;
        for (node, obstacle) in choices {
            risks.extend(self.take_memory(one, node, count));
            risks.extend(obstacle);
        }
        if count > 1 {
            self.guessed.push(one.id);
        } else {
            self.certain.insert(one.id, to);
        }
        risks
    }

    /// Returns the nodes that remain for a service if the earlier ones prefer the same nodes.
    fn left_at_worst(&self, id: &'a str) -> Result<Vec<&'a NodeName>, Cause> {
        let mut placed = self.certain.clone();
        for &other in &self.guessed {
            let left = self.rules.candidates(id, &self.online, &placed)?;
            let nodes = self.rules.candidates(other, &self.online, &placed);
            let worst = nodes
                .into_iter()
                .flatten()
                .max_by_key(|it| left.contains(it));
            placed.extend(worst.map(|node| (other, node)));
        }
        self.rules.candidates(id, &self.online, &placed)
    }

    /// Returns the nodes that HA can choose, each with its obstacle. The expected one comes first.
    fn choices(
        &self,
        one: Leaving<'a>,
        placed: &BTreeMap<&'a str, &'a NodeName>,
    ) -> Result<Vec<(&'a NodeName, Option<Obstacle>)>, Cause> {
        let obstacle = |to: &NodeName| match one.guest {
            None => Some(Cause::Unknown(Family::Guests).on(to, Impact::Possible)),
            Some(guest) => self
                .placement
                .obstacle(one.from, guest, to, one.transfer)
                .or_else(|| {
                    let is_unknown = !self.free_mib.contains_key(to);
                    is_unknown.then(|| Cause::Unknown(Family::Host).on(to, Impact::Possible))
                }),
        };
        let nodes = self.rules.candidates(one.id, &self.online, placed)?;
        let mut choices = Vec::from_iter(nodes.into_iter().map(|to| (to, obstacle(to))));
        let fails =
            |it: &Option<Obstacle>| it.as_ref().is_some_and(|it| it.impact > Impact::Possible);
        if !self.is_basic {
            // Without knowing the choice, a failure is certain only if every node fails.
            choices.sort_by_key(|(to, it)| (fails(it), Reverse(self.free_mib.get(*to).copied())));
            return Ok(choices);
        }
        choices.sort_by_key(|(to, _)| self.load.get(*to).copied().unwrap_or(0));
        // After a failed start HA tries one more node. That needs the guest's storage to work.
        if let [(_, Some(first)), (_, second), ..] = choices.as_slice()
            && one.transfer == Transfer::Recovery
            && first.impact == Impact::NoStart
            && first.cause.purpose().is_none()
            && !fails(second)
        {
            choices.swap(0, 1);
        }
        Ok(choices)
    }

    /// Memory can be overcommitted, so a lack of it is never a certain failure. A guest that can
    /// go to `among` nodes must fit on each, and takes an equal share from each.
    fn take_memory(&mut self, one: Leaving<'a>, to: &'a NodeName, among: u64) -> Option<Obstacle> {
        let mut wanted_mib = one
            .guest?
            .config
            .as_ref()?
            .memory_mib
            .unwrap_or(DEFAULT_MEMORY_MIB);
        // Balloons and the limits of containers make the configuration overstate the use. These
        // guests cannot bring more than their node uses. A VM that restarts can take all it has.
        let keeps_size = one.transfer == Transfer::Live || one.id.starts_with("ct:");
        let memory = one.from.host().and_then(|it| it.memory.as_ref());
        let used_bytes = memory.and_then(|it| it.total_bytes.checked_sub(it.available_bytes));
        if let Some(used_bytes) = used_bytes.filter(|_| keeps_size) {
            let moved = self.moved_mib.entry((one.from.name(), to)).or_default();
            wanted_mib = wanted_mib.min((used_bytes >> 20).saturating_sub(*moved));
            *moved += wanted_mib.div_ceil(among);
        }
        let free = self.free_mib.get_mut(to)?;
        let free_mib = *free;
        *free = free_mib.saturating_sub(wanted_mib.div_ceil(among));
        let cause = Cause::Memory {
            wanted_mib,
            free_mib,
        };
        (free_mib < wanted_mib).then(|| cause.on(to, Impact::Possible))
    }
}
