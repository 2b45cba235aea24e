//! What an action relies on, and what follows if a problem has put that at stake.
//!
//! A real cluster nearly always has some open problem. If each one refused work, nobody could
//! reboot to repair it, and a fixed weight for each kind is wrong for some action. So a problem
//! only says what it puts at stake, and counts if this action needs that.

use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use crate::finding::Finding;
use crate::forecast::placement::GuestOutcome;
use crate::request::Action;
use facts::name::NodeName;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Guest, Stake, State};
use health::topology::{Need, PathState};
use health::whatif::{FailureSet, WhatIf};
use health::world::membership::lacks_quorum;

/// What an action makes of something that is at stake, the gravest first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Consequence {
    NoQuorum(NodeName),
    /// The target neither moves nor starts its guests.
    GuestsStay(NodeName),
    SecondNodeDown,
    Unpredictable,
    CouldDropOut(NodeName),
    /// Quorum would be lost with the nodes that are unreliable or short of corosync links.
    QuorumRests,
    /// A vote is gone, and no other can be spared.
    FewerVotes,
    /// The last port of a destination carries both the migration and its last corosync link.
    SharedPort(NodeName),
    GuestArrives(Guest, NodeName),
    CephRests,
    TrafficMoves(NodeName, Purpose),
    NoFailover,
    NoFallback,
    NoBoot,
    NoRejoin,
}

pub(super) struct Reliance<'a> {
    /// The case without the targets that stay up. The action relies on those as on any other node.
    case: &'a Case<'a>,
    targets: &'a BTreeSet<NodeName>,
    /// The needs from which the action takes a path, and their state then. `None` if that cannot be told.
    thinned: Option<BTreeMap<(NodeName, Purpose), PathState>>,
    /// Whether quorum would be lost if all nodes failed whose votes are at stake.
    needs_weak_votes: bool,
}

impl<'a> Reliance<'a> {
    pub(super) fn new(case: &'a Case<'a>, targets: &'a BTreeSet<NodeName>) -> Self {
        let mut weak = BTreeSet::new();
        for stake in case.problems().flat_map(|found| found.stakes.keys()) {
            if let Stake::Machine(name) | Stake::Need(name, Purpose::Corosync(_)) = stake
                && !case.is_target(name)
                && !case.is_out(name)
            {
                weak.insert(name);
            }
        }

        Self {
            case,
            targets,
            thinned: thinned_needs(case),
            needs_weak_votes: !weak.is_empty() && quorum_needs(case, &Vec::from_iter(weak)),
        }
    }

    /// Returns `None` if the action does not rely on the stake. People reboot to repair, so it relies on
    /// little of its targets.
    pub(super) fn on(&self, found: &Finding, stake: &Stake) -> Option<Consequence> {
        let case = self.case;
        let restarts = |name| case.is_target(name) && case.request.action.stops_guests();

        match stake {
            Stake::Cluster => Some(Consequence::Unpredictable),
            Stake::SpareVote => self.on_spare_vote(),
            Stake::Failover => {
                (!case.request.elements.is_empty()).then_some(Consequence::NoFailover)
            }
            Stake::Files(name) => self.targets.contains(name).then_some(Consequence::NoBoot),
            Stake::Boot(name) => restarts(name).then_some(Consequence::NoBoot),
            Stake::Rejoin(name) => restarts(name).then_some(Consequence::NoRejoin),
            Stake::Need(name, purpose) if case.is_target(name) => self.on_own_need(name, purpose),
            Stake::Need(name, purpose) => self.on_need(found, name, purpose),
            Stake::Vote(name)
                if case.is_target(name) && case.node(name).is_some_and(lacks_quorum) =>
            {
                Some(Consequence::NoQuorum(name.clone()))
            }
            Stake::Vote(name) | Stake::Services(name) if case.is_target(name) => {
                Some(Consequence::GuestsStay(name.clone()))
            }
            // The proof of the membership has a reason for each node that is out.
            Stake::Vote(name)
            | Stake::Services(name)
            | Stake::Regrouping(name)
            | Stake::Machine(name)
                if case.is_target(name) || case.is_out(name) =>
            {
                None
            }
            Stake::Vote(_) | Stake::Services(_) => Some(Consequence::SecondNodeDown),
            Stake::Regrouping(name) => Some(Consequence::CouldDropOut(name.clone())),
            Stake::Machine(name) => self.on_vote().or_else(|| self.on_destination(name, None)),
        }
    }

    fn on_own_need(&self, name: &NodeName, purpose: &Purpose) -> Option<Consequence> {
        let is_changed = self.case.request.action == Action::Network;
        (is_changed && matches!(purpose, Purpose::Corosync(_)) && !self.case.is_out(name))
            .then_some(Consequence::NoFallback)
    }

