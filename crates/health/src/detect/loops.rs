//! Finds loops: a bridge keeps receiving the frames that its node sent, or a network is flooded.
//!
//! Neither sign is certain. A guest can send frames with a node's address, and ordinary traffic can
//! look like a flood. So this runs after the localiser, and notes whether anything is lost meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::ReturnedFrame;
use facts::name::{IfaceName, NodeName, guest_of_interface, is_guest_interface};
use facts::network::active_tests::{Delivery, Echo};
use facts::report::{Facts as _, Family};

use crate::cluster::settings::{Setting, can_be_cause};
use crate::cluster::{ConnectionState, FreshNode};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, KnetTrouble, LoopFault, LoopSign, Trouble};
use crate::topology::{Need, PortGrouping, Stack};
use crate::world::World;
use crate::world::port;

/// A loop has ended if its newest line is this old.
const ENDED_MS: u64 = 2 * LoopFault::JOURNAL_REPORTS_MS;
/// A path drops out if this many rounds of its echo test got no answer within [`DROPOUT_WINDOW_S`].
const MIN_SILENT_ROUNDS: usize = 2;
const DROPOUT_WINDOW_S: u32 = 60;

type Ports = BTreeMap<NodeName, BTreeSet<IfaceName>>;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let (mut looped, mut lines) = (Ports::new(), BTreeMap::new());
    for node in &world.nodes {
        let name = node.name();
        for (port, line) in returned_frames(node) {
            let Some(id) = guest_of_interface(port.as_str()) else {
                if !is_guest_interface(port.as_str()) {
                    looped.entry(name.clone()).or_default().insert(port);
                    lines.entry(name.clone()).or_insert(line);
                }
                continue;
            };

            let at = Element::Iface(name.clone(), port.clone());
            let fault = new_fault(
                LoopSign::FromGuest { id, line },
                Ports::from([(name.clone(), [port].into())]),
            );
            faults.push(Fault::new(at, Kind::Loop(fault)).seen_by([name], Family::Journal));
        }
    }

    let flood = flood(world, faults, !looped.is_empty());
    if looped.is_empty()
        && let Some(fault) = second_uplink(world, faults)
    {
        let is_elsewhere = |flood: &LoopFault| {
            let mut ports = fault.ports.iter();
            ports.all(|(name, own)| !own.iter().any(|port| is_in_loop(world, flood, name, port)))
        };
        faults.extend(flood.filter(is_elsewhere).map(|flood| place(world, flood)));
        faults.push(place(world, fault));
        return;
    }
    if looped.is_empty() || flood.as_ref().is_some_and(LoopFault::does_harm) {
        faults.extend(flood.map(|fault| place(world, fault)));
        return;
    }

    let mut fault = new_fault(LoopSign::OwnFrames(lines), looped);
    let has_left = |name: &NodeName| {
        world
            .node(name)
            .is_some_and(|node| node.node.past.lost_quorum_ms.is_some())
    };
    let loses_member = fault
        .ports
        .keys()
        .any(|name| has_left(name) && !corosync_links(world, &fault, name).is_empty());
    fault.has_loss = loses_member || loses_packets(world, &fault, faults);
    faults.push(place(world, fault));
}

/// Whether a node's port is in a network that has the loop.
fn is_in_loop(world: &World<'_>, fault: &LoopFault, name: &NodeName, port: &IfaceName) -> bool {
    let needs = looped_needs(world, fault, name);
    needs.iter().any(|need| need.uses(port))
}

/// Whether any packets of the looped network are lost.
fn loses_packets(world: &World<'_>, fault: &LoopFault, faults: &[Fault]) -> bool {
    !lossy_nodes(world, fault, faults).is_empty() || has_dropouts(world, fault)
}

