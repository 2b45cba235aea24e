//! Checks that the nodes that stay, and their guests, keep every network and storage that they use.
//!
//! For a switch or a corosync network it also checks the paths that would take over, and simulates a
//! switch that keeps its links up but drops all traffic, as it does while it boots.

use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use super::ha::{ha_moves_before_shutdown, is_migrated_first};
use super::verdict::Reason;
use crate::finding::Finding;
use crate::finding::text::Text;
use crate::request::Action;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::list::listed;
use facts::name::{IfaceName, NodeName, enumerated};
use facts::proxmox::logins::Login;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::{self, Purpose};
use health::state::Harm;
use health::state::Stake;
use health::state::State;
use health::state::proof::has_carried;
use health::topology::tested::End;
use health::topology::{Failures, Graph, Host, PathState, Takeover, TakeoverKind};
use health::whatif::{
    Certainty, Failure, Hypothesis, LossGroup, NeedLoss, NetworkLoss, Outcome, WhatIf,
};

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
    for (kind, title, lines) in [
        (
            ReasonKind::NotChecked,
            "not checked",
            &when_down.not_checked,
        ),
        (
            ReasonKind::NeverChecked,
            "never checked",
            &when_down.never_checked,
        ),
    ] {
        if !lines.is_empty() {
            reasons.push(Reason::note(
                kind,
                Element::Cluster,
                Text::from_clauses(title, Vec::from_iter(lines.iter().cloned())),
            ));
        }
    }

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
    reasons.extend(when_down.networks.iter().map(corosync_link_down_note));
    reasons.extend(failover_reasons(case, what_if, when_down));
    if when_down.is_quorum_kept() == Certainty::Yes {
        reasons.extend(blackholing_switch_warning(case, what_if));
    }
}

/// Returns the note that the remaining nodes keep their networks and storage, unless a loss counts
/// against the request.
fn network_kept_note(case: &Case<'_>, losses: &[LossGroup<'_>]) -> Option<Reason> {
    let is_harmless = |group: &LossGroup<'_>| answer_for_loss(case, group.first) == Answer::Go;
    let text = match losses {
        [] if case.request.elements.is_empty() && !case.request.is_empty() => {
            format!("no other node depends on {}", case.request.names())
        }
        [] => "every node keeps a path to its storages and networks".to_owned(),
        _ if losses.iter().all(is_harmless) => "no running guest loses a path for long".to_owned(),
        _ => return None,
    };
    Some(Reason::note(
        ReasonKind::NetworkKept,
        Element::Cluster,
        text,
    ))
}

/// Notes that the ports for insecure migration were not checked. Nothing listens on them until a
/// migration runs.
fn insecure_migration_note(case: &Case<'_>) -> Option<Reason> {
    let datacenter = case
        .targets()
        .find_map(|node| node.ha()?.config.datacenter.as_ref())?;
    if !datacenter.is_migration_insecure
        || !ha_moves_before_shutdown(case, |_, node| {
            node.is_some_and(|node| case.is_target(node))
        })
    {
        return None;
    }

    let text = Text::new("not checked", "ports 60000-60050 for insecure migration");
    Some(Reason::note(ReasonKind::NotChecked, Element::Cluster, text))
}

