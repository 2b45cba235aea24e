//! Proves that all other nodes are running members, from their presence in the world.

use super::case::Case;
use super::reliance::why_needed;
use super::verdict::Reason;
use super::witnesses::with_dispute;
use crate::finding::text::Text;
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
            None => reasons.push(uncertain_membership_reason(name)),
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
                reasons.push(uncertain_membership_reason(name));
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
    let port = silent.iter().find_map(|name| case.cause_of_silence(name));
    let dead_port = port.as_ref().map(|port| &port.subject);
    let (reason, remedy) = match silent {
        [] => return None,
        [name] => (
            silent_agent_reason(case, name, dead_port),
            format!("Run `systemctl restart quorate-agent` on {name}, then check again."),
        ),
        several => (
            several_silent_agents_reason(several, dead_port),
            "Run `systemctl status quorate-agent` on each of them.".to_owned(),
        ),
    };
    Some(reason.remedy(port.map_or(remedy, |port| port.news.step_line())))
}

fn silent_agent_reason(case: &Case<'_>, name: &NodeName, port: Option<&Element>) -> Reason {
    let subject = Element::Node(name.clone());
    let mut text = Text::new(
        format!("the agent on {name} does not report"),
        format!("{name} is up, but Quorate cannot check its health"),
    );
    let Some(why) = why_needed(case, name) else {
        return Reason::warning(ReasonKind::AgentSilent, subject, text);
    };

    // This outweighs the warning about the failed port.
    if let Some(port) = port {
        text.headline = format!("{port} is unreachable, and {}", text.headline);
    }
    Reason::missing(ReasonKind::AgentSilent, subject, text.and(why))
}

/// Builds the UNKNOWN reason for several silent agents. It outweighs the warning about a failed
/// port, so it names that port itself.
fn several_silent_agents_reason(silent: &[&NodeName], port: Option<&Element>) -> Reason {
    let count = silent.len();
    let headline = match port {
        Some(port) => format!("{port} is unreachable, and {count} agents are silent"),
        None => format!("{count} agents are silent"),
    };

    let names: Vec<&str> = silent.iter().map(|name| name.as_str()).collect();
    let text = Text::new(headline, names.join(", "));
    Reason::missing(ReasonKind::AgentsSilent, Element::Cluster, text)
}

/// A reason if no two witnesses agree on the nodelist, or if one of them lists an additional node.
fn nodelist_mismatch_reason(case: &Case<'_>) -> Option<Reason> {
    let dispute = Topic::Nodelist.dispute(&case.fresh_nodes)?;
    if let Some(dissenter) = dispute.dissenter()
        && !lists_additional_node(case, dissenter)
    {
        return None;
    }

    let text = "the nodes have different nodelists".to_owned();
    let reason = Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, text)
        .remedy("If corosync.conf was just changed, wait a few seconds and try again.");
    Some(with_dispute(reason, &dispute))
}

/// Whether the node's own corosync.conf has an entry that the agreed nodelist lacks.
fn lists_additional_node(case: &Case<'_>, name: &NodeName) -> bool {
    let Some(conf) = case.node(name).and_then(witness::local_conf) else {
        return false;
    };
    membership::names(conf).any(|entry| !case.names.contains(&entry))
}

fn uncertain_membership_reason(name: &NodeName) -> Reason {
    let text = format!("the nodes do not confirm that {name} is in the cluster");
    Reason::missing(ReasonKind::NodeDown, Element::Node(name.clone()), text)
        .remedy("Wait a few seconds for corosync to settle, and try again.")
}

/// Builds the reason for a node that is already out of the membership. It blocks, except for work
/// on a switch that cannot hurt that node's guests unseen.
fn node_down_reason(case: &Case<'_>, name: &NodeName) -> Reason {
    let (answer, detail) = match (case.request.nodes.is_empty(), case.node(name)) {
        (false, _) => (Answer::NoGo, "this would be the second node down"),
        // The simulation covers its guests, and the switch can be what needs the repair.
        (true, Some(_)) => (Answer::Warn, "this would be a second failure at once"),
        (true, None) if uses_only_other_switches(case, name) => (
            Answer::Warn,
            "this would be a second failure at once, but its guests last used other switches",
        ),
        (true, None) => (
            Answer::NoGo,
            "guests that still run there could lose their network",
        ),
    };

    let text = Text::new(format!("{name} is already down or cut off"), detail);
    let reported = case.fresh_nodes.iter().filter_map(|node| {
        let words = format!("{name} is not among the members");
        node.corosync()?;
        case.evidence(node, Family::Corosync, words)
    });
    let subject = Element::Node(name.clone());
    let found = case.finding(NODE_LEFT, &subject);
    let reason = Reason::new(answer, ReasonKind::NodeDown, subject, text)
        .seen(reported.take(2))
        .remedy(format!(
            "Bring {name} back first: check its console, and `systemctl status corosync` there."
        ));
    case.unless_accepted(reason, found)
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
    let subject = Element::Node(name.clone());
    let going = |headline: String| {
        let text = Text::new(headline, "this would be the second node down");
        Reason::blocker(ReasonKind::NodeGoing, subject.clone(), text)
    };

    let node = case
        .health
        .world
        .last_report(case.scene.cluster.nodes.get(name)?);
    let reason = match presence.power {
        _ if presence.has_shut_down() => going(format!("{name} shut down and is not back yet"))
            .remedy(format!("Wait until {name} is back and healthy.")),
        PowerState::Running if node.power().is_some() => return None,
        PowerState::ShuttingDown => going(format!("{name} is shutting down"))
            .remedy(format!("Wait until {name} is back and healthy.")),
        PowerState::ShutdownScheduled => going(format!("a shutdown of {name} is scheduled"))
            .remedy(format!("`shutdown -c` on {name} cancels it.")),
        PowerState::Booting => {
            let text = format!("{name} has not finished booting");
            let remedy = format!("`systemctl list-jobs` on {name} shows what it waits for.");
            Reason::blocker(ReasonKind::NodeComing, subject, text).remedy(remedy)
        }
        PowerState::Running | PowerState::Unknown => {
            let text = format!("{name} does not report if it is shutting down");
            Reason::warning(ReasonKind::PowerUnknown, subject, text)
        }
    };
    Some(reason.seen(case.evidence(&node, Family::Power, presence.power.to_string())))
}
