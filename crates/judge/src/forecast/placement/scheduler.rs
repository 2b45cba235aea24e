//! Simulates HA's choice of nodes for the services that leave theirs.
//!
//! HA's rules leave some nodes for a service, and its scheduler picks one by load. Only the `basic`
//! scheduler can be predicted, and the loads can still change. So all of these nodes are judged.
//!
//! This follows `select_service_node` in PVE/HA/Manager.pm, pve-ha-manager 5.2.8.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Cause, Fate, GuestOutcome, Impact, Obstacle, Placement, Transfer};
use facts::name::NodeName;
use facts::proxmox::guests::{Guest, GuestKind};
use facts::proxmox::ha::{Ha, HaService, ServiceState};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::topology::ha_rules::HaRules;

/// The memory of a guest whose configuration sets none (qm(1), pct(1)).
pub(super) const DEFAULT_MEMORY_MIB: u64 = 512;

/// The node of each active service.
pub(super) type Positions<'a> = BTreeMap<&'a str, &'a NodeName>;

/// A service that HA takes off its node.
#[derive(Clone, Copy)]
pub(super) struct Leaving<'a> {
    pub(super) id: &'a str,
    pub(super) service: &'a HaService,
    pub(super) from: &'a FreshNode<'a>,
    pub(super) guest: Option<&'a Guest>,
    pub(super) transfer: Transfer,
    /// HA also recovers a stopped service. That changes its choice for the others.
    pub(super) is_stopped: bool,
}

/// A node that can be chosen for a guest.
pub(super) struct Choice<'a> {
    pub(super) node: &'a NodeName,
    pub(super) obstacle: Option<Obstacle>,
}

impl Choice<'_> {
    pub(super) fn impact(&self) -> Option<Impact> {
        Some(self.obstacle.as_ref()?.impact)
    }

    fn fails(&self) -> bool {
        self.impact() > Some(Impact::Possible)
    }

    /// Whether the start fails, and HA can then move the guest on. That needs its storage to work.
    fn allows_another_try(&self) -> bool {
        self.obstacle.as_ref().is_some_and(|obstacle| {
            obstacle.impact == Impact::NoStart && obstacle.cause.purpose().is_none()
        })
    }

    fn fate(&self, transfer: Transfer) -> Fate {
        match (self.impact(), transfer) {
            (None | Some(Impact::Possible), _) => Fate::Moves(transfer),
            (Some(Impact::Refused | Impact::NoStart), Transfer::Live)
            | (Some(Impact::Refused), Transfer::Offline) => Fate::Stuck,
            (Some(_), _) => Fate::Fails(Some(transfer)),
        }
    }
}

/// Returns where HA counts each service now. A migrating one counts at its destination.
/// `get_used_service_nodes` in PVE/HA/Usage.pm also counts it at its source. That ends with the
/// migration, and HA then tries again for a service that it kept away.
pub(super) fn positions(ha: &Ha) -> Positions<'_> {
    let mut positions = Positions::new();
    for (id, service) in ha.services() {
        let is_idle = matches!(
            service.state,
            Some(ServiceState::Stopped | ServiceState::RequestStart)
        );
        if !is_idle && let Some(node) = service.target.as_ref().or(service.node.as_ref()) {
            positions.insert(id, node);
        }
    }
    positions
}

/// Returns those of the `online` nodes that HA's rules leave for a service (`get_node_affinity` in
/// PVE/HA/Rules/NodeAffinity.pm, and the two `apply_*` functions in ResourceAffinity.pm).
pub(super) fn candidates<'a>(
    rules: &HaRules<'a>,
    service: &'a str,
    online: &[&'a NodeName],
    positions: &Positions<'a>,
) -> Result<Vec<&'a NodeName>, Cause> {
    if online.is_empty() {
        return Err(Cause::NoNodeOnline);
    }

    let mut nodes = online.to_vec();
    if let Some(rule) = rules.node_rule(service) {
        let highest = nodes.iter().filter_map(|node| rule.priority(node)).max();
        if highest.is_none() && rule.is_strict {
            return Err(Cause::Pinned);
        }
        nodes.retain(|node| rule.priority(node) == highest);
    }

    // HA does not fall back to a lower priority if rivals occupy the highest one.
    for (rival, rule) in rules.rivals(service) {
        nodes.retain(|node| positions.get(rival) != Some(node));
        if nodes.is_empty() {
            return Err(Cause::KeptApart(rule.to_owned()));
        }
    }

    // A service joins the node that has the most services of its bundle.
    let mut companions: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for other in rules.bundle_of(service) {
        if other != service
            && let Some(node) = positions.get(other)
            && nodes.contains(node)
        {
            *companions.entry(node).or_default() += 1;
        }
    }
    let most = companions
        .into_iter()
        .min_by_key(|(_, count)| Reverse(*count));
    match most {
        Some((node, _)) => Ok(vec![node]),
        None => Ok(nodes),
    }
}

