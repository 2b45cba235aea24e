//! Checks that the nodes that stay, and their guests, keep every network and storage that they use.
//!
//! For a switch or a corosync network it also checks the paths that would take over, and simulates a
//! switch that keeps its links up but drops all traffic, as it does while it boots.

use super::words::{Gap, Note, OnNetwork, OnVotes};
use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use super::ha::{ha_moves_before_shutdown, is_migrated_first};
use super::verdict::Reason;
use crate::finding::Finding;
use crate::request::Action;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::{IfaceName, NodeName, enumerated};
use facts::proxmox::logins::Login;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::proof::has_carried;
use health::state::{Stake, State};
use health::topology::tested::End;
use health::topology::{Failures, Graph, PathState, PortFailure, Takeover, TakeoverKind};
use health::whatif::{Certainty, Failure, FailureSet, LossGroup, NeedLoss, Outcome, WhatIf};

pub(super) fn evaluate(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    when_down: &Outcome,
    reasons: &mut Vec<Reason>,
) {
    let groups = LossGroup::of(&when_down.needs, |loss| {
        (answer_for_loss(case, loss), loss.servers.clone())
    });
    reasons.extend(
        groups
            .iter()
            .map(|group| loss_reason(case, what_if, group, when_down)),
    );

    let unread = unknown_needs_reason(case, what_if);
    if unread.is_none() && when_down.unplaced.is_none() {
        reasons.extend(network_kept_note(case, &groups));
    }
    let gaps = when_down.not_checked.iter();
    reasons.extend(gaps.map(|gap| Reason::not_checked(Gap::Named(gap))));

    if case.request.elements.is_empty() {
        let graph = &what_if.topology().graph;
        let targets = case.request.nodes.iter();
        reasons.extend(targets.filter_map(|name| blocked_migration_reason(case, graph, name)));
        reasons.extend(insecure_migration_note(case));
        reasons.extend(
            case.targets()
                .filter_map(|node| untried_logins_note(case, node)),
        );
        return;
    }

    reasons.extend(unread);
    reasons.extend(unplaced_server_warnings(case, what_if, when_down));
    for loss in &when_down.networks {
        let (subject, note) = (Element::Network(loss.link), Note::LinkDown(loss));
        reasons.push(Reason::note(ReasonKind::PathsGone, subject, note));
    }
    reasons.extend(failover_reasons(case, what_if, when_down));
    if when_down.is_quorum_kept() == Certainty::Yes {
        reasons.extend(blackholing_switch_warning(case, what_if));
    }
}

/// Returns the note that the remaining nodes keep their networks and storage, unless a loss counts
/// against the request.
fn network_kept_note(case: &Case<'_>, losses: &[LossGroup<'_>]) -> Option<Reason> {
    let is_harmless = |group: &LossGroup<'_>| answer_for_loss(case, group.first) == Answer::Go;
    let note = match losses {
        [] if case.request.elements.is_empty() && !case.request.is_empty() => {
            Note::NobodyDepends(case.request)
        }
        [] => Note::PathsKept,
        _ if losses.iter().all(is_harmless) => Note::BriefLosses,
        _ => return None,
    };
    Some(Reason::note(
        ReasonKind::NetworkKept,
        Element::Cluster,
        note,
    ))
}

/// Notes that the ports for insecure migration were not checked. Nothing listens on them until a
/// migration runs.
fn insecure_migration_note(case: &Case<'_>) -> Option<Reason> {
    let datacenter = case
        .targets()
        .find_map(|node| node.ha()?.config.datacenter.as_ref())?;
    let is_target = |_: &str, node: Option<&NodeName>| node.is_some_and(|it| case.is_target(it));
    (datacenter.is_migration_insecure && ha_moves_before_shutdown(case, is_target))
        .then(|| Reason::not_checked(Gap::InsecureMigration))
}

/// Notes that the logins for HA's migrations from `target` were not tried for this verdict.
fn untried_logins_note(case: &Case<'_>, target: &FreshNode<'_>) -> Option<Reason> {
    let (name, logins) = (target.name(), target.logins()?);
    let note = if logins.values().any(|login| *login == Login::Untried) {
        Reason::not_checked(Gap::UntriedLogins(name))
    } else if logins.values().any(|login| *login == Login::Worked) {
        Reason::never_checked(Gap::EarlierLogins(name))
    } else {
        return None;
    };
    ha_moves_before_shutdown(case, |_, node| node == Some(name)).then_some(note)
}

