//! The moves with which an evacuation tries a place, before the other guests follow.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state::proof::Proof;

use super::{PlannedGuest, Progress, Status};
use crate::forecast::placement::{Placement, Unproven, is_answered_steadily};
use crate::scene::Scene;

/// How guests fare on the node to which they move.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Arrival {
    /// Those that are there, and get answers.
    pub answered: Vec<String>,
    /// A network of the others that something is known against.
    pub doubt: Option<Unproven>,
}

pub fn arrival(
    scene: &Scene<'_>,
    progress: &Progress<'_>,
    to: &NodeName,
    ids: &[String],
) -> Arrival {
    let Some(node) = scene.world().node(to) else {
        return Arrival::default();
    };

    let here = node
        .known_guests()
        .filter(|guest| is_answered_steadily(node, guest.id));
    let mut answered = Vec::from_iter(here.map(|guest| guest.service_id()));
    answered.retain(|id| ids.contains(id));

    let placement = Placement::new(scene, &scene.world().nodes, node);
    let mut paths = ids.iter().flat_map(|id| placement.unproven_on(id, to));
    let doubt = paths.find(|path| !progress.accepts_unproven && placement.is_doubtful(path));
    Arrival { answered, doubt }
}

/// Chooses the VMs that go first, and takes the paths that they try out of each guest's `unproven`.
pub(super) fn plan(
    placement: &Placement<'_>,
    from: &FreshNode<'_>,
    booted: &BTreeSet<&NodeName>,
    guests: &mut [PlannedGuest],
) {
    let scouts = placement.scouts(from);
    let mut moves: Vec<(String, NodeName)> = Vec::new();
    let mut send = |to: &NodeName, network: Option<&Purpose>| {
        let mut fitting = scouts
            .iter()
            .filter(|(_, own)| network.is_none_or(|it| it == own));
        let scout = fitting.find(|(guest, _)| placement.can_try(from, guest, to));
        moves.extend(scout.map(|(guest, _)| (guest.service_id(), to.clone())));
        scout.is_some()
    };

    let mut tried: Vec<Unproven> = Vec::new();
    for path in guests.iter().flat_map(|guest| &guest.unproven) {
        let is_settled = tried.iter().any(|other| settles(other, path));
        if !is_settled && send(&path.node, Some(&path.purpose)) {
            tried.push(path.clone());
        }
    }
    for guest in guests.iter_mut() {
        guest
            .unproven
            .retain(|path| !tried.iter().any(|other| settles(other, path)));
    }

    for &to in booted {
        let is_destination = guests
            .iter()
            .any(|guest| guest.possible_nodes().contains(to));
        if is_destination && tried.iter().all(|path| path.node != *to) {
            send(to, None);
        }
    }

    for guest in guests.iter_mut() {
        let own = moves.iter().filter(|(id, _)| *id == guest.outcome.id);
        guest.tries = own.map(|(_, to)| to.clone()).collect();
    }

    let mut bridges = BTreeSet::new();
    for (scout, network) in scouts {
        if let Purpose::Guests { bridge, .. } = network
            && let Some(guest) = guests.iter_mut().find(|it| it.outcome.guest.id == scout.id)
            && !guest.possible_nodes().is_empty()
        {
            guest.returns_first = bridges.insert(bridge);
        }
    }
}

/// Whether a guest that gets answers over the `tried` path proves the other one too. If only the uplink
/// is unproven, any of its VLANs will do.
fn settles(tried: &Unproven, path: &Unproven) -> bool {
    let is_same_uplink = tried.stack.card() == path.stack.card();
    tried.node == path.node
        && (tried.purpose == path.purpose
            || (is_same_uplink && path.proof == Proof::NoGuestAnswered))
        && path.proof.can_be_tried()
}

/// Returns the nodes that this rollout has rebooted, and on which no guest gets answers now.
pub(super) fn newly_booted<'n>(
    nodes: &'n [FreshNode<'_>],
    progress: &Progress<'_>,
) -> BTreeSet<&'n NodeName> {
    let mut booted = BTreeSet::new();
    for node in nodes {
        let mut members = progress.nodes.iter();
        if members.any(|it| it.name == *node.name() && it.status == Status::Done)
            && !node.known_guest_ports().any(|port| port.answers.arrive())
        {
            booted.insert(node.name());
        }
    }
    booted
}
