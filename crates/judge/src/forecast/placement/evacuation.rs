//! Simulates what Proxmox VE does with the guests of nodes that shut down or crash.
//!
//! Two daemons share that decision. The node's local resource manager (LRM) turns the shutdown
//! policy into a mode, and the master answers that mode by freezing, moving or recovering each
//! service. The shutdown waits for them without a timeout, so one guest that cannot leave holds it
//! up forever. This follows PVE/HA/LRM.pm and PVE/HA/Manager.pm in pve-ha-manager 5.2.8.

use std::collections::{BTreeMap, BTreeSet};

use super::scheduler::{Leaving, Scheduler};
use super::{Impact, Obstacle, Placement, Transfer, Unproven};
use crate::request::{Action, Request};
use facts::name::NodeName;
use facts::proxmox::guests::Guest;
use facts::proxmox::ha::{Ha, HaNodeState, HaService, ServiceState};
use facts::proxmox::ha_config::{RequestedState, ShutdownPolicy};
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state;
use health::topology::{Failures, PathState};

/// The outcome for one running guest of a node that goes down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestOutcome {
    /// The guest, as HA names it: `vm:100`.
    pub id: String,
    pub guest: state::Guest,
    pub has_ha: bool,
    pub fate: Fate,
    /// The nodes that HA can choose.
    pub candidates: Vec<NodeName>,
    /// The node that HA chooses, if that can be predicted.
    pub destination: Option<NodeName>,
    /// The cause of a bad fate, or a risk to a good one.
    pub obstacle: Option<Obstacle>,
    /// The unproven paths on the candidates. Only a shutdown looks for them.
    pub unproven: Vec<Unproven>,
}

impl GuestOutcome {
    pub(super) fn new(id: &str, node: &FreshNode<'_>, guest: Option<&Guest>, fate: Fate) -> Self {
        Self {
            id: id.to_owned(),
            guest: match guest {
                Some(guest) => state::Guest::new(node.name(), guest),
                None => state::Guest::of_service(node.name(), id),
            },
            has_ha: true,
            fate,
            candidates: Vec::new(),
            destination: None,
            obstacle: None,
            unproven: Vec::new(),
        }
    }

