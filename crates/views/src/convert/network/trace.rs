//! The ways between two nodes, from a node or a guest to its storage, and into a guest's networks.

use core::net::IpAddr;
use std::collections::BTreeSet;

use super::attachment::{Attachment, Survey, add_once};
use super::overview::{display_rank, network_name};
use crate::convert::state::state_to_proto;
use crate::convert::{FromModel as _, messages};
use facts::name::{IfaceName, NodeName};
use facts::proxmox::guests::Guest;
use facts::proxmox::storage::{StorageConfig, StorageKind};
use facts::report::Facts as _;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{State, Status};
use health::topology::{
    Failures, Need, PathState, PortFailure, Reporter, SwitchId, SwitchOf, network_of, storages,
};
use health::world::unknown_name::UnknownName;
use judge::scene::Scene;
use judge::scene::thing::Kind;
use proto::v1;

/// The maximum number of storages that are traced at once.
const MAX_STORAGES: usize = 64;

/// One way from a node to another node, to a storage, or into a guest's network.
#[derive(Default, PartialEq)]
struct Route {
    state: State,
    /// The source, and the destination if that is a node. Empty for a local storage.
    ends: Vec<(NodeName, Attachment)>,
    /// The known switches, routers, nodes and guests between the ends.
    via: Vec<Element>,
    servers: Vec<IpAddr>,
    /// The interface with the smallest MTU, and that MTU.
    narrowest: Option<(Element, u32)>,
    redundant: Vec<Element>,
    single_points: Vec<Element>,
    /// The ports and storages whose switch is not identified.
    unknown_switches: Vec<Element>,
    /// The problems that belong to neither end.
    problems: Vec<String>,
}

/// Traces from a node or a guest to a node or a storage, as a person typed them. Without `to`,
/// it traces to all storages of the source, and into a guest's networks. The name of a node wins over any other.
pub fn trace(
    scene: &Scene<'_>,
    from: &str,
    to: Option<&str>,
) -> Result<v1::GetPathResponse, UnknownName> {
    let survey = Survey::new(scene);
    let (node, guest) = find_source(&survey, from)?;
    if guest.is_none()
        && let Some(name) = to
        && name != from
        && let Some(peer) = survey.node(name)
    {
        return Ok(v1::GetPathResponse {
            title: format!("{} to {}", node.name(), peer.name()),
            paths: paths_between_nodes(&survey, node, peer),
        });
    }

    let to = to.map(|typed| Kind::Storage.strip(typed));
    let configured = node.known_storages();
    let ids: BTreeSet<&str> = match (to, guest) {
        (Some(id), _) if configured.iter().any(|storage| storage.id == id) => BTreeSet::from([id]),
        (Some(typed), None) => {
            return Err(unknown_destination(&survey, from, typed, configured));
        }
        (Some(typed), Some(_)) => {
            let ids = configured.iter().map(|storage| storage.id.as_str());
            return Err(UnknownName::new("destination", typed, ids));
        }
        (None, Some(guest)) => storages(guest).collect(),
        (None, None) => {
            let own = configured
                .iter()
                .filter(|storage| storage.is_for(node.name()));
            own.map(|storage| storage.id.as_str()).collect()
        }
    };

    let mut paths = Vec::new();
    for id in ids.into_iter().take(MAX_STORAGES) {
        let storage = configured.iter().find(|storage| storage.id == id);
        let route = route_to_storage(&survey, node, id, storage);
        paths.push(route.into_message(&[Purpose::Storage(id.to_owned())]));
    }

    let target = match (to, guest) {
        (Some(id), _) => format!("storage {id}"),
        (None, None) => "its storages".to_owned(),
        (None, Some(guest)) => {
            paths.extend(guest_network_paths(&survey, node, guest));
            "its storages and networks".to_owned()
        }
    };

    let source = guest.map_or_else(String::new, |guest| format!("{} on ", guest.service_id()));
    Ok(v1::GetPathResponse {
        title: format!("{source}{} to {target}", node.name()),
        paths,
    })
}

impl Route {
    fn into_message(self, purposes: &[Purpose]) -> v1::NetworkPath {
        let name = network_name(purposes, self.ends.iter().map(|(_, end)| end));
        let mut ends = self.ends.into_iter().map(|(_, end)| end.message);
        let (source, destination) = (ends.next(), ends.next());
        let (narrowest, mtu_bytes) = self.narrowest.unzip();

        v1::NetworkPath {
            name,
            purposes: messages(purposes),
            state: state_to_proto(self.state),
            source,
            via: messages(&self.via),
            destination,
            servers: self.servers.iter().map(ToString::to_string).collect(),
            mtu_bytes,
            narrowest: narrowest.as_ref().map(v1::Subject::from_model),
            redundant: messages(&self.redundant),
            single_points: messages(&self.single_points),
            unknown_switches: messages(&self.unknown_switches),
            problems: self.problems,
        }
    }