/// Notes that the logins for HA's migrations from `target` were not tried for this verdict.
fn untried_logins_note(case: &Case<'_>, target: &FreshNode<'_>) -> Option<Reason> {
    let (name, logins) = (target.name(), target.logins()?);
    let detail = if logins.values().any(|login| *login == Login::Untried) {
        format!("the ssh logins for migrations from {name}, which only a check tries")
    } else if logins.values().any(|login| *login == Login::Worked) {
        format!("changes to ssh since the last test logins from {name}")
    } else {
        return None;
    };

    let text = Text::new("not checked", detail);
    ha_moves_before_shutdown(case, |_, node| node == Some(name))
        .then(|| Reason::note(ReasonKind::NotChecked, Element::Node(name.clone()), text))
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
    let (purpose, nodes, is_certain) = match broken_migration_need(case, target) {
        Some(purpose) => (purpose, vec![target], true),
        None => {
            if others
                .iter()
                .any(|name| broken_migration_need(case, name).is_none())
            {
                return None;
            }
            let purpose = broken_migration_need(case, others.first()?)?;
            (purpose, others, silent.is_empty())
        }
    };

    let (answer, verb, outlook) = if is_certain {
        let outlook = "so the shutdown would wait forever".to_owned();
        (Answer::NoGo, "cannot", outlook)
    } else {
        let outlook = format!("and unknown on {}", listed(&silent));
        (Answer::Unknown, "might fail to", outlook)
    };
    let text = Text::new(
        format!("HA {verb} migrate the guests of {target}"),
        format!("{purpose} is down on {}, {outlook}", listed(&nodes)),
    );
    let subject = Element::Need(target.clone(), purpose);
    let reason = Reason::new(answer, ReasonKind::GuestStranded, subject, text)
        .remedy("Repair that network first, or stop the HA guests: `ha-manager set SERVICE --state stopped`.");
    Some(reason)
}