/// Finds a card that has lately joined a bridge with another uplink, whose network has lost packets since
/// (trial `outage-two-cards-one-bridge`). Without that loss, the card can lead to a single machine.
///
/// The price: it is also blamed for a loss that only follows by chance (trial `second-card-and-loss`). A loop's
/// loss shows at one node at a time, and the counters of its flood come a minute late, so neither tells them apart.
fn second_uplink(world: &World<'_>, faults: &[Fault]) -> Option<LoopFault> {
    for node in &world.nodes {
        for change in &node.node.past.changes {
            if change.setting != Setting::Master
                || !can_be_cause(change.at_unix_ms, world.now.unix_ms)
            {
                continue;
            }

            let mut stacks = world.graph.node(node.name()).stacks();
            let (Some(port), Ok(bridge)) = (change.interface(), IfaceName::new(&change.after))
            else {
                continue;
            };
            if !stacks.any(|it| {
                it.grouping == PortGrouping::Several && it.has_port(&port) && it.uses(&bridge)
            }) {
                continue;
            }

            let ports = Ports::from([(node.name().clone(), [port].into())]);
            let mut fault = new_fault(LoopSign::SecondUplink(bridge), ports);
            fault.has_loss = loses_packets(world, &fault, faults);
            if fault.has_loss {
                return Some(fault);
            }
        }
    }
    None
}

fn new_fault(sign: LoopSign, ports: Ports) -> LoopFault {
    LoopFault {
        sign,
        ports,
        returned_guests: Vec::new(),
        has_loss: false,
        cut_off: BTreeSet::new(),
    }
}

/// Returns the ports at which the node's own frames come back now, each with the newest line.
fn returned_frames(node: &FreshNode<'_>) -> Vec<(IfaceName, String)> {
    let (Some(journal), Some(links)) = (node.journal(), node.links()) else {
        return Vec::new();
    };

    let mut ports = Vec::new();
    for (port, lines) in journal.loops() {
        // A container's bridge logs the same lines.
        let newest = lines.into_iter().rfind(|line| {
            ReturnedFrame::parse(&line.message).is_some_and(|frame| frame.belongs_to(links))
        });
        if let Some(line) = newest
            && node.is_line_within(line, ENDED_MS)
        {
            ports.push((port.clone(), line.message.clone()));
        }
    }
    ports
}

fn flood(world: &World<'_>, faults: &[Fault], has_own_frames: bool) -> Option<LoopFault> {
    let floods = port::floods(world);
    let frames_per_s = *floods.values().min()?;
    let mut fault = new_fault(LoopSign::Flood { frames_per_s }, Ports::new());
    for (node, port) in floods.into_keys() {
        fault.ports.entry(node).or_default().insert(port);
    }

    for name in fault.ports.keys() {
        let tests = world.cluster.last_facts(name).tests();
        for (guest, port) in tests.into_iter().flat_map(|tests| &tests.returned_guests) {
            if is_in_loop(world, &fault, name, port) {
                fault
                    .returned_guests
                    .push((name.clone(), *guest, port.clone()));
            }
        }
    }

    // A single node may have failed for a reason of its own (test
    // `one_silent_node_does_not_make_a_flood_harmful`).
    let cut_off = agents_cut_off(world, &fault);
    if cut_off.len() > 1 {
        fault.cut_off = cut_off;
    }

    // Unless frames come back too, loss at one port is that port's own fault (test
    // `flood_does_not_turn_latency_or_one_bad_port_into_a_loop`).
    let enough_nodes = if has_own_frames || !fault.returned_guests.is_empty() {
        1
    } else {
        2
    };
    let has_lossy_nodes = lossy_nodes(world, &fault, faults).len() >= enough_nodes;
    fault.has_loss = fault.ports.len() > 1 && (has_lossy_nodes || has_dropouts(world, &fault));
    Some(fault)
}