/// Blocks if HA must migrate guests away from `target`, and cannot reach any other node. A migration
/// logs in at the node's own address, and sends its data over the migration network.
fn blocked_migration_reason(case: &Case<'_>, graph: &Graph, target: &NodeName) -> Option<Reason> {
    if !ha_moves_before_shutdown(case, |_, node| node == Some(target)) {
        return None;
    }

    let (others, silent): (Vec<&NodeName>, Vec<&NodeName>) = case
        .remaining_members()
        .partition(|name| graph.is_current(name));
    let (purpose, nodes, answer) = match broken_migration_need(case, target) {
        Some(purpose) => (purpose, vec![target], Answer::NoGo),
        None => {
            if others
                .iter()
                .any(|name| broken_migration_need(case, name).is_none())
            {
                return None;
            }
            let purpose = broken_migration_need(case, others.first()?)?;
            match silent.is_empty() {
                true => (purpose, others, Answer::NoGo),
                false => (purpose, others, Answer::Unknown),
            }
        }
    };

    let cause = case.cause(|_, stake| {
        matches!(stake, Stake::Need(name, own) if nodes.contains(&name) && *own == purpose)
    });
    let subject = Element::Need(target.clone(), purpose.clone());
    let words = OnNetwork::NoMigration(target, &purpose, &nodes);
    Some(Reason::new(answer, ReasonKind::GuestStranded, subject, words).caused_by(cause))
}

/// Returns the node's migration or management network if it is broken. A migration needs both.
fn broken_migration_need(case: &Case<'_>, name: &NodeName) -> Option<Purpose> {
    [Purpose::Migration, Purpose::Management]
        .into_iter()
        .find(|purpose| case.need_state(name, purpose) == State::Broken)
}

/// Decides how much the loss of a network or a storage counts against the request.
fn answer_for_loss(case: &Case<'_>, loss: &NeedLoss) -> Answer {
    let is_of_nodes = case.request.elements.is_empty();
    let guest = loss.host.as_ref().and_then(|host| host.guest.as_ref());
    let is_of_ceph = matches!(loss.purpose, Purpose::CephPublic | Purpose::CephCluster);
    match (loss.is_vital || loss.has_job, loss.is_certain) {
        _ if guest.is_some_and(|(id, _)| is_migrated_first(case, *id)) => Answer::Go,
        // A network change takes the node's traffic down only if it goes wrong.
        (true, _) if is_of_nodes && case.request.action == Action::Network => Answer::Warn,
        (true, true) => Answer::NoGo,
        // No declaration helps with an overlay, or with a storage that was mounted by hand.
        (true, false) if !is_of_ceph && !loss.is_traced => Answer::Warn,
        (true, false) => Answer::Unknown,
        (false, true) if loss.host.is_none() => Answer::Warn,
        (false, _) => Answer::Go,
    }
}

fn loss_reason(
    case: &Case<'_>,
    what_if: &WhatIf,
    group: &LossGroup<'_>,
    outcome: &Outcome,
) -> Reason {
    let first = group.first;
    let kind = if first.is_certain {
        ReasonKind::NetworkLost
    } else {
        ReasonKind::NetworkUnknown
    };
    let subject = match (&first.purpose, first.nodes.first()) {
        (Purpose::Storage(id), _) => Element::Storage(id.clone()),
        (purpose, Some(node)) => Element::Need(node.clone(), purpose.clone()),
        (_, None) => Element::Cluster,
    };
    let answer = answer_for_loss(case, first);
    let mut reason = Reason::new(
        answer,
        kind,
        subject,
        OnNetwork::Lost(case.request, what_if, group, outcome),
    );
    if answer == Answer::Go {
        reason.news = reason.news.to_string().into();
    } else if first.host.is_none() && first.servers.is_empty() {
        // The action takes the last path, or nobody knows the paths.
        let shared = if first.is_certain {
            ReasonKind::VotesShort
        } else {
            kind
        };
        let silent = first.nodes.iter().find(|name| case.node(name).is_none());
        reason = reason.sharing(shared).because_of(silent);
    }
    reason.caused_by(case.cause(|found, stake| has_taken_spare_path(case, first, found, stake)))
}

/// Whether a problem has taken the path that would have prevented this loss.
fn has_taken_spare_path(case: &Case<'_>, loss: &NeedLoss, found: &Finding, stake: &Stake) -> bool {
    let Stake::Need(name, purpose) = stake else {
        return false;
    };
    let need = case.health.world.graph.need(name, purpose);
    let has_spare = need.is_some_and(|need| need.ports().nth(1).is_some());
    // A node's own cable is no second way to a server.
    let is_on_way = loss.servers.is_empty() || matches!(found.subject, Element::Switch(_));
    loss.is_certain
        && loss.host.is_none()
        && loss.purpose == *purpose
        && loss.nodes.contains(name)
        && has_spare
        && is_on_way
}