    fn without_path(state: State, problem: &str) -> Self {
        Self {
            state,
            problems: vec![problem.to_owned()],
            ..Self::default()
        }
    }

    /// Adopts the status's state if it is worse, and adds the problems that neither end lists.
    fn merge_status(&mut self, status: &Status) {
        self.state = self.state.max(status.state);

        for reason in status.reasons().into_iter().map(str::to_owned) {
            if self
                .ends
                .iter()
                .all(|(_, end)| !end.message.problems.contains(&reason))
            {
                add_once(&mut self.problems, reason);
            }
        }
    }

    fn record_smallest_mtu(&mut self, node: &NodeName, narrowest: Option<&(IfaceName, u32)>) {
        if let Some((interface, mtu)) = narrowest
            && self.narrowest.as_ref().is_none_or(|(_, known)| mtu < known)
        {
            self.narrowest = Some((Element::Iface(node.clone(), interface.clone()), *mtu));
        }
    }
}

/// Finds the node with this name, or else the guest and its node.
fn find_source<'s, 'a>(
    survey: &'s Survey<'a>,
    typed: &str,
) -> Result<(&'s Reporter<'a>, Option<&'s Guest>), UnknownName> {
    if let Some(node) = survey.node(typed) {
        return Ok((node, None));
    }

    let number = typed.strip_prefix("vm:").or(typed.strip_prefix("ct:"));
    let Ok(id) = number.unwrap_or(typed).parse::<u32>() else {
        let names = survey.nodes.iter().map(Reporter::name);
        return Err(UnknownName::new("node", typed, names));
    };

    let mut found = None;
    for node in &survey.nodes {
        let mut guests = node.known_guests();
        // A silent node's guests may run elsewhere by now.
        if let Some(guest) = guests.find(|guest| guest.id == id)
            && (found.is_none() || survey.is_current(node.name()))
        {
            found = Some((node, Some(guest)));
        }
    }
    found.ok_or_else(|| UnknownName::new("guest", typed, std::iter::empty::<&str>()))
}

/// Builds the error for a trace from a node to something that is neither another node nor a storage.
fn unknown_destination(
    survey: &Survey<'_>,
    from: &str,
    typed: &str,
    configured: &[StorageConfig],
) -> UnknownName {
    if typed == from {
        let reason = "the path starts there, so name another node or a storage";
        return UnknownName::unfit("destination", typed, reason);
    }

    let mut names = Vec::from_iter(survey.nodes.iter().map(|node| node.name().as_str()));
    names.retain(|name| *name != from);
    names.extend(configured.iter().map(|storage| storage.id.as_str()));
    UnknownName::new("destination", typed, names)
}

/// Returns a path for each network that joins two nodes. Purposes that take the same route share
/// one.
fn paths_between_nodes(
    survey: &Survey<'_>,
    from: &Reporter<'_>,
    to: &Reporter<'_>,
) -> Vec<v1::NetworkPath> {
    let mut needs = Vec::from_iter(survey.needs(from.name()));
    needs.retain(|need| need.purpose.is_between_nodes());
    needs.sort_by_key(|need| display_rank(&need.purpose));

    let mut routes: Vec<(Route, Vec<Purpose>)> = Vec::new();
    for need in needs {
        let Some(route) = route_to_peer(survey, from, need, to) else {
            continue;
        };

        match routes.iter_mut().find(|(known, _)| *known == route) {
            Some((_, purposes)) => add_once(purposes, need.purpose.clone()),
            None => routes.push((route, vec![need.purpose.clone()])),
        }
    }

    routes
        .into_iter()
        .map(|(route, purposes)| route.into_message(&purposes))
        .collect()
}

/// Traces a need of `from` to the first need of `to` that has its purpose and is in its network.
fn route_to_peer(
    survey: &Survey<'_>,
    from: &Reporter<'_>,
    need: &Need,
    to: &Reporter<'_>,
) -> Option<Route> {
    for theirs in survey.needs(to.name()) {
        if theirs.purpose != need.purpose {
            continue;
        }

        let ends = RouteEnds {
            survey,
            source: (from, need),
            peer: Some((to, theirs)),
        };
        if let Some(route) = ends.route() {
            return Some(route);
        }
    }
    None
}

/// Traces a need whose other end is not a node: a server, or a guest's network.
fn route_of_need(survey: &Survey<'_>, node: &Reporter<'_>, need: &Need) -> Option<Route> {
    let ends = RouteEnds {
        survey,
        source: (node, need),
        peer: None,
    };
    ends.route()
}

