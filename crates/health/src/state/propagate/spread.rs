//! How far a fault reaches: where it shows, and what fails with it.

use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

use super::effect::ceph_storages;
use super::{Severity, Spread, host};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::{ExplainedBy, Health, State};
use crate::topology::{Failures, Need, PathState, PortFailure, SharedService};
use crate::world::{Bond, ceph};

impl Health<'_> {
    pub(super) fn spread<'h>(&'h self, effect: Effect, spread: &mut Spread<'h>) {
        match &spread.fault.kind {
            Kind::Link(LinkFault::NoLink { outage, .. }) => match outage {
                Some(outage) => self.spread_outage(outage, spread),
                None => spread.found.severity = Severity::Info,
            },
            Kind::Link(fault) => self.spread_link(fault, effect, spread),
            Kind::Setting(fault) => self.spread_setting(fault, effect, spread),
            Kind::Network(fault) => self.spread_network(fault, spread),
            Kind::Path(fault) if fault.is_needed => self.spread_path(fault, spread),
            Kind::Path(_) => {}
            Kind::Card(fault) => self.spread_guest_cards(fault, spread),
            Kind::Knet(fault) => self.spread_knet(fault, spread),
            Kind::Loop(fault) => self.spread_loop(fault, spread),
            Kind::Storage(fault) => self.spread_storage(fault, spread),
            Kind::Ceph(fault) => self.spread_ceph(fault, spread),
            Kind::Presence(fault) => self.spread_presence(fault, spread),
            Kind::Quorum(fault) => self.spread_quorum(fault, spread),
            Kind::Watchdog(fault) => self.spread_watchdog(fault, spread),

            Kind::Ha(HaFault::Service { node, state }) => {
                spread.affect(node);
                // The guest counts as lost unless a node sees it run.
                if *state == Stuck::InError && !self.is_seen_running(&spread.fault.at) {
                    spread.found.severity = Severity::Critical;
                }
            }
            // The node can neither start a guest nor keep its HA lock.
            Kind::Ha(HaFault::PmxcfsFailed { .. }) => spread.found.severity = Severity::Critical,
            // The timer restarts with the collector, so a vanished fault does not prove an end.
            Kind::Ha(HaFault::LongMaintenance { .. }) => {
                spread.found.ends_with = spread.fault.at.node().cloned().map(Element::Lrm);
            }
            Kind::Ha(HaFault::Migration(MigrationFault::NotStarted(_))) => {
                spread.found.is_settling = true
            }
            Kind::Ha(HaFault::Migration(_) | HaFault::SeenStalled { .. }) => {}
            Kind::Ha(HaFault::NoMaster | HaFault::Disarmed) => {
                spread.affect(self.world.cluster.nodes.keys())
            }
            Kind::Host(fault) => host::spread(fault, spread),
            Kind::Boot(fault) => host::spread_boot(fault, spread),
            Kind::Start(fault) => host::spread_start(&self.world, fault, spread),
            Kind::Rejoin(fault) => host::spread_rejoin(&self.world, fault, spread),
            Kind::Replication(fault) => host::spread_replication(fault, spread),
            Kind::Unexplained => {}
            Kind::Own(fault) => {
                spread.found.explained_by = ExplainedBy::Nothing;
                if fault.endangers_alerts() {
                    spread.found.severity = Severity::Critical;
                }
            }
            Kind::Qdevice(_) => {
                spread.found.effects.insert(Element::Qdevice);
                if let Some(host) = self.world.host_of(SharedService::Qdevice)
                    && self.world.node(&host).is_none()
                {
                    spread.show_at([Element::Node(host)]);
                }
            }
        }
    }

    fn spread_link<'h>(&'h self, fault: &LinkFault, effect: Effect, spread: &mut Spread<'h>) {
        let Some((name, interface)) = spread.fault.at.interface() else {
            return;
        };
        let ports = fault.ports();
        if !ports.is_empty() {
            let element = |port: &IfaceName| Element::Iface(name.clone(), port.clone());
            spread.show_at(ports.into_iter().map(element));
        }

        let node = self.world.node(name);
        let Some(node) = node.filter(|node| self.world.is_in_use(node.node, interface)) else {
            spread.found.severity = Severity::Info;
            return;
        };
        if matches!(effect, Effect::Harmless | Effect::Latent) {
            return;
        }

        // A bond that lacks a port is not the cause of that port's own faults.
        if !matches!(fault, LinkFault::LacksPorts(_)) {
            spread.found.effects = spread.found.shows_at().clone();
        }
        match effect {
            Effect::Interrupts => spread.take_down(self.lost_with(node, [interface])),
            Effect::Cuts(failure) => self.add_losses(node, interface, failure, spread),
            Effect::Harmless
            | Effect::Minor
            | Effect::Latent
            | Effect::Impairs
            | Effect::Drops
            | Effect::Breaks => {}
        }
    }

    fn spread_setting<'h>(&'h self, fault: &SettingFault, effect: Effect, spread: &mut Spread<'h>) {
        let at = &spread.fault.at;
        let Some(node) = self.world.owner(at) else {
            return;
        };
        let name = node.name();
        let interface = at.interface().map(|(_, interface)| interface);

        match fault {
            SettingFault::Missing(InterfaceKind::Other) => spread.found.severity = Severity::Info,
            // If a path needs the interface, the defect of that path has the losses.
            SettingFault::Missing(InterfaceKind::Vlan) => {}
            SettingFault::Diverted { links, .. } => {
                for need in self
                    .needs_of(name)
                    .filter(|need| links.contains(&need.purpose))
                {
                    spread.found.effects.insert(need.on(name));
                }
            }
            SettingFault::ShutByTest => {
                if let Some(port) = interface {
                    spread.found.effects = self.lost_with(node, [port]);
                }
            }
            SettingFault::LacksPorts(_) => {
                if let (Effect::Cuts(failure), Some(bridge)) = (effect, interface) {
                    self.add_losses(node, bridge, failure, spread);
                }
            }
            SettingFault::Missing(InterfaceKind::Bridge) | SettingFault::Defect(_) => {
                if let SettingFault::Missing(_) = fault {
                    spread.found.effects.insert(at.clone());
                }
                for need in self.world.graph.needs_of(name) {
                    if self
                        .world
                        .blamed_setting(name, need)
                        .is_some_and(|(blamed, _)| blamed == *at)
                    {
                        spread.lose(name, need);
                    }
                }

                // A card that resets loses its link and its address together.
                let mut others = self.faults_on(at);
                if others
                    .any(|(other, _)| matches!(other.kind, Kind::Link(LinkFault::NoLink { .. })))
                {
                    let lost = spread.lost_needs.iter().map(|(_, need)| need.on(name));
                    spread.found.explained_by = ExplainedBy::loss_of(lost);
                }
            }
            SettingFault::Contradicted(_) | SettingFault::TestsStopped(_) => {}
        }
    }

    fn spread_storage<'h>(&'h self, fault: &'h StorageFault, spread: &mut Spread<'h>) {
        let at = &spread.fault.at;
        let outages = self.needed_outages(at, fault);
        spread.show_at(
            outages
                .iter()
                .map(|(it, need)| self.first_suspect(it, need)),
        );
        for (outage, need) in outages {
            spread.lost_needs.push((&outage.node, need));
            spread.affect([&outage.node]);
        }
        // A backup server can sleep between jobs.
        if spread.lost_needs.is_empty() {
            spread.properties.rule = None;
            spread.found.severity = Severity::Info;
        }

        // The storages of one server fail together. The first one stands for the others.
        let mut neighbours = Vec::new();
        for other in self.faults() {
            if let Kind::Storage(storage) = &other.kind
                && storage.server.is_some()
                && storage.server == fault.server
                && !self.needed_outages(&other.at, storage).is_empty()
            {
                neighbours.push(other.at.clone());
            }
        }
        match neighbours.split_first() {
            Some((first, others)) if first == at => spread.take_down(others.iter().cloned()),
            Some(_) => spread.show_at([at.clone()]),
            None => {}
        }
    }

    /// Returns the outages of a storage on the nodes that use it, each with its need there.
    fn needed_outages<'h>(
        &'h self,
        storage: &Element,
        fault: &'h StorageFault,
    ) -> Vec<(&'h StorageOutage, &'h Need)> {
        let mut needed = Vec::new();
        for outage in &fault.outages {
            if let Element::Storage(id) = storage
                && let Some(need) = self.world.graph.storage(&outage.node, id)
                && need.is_in_use()
            {
                needed.push((outage, need));
            }
        }
        needed
    }

    /// Returns the element whose failure would explain that a node has lost a storage.
    fn first_suspect(&self, outage: &StorageOutage, storage: &Need) -> Element {
        let (graph, name) = (&self.world.graph, &outage.node);
        let mut need = graph.need(name, &storage.purpose);
        if need.is_none() && self.state(&Element::CephCluster) != State::Broken {
            let ceph = graph.need(name, &Purpose::CephPublic);
            need = ceph.filter(|ceph| {
                storage
                    .guests
                    .iter()
                    .any(|guest| ceph.guests.contains(guest))
            });
        }

        let need = need.unwrap_or(storage);
        if outage.silent_hop.is_some() && need.paths.iter().all(|path| path.gateway.is_some()) {
            return Element::Need(name.clone(), Purpose::Gateway);
        }
        self.world.server_or_need(name, need)
    }

    fn spread_ceph<'h>(&'h self, fault: &'h CephFault, spread: &mut Spread<'h>) {
        let world = &self.world;
        let public = |node: &NodeName| Element::Need(node.clone(), Purpose::CephPublic);
        match fault {
            CephFault::DaemonsDown(down) => {
                let network = match down.monitors.is_empty() {
                    true => Purpose::CephCluster,
                    false => Purpose::CephPublic,
                };
                spread.show_at([ceph::need_of_host(&spread.fault.at, network)]);
            }
            CephFault::Blocked { hosts, .. } => {
                let needs = hosts
                    .iter()
                    .map(|host| ceph::need_of_host(host, Purpose::CephCluster));
                spread.show_at(needs);
                spread.found.effects = spread.found.shows_at().clone();
            }
            CephFault::Unanswered { nodes, .. } => {
                // If half of the nodes are gone, they took the monitors' quorum with them.
                let mut causes = Vec::from_iter(world.cluster.nodes.keys());
                causes.retain(|name| world.node(name).is_none());
                if causes.len() < world.nodes.len() {
                    causes = Vec::from_iter(nodes);
                }
                spread.show_at(causes.iter().copied().map(public));
                spread.found.effects = causes.into_iter().chain(nodes).map(public).collect();
            }
            CephFault::SlowHeartbeats {
                hosts,
                blamed,
                networks,
            } => {
                let is_suspect = |host: &&Element| blamed.as_ref().is_none_or(|it| it == *host);
                let mut cards = Vec::new();
                for host in hosts.iter().filter(is_suspect) {
                    cards.extend(networks.iter().map(|network| self.ceph_card(host, network)));
                }
                spread.show_at(cards);
            }
            CephFault::Complains { .. } => {}
        }

        // An outage that has only partly ended, such as one of two lost nodes, is still an outage.
        let involved: Vec<_> = spread
            .found
            .shows_at()
            .iter()
            .filter_map(|element| Some(&world.cluster.nodes.get(element.node()?)?.name))
            .collect();
        spread.affect(involved);
        if !spread.found.nodes.is_empty()
            && spread
                .found
                .nodes
                .iter()
                .all(|name| world.has_returned_to_ceph(name, ceph::RETURNS_MS))
        {
            spread.found.severity = Severity::Info;
            spread.found.effects.clear();
        } else if fault.stops_io() {
            // Ceph can have clients that no node reports.
            spread.found.severity = Severity::Critical;
            spread.take_down(ceph_storages(world));
        }
    }

    /// Returns a host's card in one of Ceph's networks, so that a slow card can be the cause, or else
    /// its need.
    fn ceph_card(&self, host: &Element, network: &Purpose) -> Element {
        // Without a cluster network, all heartbeats use the public one.
        let graph = &self.world.graph;
        if let Some(node) = host.node()
            && let Some(need) = graph
                .need(node, network)
                .filter(|need| need.is_traced())
                .or_else(|| graph.need(node, &Purpose::CephPublic))
            && let Some(card) = need.only_stack().and_then(|stack| stack.card())
        {
            return Element::Iface(node.clone(), card.clone());
        }
        ceph::need_of_host(host, network.clone())
    }

    /// Makes one problem of the cables that together take all corosync links of a node. The one
    /// that failed last explains the others, and what follows from all of them. The alarm is the
    /// loss of the node's vote, which comes within seconds (trial `repair-two-cables`).
    pub(super) fn join_cut_links<'h>(&'h self, spread: &mut Spread<'h>) {
        let (Kind::Link(_), Some((name, _))) = (&spread.fault.kind, spread.fault.at.interface())
        else {
            return;
        };
        let Some(node) = self.world.node(name) else {
            return;
        };

        let rings = self.world.graph.node(name).corosync_links();
        let (own, others): (Vec<_>, Vec<_>) =
            rings.partition(|ring| spread.lost_needs.contains(&(name, ring)));
        let is_cut = |ring: &&Need| self.world.graph.state(name, ring) == PathState::Down;
        if own.is_empty() || others.is_empty() || !others.iter().all(is_cut) {
            return;
        }

        let last_cut = |rings: &[&'h Need]| {
            let ports = rings.iter().flat_map(|ring| ring.ports());
            let cuts = ports.map(|port| (node.port_past(&port.name).lost_carrier_ms, &port.name));
            cuts.max()
        };
        if last_cut(&others) > last_cut(&own) {
            return;
        }

        for ring in others {
            let ports = ring.ports().map(|port| &port.name);
            spread.together_with.extend(ports.filter(|port| {
                node.link(port)
                    .is_some_and(|link| node.signal(link).is_down())
            }));
            spread.lose(name, ring);
        }
        spread.take_down(self.lost_with(node, spread.together_with.iter().copied()));
    }

    /// Adds what stops together with an interface.
    fn add_losses<'h>(
        &'h self,
        node: &FreshNode<'h>,
        interface: &IfaceName,
        failure: PortFailure,
        spread: &mut Spread<'h>,
    ) {
        let name = node.name();
        spread.take_down(self.lost_with(node, [interface]));

        // Failing a bond itself would also fail a bridge that has another way out.
        let mut failures = Failures::default();
        for port in Bond::find(node, interface)
            .iter()
            .flat_map(|bond| &bond.ports)
        {
            failures.fail(name, &port.name, failure);
        }
        if failures.interfaces.is_empty() {
            failures.fail(name, interface, failure);
        }

        let graph = &self.world.graph;
        let mut rings = graph.node(name).corosync_links();
        let keeps_a_ring =
            rings.any(|ring| graph.state_after(name, ring, &failures) == PathState::Up);
        for effect in graph.evaluate(&failures) {
            let still_works = effect.after == PathState::Up && effect.lost_peers.is_empty();
            if effect.node != name || still_works {
                continue;
            }

            // A need whose state is unknown raises the severity too.
            if effect.need.is_vital() || (effect.need.is_corosync() && !keeps_a_ring) {
                spread.found.severity = Severity::Critical;
            }
            if effect.after == PathState::Down {
                spread.lose(name, effect.need);
            }
        }

        // Without these readings, the needs of guests are unknown, so assume the worst.
        if node.guests().is_none() || node.links().is_none() {
            spread.found.severity = Severity::Critical;
        }
    }
}