    fn on_need(&self, found: &Finding, name: &NodeName, purpose: &Purpose) -> Option<Consequence> {
        let is_corosync = |purpose: &Purpose| matches!(purpose, Purpose::Corosync(_));
        if *purpose == Purpose::Collector || (is_corosync(purpose) && self.case.is_out(name)) {
            return None;
        }

        // The action cannot rely on what it takes down itself.
        let after = self
            .thinned
            .as_ref()
            .and_then(|all| all.get(&(name.clone(), purpose.clone())));
        if after == Some(&PathState::Down) {
            return None;
        }

        // Corosync's links stand in for each other, and the traffic between nodes has two ends.
        let is_thinned = |(node, own): &(NodeName, Purpose)| {
            let is_same = own == purpose || (is_corosync(own) && is_corosync(purpose));
            is_same && (node == name || purpose.is_between_nodes())
        };
        if self
            .thinned
            .as_ref()
            .is_none_or(|all| all.keys().any(is_thinned))
        {
            return Some(Consequence::TrafficMoves(name.clone(), purpose.clone()));
        }

        match purpose {
            Purpose::Corosync(_) => self.on_vote().or_else(|| self.on_last_link(name)),
            Purpose::Qdevice => self.on_spare_vote(),
            Purpose::CephPublic | Purpose::CephCluster if self.takes_ceph_host() => {
                Some(Consequence::CephRests)
            }
            // A guest that arrives has less redundancy, and no other harm. A fault of the port that
            // remains is weighed on its own.
            _ if found.is_plain_outage
                && self.case.need_state(name, purpose) <= State::Degraded =>
            {
                None
            }
            Purpose::Guests { .. } | Purpose::Storage(_) => {
                self.on_destination(name, Some(purpose))
            }
            _ => self.on_destination(name, None),
        }
    }

    fn on_vote(&self) -> Option<Consequence> {
        self.needs_weak_votes.then_some(Consequence::QuorumRests)
    }

    fn on_spare_vote(&self) -> Option<Consequence> {
        let mut members = self.case.remaining_members();
        let is_tight = members.any(|name| quorum_needs(self.case, &[name]));
        is_tight.then_some(Consequence::FewerVotes)
    }

    /// Judges a node that has a problem with a corosync link as a destination for guests.
    fn on_last_link(&self, name: &NodeName) -> Option<Consequence> {
        let (case, arrival) = (self.case, self.on_destination(name, None)?);
        let is_sound = |link: &&Need| {
            let own = Stake::Need(name.clone(), link.purpose.clone());
            let doubt = case.cause(|found, stake| *stake == own && !found.is_plain_outage);
            doubt.is_none() && case.need_state(name, &link.purpose) <= State::Degraded
        };

        let graph = &case.health.world.graph;
        let links = graph.needs_of(name).iter().filter(|it| it.is_corosync());
        let ports = links.filter(is_sound).flat_map(Need::ports);
        let ports = BTreeSet::from_iter(ports.filter(|it| it.is_in_use()).map(|it| &it.name));

        let migration = graph.need(name, &Purpose::Migration);
        let migration = migration.or(graph.need(name, &Purpose::Management));
        match Vec::from_iter(ports).as_slice() {
            [] => Some(arrival),
            [port] if migration.is_none_or(|need| need.uses(port)) => {
                Some(Consequence::SharedPort(name.clone()))
            }
            _ => None,
        }
    }

    /// Finds a guest that moves to the node, and uses this network or storage if one is given.
    fn on_destination(&self, name: &NodeName, purpose: Option<&Purpose>) -> Option<Consequence> {
        let graph = &self.case.health.world.graph;
        for GuestOutcome { guest, .. } in self.case.guests_moving_to(name) {
            let source = graph.nodes.get(&guest.node).filter(|node| node.is_complete);
            let uses_it = source.zip(purpose).is_none_or(|(source, purpose)| {
                let mut needs = source.needs_and_storages();
                needs.any(|need| need.purpose == *purpose && need.guests.contains(&guest.id))
            });
            if uses_it {
                return Some(Consequence::GuestArrives(guest.clone(), name.clone()));
            }
        }
        None
    }

    fn takes_ceph_host(&self) -> bool {
        let graph = &self.case.health.world.graph;
        let mut targets = self.case.request.nodes.iter();
        targets.any(|name| graph.need(name, &Purpose::CephPublic).is_some())
    }
}

/// Returns the needs of the remaining nodes that lose a path by the action, or might.
fn thinned_needs(case: &Case<'_>) -> Option<BTreeMap<(NodeName, Purpose), PathState>> {
    let mut what_if = case.what_if().ok()?;
    let failed = what_if
        .failed(&FailureSet::down(case.request.parts()))
        .ok()?;

    let mut thinned = BTreeMap::new();
    for effect in case.health.world.graph.evaluate(&what_if.failures(&failed)) {
        let need = (effect.node.clone(), effect.need.purpose.clone());
        thinned.insert(need, effect.after);
    }
    Some(thinned)
}

/// Whether the action would not be safe without this node, which stays up.
pub(super) fn is_needed(case: &Case<'_>, name: &NodeName) -> bool {
    case.guests_moving_to(name).next().is_some() || quorum_needs(case, &[name])
}

/// Whether a node would lose quorum if the suspect nodes failed during the action.
fn quorum_needs(case: &Case<'_>, suspects: &[&NodeName]) -> bool {
    let Ok(what_if) = &mut case.what_if() else {
        return true;
    };
    let without = quorate_nodes_without(case, what_if, suspects);

    // In a routed ring, a majority can remain while the nodes between the two gaps are cut off.
    let with = quorate_nodes_without(case, what_if, &[]);
    let is_cut_off = |name| !without.contains(name) && !suspects.contains(&name);
    without.is_empty() || with.iter().any(is_cut_off)
}

/// Returns the nodes that are certain to keep quorum during the action if these nodes fail too.
fn quorate_nodes_without(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    failed: &[&NodeName],
) -> Vec<NodeName> {
    let failed = failed.iter().map(|name| Element::Node((*name).clone()));
    match what_if.simulate(&FailureSet::down(case.request.parts().chain(failed))) {
        Ok(outcome) => outcome.quorate_nodes().cloned().collect(),
        Err(_) => Vec::new(),
    }
}
