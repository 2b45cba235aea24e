//! Places each echo test between the ports that carry it, and finds what explains the failed ones.
//!
//! An echo test has only two addresses, but a fault is at a port. A missing answer can also come
//! from a firewall, a route, or a server that limits its answers. This module follows each test
//! down to its ports, and leaves out those that say nothing about a path, before the localiser gets
//! them.

use core::net::IpAddr;
use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Delivery, Echo};

use super::rounds;
use super::{Detour, End, Loss, Probe, Scope, ServerFault, Split, Tested, Testers};
use crate::topology::locate::{self, Figures, Located};
use crate::topology::{Graph, PathState, Stack, StackPort};
use facts::network::stack::is_loopback;
use facts::network::view::{NodeView, covers};

/// The maximum number of results that count per node.
const MAX_ECHOES: usize = 64;

/// The far end of an echo test.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Station {
    Node(End),
    Server(IpAddr),
}

impl Station {
    pub(super) fn end(&self) -> Option<&End> {
        match self {
            Self::Node(end) => Some(end),
            Self::Server(_) => None,
        }
    }
}

/// The way of a test inside one node.
struct Exit {
    end: End,
    /// Whether the node's interfaces allow the size of the test.
    fits: bool,
    /// Whether the end is a bond that spreads its traffic over several ports.
    is_spread: bool,
    detour: Option<Detour>,
}

