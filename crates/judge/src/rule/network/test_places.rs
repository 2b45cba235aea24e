//! Groups the failed echo tests and frame tests by the place that is to blame.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::vlans::VlanSet;
use crate::text::Text;
use facts::name::{NodeName, VlanId, enumerated};
use facts::report::{Facts as _, Family};
use health::delay::Delay;
use health::element::Element;
use health::purpose::Purpose;
use health::state::impact;
use health::topology::tested::{End, Figures, Loss, Scope, ServerFault, Split};
use health::topology::{Failover, Graph, Need, PortId, Stack, SwitchId, SwitchOf, Topology};

/// The delay of a finding from tests. An agent repeats a failed round of echo tests after ten seconds.
const CONFIRMED: Delay = Delay::CONFIRM.after_timer(10_000);

/// The maximum number of ports in a list.
const MAX_NAMED: usize = 3;

/// The frames that a port drops in each VLAN.
pub(super) type Losses = BTreeSet<(Loss, Option<VlanId>, Scope)>;

/// Selects the failed tests to look at.
#[derive(Clone, Copy)]
pub(super) struct Selection {
    /// Tests in which small frames pass, or else those that lose frames of any size.
    pub(super) is_large: bool,
    /// Faults that harm a need, or else those in VLANs that only other nodes use.
    pub(super) harms_a_need: bool,
}

/// A port, a server, a switch or a link between switches at which test packets are lost.
pub(super) struct Place {
    pub(super) subject: Element,
    /// The subject of a sentence: `sw-b port 7 (pve-03 eno2, standby)`.
    pub(super) name: String,
    /// A clause that lists the ports, unless `name` does.
    pub(super) detail: String,
    pub(super) ports: BTreeMap<PortId, Losses>,
    /// Whether the ports themselves are to blame, and not something between them.
    pub(super) is_at_ports: bool,
    /// The storage server, if the ports lose only their packets to it.
    pub(super) server: Option<IpAddr>,
}

impl Selection {
    fn matches_frame_size(self, loss: Loss) -> bool {
        matches!(loss, Loss::Large(_)) == self.is_large
    }
}

impl Place {
    pub(super) fn losses(&self) -> Losses {
        self.ports.values().flatten().copied().collect()
    }

    /// Adds the losses of the same bond to another server.
    fn add_server(&mut self, other: Self) {
        self.name = list_ports(self.ports.keys());
        self.detail = "tests with several servers fail".to_owned();
        self.server = None;

        for (port, losses) in other.ports {
            self.ports.entry(port).or_default().extend(losses);
        }
    }

    /// Names the VLANs in which tests fail, and counts them.
    pub(super) fn describe_failed_vlans(&self) -> (String, usize) {
        let mut tagged = VlanSet::EMPTY;
        let mut words = Vec::new();
        for (_, vlan, _) in self.losses() {
            match vlan {
                Some(vlan) => tagged.insert(vlan),
                None => words = vec!["untagged traffic".to_owned()],
            }
        }

        let count = words.len() + tagged.len();
        if !tagged.is_empty() {
            words.push(tagged.to_string());
        }
        (words.join(" and "), count)
    }

    pub(super) fn loses_only_vxlan(&self) -> bool {
        let losses = self.losses();
        losses.iter().all(|(.., scope)| *scope == Scope::Overlay)
    }

    pub(super) fn is_storage_server(&self) -> bool {
        matches!(self.subject, Element::Storage(_))
    }

    /// Whether nothing is broken until the next failover.
    pub(super) fn is_standby(&self, graph: &Graph) -> bool {
        self.is_at_ports && self.ports.keys().all(|port| graph.is_standby_port(port))
    }

    /// Whether the ports pass no test of any kind.
    pub(super) fn passes_no_test(&self, graph: &Graph) -> bool {
        self.is_at_ports && !self.ports.keys().any(|port| graph.tested.works(port))
    }

    /// Whether all tagged frames of some VLANs are lost, others pass, and nothing on the nodes explains it.
    pub(super) fn loses_only_vlans(&self, graph: &Graph) -> bool {
        let is_vlan_loss = self.losses().iter().all(|(loss, vlan, scope)| {
            *loss == Loss::All && vlan.is_some() && *scope == Scope::All
        });
        is_vlan_loss
            && self.server.is_none()
            && !self.passes_no_test(graph)
            && self.carrier_only_bond(graph).is_none()
    }