/// Warns of each storage in use, and of the gateway, that might be plugged only into a requested switch.
fn unplaced_server_warnings(case: &Case<'_>, what_if: &WhatIf, when_down: &Outcome) -> Vec<Reason> {
    let Some(unplaced) = &when_down.unplaced else {
        return Vec::new();
    };

    let mut reasons = Vec::new();
    for group in LossGroup::of(&unplaced.losses, |loss| loss.purpose.clone()) {
        let subject = match &group.first.purpose {
            Purpose::Storage(id) => Element::Storage(id.clone()),
            _ => Element::Gateway(enumerated(&group.first.servers)),
        };
        let words = OnNetwork::ServerUnplaced(case.request, what_if, &group, unplaced);
        let kind = ReasonKind::PathUnproven;
        reasons.push(Reason::warning(kind, subject, words).sharing(kind));
    }
    reasons
}

/// Returns a reason if some member's needs are not all known. Any of them can use the switch.
fn unknown_needs_reason(case: &Case<'_>, what_if: &WhatIf) -> Option<Reason> {
    let graph = &what_if.topology().graph;
    let mut unread = Vec::from_iter(case.remaining_members());
    unread.retain(|name| graph.fully_known(name).is_none());
    let (first, words) = (unread.first()?, OnNetwork::NeedsUnknown(&unread));
    let reason = Reason::missing(ReasonKind::NetworkUnknown, Element::Cluster, words);
    Some(reason.because_of(Some(first)))
}

/// Returns a reason for each port that would take over traffic that it is not known to carry well.
fn failover_reasons(case: &Case<'_>, what_if: &mut WhatIf, when_down: &Outcome) -> Vec<Reason> {
    let Ok(failed) = what_if.failed(&FailureSet::down(case.request.parts())) else {
        return Vec::new();
    };
    let graph = &what_if.topology().graph;
    let failures = what_if.failures(&failed);
    let takeovers = graph.takeovers(&failures);

    let mut by_port: BTreeMap<(&NodeName, &IfaceName), Vec<Takeover<'_>>> = BTreeMap::new();
    for &takeover in &takeovers {
        if is_takeover_proven(case, graph, &failures, takeover) {
            continue;
        }

        let (node, need) = (takeover.node, takeover.need);
        let is_corosync = matches!(need.purpose, Purpose::Corosync(_));
        if need.is_vital()
            || (is_corosync
                && !keeps_unaffected_corosync_link(case, graph, when_down, &takeovers, node))
        {
            by_port
                .entry((node, takeover.port))
                .or_default()
                .push(takeover);
        }
    }

    let mut reasons = dropping_port_reasons(case, graph, &failures);
    let mut by_name: BTreeMap<_, Vec<Takeover<'_>>> = BTreeMap::new();
    for ((node, port), untested) in by_port {
        if graph.tested.is_lossy(&(node.clone(), port.clone())) {
            reasons.push(lossy_takeover_reason(case, graph, (node, port), &untested));
        } else {
            by_name.entry(port).or_default().extend(untested);
        }
    }

    // One test covers all ports of all nodes.
    for (port, untested) in by_name {
        for node in BTreeSet::from_iter(untested.iter().map(|takeover| takeover.node)) {
            let (kind, words) = (
                ReasonKind::StandbyUntested,
                OnNetwork::UntestedTakeovers(port, &untested),
            );
            let subject = Element::Iface(node.clone(), port.clone());
            reasons.push(Reason::warning(kind, subject, words).sharing(kind));
        }
    }
    reasons
}

/// Blocks if the `failures` leave something vital only a port that keeps losing its link.
fn dropping_port_reasons(case: &Case<'_>, graph: &Graph, failures: &Failures) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for node in case.remaining_members().filter_map(|name| case.node(name)) {
        let name = node.name();
        for (port, past) in &node.node.past.ports {
            if !past.keeps_dropping(node.now) {
                continue;
            }

            let (alone, mut together) = (Failures::down(name, [port]), failures.clone());
            together.fail(name, port, PortFailure::NoCarrier);
            let is_last_port = graph.needs_through(name, port).any(|need| {
                let is_down = |failures| graph.state_after(name, need, failures) == PathState::Down;
                need.is_vital() && is_down(&together) && !is_down(failures) && !is_down(&alone)
            });
            if is_last_port {
                reasons.push(lossy_port_reason(case, Answer::NoGo, name, port));
            }
        }
    }
    reasons
}