/// The state of HA's manager during a simulation.
pub(super) struct Scheduler<'p, 'a> {
    placement: &'p Placement<'a>,
    online: Vec<&'a NodeName>,
    /// The positions that follow from the rules, whatever the loads are.
    certain: Positions<'a>,
    /// The services whose position depends on the loads, with their candidates.
    undecided: BTreeMap<&'a str, Vec<&'a NodeName>>,
    /// The positions with today's loads.
    expected: Positions<'a>,
    /// The number of active guests on each node. `None` if HA's choice cannot be predicted.
    loads: Option<BTreeMap<&'a NodeName, usize>>,
    free_mib: BTreeMap<&'a NodeName, u64>,
    /// The memory that the guests of one node have taken on another.
    moved_mib: BTreeMap<(&'a NodeName, &'a NodeName), u64>,
}

impl<'p, 'a> Scheduler<'p, 'a> {
    pub(super) fn new(placement: &'p Placement<'a>, ha: &'a Ha, online: Vec<&'a NodeName>) -> Self {
        let positions = positions(ha);
        let mut scheduler = Self {
            placement,
            online,
            certain: positions.clone(),
            undecided: BTreeMap::new(),
            expected: positions,
            loads: None,
            free_mib: placement.free_mib(),
            moved_mib: BTreeMap::new(),
        };
        scheduler.loads = scheduler.count_loads(ha);
        scheduler
    }

    /// Counts the active guests on each node as HA's `basic` scheduler does
    /// (`recompute_online_node_usage`, and PVE/HA/Usage/Basic.pm). `None` if HA's choice cannot be
    /// predicted.
    fn count_loads(&self, ha: &Ha) -> Option<BTreeMap<&'a NodeName, usize>> {
        let datacenter = ha.config.datacenter.as_ref();
        let mode = datacenter.and_then(|datacenter| datacenter.scheduler.as_deref());
        if mode.is_some_and(|mode| mode != "basic") {
            return None;
        }

        let master = ha.master().and_then(|name| self.placement.node(name));
        let counts_all = master.and_then(|node| node.packages()?.ha_counts_all_guests());

        let mut loads = BTreeMap::new();
        if counts_all != Some(false) {
            for &name in &self.online {
                let node = self.placement.node(name)?;
                node.guests()?;
                loads.insert(name, self.placement.unmanaged(node).count());
            }
        }
        // Guests without HA might or might not count. That is harmless only if all nodes have as many.
        if counts_all.is_none() && loads.values().min() != loads.values().max() {
            return None;
        }