impl Tested {
    /// Returns the echo tests of one node, without those that readable facts explain.
    pub(super) fn read_echoes<'a>(
        &mut self,
        graph: &Graph,
        testers: &Testers<'a>,
        name: &NodeName,
    ) -> Vec<(Probe<Station>, &'a Echo)> {
        let echoes = testers
            .get(name)
            .into_iter()
            .flat_map(|own| &own.tests.echoes);
        let mut probes = Vec::new();
        for echo in echoes.take(MAX_ECHOES) {
            probes.extend(
                self.read_echo(graph, testers, name, echo)
                    .map(|probe| (probe, echo)),
            );
        }

        // A server that has stopped answering TCP too shows that no firewall is the reason.
        let mut cut_off = BTreeSet::new();
        for (test, _) in &probes {
            if test.delivery == Delivery::Lost && test.to.end().is_none() {
                cut_off.insert(test.from.clone());
            }
        }
        for (test, _) in &mut probes {
            test.is_certain |= cut_off.contains(&test.from);
        }
        probes
    }

    /// Judges the partial losses of all paths together, and records what each server has answered.
    pub(super) fn weigh_echoes(
        &mut self,
        mut tests: Vec<(Probe<Station>, &Echo)>,
        testers: &Testers<'_>,
    ) -> Vec<Probe<Station>> {
        rounds::find_stalls(&mut tests, testers);
        rounds::forget_repaired_loss(&mut tests);

        for (test, echo) in &tests {
            if let (Station::Node(end), Station::Server(server)) = (&test.from, &test.to)
                && (test.delivery != Delivery::Passed || echo.largest_bytes.is_some())
            {
                self.server_answers
                    .insert((end.node.clone(), *server), test.delivery);
            }
        }

        rounds::compare_with_neighbours(&mut tests);
        tests.into_iter().map(|(test, _)| test).collect()
    }

    /// Turns one echo test into an observation between two ports, or a port and a server, and
    /// records its figures. `None` if it says nothing about a path.
    fn read_echo(
        &mut self,
        graph: &Graph,
        testers: &Testers<'_>,
        name: &NodeName,
        echo: &Echo,
    ) -> Option<Probe<Station>> {
        let mut delivery = conclusive_delivery(graph, testers, name, echo)?;
        let here = trace_exit(testers, name, echo, (echo.source, echo.destination))?;
        let mut fits = here.fits;

        let to = match &echo.peer {
            Some(peer) if peer == name => return None,
            Some(peer) => {
                let there = trace_exit(testers, peer, echo, (echo.destination, echo.source))?;
                fits &= there.fits;
                self.register_exit(there)
            }
            None if delivery == Delivery::Passed && runs_server(graph, name, echo.destination) => {
                return None;
            }
            None => Station::Server(echo.destination),
        };

        if echo.peer.is_some() {
            let total = (delivery == Delivery::Lost).then_some(1_000);
            let worst = self.worst.entry(here.end.port_id()).or_default();
            worst.loss_permille = worst.loss_permille.max(total.or(echo.loss_permille));
            worst.latency_us = worst.latency_us.max(echo.latency_us);
        }

        let mut bytes = echo.bytes;
        if delivery == Delivery::SmallOnly && !fits {
            (delivery, bytes) = (Delivery::Passed, 0);
        }

        let figures = Figures {
            largest_bytes: echo
                .largest_bytes
                .filter(|_| delivery == Delivery::SmallOnly),
            sample: rounds::lossy_sample(echo),
            stalls: 0,
        };
        let overlay = echo.overlay(testers.get(name)?.view.links);
        Some(Probe {
            bytes,
            // A tunnel hides the tests from the firewalls on its way.
            is_certain: echo.is_unresolved || overlay.is_some(),
            is_clean: echo.loss_permille == Some(0),
            is_round_trip: true,
            figures,
            overlay: overlay.cloned(),
            ..Probe::new(self.register_exit(here), to, delivery)
        })
    }

    /// Records whether a test leaves by a bond that spreads traffic or by a detour, and returns its
    /// end as a station.
    fn register_exit(&mut self, exit: Exit) -> Station {
        if exit.is_spread {
            self.spread.insert(exit.end.port_id());
        }
        if let Some(detour) = exit.detour {
            self.detours.insert(exit.end.port_id(), detour);
        }
        Station::Node(exit.end)
    }

    /// Blames ports and servers for the failed echo tests. Returns the groups of ports that do not
    /// reach each other although no single one is to blame.
    pub(super) fn locate_echoes(&mut self, echoes: &[Probe<Station>]) -> Vec<Split> {
        let located = self.locate_per_overlay(echoes);
        let sound = ends_of(&located.sound);
        self.sound.extend(sound.iter().map(End::port_id));
        for (station, loss) in located.drops {
            match station {
                Station::Node(end) => drop(self.drops.insert(end, loss)),
                Station::Server(address) => self.add_server_fault(echoes, address, loss, true),
            }
        }

        for echo in echoes {
            if echo.delivery == Delivery::Passed {
                continue;
            }
            for station in [&echo.from, &echo.to] {
                self.figures
                    .entry(station.clone())
                    .or_default()
                    .merge(echo.figures);
            }
        }

        let (mut splits, mut with_servers) = (Vec::new(), Vec::new());
        for split in located.splits {
            let sides = split.sides.each_ref().map(ends_of);
            if sides.iter().any(BTreeSet::is_empty) {
                with_servers.push(split);
            } else {
                let loss = split.loss;
                splits.push(Split { loss, sides });
            }
        }

        for split in with_servers {
            self.blame_servers(echoes, &split, &splits);
        }
        splits
    }

    /// Locates the faults of each overlay separately, because its passes say nothing about another.
    fn locate_per_overlay(&self, echoes: &[Probe<Station>]) -> Located<Station> {
        let mut located = Located::default();
        for overlay in BTreeSet::from_iter(echoes.iter().map(|echo| &echo.overlay)) {
            let own = echoes.iter().filter(|echo| echo.overlay == *overlay);
            let own = Vec::from_iter(own.cloned());

            let found = locate::locate(&own, |station: &Station| self.is_spread(station));
            located.drops.extend(found.drops);
            located.splits.extend(found.splits);
            located.sound.extend(found.sound);
        }
        located
    }

    /// Whether the station is a bond that spreads echo tests over several ports.
    fn is_spread(&self, station: &Station) -> bool {
        station
            .end()
            .is_some_and(|end| self.spread.contains(&end.port_id()))
    }

    /// Records a possible fault of each server that is alone on its side of a split.
    fn blame_servers(
        &mut self,
        echoes: &[Probe<Station>],
        split: &Split<Station>,
        between_nodes: &[Split],
    ) {
        // A fault between the nodes explains their tests with a server too.
        let mut ends = split.sides.iter().flatten().filter_map(Station::end);
        if ends.any(|end| between_nodes.iter().any(|other| other.has(end))) {
            return;
        }

        for side in &split.sides {
            if side.len() == 1
                && let Some(Station::Server(address)) = side.first()
            {
                self.add_server_fault(echoes, *address, split.loss, false);
            }
        }
    }

    /// Records that a server loses packets, together with the ends whose tests with it fail.
    fn add_server_fault(
        &mut self,
        echoes: &[Probe<Station>],
        address: IpAddr,
        loss: Loss,
        is_certain: bool,
    ) {
        let mut ends = BTreeSet::new();
        for echo in echoes {
            if echo.to == Station::Server(address) && echo.passes(loss) == Some(false) {
                ends.extend(echo.from.end().cloned());
            }
        }

        // One element is a smaller explanation than the ports of several nodes. A single bond can
        // reach its other partners by another member.
        let is_certain = match Vec::from_iter(&ends)[..] {
            [only] => is_certain && !self.spread.contains(&only.port_id()),
            _ => is_certain || ends.len() > 2,
        };
        self.server_faults.entry(address).or_insert(ServerFault {
            loss,
            ends,
            is_certain,
        });
    }
}

/// Whether the server is a guest of this node. Its answers then pass no port, and clear none.
fn runs_server(graph: &Graph, name: &NodeName, server: IpAddr) -> bool {
    let mut paths = graph.needs_of(name).iter().flat_map(|need| &need.paths);
    paths.any(|path| {
        let is_local = !path.hosts.is_empty() && path.hosts.iter().all(|host| host.node == *name);
        path.destination == Some(server) && path.servers.is_empty() && is_local
    })
}

fn ends_of(stations: &BTreeSet<Station>) -> BTreeSet<End> {
    stations.iter().filter_map(Station::end).cloned().collect()
}