/// Whether one of the node's good corosync links is left alone. Corosync then needs no standby port.
fn keeps_unaffected_corosync_link(
    case: &Case<'_>,
    graph: &Graph,
    outcome: &Outcome,
    takeovers: &[Takeover<'_>],
    name: &NodeName,
) -> bool {
    let Some(node) = graph.nodes.get(name) else {
        return false;
    };

    node.needs.iter().any(|need| {
        let Purpose::Corosync(link) = need.purpose else {
            return false;
        };
        let moves = takeovers
            .iter()
            .any(|takeover| takeover.node == name && takeover.need == need);
        let is_lost = outcome.networks.iter().any(|loss| loss.link == link);
        !moves
            && !is_lost
            && graph.state(name, need) == PathState::Up
            && !graph.tested.has_heavy_loss(name, need)
            && case.health.traced_need_status(name, need).state.is_usable()
    })
}

/// Warns of a port that loses packets, and blocks if it would bring a heavy loss to something vital.
/// The loss has a finding too, but an operator may have accepted that while the port was idle.
fn lossy_takeover_reason(
    case: &Case<'_>,
    graph: &Graph,
    (node, port): (&NodeName, &IfaceName),
    takeovers: &[Takeover<'_>],
) -> Reason {
    let mut answer = Answer::Warn;
    for Takeover { need, stack, .. } in takeovers {
        let loss = graph.tested.partial_loss_at((node, port), need, stack);
        if need.is_vital() && loss.is_heavy_loss() {
            answer = Answer::NoGo;
        }
    }
    lossy_port_reason(case, answer, node, port)
}

fn lossy_port_reason(case: &Case<'_>, answer: Answer, node: &NodeName, port: &IfaceName) -> Reason {
    let subject = Element::Iface(node.clone(), port.clone());
    let cause = case.cause(|found, stake| {
        !found.is_plain_outage && matches!(stake, Stake::Need(name, _) if name == node)
    });
    let words = OnNetwork::LossyTakeover(node, port);
    Reason::new(answer, ReasonKind::NetworkLost, subject, words).caused_by(cause)
}

/// Whether a port is known to carry the stack: from a frame test with ports that survive the failures,
/// or else from its time as the active port. A test says nothing about a backup route.
fn is_takeover_proven(
    case: &Case<'_>,
    graph: &Graph,
    failures: &Failures,
    takeover: Takeover<'_>,
) -> bool {
    let (node, port, stack) = (takeover.node, takeover.port, takeover.stack);
    let tested = graph
        .tested
        .carries(node, port, stack, |end| survives(end, failures));

    match takeover.kind {
        // Learnt addresses do not tell at which port of such a bond their frames have arrived.
        TakeoverKind::Hashed(_) => tested == Some(true),
        TakeoverKind::Standby => tested.unwrap_or_else(|| {
            stack.bond().is_some()
                && case
                    .node(node)
                    .is_some_and(|node| has_carried(node, port, stack))
        }),
        TakeoverKind::BackupRoute => false,
    }
}

/// Whether neither the port at one end of a test nor its node is among the failures.
fn survives(end: &End, failures: &Failures) -> bool {
    let failed_ports = failures.interfaces.get(&end.node);
    !failures.nodes.contains(&end.node)
        && failed_ports.is_none_or(|ports| !ports.contains_key(&end.port))
}

/// Warns if quorum or a node is at risk when the requested switches keep their links up but drop
/// all traffic. Everything else in the request is simulated as down.
fn blackholing_switch_warning(case: &Case<'_>, what_if: &mut WhatIf) -> Option<Reason> {
    let is_switch = |part: &Element| matches!(part, Element::Switch(_));
    if !case.request.elements.iter().any(is_switch) {
        return None;
    }

    let failures = case.request.parts().map(|part| match is_switch(&part) {
        true => Failure::mute(part),
        false => Failure::down(part),
    });
    let failures = failures.collect();
    let outcome = what_if.simulate(&FailureSet { failures }).ok()?;
    let is_kept = outcome
        .partitions
        .iter()
        .all(|partition| partition.quorate == Certainty::Yes);
    if is_kept && outcome.fencing.is_empty() {
        return None;
    }

    let words = OnVotes::MuteSwitch(case.request, &outcome);
    Some(Reason::warning(
        ReasonKind::MayBeMute,
        Element::Cluster,
        words,
    ))
}