    /// Returns the bond at this place if it checks only the carrier, and so cannot notice a switch
    /// port that drops its traffic.
    pub(super) fn carrier_only_bond(&self, graph: &Graph) -> Option<&PortId> {
        if !self.is_at_ports || self.ports.len() != 1 {
            return None;
        }

        let (id, need) = self.needs(graph).into_iter().next()?;
        let is_blind = need
            .stacks()
            .filter_map(Stack::bond)
            .any(|bond| bond.bond == id.1 && bond.failover == Failover::Blind);
        self.ports.keys().next().filter(|_| is_blind)
    }

    /// Returns each endpoint (one VLAN on one port) that fails tests, with the kind of its loss.
    fn lossy_endpoints(&self) -> Vec<(&PortId, End, Loss)> {
        let mut ends = Vec::new();
        for (id, losses) in &self.ports {
            for (loss, vlan, scope) in losses {
                let end = End {
                    scope: *scope,
                    ..End::new(&id.0, &id.1, *vlan)
                };
                ends.push((id, end, *loss));
            }
        }
        ends
    }

    /// Returns the measured loss and frame sizes of the tests that fail at this place.
    pub(super) fn test_figures(&self, graph: &Graph) -> Figures {
        if let Some(server) = self.server {
            return graph.tested.figures_of(server);
        }

        let mut figures = Figures::default();
        for (_, end, _) in self.lossy_endpoints() {
            figures.merge(graph.tested.figures_at(&end));
        }
        figures
    }

    /// Returns the severity that follows from the needs that are broken now.
    pub(super) fn severity(&self, graph: &Graph) -> Severity {
        let mut needs = self.needs(graph);
        needs.retain(|((node, _), need)| graph.tested.breaks_all(node, need, &need.paths));
        Damage(needs.into_iter().map(|(_, need)| need).collect()).severity()
    }

    /// Returns the finding for the loss of frames of any size, with the needs that it breaks.
    pub(super) fn total_loss_finding(&self, graph: &Graph, text: Text) -> Finding {
        // The other members of an LACP bond still carry their share.
        let mut broken = Vec::new();
        for ((_, port), need) in self.needs(graph) {
            let mut stacks = need.stacks();
            let is_only_port =
                stacks.all(|stack| !stack.speaks_lacp() || stack.card() == Some(port));
            if self.is_at_ports && is_only_port {
                broken.push(need);
            }
        }
        broken.sort_by(|first, second| first.purpose.cmp(&second.purpose));
        broken.dedup_by(|first, second| std::ptr::eq(*first, *second));

        let damage = Damage(broken);
        let mut text = text.and(&damage.describe());
        if self.is_standby(graph) {
            text = text.and("a failover would break that traffic");
        }
        let severity = damage.severity().max(self.severity(graph));
        Finding::new(severity, self.subject.clone(), text)
    }

    /// Returns the needs whose frames are lost now, each with the port that it uses.
    pub(super) fn needs<'a>(&'a self, graph: &'a Graph) -> Vec<(&'a PortId, &'a Need)> {
        let mut needs = Vec::new();
        for (id, end, loss) in self.lossy_endpoints() {
            if graph.is_standby_port(id) {
                continue;
            }

            for need in graph.needs_at(&end, loss) {
                if self
                    .server
                    .is_none_or(|server| leads_to(need, server) || has_gateway(need, server))
                {
                    needs.push((id, need));
                }
            }
        }
        needs
    }

    /// Returns the elements that fail with the ports.
    pub(super) fn impact(&self, scene: &Scene<'_>, graph: &Graph) -> Vec<Element> {
        let mut elements = Vec::new();
        for ((node, _), need) in self.needs(graph) {
            if self.is_at_ports || graph.tested.breaks_all(node, need, &need.paths) {
                elements.extend(impact_of_need(scene, node, need));
            }
        }

        for (port, losses) in self.ports.iter().filter(|_| self.is_at_ports) {
            elements.extend(affected_vlans(port, losses));
            for member in graph.tested.members(port) {
                elements.extend(affected_vlans(&member, losses));
            }
        }
        elements
    }

    /// Adds the evidence, the values and the steps that all findings from tests have.
    pub(super) fn complete_finding(&self, mut found: Finding, remedy: &str) -> Finding {
        for (node, port) in self.ports.keys() {
            let words = format!("{port}: test packets are lost");
            found = found.with_evidence(node, Family::Tests, words);
        }

        // A fault that takes all these ports explains a loss at an unknown place between them.
        let ids = self.ports.keys().cloned();
        let ports = BTreeSet::from_iter(ids.map(|(node, port)| Element::Iface(node, port)));
        if found.subject == Element::Cluster {
            found = found.with_symptoms(ports.clone());
        }
        if ports.len() == 2 && !self.is_at_ports && self.server.is_none() {
            found.suspects = ports;
        }

        let mut values = Vec::new();
        for (loss, vlan, _) in self.losses() {
            values.push(vlan.map_or(0, |vlan| vlan.get().into()));
            if let Loss::Large(bytes) = loss {
                values.push(bytes);
            }
        }

        // The next round of a third node often tells which of two ports it is.
        let is_located = self.is_at_ports || self.is_storage_server();
        let is_pair = !is_located && self.ports.len() <= 2 && found.severity < Severity::Critical;
        found
            .identified_by(values)
            .delay(if is_pair { Delay::LASTING } else { CONFIRMED })
            .remedy_in_steps([remedy, "Then run `quorate network test` again."].map(str::to_owned))
            .undo("Restore the settings that you changed.")
    }
}