    /// Names the destination: `pve-02`, or `another node` if it cannot be predicted.
    pub fn destination_name(&self) -> &str {
        self.destination
            .as_ref()
            .map_or("another node", NodeName::as_str)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// HA takes it to another node in this way.
    Moves(Transfer),
    /// It stops, and HA starts it when its node is back.
    Frozen,
    StartsAtBoot,
    /// It stops, and nothing starts it.
    StaysOff,
    /// It stops. Whether it starts again is unknown.
    Unknown,
    /// It cannot leave, and the shutdown waits for it forever.
    Stuck,
    /// It gets to another node in this way, and does not work there. `None` for its own node.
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
    /// Returns what HA's shutdown policy does with the services of this node for this action
    /// (`shutdown_request` in LRM.pm).
    fn of(ha: &Ha, node: &NodeName, action: Action) -> Self {
        let datacenter = ha.config.datacenter.as_ref();
        match datacenter.and_then(|datacenter| datacenter.shutdown_policy.as_ref()) {
            // A node in maintenance waits for its services to leave, whatever the policy.
            _ if ha.node_state(node) == Some(&HaNodeState::Maintenance) => Self::Migrate,
            // Assume that an unknown policy is the one that can hold up the shutdown. Today's LRM
            // falls back to `conditional`, but a later one can know the word.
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
    if !action.stops_guests() || is_disarmed(ha) {
        return false;
    }

    ha.services().any(|(id, service)| {
        let node = service.node.as_ref();
        counts(id, node)
            && service.state == Some(ServiceState::Started)
            && node.is_some_and(|node| Policy::of(ha, node, action) == Policy::Migrate)
    })
}

/// The way in which a node goes down.
#[derive(Clone, Copy)]
enum Departure {
    Shutdown(Action),
    /// HA's node maintenance, which moves the services whatever the shutdown policy is.
    Maintenance,
    Crash,
}

/// The action that HA takes for one service on a node that goes down.
enum HaAction {
    Stays(Fate),
    Leaves(Transfer),
    /// It is assigned to another node, but not started.
    LeavesStopped,
}

impl HaAction {
    /// Decides what HA does with one service when its node goes down (`manage` and the
    /// `next_state_*` functions in Manager.pm). `None` for a service that does not run and stays,
    /// or that HA is moving already.
    fn of(
        ha: &Ha,
        id: &str,
        service: &HaService,
        node: &NodeName,
        departure: Departure,
    ) -> Option<Self> {
        use ServiceState::{
            Error, Fence, Freeze, Migrate, Recovery, Relocate, RequestStop, Stopped,
        };

        let policy = match (departure, &service.state) {
            (Departure::Shutdown(_), Some(Migrate | Relocate | Fence | Recovery)) => return None,
            (Departure::Shutdown(action), _) => Policy::of(ha, node, action),
            (Departure::Maintenance, _) => Policy::Migrate,
            (Departure::Crash, Some(Freeze)) => Policy::Freeze,
            (Departure::Crash, _) => Policy::Recover,
        };

        // While a service is frozen or fenced, only its configuration says that it is stopped.
        if matches!(
            service.state,
            Some(Stopped | RequestStop | Freeze | Fence | Recovery)
        ) {
            let resource = ha.config.resource(id);
            match resource.and_then(|resource| resource.state.as_ref()) {
                Some(RequestedState::Stopped) if policy == Policy::Recover => {
                    return Some(Self::LeavesStopped);
                }
                Some(RequestedState::Stopped | RequestedState::Disabled) => return None,
                _ if matches!(service.state, Some(Stopped | RequestStop)) => return None,
                _ => {}
            }
        }

        Some(match policy {
            _ if service.state == Some(Error) || is_disarmed(ha) => Self::Stays(Fate::StaysOff),
            Policy::Freeze => Self::Stays(Fate::Frozen),
            Policy::Recover => Self::Leaves(Transfer::Recovery),
            Policy::Migrate if id.starts_with("ct:") => Self::Leaves(Transfer::Offline),
            Policy::Migrate => Self::Leaves(Transfer::Live),
        })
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
        if let Some(ha) = self.ha.filter(|ha| ha.has_services()) {
            self.record_lost_needs(ha, request);
        }

        let mut outcomes =
            self.simulate_departure(&request.nodes, Departure::Shutdown(request.action), &is_out);
        for outcome in &mut outcomes {
            // A node that reboots can be back before HA takes its services over.
            if outcome.fate == Fate::Moves(Transfer::Recovery) && request.action != Action::Shutdown
            {
                outcome.destination = None;
            }
            self.check_next_run(outcome);
        }
        outcomes
    }

    /// Returns the outcome for each HA guest if the node enters HA's maintenance mode.
    pub fn drain(&self, node: &NodeName, is_out: impl Fn(&NodeName) -> bool) -> Vec<GuestOutcome> {
        let nodes = BTreeSet::from([node.clone()]);
        let mut outcomes = self.simulate_departure(&nodes, Departure::Maintenance, &is_out);

        outcomes.retain(|outcome| outcome.has_ha);
        for outcome in &mut outcomes {
            self.check_next_run(outcome);
        }
        outcomes
    }

    /// Returns the outcome for each running guest while these nodes stay away after a crash. `lost`
    /// has the needs that the other nodes lose at the same time.
    pub fn crash(
        &mut self,
        nodes: &BTreeSet<NodeName>,
        lost: BTreeSet<(NodeName, Purpose)>,
        is_out: impl Fn(&NodeName) -> bool,
    ) -> Vec<GuestOutcome> {
        self.lost = lost;
        self.simulate_departure(nodes, Departure::Crash, &is_out)
    }

    /// Returns the outcome for each running guest when these nodes go down in the given way,
    /// ordered by id.
    fn simulate_departure(
        &self,
        nodes: &BTreeSet<NodeName>,
        departure: Departure,
        is_out: &dyn Fn(&NodeName) -> bool,
    ) -> Vec<GuestOutcome> {
        let (mut outcomes, mut leaving) = (Vec::new(), Vec::new());
        for node in nodes.iter().filter_map(|name| self.node(name)) {
            outcomes.extend(
                self.unmanaged(node)
                    .map(|guest| outcome_without_ha(node, guest)),
            );
            self.add_services(node, departure, &mut outcomes, &mut leaving);
        }

        if let Some(ha) = self.ha.filter(|_| !leaving.is_empty()) {
            let mut online = Vec::from_iter(ha.nodes());
            online.retain(|name| ha.node_state(name) == Some(&HaNodeState::Online));
            online.retain(|name| !nodes.contains(*name) && !is_out(name));
            outcomes.extend(Scheduler::new(self, ha, online).place_all(leaving));
        }

        outcomes.sort_by(|outcome, other| outcome.id.cmp(&other.id));
        outcomes
    }

    /// Returns the running guests of a node that HA does not manage.
    pub fn unmanaged(&self, node: &'a FreshNode<'a>) -> impl Iterator<Item = &'a Guest> + use<'a> {
        let services = self
            .ha
            .and_then(|ha| ha.manager.as_ref()?.service_status.as_ref());
        node.known_guests().filter(move |guest| {
            guest.running != Some(false)
                && services.is_none_or(|all| !all.contains_key(&guest.service_id()))
        })
    }

    /// Sorts the node's HA services into those that stay and those that leave.
    fn add_services(
        &self,
        from: &'a FreshNode<'a>,
        departure: Departure,
        staying: &mut Vec<GuestOutcome>,
        leaving: &mut Vec<Leaving<'a>>,
    ) {
        let Some(ha) = self.ha else { return };
        let guests =
            BTreeMap::from_iter(from.known_guests().map(|guest| (guest.service_id(), guest)));

        for (id, service) in ha.services() {
            if service
                .node
                .as_ref()
                .is_some_and(|node| node != from.name())
            {
                continue;
            }
            let guest = guests.get(id).copied();
            let is_off = guest.is_some_and(|guest| guest.running == Some(false));
            if is_off && service.state == Some(ServiceState::Error) {
                continue;
            }

            let (transfer, is_stopped) = match HaAction::of(ha, id, service, from.name(), departure)
            {
                Some(HaAction::Leaves(transfer)) => (transfer, false),
                Some(HaAction::LeavesStopped) => (Transfer::Recovery, true),
                Some(HaAction::Stays(fate)) => {
                    staying.push(GuestOutcome::new(id, from, guest, fate));
                    continue;
                }
                None => continue,
            };
            leaving.push(Leaving {
                id,
                service,
                from,
                guest,
                transfer,
                is_stopped,
            });
        }
    }

    /// Adds the unproven paths of a guest that moves, or the obstacle to its start after the boot.
    fn check_next_run(&self, outcome: &mut GuestOutcome) {
        let Some(node) = self.node(&outcome.guest.node) else {
            return;
        };
        let mut here = node.known_guests();
        let Some(guest) = here.find(|guest| guest.id == outcome.guest.id) else {
            return;
        };

        if let Fate::Moves(transfer) = outcome.fate {
            for to in &outcome.candidates {
                outcome
                    .unproven
                    .extend(self.unproven_paths(node, guest, to, transfer));
            }
        } else if matches!(outcome.fate, Fate::StartsAtBoot | Fate::Frozen)
            && let Some(obstacle) = self.obstacle_at_boot(node, guest)
        {
            if obstacle.impact > Impact::Possible {
                (outcome.fate, outcome.obstacle) = (Fate::Fails(None), None);
            }
            outcome.obstacle.get_or_insert(obstacle);
        }
    }

    /// Records the needs that the other nodes lose with the request's nodes.
    fn record_lost_needs(&mut self, ha: &Ha, request: &Request) {
        let failures = Failures {
            nodes: request.nodes.clone(),
            ..Failures::default()
        };

        let mut lost = BTreeSet::new();
        for effect in self.graph.evaluate(&failures) {
            if effect.after != PathState::Down {
                continue;
            }

            // A VM that provides the need can migrate first. A container stops to move.
            let hosts = effect.need.paths.iter().flat_map(|path| &path.hosts);
            let is_migrated = hosts
                .filter_map(|host| host.guest.as_ref())
                .any(|(guest, _)| {
                    migrates_first(ha, request.action, |id, _| id == format!("vm:{guest}"))
                });
            if !is_migrated {
                lost.insert((effect.node.clone(), effect.need.purpose.clone()));
            }
        }
        self.lost = lost;
    }
}

fn outcome_without_ha(node: &FreshNode<'_>, guest: &Guest) -> GuestOutcome {
    let fate = match &guest.config {
        Some(config) if config.onboot => Fate::StartsAtBoot,
        Some(_) => Fate::StaysOff,
        None => Fate::Unknown,
    };
    GuestOutcome {
        has_ha: false,
        ..GuestOutcome::new(&guest.service_id(), node, Some(guest), fate)
    }
}