/// Traces the network of each card that is plugged in, whether or not the guest runs.
fn guest_network_paths(
    survey: &Survey<'_>,
    node: &Reporter<'_>,
    guest: &Guest,
) -> Vec<v1::NetworkPath> {
    let mut purposes = Vec::new();
    for purpose in guest.plugged_cards().filter_map(network_of) {
        add_once(&mut purposes, purpose);
    }

    let traced = node.guest_needs(&purposes);
    let mut paths = Vec::new();
    for (index, purpose) in purposes.into_iter().enumerate() {
        // The graph's need knows its guests, but a stopped guest may have none there.
        let known = survey.topology.graph.need(node.name(), &purpose);
        let route = known
            .or(traced.get(index))
            .and_then(|need| route_of_need(survey, node, need))
            .unwrap_or_else(|| Route::without_path(State::Unknown, "the path cannot be traced"));
        paths.push(route.into_message(&[purpose]));
    }
    paths
}

fn route_to_storage(
    survey: &Survey<'_>,
    node: &Reporter<'_>,
    id: &str,
    storage: Option<&StorageConfig>,
) -> Route {
    let Some(storage) = storage else {
        return Route::without_path(State::Unknown, "its configuration is unknown");
    };
    if !storage.is_for(node.name()) {
        return Route::without_path(State::Broken, "it is not enabled on this node");
    }

    let graph = &survey.topology.graph;
    let purpose = Purpose::Storage(id.to_owned());
    let mut need = graph.need(node.name(), &purpose);
    let is_ceph = need.is_none() && matches!(storage.kind, StorageKind::Rbd | StorageKind::Cephfs);
    if is_ceph {
        need = graph.need(node.name(), &Purpose::CephPublic);
    }

    let mut route = match need.and_then(|need| route_of_need(survey, node, need)) {
        Some(route) => route,
        None if storage.is_shared() == Some(false) => Route {
            state: State::Working,
            ..Route::default()
        },
        None => Route::without_path(State::Working, "the path cannot be traced"),
    };
    let element = Element::Need(node.name().clone(), purpose);
    route.merge_status(&survey.health.status(&element));

    // Ceph's clients talk to all OSDs.
    if is_ceph {
        for name in graph.nodes.keys() {
            let need = graph.need(name, &Purpose::CephPublic);
            for stack in need.into_iter().flat_map(Need::stacks) {
                route.record_smallest_mtu(name, stack.narrowest.as_ref());
            }
        }
    }

    route
}