/// Returns the places at which the selected tests fail.
pub(super) fn find_lossy_places(scene: &Scene<'_>, selection: Selection) -> Vec<Place> {
    let graph = scene.cluster.graph(scene.now);
    let (ports, splits) = (
        lossy_ports(&graph, selection),
        selected_splits(&graph, selection),
    );

    let mut places = places_at_servers(&graph, selection, &ports);
    if ports.is_empty() && splits.is_empty() {
        return places;
    }

    let topology = scene.world().topology();

    let mut by_subject: BTreeMap<Element, BTreeMap<PortId, Losses>> = BTreeMap::new();
    for (port, losses) in &ports {
        let group = by_subject.entry(blamed_port_or_switch(topology, &ports, port, losses));
        group.or_default().insert(port.clone(), losses.clone());
    }

    let between = place_between_ports(topology, &splits);
    let between = between.filter(|place| !by_subject.contains_key(&place.subject));

    for (subject, ports) in by_subject {
        places.extend(place_at_ports(scene, topology, subject, ports));
    }
    places.extend(between);
    places
}

/// Returns the places of the failed tests with storage servers and gateways. A suspect bond is one
/// place for all its servers, unless it is among the `blamed` ports already. If it is blamed for the
/// same loss, the server is no suspect.
fn places_at_servers(
    graph: &Graph,
    selection: Selection,
    blamed: &BTreeMap<PortId, Losses>,
) -> Vec<Place> {
    if !selection.harms_a_need {
        return Vec::new();
    }
    let mut faults = Vec::from_iter(&graph.tested.server_faults);
    faults.retain(|(_, fault)| selection.matches_frame_size(fault.loss));
    faults.retain(|(_, fault)| !is_explained_by_bond(graph, fault, blamed));

    let mut named = BTreeSet::from_iter(blamed.keys().cloned());
    let mut places: Vec<Place> = Vec::new();
    for (address, fault) in &faults {
        let Some(mut place) = place_at_server(graph, **address, fault) else {
            continue;
        };
        let bond = suspect_bond(graph, fault).map(End::port_id);
        let Some(bond) = bond.filter(|bond| !blamed.contains_key(bond)) else {
            places.push(place);
            continue;
        };

        place.subject = Element::Iface(bond.0.clone(), bond.1.clone());
        named.insert(bond);
        match places
            .iter_mut()
            .find(|known| known.subject == place.subject)
        {
            Some(known) => known.add_server(place),
            None => places.push(place),
        }
    }

    for (address, fault) in faults {
        if let Some(place) = place_at_gateway(graph, *address, fault)
            && !place.ports.keys().any(|port| named.contains(port))
        {
            places.push(place);
        }
    }
    places
}

pub(super) fn impact_of_need(scene: &Scene<'_>, name: &NodeName, need: &Need) -> Vec<Element> {
    match scene.node(name) {
        Some(node) => impact::of_need(&node, name, need),
        None => Vec::new(),
    }
}

/// Returns the ports that lose the selected test packets. A bond that loses them stands for its
/// ports.
fn lossy_ports(graph: &Graph, selection: Selection) -> BTreeMap<PortId, Losses> {
    let mut ports: BTreeMap<PortId, Losses> = BTreeMap::new();
    for (end, loss) in &graph.tested.drops {
        let bond = graph.tested.receiver(end);
        let is_bond_blamed = bond != *end && graph.tested.drops.contains_key(&bond);
        if is_bond_blamed || !selection.matches_frame_size(*loss) {
            continue;
        }

        if loss_affects_a_need(graph, end, *loss) == selection.harms_a_need {
            // Chance decides in which VLANs a partial loss shows at the bond, or only at its member.
            let is_of_bond = *loss == Loss::Some && graph.tested.is_lossy(&bond.port_id());
            let place = if is_of_bond { &bond } else { end };
            let losses = ports.entry(place.port_id()).or_default();
            losses.insert((*loss, end.vlan, end.scope));
        }
    }
    ports
}

