//! Proves that all other nodes are running members, from their presence in the world.

use super::case::Case;
use super::reliance::is_needed;
use super::verdict::Reason;
use super::witnesses::with_dispute;
use super::words::{OnMembers, OnVotes};
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use crate::rule::names::NODE_LEFT;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::system::power::PowerState;
use health::cluster::witness::{self, Topic};
use health::element::Element;
use health::element::purpose::Purpose;
use health::topology::{SwitchBasis, Topology};
use health::world::membership;
use health::world::presence::Presence;

/// Proof that all reporting nodes agree on the membership of every other node.
#[derive(Debug)]
pub(super) struct AllThere(());

/// Proof that the target itself lists every other node as a member. It does not show whether one is
/// shutting down.
#[derive(Debug)]
pub(super) struct AllMembers(());

pub(super) fn evaluate_local(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<AllMembers> {
    let names = &case.names;
    let before = reasons.len();
    for (id, name) in names.iter().filter(|(_, name)| !case.is_target(name)) {
        match case.is_member(*id) {
            Some(true) => {}
            Some(false) => reasons.push(node_down_reason(case, name)),
            None => reasons.push(uncertain_membership_reason(case, name)),
        }
    }
    let is_all = !names.is_empty() && reasons.len() == before;
    is_all.then_some(AllMembers(()))
}

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<AllThere> {
    let names = &case.names;
    if names.is_empty() {
        // Add no reason here: the `votes` check already reports the missing nodelist.
        return None;
    }
    reasons.extend(nodelist_mismatch_reason(case));

    let mut is_known = true;
    let mut silent = Vec::new();
    for (id, name) in names.iter().filter(|(_, name)| !case.is_target(name)) {
        let presence = case.scene.world().presence(name);
        match case.is_member(*id) {
            Some(true) if presence.has_vanished() && !presence.is_unreachable => silent.push(name),
            Some(true) => {}
            Some(false) => reasons.push(node_down_reason(case, name)),
            None => {
                is_known = false;
                reasons.push(uncertain_membership_reason(case, name));
            }
        }
        // A node outside the membership is already reported as down.
        if presence.reports() || (presence.has_shut_down() && !case.is_out(name)) {
            reasons.extend(power_reason(case, name, presence));
        }
    }
    reasons.extend(silent_agents_reason(case, &silent));
    (is_known && silent.len() < 2).then_some(AllThere(()))
}

/// One silent agent on a member is a warning, unless the action needs that node. Several leave too
/// much unknown.
fn silent_agents_reason(case: &Case<'_>, silent: &[&NodeName]) -> Option<Reason> {
    let (answer, kind, subject) = match *silent {
        [] => return None,
        [name] if is_needed(case, name) => (Answer::Unknown, ReasonKind::AgentSilent, name.into()),
        [name] => (Answer::Warn, ReasonKind::AgentSilent, name.into()),
        _ => (Answer::Unknown, ReasonKind::AgentsSilent, Element::Cluster),
    };
    let reason = Reason::new(answer, kind, subject, OnMembers::SilentAgents(silent));
    Some(reason.because_of(silent.first().copied()))
}

/// A reason if no two witnesses agree on the nodelist, or if one of them lists an additional node.
fn nodelist_mismatch_reason(case: &Case<'_>) -> Option<Reason> {
    let dispute = Topic::Nodelist.dispute(case.fresh_nodes)?;
    if let Some(dissenter) = dispute.dissenter()
        && !lists_additional_node(case, dissenter)
    {
        return None;
    }

    let kind = ReasonKind::VotesUnconfirmed;
    let reason = Reason::missing(kind, Element::Cluster, OnVotes::NodelistsDiffer);
    Some(with_dispute(reason.sharing(kind), &dispute))
}

/// Whether the node's own corosync.conf has an entry that the agreed nodelist lacks.
fn lists_additional_node(case: &Case<'_>, name: &NodeName) -> bool {
    let Some(conf) = case.node(name).and_then(witness::local_conf) else {
        return false;
    };
    membership::names(conf).any(|entry| !case.names.contains(&entry))
}

fn uncertain_membership_reason(case: &Case<'_>, name: &NodeName) -> Reason {
    Reason::missing(ReasonKind::NodeDown, name, OnMembers::Unconfirmed(name))
        .sharing(ReasonKind::VotesUnconfirmed)
        .because_of(case.first_away())
}

/// Builds the reason for a node that is already out of the membership. It blocks, except for work
/// on a switch that cannot hurt that node's guests unseen.
fn node_down_reason(case: &Case<'_>, name: &NodeName) -> Reason {
    let is_simulated = case.health.world.graph.fully_known(name).is_some();
    let (answer, words) = if !case.request.nodes.is_empty() {
        (Answer::NoGo, OnMembers::Down(name))
    } else if is_simulated || uses_only_other_switches(case, name) {
        // The simulation covers its guests, and the switch can be what needs the repair.
        (Answer::Warn, OnMembers::DownBesideSwitch(name, false))
    } else {
        (Answer::NoGo, OnMembers::DownBesideSwitch(name, true))
    };

    let reported = case.fresh_nodes.iter().filter_map(|node| {
        let words = format!("{name} is not among the members");
        node.corosync()?;
        case.evidence(node, Family::Corosync, words)
    });
    let reason = Reason::new(answer, ReasonKind::NodeDown, name, words).seen(reported.take(2));
    let found = case.finding(NODE_LEFT, &reason.subject);
    case.unless_accepted(reason.because_of(Some(name)), found)
}

/// Whether the request takes down only switches that a silent node last used for nothing but
/// corosync. Its last known paths can show that nothing gets worse, but never that they work.
fn uses_only_other_switches(case: &Case<'_>, name: &NodeName) -> bool {
    let scene = case.scene;
    let topology = scene.world().topology();
    let Some(spared) = spared_switches(case, topology) else {
        return false;
    };
    let Some(node) = topology
        .graph
        .nodes
        .get(name)
        .filter(|node| node.is_complete)
    else {
        return false;
    };

    for need in &node.needs {
        if matches!(need.purpose, Purpose::Corosync(_)) {
            continue;
        }
        if !need.is_traced() {
            return false;
        }
        for port in need.stacks().flat_map(|stack| &stack.ports) {
            let last_switch = scene.world().last_switch(name, &port.name);
            if last_switch.is_none_or(|id| !spared.contains(&id)) {
                return false;
            }
        }
    }
    true
}

/// Returns the ids of the switches that certainly stay up. `None` unless the request takes down
/// nothing but known switches.
fn spared_switches<'a>(case: &Case<'_>, topology: &'a Topology) -> Option<Vec<&'a String>> {
    // An LACP system can stand for several switches.
    let mut switches = Vec::from_iter(&topology.switches);
    switches.retain(|(_, switch)| switch.basis != SwitchBasis::Lacp);

    let mut requested = Vec::new();
    for element in &case.request.elements {
        let Element::Switch(asked) = element else {
            return None;
        };
        let before = requested.len();
        for &(id, switch) in &switches {
            if id.0 == *asked || switch.label == *asked {
                requested.push((id, switch));
            }
        }
        if requested.len() == before {
            return None;
        }
    }

    // A declared switch and a chassis from LLDP can be the same device.
    let mut spared = Vec::new();
    for (id, switch) in switches {
        if requested
            .iter()
            .all(|(other_id, other)| *other_id != id && other.basis == switch.basis)
        {
            spared.push(&id.0);
        }
    }
    Some(spared)
}

/// Objects to a remaining node that boots or shuts down, or does not report whether it does.
fn power_reason(case: &Case<'_>, name: &NodeName, presence: &Presence) -> Option<Reason> {
    let node = case
        .health
        .world
        .last_report(case.scene.cluster.nodes.get(name)?);
    let (answer, kind) = match presence.power {
        _ if presence.has_shut_down() => (Answer::NoGo, ReasonKind::NodeGoing),
        PowerState::Running if node.power().is_some() => return None,
        PowerState::ShuttingDown | PowerState::ShutdownScheduled => {
            (Answer::NoGo, ReasonKind::NodeGoing)
        }
        PowerState::Booting => (Answer::NoGo, ReasonKind::NodeComing),
        PowerState::Running | PowerState::Unknown => (Answer::Warn, ReasonKind::PowerUnknown),
    };
    let words = match presence.has_shut_down() {
        true => OnMembers::ShutDown(name),
        false => OnMembers::Power(name, presence.power, false),
    };

    let reason = Reason::new(answer, kind, name, words);
    let seen = case.evidence(&node, Family::Power, presence.power.to_string());
    Some(reason.because_of(Some(name)).seen(seen))
}