        for &node in self.expected.values() {
            *loads.entry(node).or_default() += 1;
        }
        Some(loads)
    }

    /// Places the services in rounds, in the order of their ids. HA tries again for a service that
    /// could not leave, and can then choose another node.
    pub(super) fn place_all(mut self, mut waiting: Vec<Leaving<'a>>) -> Vec<GuestOutcome> {
        waiting.sort_by_key(|leaving| leaving.id);

        // Nobody knows which of several nodes is emptied first.
        let first = waiting.first().map(|leaving| leaving.from.name());
        if waiting.iter().any(|other| Some(other.from.name()) != first) {
            self.loads = None;
        }

        let mut outcomes = Vec::new();
        let mut is_retry = false;
        loop {
            let (mut again, mut failed) = (Vec::new(), Vec::new());
            for &leaving in &waiting {
                if leaving.is_stopped {
                    drop(self.assign_to_least_loaded(leaving));
                    continue;
                }

                let outcome = self.place_service(leaving, is_retry);
                if matches!(outcome.fate, Fate::Stuck | Fate::Frozen) {
                    again.push(leaving);
                    failed.push(outcome);
                } else {
                    outcomes.push(outcome);
                }
            }
            if again.len() == waiting.len() {
                outcomes.extend(failed);
                return outcomes;
            }

            let stopped = waiting.iter().filter(|leaving| leaving.is_stopped);
            for leaving in stopped.chain(&again) {
                self.undo_assignment(leaving.id);
            }
            (waiting, is_retry) = (again, true);
        }
    }

    /// Chooses a node for one leaving service, and returns the guest's fate with its worst
    /// obstacle.
    fn place_service(&mut self, leaving: Leaving<'a>, is_retry: bool) -> GuestOutcome {
        let fate = match leaving.transfer {
            Transfer::Recovery => Fate::Frozen,
            Transfer::Live | Transfer::Offline => Fate::Stuck,
        };
        let mut outcome = GuestOutcome::new(leaving.id, leaving.from, leaving.guest, fate);

        let (choices, predicted) = match self.choices(leaving) {
            Ok(found) => found,
            Err(cause) => {
                outcome.obstacle = Some(cause.on(leaving.from.name(), Impact::Refused));
                return outcome;
            }
        };
        let Some(chosen) = deciding_choice(&choices, leaving.transfer) else {
            return outcome;
        };

        outcome.fate = chosen.fate(leaving.transfer);
        outcome.candidates = choices.iter().map(|choice| choice.node.clone()).collect();
        // The loads at a retry depend on how long the other moves take.
        if choices.len() == 1 || (predicted == Some(chosen.node) && !is_retry) {
            outcome.destination = Some(chosen.node.clone());
        }
        if chosen.fails() {
            outcome.obstacle.clone_from(&chosen.obstacle);
            return outcome;
        }

        let nodes = Vec::from_iter(choices.iter().map(|choice| choice.node));
        let mut risks = Vec::from_iter(choices.iter().filter_map(|choice| choice.obstacle.clone()));
        risks.extend(self.obstacle_from_rivals(leaving, &nodes));
        risks.extend(match predicted {
            Some(_) => self.reserve_memory(leaving, &[chosen.node]),
            None => self.reserve_memory(leaving, &nodes),
        });
        let worst = risks.into_iter().min_by_key(|risk| Reverse(risk.impact));
        outcome.obstacle = worst.map(|risk| risk.cause.on(&risk.node, Impact::Possible));

        if let [only] = nodes.as_slice() {
            self.certain.insert(leaving.id, only);
        } else {
            self.undecided.insert(leaving.id, nodes);
        }
        outcome
    }

    /// Returns all nodes that HA can choose, and the predicted one, which comes first. Without a
    /// prediction the best comes first: a failure is then certain only if every node fails.
    fn choices(
        &mut self,
        leaving: Leaving<'a>,
    ) -> Result<(Vec<Choice<'a>>, Option<&'a NodeName>), Cause> {
        let mut nodes = self.candidates(leaving, &self.certain)?;
        let predicted = self.assign_to_least_loaded(leaving)?;
        if let Some(node) = predicted
            && !nodes.contains(&node)
        {
            nodes.push(node);
        }

        let mut choices = Vec::new();
        for node in nodes {
            let obstacle = self.obstacle(leaving, node);
            choices.push(Choice { node, obstacle });
        }

        match predicted {
            Some(first) => {
                choices.sort_by_cached_key(|choice| (choice.node != first, self.load(choice.node)))
            }
            None => choices.sort_by_key(Choice::impact),
        }
        Ok((choices, predicted))
    }

    fn candidates(
        &self,
        leaving: Leaving<'a>,
        positions: &Positions<'a>,
    ) -> Result<Vec<&'a NodeName>, Cause> {
        let nodes = candidates(&self.placement.rules, leaving.id, &self.online, positions)?;

        // A recovery prefers the node that the service once left for a maintenance.
        match &leaving.service.maintenance_node {
            Some(home) if leaving.transfer == Transfer::Recovery && nodes.contains(&home) => {
                Ok(vec![home])
            }
            _ => Ok(nodes),
        }
    }

    /// Assigns the service to the candidate with the fewest guests, if the loads are known.
    fn assign_to_least_loaded(
        &mut self,
        leaving: Leaving<'a>,
    ) -> Result<Option<&'a NodeName>, Cause> {
        let nodes = self.candidates(leaving, &self.expected)?;
        let idlest = nodes.into_iter().min_by_key(|node| self.load(node));
        let (Some(node), Some(loads)) = (idlest, &mut self.loads) else {
            return Ok(None);
        };

        *loads.entry(node).or_default() += 1;
        self.expected.insert(leaving.id, node);
        Ok(Some(node))
    }

    /// Takes back the assignment of a service that does not run on the chosen node.
    fn undo_assignment(&mut self, id: &str) {
        if let Some(node) = self.expected.remove(id)
            && let Some(loads) = &mut self.loads
            && let Some(load) = loads.get_mut(node)
        {
            *load = load.saturating_sub(1);
        }
    }

    fn load(&self, node: &NodeName) -> usize {
        let load = self.loads.as_ref().and_then(|loads| loads.get(node));
        load.copied().unwrap_or(0)
    }

    fn obstacle(&self, leaving: Leaving<'a>, to: &NodeName) -> Option<Obstacle> {
        let Some(guest) = leaving.guest else {
            return Some(Cause::Unknown(Family::Guests).on(to, Impact::Possible));
        };

        let obstacle = self
            .placement
            .obstacle(leaving.from, guest, to, leaving.transfer);
        if obstacle.is_none() && !self.free_mib.contains_key(to) {
            return Some(Cause::Unknown(Family::Host).on(to, Impact::Possible));
        }
        obstacle
    }

    /// Returns an obstacle if services that leave earlier, and that a negative affinity rule keeps
    /// apart from this one, can occupy all of these nodes.
    fn obstacle_from_rivals(
        &self,
        leaving: Leaving<'a>,
        nodes: &[&'a NodeName],
    ) -> Option<Obstacle> {
        let rules = &self.placement.rules;

        let mut contenders = BTreeMap::new();
        for (rival, rule) in rules.rivals(leaving.id) {
            let mut wanted = self.undecided.get(rival).into_iter().flatten();
            if wanted.any(|node| nodes.contains(node)) {
                contenders.insert(rules.bundle_of(rival), rule);
            }
        }
        if contenders.len() < nodes.len() {
            return None;
        }

        let (_, rule) = contenders.pop_first()?;
        Some(Cause::KeptApart(rule.to_owned()).on(nodes.first()?, Impact::Possible))
    }

    /// Reserves an equal share of the guest's memory on each of these nodes, and returns an
    /// obstacle if one lacks room for all of it. Memory can be overcommitted, so that is never
    /// certain.
    fn reserve_memory(&mut self, leaving: Leaving<'a>, nodes: &[&'a NodeName]) -> Option<Obstacle> {
        let guest = leaving.guest?;
        let config = leaving.transfer.config(guest.config.as_ref()?);
        let configured_mib = config.memory_mib.unwrap_or(DEFAULT_MEMORY_MIB);

        // Balloons and the limits of containers make the configuration overstate the use. These
        // guests cannot bring more than their node uses. A VM that restarts can take all it has.
        let keeps_size = leaving.transfer == Transfer::Live || guest.kind == GuestKind::Container;
        let limit_mib = used_mib(leaving.from).filter(|_| keeps_size);

        let shares = nodes.len() as u64;
        let mut lack = None;
        for &to in nodes {
            let mut wanted_mib = configured_mib;
            if let Some(limit_mib) = limit_mib {
                let moved = self.moved_mib.entry((leaving.from.name(), to)).or_default();
                wanted_mib = wanted_mib.min(limit_mib.saturating_sub(*moved));
                *moved += wanted_mib.div_ceil(shares);
            }

            let Some(free) = self.free_mib.get_mut(to) else {
                continue;
            };
            let free_mib = *free;
            *free = free_mib.saturating_sub(wanted_mib.div_ceil(shares));

            if free_mib < wanted_mib && lack.is_none() {
                let cause = Cause::Memory {
                    wanted_mib,
                    free_mib,
                };
                lack = Some(cause.on(to, Impact::Possible));
            }
        }
        lack
    }
}

/// Returns the first choice, or the second if HA gets there after a failed start
/// (`next_state_started`). This assumes the default `max_relocate` of 1. With 0 the guest stays
/// down, which the caller still reports as a risk.
fn deciding_choice<'c, 'a>(
    choices: &'c [Choice<'a>],
    transfer: Transfer,
) -> Option<&'c Choice<'a>> {
    if let [first, second, ..] = choices
        && transfer == Transfer::Recovery
        && first.allows_another_try()
        && !second.fails()
    {
        return Some(second);
    }
    choices.first()
}

fn used_mib(node: &FreshNode<'_>) -> Option<u64> {
    let memory = node.host()?.memory.as_ref()?;
    Some(memory.total_bytes.checked_sub(memory.available_bytes)? >> 20)
}