/// Whether paths of the looped network drop out, and no single node can be the reason. The
/// localiser blames nothing for that, because a firewall looks the same. But beside the signs of a
/// loop, it is one. A loop that spares corosync can show no other loss (trial
/// `net-management-loop`).
fn has_dropouts(world: &World<'_>, looped: &LoopFault) -> bool {
    let mut pairs = Vec::new();
    for node in &world.nodes {
        let needs = looped_needs(world, looped, node.name());
        for echo in node.known_echoes() {
            if let Some(peer) = &echo.peer
                && is_running(world, peer)
                && needs.iter().any(|need| is_tested_by(need, echo))
                && drops_out(echo)
            {
                pairs.push([node.name(), peer]);
            }
        }
    }

    // Nothing tells two nodes apart. If each has seen it, it was no restart of an agent.
    if let [one, other] = Vec::from_iter(looped.ports.keys())[..] {
        return pairs.contains(&[one, other]) && pairs.contains(&[other, one]);
    }

    let explains_all = |name| pairs.iter().all(|pair| pair.contains(name));
    pairs
        .first()
        .is_some_and(|first| !first.iter().any(explains_all))
}

fn is_tested_by(need: &Need, echo: &Echo) -> bool {
    match &echo.bridge {
        Some(bridge) => need.uses(bridge),
        None => need.address == Some(echo.source),
    }
}

/// Whether a path that had answers has lately lost whole rounds.
fn drops_out(echo: &Echo) -> bool {
    let oldest_first = echo.rounds.iter().rev();
    let since_answer = oldest_first.skip_while(|round| round.lost >= round.sent);
    let silent = since_answer.filter(|round| round.is_silent() && round.age_s <= DROPOUT_WINDOW_S);
    silent.count() >= MIN_SILENT_ROUNDS
}

fn is_running(world: &World<'_>, name: &NodeName) -> bool {
    world
        .node(name)
        .is_some_and(|node| node.node.going_down().is_none())
}

/// Returns the nodes at which packets of the looped network are measured to be lost. Latency is no
/// loss. Neither is a node that stops or has died: a switch floods the frames for it.
fn lossy_nodes<'f>(
    world: &World<'_>,
    looped: &LoopFault,
    faults: &'f [Fault],
) -> BTreeSet<&'f NodeName> {
    let is_flood = matches!(looped.sign, LoopSign::Flood { .. });
    let is_looped = |name: &NodeName, purpose: &Purpose| {
        let needs = looped_needs(world, looped, name);
        is_running(world, name) && needs.iter().any(|need| need.purpose == *purpose)
    };

    let mut nodes = BTreeSet::new();
    for fault in faults {
        if let Kind::Path(path) = &fault.kind
            && !matches!(path.trouble, Trouble::Narrow(_) | Trouble::Detour(_))
        {
            let users = path
                .users
                .iter()
                .filter(|(name, purpose)| is_looped(name, purpose));
            nodes.extend(users.map(|(name, _)| name));
        }

        let Kind::Knet(knet) = &fault.kind else {
            continue;
        };
        match knet.trouble {
            KnetTrouble::Slow { .. } | KnetTrouble::Narrow { .. } => continue,
            // The links of a node that starts are one-way for a moment.
            KnetTrouble::OneWay(_) if is_flood => continue,
            KnetTrouble::Down { .. }
            | KnetTrouble::OneWay(_)
            | KnetTrouble::Flaps(_)
            | KnetTrouble::Lossy { .. }
            | KnetTrouble::Retransmits(_) => {}
        }

        for pair in &knet.pairs {
            let ends = [&pair.one, &pair.other];
            let looped_ends = ends.map(|name| is_looped(name, &Purpose::Corosync(pair.link)));
            if looped_ends == [true, true] || (!is_flood && looped_ends.contains(&true)) {
                nodes.extend(knet.suspects_in(pair));
            }
        }
    }
    nodes
}