/// Returns the selected failures between two groups of ports, for which no single port is to blame.
/// Such a failure harms a need only if both sides use the VLAN.
fn selected_splits(graph: &Graph, selection: Selection) -> Vec<&Split> {
    let mut splits = Vec::new();
    for split in &graph.tested.splits {
        let mut sides = split.sides.iter();
        let harms_a_need = sides.all(|side| {
            side.iter()
                .any(|end| loss_affects_a_need(graph, end, split.loss))
        });
        if selection.matches_frame_size(split.loss) && harms_a_need == selection.harms_a_need {
            splits.push(split);
        }
    }
    splits
}

fn loss_affects_a_need(graph: &Graph, end: &End, loss: Loss) -> bool {
    !graph.needs_at(end, loss).is_empty()
}

/// Returns the switch if several of its ports have the same losses, or else the port.
fn blamed_port_or_switch(
    topology: &Topology,
    all: &BTreeMap<PortId, Losses>,
    port: &PortId,
    losses: &Losses,
) -> Element {
    // A firewall or a route is a matter of the node.
    if losses.iter().all(|(.., scope)| *scope != Scope::All) {
        return Element::Iface(port.0.clone(), port.1.clone());
    }

    let switch = switch_of(topology, port);
    let mut alike = Vec::new();
    for (other, other_losses) in all {
        if other_losses == losses && switch_of(topology, other) == switch {
            alike.push(other);
        }
    }

    let tested = &topology.graph.tested;
    let (node, name) = match switch {
        Some(switch) if alike.len() > 1 => {
            return Element::Switch(switch_label(topology, switch).to_owned());
        }
        // Without LLDP, ports that pass nothing any more count as one switch. The first stands for it.
        None if !tested.works(port) => {
            let mut silent = alike.into_iter().filter(|other| !tested.works(other));
            silent.next().unwrap_or(port)
        }
        _ => port,
    };
    Element::Iface(node.clone(), name.clone())
}

fn place_at_ports(
    scene: &Scene<'_>,
    topology: &Topology,
    subject: Element,
    ports: BTreeMap<PortId, Losses>,
) -> Option<Place> {
    let first = ports.keys().next()?;
    let (name, detail) = if ports.len() == 1 {
        (describe_port(scene, topology, first), String::new())
    } else {
        let name = match switch_of(topology, first) {
            Some(switch) => format!("switch {}", switch_label(topology, switch)),
            None => "an unknown switch".to_owned(),
        };
        (name, format!("at {}", list_ports(ports.keys())))
    };

    Some(Place {
        subject,
        name,
        detail,
        ports,
        is_at_ports: true,
        server: None,
    })
}

/// Returns the place for failed tests to a storage server. `None` if nothing needs the server now,
/// or if its storages are down altogether.
fn place_at_server(graph: &Graph, address: IpAddr, fault: &ServerFault) -> Option<Place> {
    let mut ports: BTreeMap<PortId, Losses> = BTreeMap::new();
    let mut storages = BTreeSet::new();
    for end in &fault.ends {
        let losses = ports.entry(end.port_id()).or_default();
        losses.insert((fault.loss, end.vlan, end.scope));

        for need in graph.needs_at(end, fault.loss) {
            if let Purpose::Storage(id) = &need.purpose
                && need.is_in_use()
                && leads_to(need, address)
                && (fault.loss != Loss::All || has_other_server(graph, end, need))
            {
                storages.insert(id);
            }
        }
    }

    let (storage, nodes) = (*storages.first()?, list_ports(ports.keys()));
    let detail = match fault.is_certain {
        true => format!("tests with {address} fail from {nodes}"),
        false => format!("the fault is at {address}, at {nodes}, or between them"),
    };
    Some(Place {
        subject: Element::Storage(storage.clone()),
        name: format!("the way to storage {storage}"),
        detail,
        ports,
        is_at_ports: false,
        server: Some(address),
    })
}