/// Returns the node's migration or management network if it is broken. A migration needs both.
fn broken_migration_need(case: &Case<'_>, name: &NodeName) -> Option<Purpose> {
    [Purpose::Migration, Purpose::Management]
        .into_iter()
        .find(|purpose| {
            let need = Element::Need(name.clone(), purpose.clone());
            case.health.state(&need) == State::Broken
        })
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

/// Describes a loss, with the guests first: `32 guests would lose storage and network`.
fn loss_text(what_if: &WhatIf, group: &LossGroup<'_>, losses: &[NeedLoss]) -> Text {
    let verb = if group.first.is_certain {
        "would"
    } else {
        "might"
    };
    let nodes = listed(&group.nodes);
    let all = format!(
        "{nodes} {verb} lose {}",
        purpose::listed(group.purposes.iter().copied())
    );

    let names = what_if.guest_names(group);
    let harm = describe_guest_loss(group, losses);
    match (group.guests.len(), group.purposes.len()) {
        (0, 1) => Text::from(all),
        (0, count) => {
            let first = &group.first.purpose;
            let others = purpose::listed(group.purposes.iter().skip(1).copied());
            let headline = format!("{nodes} {verb} lose {first} and {} more", count - 1);
            Text::new(headline, format!("also {others}"))
        }
        (1, _) => Text::new(format!("{names} {verb} lose {harm}"), all),
        (count, _) => Text::new(format!("{count} guests {verb} lose {harm}"), all)
            .and(&format!("affects {names}")),
    }
}

/// Says what each guest of the group loses.
fn describe_guest_loss(group: &LossGroup<'_>, losses: &[NeedLoss]) -> &'static str {
    let mut lost: BTreeMap<u32, BTreeSet<&Purpose>> = BTreeMap::new();
    for loss in losses
        .iter()
        .filter(|loss| group.purposes.contains(&&loss.purpose))
    {
        for id in loss.guests.iter().filter(|id| group.guests.contains(id)) {
            lost.entry(*id).or_default().insert(&loss.purpose);
        }
    }

    let harms = BTreeSet::from_iter(lost.values().map(Harm::of_losing));
    match Vec::from_iter(harms).as_slice() {
        [Harm::Storage] => "storage",
        [Harm::OneNetwork] => "a network",
        [Harm::StorageAndNetwork] => "storage and network",
        _ => "storage or network",
    }
}

fn loss_reason(
    case: &Case<'_>,
    what_if: &WhatIf,
    group: &LossGroup<'_>,
    outcome: &Outcome,
) -> Reason {
    let first = group.first;
    let mut text = loss_text(what_if, group, &outcome.needs);
    if first.has_job {
        text = text.and("a running job writes to it");
    }

    let (why, remedy) = cause_and_remedy(case, first, outcome);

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
    let reason = Reason::new(answer_for_loss(case, first), kind, subject, text.and(&why));
    case.with_cause(reason.remedy_in_steps(remedy), |found, stake| {
        has_taken_spare_path(case, first, found, stake)
    })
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

/// Says why the request causes this loss, and how to avoid that.
fn cause_and_remedy(
    case: &Case<'_>,
    loss: &NeedLoss,
    outcome: &Outcome,
) -> (String, Option<String>) {
    let names = case.request.names();
    match &loss.host {
        Some(Host { node, guest: Some((id, _)) }) if is_migrated_first(case, *id) => (
            format!("only for a moment, while HA moves guest {id} away from {node}"),
            None,
        ),
        Some(Host { node, guest: Some((id, _)) }) => (
            format!("guest {id} on {node} provides it"),
            Some(format!("Migrate guest {id} to another node first, or stop what depends on it.")),
        ),
        Some(Host { node, guest: None }) => (
            format!("{node} provides it"),
            Some("Stop or move what depends on it first.".to_owned()),
        ),
        None if !loss.is_certain => (
            "its path is not known well enough".to_owned(),
            Some(outcome.unknown.join(" ")).filter(|advice| !advice.is_empty()),
        ),
        None if !loss.servers.is_empty() => (
            format!("the only way to {} is through {names}", enumerated(&loss.servers)),
            Some("Connect that machine to a second switch first, and declare it there in collector.toml. Or stop what depends on it.".to_owned()),
        ),
        None if case.request.elements.is_empty() => (
            format!("the traffic passes through {names}"),
            Some("Repair the direct connection first: `quorate status` shows the link that is down.".to_owned()),
        ),
        None => (
            format!("there is no path without {names}"),
            Some("Add a second path first, such as a bond with a port on another switch. Or stop what depends on it.".to_owned()),
        ),
    }
}

/// Warns of each storage in use, and of the gateway, that might be plugged only into a requested switch.
fn unplaced_server_warnings(case: &Case<'_>, what_if: &WhatIf, when_down: &Outcome) -> Vec<Reason> {
    let Some(unplaced) = &when_down.unplaced else {
        return Vec::new();
    };

    let mut reasons = Vec::new();
    for group in LossGroup::of(&unplaced.losses, |loss| loss.purpose.clone()) {
        let servers = enumerated(&group.first.servers);
        let text = loss_text(what_if, &group, &unplaced.losses).and(&format!(
            "{servers} might be plugged only into {}",
            case.request.names()
        ));
        let subject = match &group.first.purpose {
            Purpose::Storage(id) => Element::Storage(id.clone()),
            _ => Element::Gateway(servers),
        };
        let reason = Reason::warning(ReasonKind::PathUnproven, subject, text);
        reasons.push(reason.remedy(unplaced.remedy()));
    }
    reasons
}

/// Returns a reason if some member's needs are not all known. Any of them can use the switch.
fn unknown_needs_reason(case: &Case<'_>, what_if: &WhatIf) -> Option<Reason> {
    let nodes = &what_if.topology().graph.nodes;
    let mut unread = Vec::from_iter(case.remaining_members());
    unread.retain(|name| {
        nodes
            .get(*name)
            .is_none_or(|node| !node.is_current || !node.is_complete)
    });
    let first = unread.first()?;

    let text = format!(
        "the guests, storages or routes of {} are not all known",
        listed(&unread)
    );
    let reason = Reason::missing(ReasonKind::NetworkUnknown, Element::Cluster, text);
    Some(reason.remedy_for_unread(first))
}

fn corosync_link_down_note(loss: &NetworkLoss) -> Reason {
    let all: Vec<_> = loss.nodes.iter().chain(&loss.perhaps).collect();
    let text = format!(
        "corosync link {} is down meanwhile on {}",
        loss.link,
        listed(all)
    );
    Reason::note(ReasonKind::PathsGone, Element::Network(loss.link), text)
}

/// Returns a reason for each port that would take over traffic that it is not known to carry well.
fn failover_reasons(case: &Case<'_>, what_if: &mut WhatIf, when_down: &Outcome) -> Vec<Reason> {
    let Ok(failed) = what_if.failed(&Hypothesis::down(case.request.parts())) else {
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

    let mut reasons = Vec::new();
    let mut by_name: BTreeMap<_, Vec<Takeover<'_>>> = BTreeMap::new();
    for ((node, port), untested) in by_port {
        if graph.tested.is_lossy(&(node.clone(), port.clone())) {
            reasons.push(lossy_takeover_reason(graph, (node, port), &untested));
            continue;
        }

        let hashing_bond = untested.iter().find_map(|takeover| match takeover.kind {
            TakeoverKind::Hashed(bond) => Some(bond),
            TakeoverKind::Standby | TakeoverKind::BackupRoute => None,
        });
        by_name
            .entry((port, hashing_bond))
            .or_default()
            .extend(untested);
    }

    // One test covers this port of all nodes, so their reasons share a sentence.
    for ((port, hashing_bond), untested) in by_name {
        let nodes = BTreeSet::from_iter(untested.iter().map(|takeover| takeover.node));
        let names = listed(&nodes);
        for node in nodes {
            let subject = Element::Iface(node.clone(), port.clone());
            reasons.push(match hashing_bond {
                Some(bond) => untested_bond_member_warning(subject, &names, port, bond),
                None => untested_standby_warning(subject, &names, port, &untested),
            });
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

    let text = format!("{node} would move traffic to {port}, which loses packets");
    let subject = Element::Iface(node.clone(), port.clone());
    Reason::new(answer, ReasonKind::NetworkLost, subject, text)
        .remedy("Check its cable and its switch port. Then run `quorate network test`.")
}

fn untested_standby_warning(
    subject: Element,
    nodes: &str,
    port: &IfaceName,
    takeovers: &[Takeover<'_>],
) -> Reason {
    let vlans: BTreeSet<_> = takeovers
        .iter()
        .map(|takeover| takeover.stack.vlans.first())
        .collect();
    let tagged = Vec::from_iter(vlans.iter().flatten());
    let vlans = match (tagged.as_slice(), vlans.contains(&None)) {
        ([], _) => "untagged traffic".to_owned(),
        (ids, false) => format!("VLAN {}", enumerated(ids)),
        (ids, true) => format!("untagged traffic or VLAN {}", enumerated(ids)),
    };

    let text = Text::new(
        format!("{nodes} would fail over to {port}, which is untested"),
        format!(
            "it was never seen carrying {vlans}, for {}",
            purpose::listed(BTreeSet::from_iter(
                takeovers.iter().map(|takeover| &takeover.need.purpose)
            ))
        ),
    );
    Reason::warning(ReasonKind::StandbyUntested, subject, text)
        .remedy(
            "Run `quorate network test` with frame tests enabled. Or fail over by hand, one node at a time, and \
             check guests and storage: `ip link set BOND type bond active_slave PORT`, or `ovs-appctl \
             bond/set-active-member BOND PORT`.",
        )
}

fn untested_bond_member_warning(
    subject: Element,
    nodes: &str,
    port: &IfaceName,
    bond: &IfaceName,
) -> Reason {
    let text = Text::new(
        format!("{nodes} would move traffic to {port}, which is untested"),
        format!("{bond} chooses its port by address, so the echo tests may all take another one"),
    );
    Reason::warning(ReasonKind::StandbyUntested, subject, text).remedy(
        "Run `quorate network test` with frame tests enabled. With the hash policy layer3+4, the echo \
         tests measure every port.",
    )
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
    let mut switches = BTreeSet::new();
    let mut failures = Vec::new();
    for part in case.request.parts() {
        if matches!(part, Element::Switch(_)) {
            switches.insert(part.to_string());
            failures.push(Failure::mute(part));
        } else {
            failures.push(Failure::down(part));
        }
    }
    if switches.is_empty() {
        return None;
    }

    let outcome = what_if.simulate(&Hypothesis { failures }).ok()?;
    let is_kept = outcome
        .partitions
        .iter()
        .all(|partition| partition.quorate == Certainty::Yes);
    if is_kept && outcome.fencing.is_empty() {
        return None;
    }

    let headline = format!(
        "{} can keep its links up and drop all traffic, for example while it boots",
        enumerated(switches)
    );
    let text = Text::from_clauses(headline, outcome.conditional_lines());
    let remedy = "Pull its cables, or shut its ports down, before it starts again.";
    Some(Reason::warning(ReasonKind::MayBeMute, Element::Cluster, text).remedy(remedy))
}