/// Returns the nodes whose agents the flood has silenced. Each must have reported the flood itself, or
/// still answer some tests. Otherwise it may have died, and the flood is the frames for it.
fn agents_cut_off(world: &World<'_>, flood: &LoopFault) -> BTreeSet<NodeName> {
    let has_collector = |name: &NodeName| {
        let needs = looped_needs(world, flood, name);
        needs.iter().any(|need| need.purpose == Purpose::Collector)
    };
    let floods_the_way = flood.ports.keys().all(has_collector);

    let mut cut_off = BTreeSet::new();
    for (name, node) in &world.cluster.nodes {
        let is_planned = node.going_down().is_some() || world.in_maintenance.contains(name);
        if node.seen.connection != ConnectionState::Silent || is_planned {
            continue;
        }

        let is_flooded = match flood.ports.get(name) {
            Some(_) => has_collector(name),
            None => {
                floods_the_way
                    && flood
                        .ports
                        .keys()
                        .any(|witness| has_partial_loss(world, witness, name))
            }
        };
        if is_flooded {
            cut_off.insert(name.clone());
        }
    }
    cut_off
}

/// Whether the echo tests of `witness` with `peer` lose some packets, but not all. A loop can block one
/// network completely while the others work.
fn has_partial_loss(world: &World<'_>, witness: &NodeName, peer: &NodeName) -> bool {
    let (mut loses, mut answers) = (false, false);
    for echo in world.cluster.last_facts(witness).known_echoes() {
        if echo.peer.as_ref() == Some(peer) {
            loses |= matches!(echo.delivery, Some(Delivery::Lost | Delivery::Lossy));
            answers |= echo.is_answered();
        }
    }
    loses && answers
}

fn looped_needs<'w>(world: &'w World<'_>, fault: &LoopFault, name: &NodeName) -> Vec<&'w Need> {
    let ports = fault.ports.get(name);
    ports.map_or_else(Vec::new, |ports| world.needs_bridged_with(name, ports))
}

fn corosync_links(world: &World<'_>, fault: &LoopFault, name: &NodeName) -> BTreeSet<Element> {
    let mut links = BTreeSet::new();
    for need in looped_needs(world, fault, name) {
        if let Purpose::Corosync(link) = need.purpose {
            links.insert(Element::Network(link));
        }
    }
    links
}

/// Puts a loop at the only switch or the first corosync network that all its nodes share.
fn place(world: &World<'_>, fault: LoopFault) -> Fault {
    let is_flood = matches!(fault.sign, LoopSign::Flood { .. });
    let (mut switches, mut links, mut first_port) = (Vec::new(), Vec::new(), None);
    for (name, ports) in &fault.ports {
        let mut own = BTreeSet::new();
        for port in ports {
            // The switches choose the member of a bond at which a flood arrives, so all members count.
            let mut stacks = world.graph.node(name).stacks();
            let stack = stacks.find(|stack| is_flood && stack.has_port(port));
            let card = stack.and_then(Stack::card).unwrap_or(port);
            own.extend(world.switches_behind(&(name.clone(), card.clone())));
            first_port.get_or_insert(Element::Iface(name.clone(), port.clone()));
        }
        switches.push(own);
        links.push(corosync_links(world, &fault, name));
    }

    let [mut switches, mut links] = [switches, links].map(|sets| {
        let shared = sets.into_iter().reduce(|shared, own| &shared & &own);
        shared.unwrap_or_default()
    });
    let at = match switches.len() {
        _ if fault.ports.len() == 1 && !is_flood => first_port,
        1 => switches.pop_first(),
        _ => links.pop_first(),
    };

    let nodes = Vec::from_iter(fault.ports.keys().cloned());
    let seen_in = match fault.sign {
        LoopSign::Flood { .. } => Family::Host,
        LoopSign::SecondUplink(_) => Family::Links,
        LoopSign::OwnFrames(_) | LoopSign::FromGuest { .. } => Family::Journal,
    };
    Fault::new(at.unwrap_or(Element::Cluster), Kind::Loop(fault)).seen_by(&nodes, seen_in)
}