/// Returns the only end that loses some packets to a server, if it is an LACP bond. A bad member
/// loses only the partners that are hashed to it.
fn suspect_bond<'a>(graph: &Graph, fault: &'a ServerFault) -> Option<&'a End> {
    if fault.loss != Loss::Some || fault.is_certain || fault.ends.len() > 1 {
        return None;
    }

    let end = fault.ends.first()?;
    let needs = graph.needs_at(end, fault.loss);
    let mut stacks = needs.into_iter().flat_map(Need::stacks);
    stacks.any(Stack::speaks_lacp).then_some(end)
}

/// Whether the suspect bond of a server's fault is `blamed` for the same loss in the same VLAN.
fn is_explained_by_bond(
    graph: &Graph,
    fault: &ServerFault,
    blamed: &BTreeMap<PortId, Losses>,
) -> bool {
    let Some(end) = suspect_bond(graph, fault) else {
        return false;
    };
    let losses = blamed.get(&end.port_id());
    losses.is_some_and(|losses| losses.contains(&(fault.loss, end.vlan, Scope::All)))
}

/// Returns the place of loss between one node's bond and its gateway. Loss on all nodes does not
/// count, because a router may drop its answers.
fn place_at_gateway(graph: &Graph, address: IpAddr, fault: &ServerFault) -> Option<Place> {
    let end = suspect_bond(graph, fault)?;
    let needs = graph.needs_at(end, fault.loss);
    if !needs.iter().any(|need| has_gateway(need, address)) {
        return None;
    }

    let (node, port) = end.port_id();
    Some(Place {
        subject: Element::Iface(node.clone(), port.clone()),
        name: format!("the way from {node} {port} to gateway {address}"),
        detail: "the fault is at a member of that bond, or at the router".to_owned(),
        ports: [((node, port), [(fault.loss, end.vlan, end.scope)].into())].into(),
        is_at_ports: false,
        server: Some(address),
    })
}

/// Whether the tests fail for one server of this storage, but pass for another.
fn has_other_server(graph: &Graph, end: &End, need: &Need) -> bool {
    let mut paths = need.paths.iter();
    paths.any(|path| graph.tested.is_failed_server(&end.node, need, path))
}

fn leads_to(need: &Need, server: IpAddr) -> bool {
    need.paths
        .iter()
        .any(|path| path.destination == Some(server))
}

fn has_gateway(need: &Need, gateway: IpAddr) -> bool {
    let mut paths = need.paths.iter();
    need.purpose == Purpose::Gateway && paths.any(|path| path.gateway == Some(gateway))
}

/// Returns one place for all splits: one link between two switches usually explains them.
fn place_between_ports(topology: &Topology, splits: &[&Split]) -> Option<Place> {
    let mut ports: BTreeMap<PortId, Losses> = BTreeMap::new();
    let mut switches = BTreeSet::new();
    let mut has_one_switch_per_side = true;
    for split in splits {
        for side in &split.sides {
            let mut own_switches = BTreeSet::new();
            for end in side {
                own_switches.insert(switch_of(topology, &end.port_id()));
                let losses = ports.entry(end.port_id()).or_default();
                losses.insert((split.loss, end.vlan, end.scope));
            }
            has_one_switch_per_side &= own_switches.len() == 1;
            switches.extend(own_switches);
        }
    }

    let detail = describe_splits(splits, &ports)?;
    let (subject, name) = match Vec::from_iter(switches).as_slice() {
        [Some(first), Some(second)] if has_one_switch_per_side && ports.len() > 2 => {
            let (first, second) = (
                switch_label(topology, first),
                switch_label(topology, second),
            );
            let name = format!("the link between {first} and {second}");
            (Element::Switch(first.to_owned()), name)
        }
        // One switch is a smaller explanation than most of its ports.
        [Some(switch)] if ports.len() > 2 => {
            let switch = switch_label(topology, switch);
            (
                Element::Switch(switch.to_owned()),
                format!("switch {switch}"),
            )
        }
        _ => match direct_cable(&topology.graph, &ports) {
            Some(end) => {
                let nodes = enumerated(ports.keys().map(|(node, _)| node));
                (end, format!("the cable between {nodes}"))
            }
            None => (Element::Cluster, "the network between nodes".to_owned()),
        },
    };

    Some(Place {
        subject,
        name,
        detail,
        ports,
        is_at_ports: false,
        server: None,
    })
}