/// The needs at the ends of a route. A server has none.
struct RouteEnds<'a> {
    survey: &'a Survey<'a>,
    source: (&'a Reporter<'a>, &'a Need),
    peer: Option<(&'a Reporter<'a>, &'a Need)>,
}

impl RouteEnds<'_> {
    /// Returns the state after these failures. `None` if the ends are in different networks.
    fn state(&self, failures: &Failures) -> Option<PathState> {
        let (graph, (node, need)) = (&self.survey.topology.graph, self.source);
        match self.peer {
            Some((_, theirs)) => graph.state_between([need, theirs], failures),
            None => Some(graph.state_after(node.name(), need, failures)),
        }
    }

    /// Builds the route with its state, hops and redundancy. `None` if the ends are in different
    /// networks.
    fn route(&self) -> Option<Route> {
        let (survey, (node, need)) = (self.survey, self.source);
        let own = survey.attachment(node, need, self.peer.map(|(peer, _)| peer.name()));
        let mut ends = vec![(node.name().clone(), own)];

        let status = match self.peer {
            Some((peer, theirs)) => {
                let attachment = survey.attachment(peer, theirs, Some(node.name()));
                ends.push((peer.name().clone(), attachment));
                survey
                    .health
                    .route_status([(node.name(), need), (peer.name(), theirs)])?
            }
            None => survey.health.traced_need_status(node.name(), need),
        };

        let mut route = Route {
            state: status.state,
            ends: ends.clone(),
            ..Route::default()
        };
        route.merge_status(&status);
        for (name, attachment) in &ends {
            route.record_smallest_mtu(name, attachment.narrowest.as_ref());
        }

        let present = self.state(&Failures::default())?;
        self.add_hops(&mut route, &ends, present);
        if present == PathState::Up && route.state != State::Broken {
            self.add_redundancy(&mut route, &ends);
        }
        Some(route)
    }

    /// Adds what lies between the ends, and the servers.
    fn add_hops(&self, route: &mut Route, ends: &[(NodeName, Attachment)], state: PathState) {
        let (node, need) = self.source;
        let mut via = switches_of(ends.first());

        let peer = self.peer.map(|(peer, _)| peer.name());
        for path in &need.paths {
            if path.is_backup || peer.is_some_and(|peer| !path.next_nodes.contains(peer)) {
                continue;
            }

            if let Some(gateway) = path.gateway {
                via.push(Element::Gateway(gateway.to_string()));
            }
            for host in &path.hosts {
                if host.node != *node.name() {
                    via.push(Element::Node(host.node.clone()));
                }
                if let Some((id, _)) = &host.guest {
                    via.push(Element::Guest(*id));
                }
            }
            if let Some(server) = path.destination {
                add_once(&mut route.servers, server);
            }
        }

        // In a mesh, a third node is on the way if the route fails without it.
        for (name, third) in &self.survey.topology.graph.nodes {
            let forwards = third.need(&need.purpose).is_some_and(|need| need.forwards);
            if forwards
                && state == PathState::Up
                && ends.iter().all(|(end, _)| end != name)
                && self.state(&failure_of_node(name)) == Some(PathState::Down)
            {
                via.push(Element::Node(name.clone()));
            }
        }

        for hop in via.into_iter().chain(switches_of(ends.get(1))) {
            add_once(&mut route.via, hop);
        }
    }

    /// Returns each port, switch and node on the way with its failure. Adds the ports whose switch is
    /// unknown to the route.
    fn failure_cases(
        &self,
        route: &mut Route,
        ends: &[(NodeName, Attachment)],
    ) -> Vec<(Element, Failures)> {
        let topology = &self.survey.topology;
        let mut cases: Vec<(Element, Failures)> = Vec::new();
        let mut switches: BTreeSet<&SwitchId> = BTreeSet::new();
        let mut unplaced = Failures::default();
        for (node, attachment) in ends {
            for (name, port) in usable_ports(attachment) {
                let element = Element::Iface(node.clone(), name.clone());
                cases.push((element.clone(), Failures::down(node, [name])));
                match topology.switch_of(node, name) {
                    SwitchOf::Known(id) => switches.extend([id]),
                    _ if port.peer.is_some() => {}
                    // An LACP system can be one switch or a pair.
                    _ => {
                        unplaced.fail(node, name, PortFailure::Possible);
                        route.unknown_switches.push(element);
                    }
                }
            }
        }

        for (id, switch) in switches
            .iter()
            .filter_map(|id| topology.switches.get_key_value(*id))
        {
            let mut failures = unplaced.clone();
            topology.fail_servers(&BTreeSet::from([id]), &mut failures);
            for (node, port) in &switch.ports {
                failures.fail(node, port, PortFailure::NoCarrier);
            }
            cases.push((Element::Switch(switch.label.clone()), failures));
        }
        for hop in &route.via {
            if let Element::Node(name) = hop {
                cases.push((hop.clone(), failure_of_node(name)));
            }
        }
        cases
    }

    /// Simulates the failure of each port, switch and node on the route, and lists it as redundant
    /// or as a single point of failure. An uncertain outcome goes into neither list.
    fn add_redundancy(&self, route: &mut Route, ends: &[(NodeName, Attachment)]) {
        for (element, mut failures) in self.failure_cases(route, ends) {
            // The graph counts on a port that has a link, also if it hangs.
            for (node, attachment) in ends {
                for (name, _) in attachment.ports().filter(|(_, port)| is_broken(port)) {
                    failures.fail(node, name, PortFailure::NoCarrier);
                }
            }

            match self.state(&failures) {
                Some(PathState::Up)
                    if self.state(&failures.with_unplaced_servers()) != Some(PathState::Up) =>
                {
                    if let Purpose::Storage(id) = &self.source.1.purpose {
                        add_once(&mut route.unknown_switches, Element::Storage(id.clone()));
                    }
                }
                Some(PathState::Up) => route.redundant.push(element),
                Some(PathState::Down) => route.single_points.push(element),
                Some(PathState::Unknown) | None => {}
            }
        }
    }
}

/// Returns the known switches at the working ports of one end of a route.
fn switches_of(end: Option<&(NodeName, Attachment)>) -> Vec<Element> {
    let Some((_, attachment)) = end else {
        return Vec::new();
    };

    let names = usable_ports(attachment).filter_map(|(_, port)| port.switch.clone());
    names.map(Element::Switch).collect()
}

fn usable_ports(attachment: &Attachment) -> impl Iterator<Item = (&IfaceName, &v1::NetworkPort)> {
    attachment.ports().filter(|(_, port)| !is_broken(port))
}

fn is_broken(port: &v1::NetworkPort) -> bool {
    port.state() == v1::State::Broken
}

fn failure_of_node(name: &NodeName) -> Failures {
    Failures {
        nodes: BTreeSet::from([name.clone()]),
        ..Failures::default()
    }
}