/// Returns the result of a test, or `None` if it says nothing about the path.
fn conclusive_delivery(
    graph: &Graph,
    testers: &Testers<'_>,
    name: &NodeName,
    echo: &Echo,
) -> Option<Delivery> {
    // A node withholds its tests on a bridge where a guest forges neighbour discovery. Its answers
    // can then be diverted too (trial `habit-tenant-forges-discovery`).
    if let (Some(peer), Some(_)) = (&echo.peer, &echo.bridge) {
        let mut theirs = testers.get(peer)?.tests.echoes.iter();
        theirs.find(|theirs| theirs.bridge == echo.bridge)?;
    }

    let (mut has_corosync, mut joins_nodes) = (false, false);
    for need in &graph.nodes.get(name)?.needs {
        if echo.peer.is_some() && need.address == Some(echo.source) {
            has_corosync |= need.is_corosync();
            joins_nodes = true;
        }
    }

    // Two addresses in one subnet need not reach each other, unless the cluster relies on that.
    if let Some(overlay) = echo.overlay(testers.get(name)?.view.links) {
        joins_nodes |= has_working_tunnel(testers, overlay);
    }
    let was_never_reached = echo.is_unresolved && joins_nodes;
    let delivery = echo
        .delivery
        .or(was_never_reached.then_some(Delivery::Lost))?;

    // Corosync tests its links itself, and much more often.
    (delivery != Delivery::Lost || !has_corosync).then_some(delivery)
}

/// Whether the overlay passes tests between some nodes. If it passes none, the nodes may just
/// filter IPv6.
fn has_working_tunnel(testers: &Testers<'_>, overlay: &IfaceName) -> bool {
    let mut all = testers.values().flat_map(|tester| &tester.tests.echoes);
    all.any(|echo| echo.bridge.as_ref() == Some(overlay) && echo.delivery == Some(Delivery::Passed))
}

/// Follows a test from the address `own` of a node down to its ports.
fn trace_exit(
    testers: &Testers<'_>,
    node: &NodeName,
    echo: &Echo,
    (own, other): (IpAddr, IpAddr),
) -> Option<Exit> {
    let view = testers.get(node)?.view;
    let (stack, detour) = match &echo.bridge {
        Some(bridge) => {
            let mut addresses = view.link(bridge.as_str())?.addresses.iter().flatten();
            if !addresses.any(|known| known.address == own) {
                return None;
            }

            (Stack::below(view, bridge), None)
        }
        None => {
            view.interfaces_with(own).next()?;
            // The test takes another route, which is not to blame.
            if view.lost_address_towards(other).is_some() {
                return None;
            }

            let route = view.route_to(other, Some(own));
            let hop = route.active.first()?;
            let detour = find_detour(view, other, &hop.interface).filter(|_| !route.is_dynamic);
            (Stack::below(view, &hop.interface), detour)
        }
    };
    let scope = match (&echo.bridge, &detour) {
        (Some(_), _) if stack.tunnel.is_some() => Scope::Overlay,
        (_, Some(_)) => Scope::Own,
        _ => Scope::All,
    };
    if stack.defect.is_some() {
        return None;
    }

    let live = ports_towards(view, &stack, other);
    let port = match live.as_slice() {
        // The ports below a tunnel over a routed fabric are unknown, and so are those below a VPN.
        [] if scope != Scope::All && stack.is_untraced() => stack.card()?,
        [] => return None,
        [port] => &port.name,
        _ => stack.card()?,
    };

    let end = End {
        scope,
        ..End::new(node, port, stack.vlans.first().copied())
    };
    Some(Exit {
        end,
        fits: stack.mtu_bytes().is_some_and(|mtu| mtu >= echo.bytes),
        is_spread: live.len() > 1 && stack.bond().is_some(),
        detour,
    })
}

/// Returns the stack's active ports that packets to `destination` can leave by.
fn ports_towards<'s>(
    view: &NodeView<'_>,
    stack: &'s Stack,
    destination: IpAddr,
) -> Vec<&'s StackPort> {
    let mut live = Vec::from_iter(&stack.ports);
    live.retain(|port| port.state == PathState::Up && !port.is_standby);

    // A bridge with several uplinks, as in a mesh, has learnt which one leads to the other end.
    if let Some(entry) = stack.top().and_then(|top| view.neighbour(destination, top))
        && let Some(learnt) = &entry.bridge_port
        && live.iter().any(|port| port.name == *learnt)
    {
        live.retain(|port| port.name == *learnt);
    }
    live
}

/// Returns a detour if the node sends by `used`, although another interface is in the destination's
/// subnet. The ports of a mesh have one address in common, and are no detour.
fn find_detour(view: &NodeView<'_>, destination: IpAddr, used: &IfaceName) -> Option<Detour> {
    let near = Vec::from_iter(view.addresses().filter(|(_, own)| covers(own, destination)));
    let (home, own) = near
        .iter()
        .find(|(link, own)| !is_loopback(link) && !view.has_address(used, own.address))?;

    Some(Detour {
        address: own.address,
        home: home.name.clone(),
        used: used.clone(),
        is_duplicate: near.iter().any(|(link, _)| link.name == *used),
    })
}