/// Says between which of the `ports` the tests fail. `None` if there is no split.
fn describe_splits(splits: &[&Split], ports: &BTreeMap<PortId, Losses>) -> Option<String> {
    let [from, to] = &splits.first()?.sides;
    let from = list_ports(ports_of(from).iter());
    let to = list_ports(ports_of(to).iter());

    let has_only_pairs = splits
        .iter()
        .flat_map(|split| &split.sides)
        .all(|side| side.len() == 1);
    Some(match (has_only_pairs, ports.len()) {
        (false, _) => format!("tests fail from {from} to {to}"),
        (true, 2) => format!("the fault is at {from}, at {to}, or between them"),
        (true, _) => format!("tests fail between {}", list_ports(ports.keys())),
    })
}

/// Returns the first end of the cable that joins these two ports or bonds, as in a mesh.
fn direct_cable(graph: &Graph, ports: &BTreeMap<PortId, Losses>) -> Option<Element> {
    let [first, second] = Vec::from_iter(ports.keys())[..] else {
        return None;
    };
    port_cabled_to(graph, second, &first.0)?;
    port_cabled_to(graph, first, &second.0)
}

/// Returns this port, or a member of this bond, if its cable leads straight to `peer`.
fn port_cabled_to(graph: &Graph, (node, name): &PortId, peer: &NodeName) -> Option<Element> {
    for stack in graph.nodes.get(node)?.needs.iter().flat_map(Need::stacks) {
        for port in &stack.ports {
            let is_named = port.name == *name || stack.card() == Some(name);
            if is_named && port.peer.as_ref() == Some(peer) {
                return Some(Element::Iface(node.clone(), port.name.clone()));
            }
        }
    }
    None
}

fn far_node<'a>(graph: &'a Graph, (node, port): &PortId) -> Option<&'a NodeName> {
    graph.nodes.get(node)?.ports.get(port)?.far_end.node()
}

fn ports_of(ends: &BTreeSet<End>) -> BTreeSet<PortId> {
    ends.iter().map(End::port_id).collect()
}

pub(crate) fn switch_of<'a>(topology: &'a Topology, (node, port): &PortId) -> Option<&'a SwitchId> {
    match topology.switch_of(node, port) {
        SwitchOf::Known(switch) => Some(switch),
        _ => None,
    }
}

pub(crate) fn switch_label<'a>(topology: &'a Topology, id: &'a SwitchId) -> &'a str {
    let known = topology.switches.get(id);
    known.map_or(id.0.as_str(), |switch| switch.label.as_str())
}

/// Returns `sw-b port 7 (pve-03 eno2, standby)`, as far as it is known.
fn describe_port(scene: &Scene<'_>, topology: &Topology, id: &PortId) -> String {
    let (node, port) = id;
    if let Some(peer) = far_node(&topology.graph, id) {
        return format!("the cable from {node} {port} to {peer}");
    }

    let is_standby = topology.graph.is_standby_port(id);
    let Some(switch) = switch_of(topology, id) else {
        let role = if is_standby { " (standby)" } else { "" };
        return format!("the switch at {node} {port}{role}");
    };

    let switch = switch_label(topology, switch);
    let role = if is_standby { ", standby" } else { "" };
    match switch_port_name(scene, id) {
        Some(switch_port) => format!("{switch} port {switch_port} ({node} {port}{role})"),
        None => format!("{switch} ({node} {port}{role})"),
    }
}

/// Returns the switch's own name for the other end of a port's cable.
fn switch_port_name(scene: &Scene<'_>, (node, port): &PortId) -> Option<String> {
    let node = scene.node(node)?;
    for neighbour in node.lldp()? {
        if neighbour.chassis.is_switch && neighbour.interface.as_ref() == Some(port) {
            return neighbour.port.clone();
        }
    }
    None
}

/// Returns `pve-01 eno2, pve-02 eno2 and 4 more`.
pub(crate) fn list_ports<'a>(ports: impl ExactSizeIterator<Item = &'a PortId>) -> String {
    let more = ports.len().saturating_sub(MAX_NAMED);
    let mut names = Vec::new();
    for (node, port) in ports.take(MAX_NAMED) {
        names.push(format!("{node} {port}"));
    }
    if more > 0 {
        names.push(format!("{more} more"));
    }
    enumerated(names)
}

/// Returns the VLANs to which the fault of a port is limited. None if it also loses untagged traffic.
fn affected_vlans((node, port): &PortId, losses: &Losses) -> Vec<Element> {
    let mut vlans = Vec::new();
    for (_, vlan, _) in losses {
        let Some(vlan) = vlan else {
            return Vec::new();
        };
        vlans.push(Element::Vlan(node.clone(), port.clone(), vlan.get()));
    }
    vlans
}
