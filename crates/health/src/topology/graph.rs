//! The graph of all nodes' needs and paths, and its cache.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, OnceLock};

use super::change::{self, Change};
use super::directory::{Directory, GuestIndex, PeerNetwork, uses};
use super::tested::Tested;
use super::trace::{Tracer, guest_network, running_guests, storage_users};
use super::{Need, PathState, Stack, cables};
use crate::cluster::{Cache, Cluster, FreshNode, GraphCache, HeldFact, Node, Now, limit_ms};
use crate::cluster::{ConnectionState, SingleFact};
use crate::element::purpose::Purpose;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName, is_guest_interface};
use facts::network::interfaces::Configuration;
use facts::network::link::Link;
use facts::network::planned::{Planned, Running, plan};
use facts::network::stack::{StackPort, is_port, is_veth, port_state};
use facts::network::view::NodeView;
use facts::proxmox::ceph::Ceph;
use facts::proxmox::packages::Packages;
use facts::report::{Fact, Facts, Family};
use facts::system::boot::Boot;
use facts::system::kernel::Naming;

/// The maximum number of cards considered per node. SR-IOV can create hundreds.
const MAX_CARDS: usize = 1_024;
/// The maximum number of ports per node. Those in use come first.
const MAX_PORTS: usize = 64;

/// The kinds of facts that the graph is built from.
const INPUTS: [Family; 18] = [
    Family::Links,
    Family::Bonds,
    Family::Bridges,
    Family::Ovs,
    Family::Routes,
    Family::Lldp,
    Family::Interfaces,
    Family::Guests,
    Family::Storage,
    Family::CorosyncConf,
    Family::Corosync,
    Family::Members,
    Family::Ceph,
    Family::Ha,
    Family::Boot,
    Family::Packages,
    Family::Tasks,
    Family::Tests,
];

/// The needs of all nodes with their paths, as far as the ports. It knows nothing of switches.
#[derive(Debug, Default)]
pub struct Graph {
    pub nodes: BTreeMap<NodeName, GraphNode>,
    /// The running guests, by the hardware addresses of their plugged-in cards.
    pub guests_by_mac: Arc<BTreeMap<HardwareAddress, u32>>,
    /// The networks that join nodes.
    pub(super) networks: Vec<Network>,
    pub tested: Tested,
}

#[derive(Debug, Default)]
pub struct GraphNode {
    /// Whether the node reports its interfaces now. Otherwise all of this is the last known state.
    pub is_current: bool,
    /// Whether its guests, storages and routes are all known, so that no need is missing.
    pub is_complete: bool,
    /// The needs, ordered by purpose.
    pub needs: Vec<Need>,
    /// All storages with their users, but without paths. `needs` lacks the local ones and Ceph's.
    pub(super) storages: Vec<Need>,
    pub ports: BTreeMap<IfaceName, GraphPort>,
    /// The effect of applying the node's network files. `None` if it cannot be predicted.
    pub change: Option<Change>,
    /// The effect of applying them without a boot. `None` unless the next boot renames a card.
    pub change_by_reload: Option<Change>,
    /// Whether some path passes through another node.
    pub(super) depends_on_nodes: bool,
    /// The interfaces above the ports. They are traced when they are first asked for.
    pub(super) interfaces: OnceLock<Vec<(IfaceName, Stack)>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GraphPort {
    pub state: PathState,
    pub far_end: FarEnd,
    /// The chassis id that LLDP showed last. A switch that hangs sends none, but the cable may also
    /// have moved, so this is only a reason to refuse.
    pub(super) last_switch: Option<String>,
}

/// The other end of a port's cable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FarEnd {
    /// A switch, by its LLDP chassis id.
    Switch(String),
    Node(NodeName),
    /// Probably this node, but nothing rules out a switch.
    AssumedNode(NodeName),
    Unknown,
}

/// A network that joins nodes.
#[derive(Debug)]
pub(super) struct Network {
    /// The nodes, each with the index of its need.
    pub(super) members: Vec<(NodeName, usize)>,
    /// Whether some members reach each other over their own cables or through a third member.
    pub(super) is_mesh: bool,
}

impl GraphNode {
    pub fn need(&self, purpose: &Purpose) -> Option<&Need> {
        let first = self.needs.partition_point(|need| need.purpose < *purpose);
        self.needs
            .get(first)
            .filter(|need| need.purpose == *purpose)
    }

    /// Returns the need for a storage. It has no paths unless the storage has a server of its own.
    pub fn storage(&self, id: &str) -> Option<&Need> {
        let mut needs = self.needs.iter().chain(&self.storages);
        needs.find(|need| matches!(&need.purpose, Purpose::Storage(own) if own == id))
    }

    /// Returns the needs, and the storages in use that have no path of their own.
    pub fn needs_and_storages(&self) -> impl Iterator<Item = &Need> {
        let storages = self.storages.iter();
        let local = storages.filter(|need| need.is_in_use() && self.need(&need.purpose).is_none());
        self.needs.iter().chain(local)
    }

    pub(crate) fn corosync_links(&self) -> impl Iterator<Item = &Need> + Clone {
        self.needs.iter().filter(|need| need.is_corosync())
    }

    /// Returns the stacks of all traced paths.
    pub(crate) fn stacks(&self) -> impl Iterator<Item = &Stack> {
        self.needs.iter().flat_map(Need::stacks)
    }

    /// Returns the ports that a bond or bridge combines.
    pub(crate) fn ports_of(&self, card: &IfaceName) -> impl Iterator<Item = &StackPort> {
        let stacks = self.stacks().filter(move |it| it.card() == Some(card));
        stacks.flat_map(|stack| &stack.ports)
    }

    /// Returns the needs with a traced path over this port.
    pub fn needs_on<'a>(&'a self, port: &'a IfaceName) -> impl Iterator<Item = &'a Need> {
        let needs = self.needs.iter();
        needs.filter(|need| need.stacks().any(|stack| stack.has_port(port)))
    }
}

impl FarEnd {
    pub fn node(&self) -> Option<&NodeName> {
        match self {
            Self::Node(node) | Self::AssumedNode(node) => Some(node),
            Self::Switch(_) | Self::Unknown => None,
        }
    }
}

/// A node's fresh facts while it reports, and its last known ones while it is silent.
#[derive(Clone, Copy, Debug)]
pub struct Reporter<'a> {
    pub(super) node: &'a Node,
    pub(super) fresh: Option<FreshNode<'a>>,
}

impl<'a> Reporter<'a> {
    pub fn new(cluster: &'a Cluster, node: &'a Node, now: Now) -> Self {
        let is_reporting = node.is_reporting(now);
        let fresh = is_reporting.then_some(FreshNode { cluster, node, now });
        Self { node, fresh }
    }

    pub fn name(&self) -> &'a NodeName {
        &self.node.name
    }

    /// Traces guest networks that the node may not need yet. Empty if its interfaces are unknown.
    pub fn guest_needs(&self, purposes: &[Purpose]) -> Vec<Need> {
        let Some(view) = self.view() else {
            return Vec::new();
        };
        purposes
            .iter()
            .map(|purpose| guest_network(&view, purpose))
            .collect()
    }

    /// Whether the node's running guests, storages and routes are all known.
    fn is_complete(&self) -> bool {
        let is_absent = |family: Family| self.fact(family) == Some(&family.absent());
        (self.knows_all_running_guests() || is_absent(Family::Guests))
            && (self.storage().is_some() || is_absent(Family::Storage))
            && (self.routes().is_some() || is_absent(Family::Routes))
    }

    fn knows_all_running_guests(&self) -> bool {
        self.guests().is_some_and(|guests| guests.left_out == 0)
            && running_guests(self).all(|guest| guest.config.is_some())
    }

    /// Returns the links without the alternative names that ifupdown2 cannot resolve.
    fn without_unresolved_altnames<'l>(&self, links: &'l [Link]) -> Cow<'l, [Link]> {
        let mut links = Cow::Borrowed(links);
        let is_old = self.packages().and_then(Packages::resolves_altnames) == Some(false);
        if is_old && links.iter().any(|link| !link.altnames.is_empty()) {
            for link in links.to_mut() {
                link.altnames.clear();
            }
        }
        links
    }

    /// Returns the links, if the next boot renames a card. The new name is added as an altname, so
    /// that the files can use it while the prediction keeps today's names.
    fn renamed_links(&self, links: &[Link]) -> Option<Vec<Link>> {
        let renames = Vec::from_iter(boot_renames(self.boot()?));
        if renames.is_empty() {
            return None;
        }

        let mut links = links.to_vec();
        for (old, new) in renames {
            let link = links.iter_mut().find(|link| link.name == *old);
            if let Some(link) = link {
                link.altnames.push(new.clone());
            }
        }
        Some(links)
    }

    /// Returns the configuration that the next reload or boot applies, and the network that it builds
    /// from these links.
    fn planned_network(&self, links: &[Link]) -> Option<(&Configuration, Planned)> {
        // Interfaces in an unread file would look removed.
        let read_state = self.fact(Family::Interfaces)?.read_state();
        let files = self
            .interfaces()
            .filter(|_| read_state.problems.is_empty())?;
        let current = files.current.as_ref()?;
        let next = files.pending.as_ref().unwrap_or(current);

        let running = Running {
            links,
            ..self.running_network()?
        };
        Some((next, plan(next, current.applied(), &running)?))
    }

    /// Indexes the node's running network for tracing. `None` if its interfaces are unknown.
    fn view(&self) -> Option<NodeView<'_>> {
        let configuration = self.interfaces().and_then(|files| files.current.as_ref());
        Some(NodeView::new(&self.running_network()?, configuration))
    }
}

/// Returns the cards that a link file renames at the next boot, each with its new name.
fn boot_renames(boot: &Boot) -> impl Iterator<Item = (&IfaceName, &String)> {
    let cards = boot.kernels.iter().flat_map(|kernel| &kernel.cards);
    cards.take(MAX_CARDS).filter_map(|card| match &card.naming {
        Naming::LinkFile(new) if new != card.name.as_str() => Some((&card.name, new)),
        _ => None,
    })
}

impl Facts for Reporter<'_> {
    fn fact(&self, family: Family) -> Option<&Fact> {
        match &self.fresh {
            Some(fresh) => fresh.fact(family),
            None => self.node.seen.fact(family),
        }
    }

    /// A node that loses its path to Ceph gets no answer from it, and still has the same needs.
    fn ceph(&self) -> Option<&Ceph> {
        match self.fact(Family::Ceph)? {
            Fact::Ceph(reading) => reading.known().or(self.node.past.last_ceph.as_deref()),
            _ => None,
        }
    }
}

/// The part of a node that follows from its own facts and the directory alone. Tracing is most of the
/// work for a graph, so this is kept while other nodes change.
#[derive(Default)]
struct NodeTrace {
    /// Those of Ceph's networks that the node takes part in.
    ceph: Vec<Purpose>,
    storages: Vec<Need>,
    needs: Arc<Vec<Need>>,
    ports: BTreeMap<IfaceName, GraphPort>,
    /// The prediction behind [`GraphNode::change`].
    prediction: Option<Prediction>,
    /// The prediction behind [`GraphNode::change_by_reload`].
    reload_prediction: Option<Prediction>,
}

/// A node as its network files would make it.
struct Prediction {
    needs: Arc<Vec<Need>>,
    /// The change without the harms that depend on the other nodes' paths.
    change: Change,
    reset_cards: Vec<IfaceName>,
}

/// Returns the cards that have worked with these network files, until a reset or a reload of their
/// driver took them out of their bond (machine `driver-reloaded`). They are younger than the bond.
fn reset_cards(node: &Reporter<'_>, links: &[Link]) -> Option<Vec<IfaceName>> {
    let files = node.interfaces()?;
    if files.pending.is_some() || files.current.as_ref()?.is_edited() {
        return None;
    }

    let masters = BTreeSet::from_iter(links.iter().filter_map(|link| link.master.as_ref()));
    let is_master = |link: &&Link| masters.contains(&link.name);
    let set_up = links
        .iter()
        .filter(is_master)
        .filter_map(|it| it.ifindex)
        .min()?;
    let mut cards = node.boot()?.since_boot.as_ref()?.cards.clone()?;
    cards.retain(|card| {
        links
            .iter()
            .any(|it| it.name == *card && it.ifindex > Some(set_up))
    });
    Some(cards)
}

impl Prediction {
    /// Returns the predicted change, with the harms that depend on the other nodes' paths added.
    fn complete_change(&self, graph: &Graph, name: &NodeName) -> Option<Change> {
        let mut change = self.change.clone();
        let mut harms = change::compare(graph, name, &self.needs, &change.risky_options)?;
        harms.retain(|harm| match &harm.kind {
            change::HarmKind::OtherPorts { ports, is_certain } => {
                *is_certain || !ports.iter().all(|port| self.reset_cards.contains(port))
            }
            _ => true,
        });
        change.harms.extend(harms);
        change.add_taken_addresses(graph, name);
        Some(change)
    }
}

impl NodeTrace {
    /// Traces a node's needs and ports, and predicts what applying its network files would do.
    fn new(
        node: &Reporter<'_>,
        view: Option<&NodeView<'_>>,
        directory: &Directory,
        ceph: Vec<Purpose>,
    ) -> Self {
        let mut trace = Self {
            ceph,
            storages: storage_users(node, directory),
            ..Self::default()
        };
        let Some(view) = view else {
            return trace;
        };

        trace.needs = Arc::new(trace.trace_needs(node, view, directory));
        trace.ports = graph_ports(view, &trace.needs);

        if node.fresh.is_some() {
            let links = node.without_unresolved_altnames(view.links);
            let as_named_now = trace.predict(node, &links, directory);
            if let Some(renamed) = node.renamed_links(&links) {
                trace.prediction = trace.predict(node, &renamed, directory);
                trace.reload_prediction = as_named_now;
            } else {
                trace.prediction = as_named_now;
            }
        }
        trace
    }

    fn trace_needs(
        &self,
        node: &Reporter<'_>,
        view: &NodeView<'_>,
        directory: &Directory,
    ) -> Vec<Need> {
        let tracer = Tracer {
            node,
            view,
            directory,
            ceph: &self.ceph,
            storages: &self.storages,
        };
        tracer.needs()
    }

    /// Traces the node's needs in the network that its files would build from `links`.
    fn predict(
        &self,
        node: &Reporter<'_>,
        links: &[Link],
        directory: &Directory,
    ) -> Option<Prediction> {
        let (next, planned) = node.planned_network(links)?;
        let state = Running {
            links: &planned.links,
            bonds: &planned.bonds,
            bridges: &planned.bridges,
            ovs: planned.ovs.as_ref(),
            routes: Some(&planned.routes),
        };
        let view = NodeView::new(&state, Some(next));

        let mut change = Change::default();
        change.add_conflicts(node.name(), &view, directory);
        change.add_lost_tags(&self.needs, links, &view);
        change.missing_ports.clone_from(&planned.missing_ports);
        change.risky_options.clone_from(&planned.risky_options);
        change.new_addresses = change::new_addresses(links, &view);

        let needs = self.trace_needs(node, &view, directory);
        let stacks = needs.iter().flat_map(Need::stacks);
        change.defects = stacks.filter_map(|stack| stack.defect.clone()).collect();
        change.only_adds = !next.runs_commands()
            && change::keeps_links(links, &view)
            && change::keeps_paths(&self.needs, &needs);

        // The files of most nodes change nothing, so one copy is enough.
        let needs = match needs == *self.needs {
            true => Arc::clone(&self.needs),
            false => Arc::new(needs),
        };
        Some(Prediction {
            reset_cards: reset_cards(node, links).unwrap_or_default(),
            needs,
            change,
        })
    }
}

impl Graph {
    /// Builds the graph from the nodes' traces: it joins their networks, finds cables, and adds
    /// test results and predicted changes.
    fn assemble<'a>(
        views: &'a [(Reporter<'a>, Option<NodeView<'a>>)],
        reporters: &[Reporter<'_>],
        directory: &Directory,
        traces: &BTreeMap<NodeName, Arc<NodeTrace>>,
    ) -> Self {
        let mut graph = Self {
            guests_by_mac: Arc::clone(&directory.guests.ids_by_mac),
            ..Self::default()
        };
        for (node, view) in views {
            let Some(trace) = traces.get(node.name()) else {
                continue;
            };
            let mut part = GraphNode {
                is_current: view.is_some() && node.fresh.is_some(),
                is_complete: view.is_some() && node.is_complete(),
                needs: trace.needs.to_vec(),
                storages: trace.storages.clone(),
                ports: trace.ports.clone(),
                ..GraphNode::default()
            };
            for (name, port) in &mut part.ports {
                let past = node.node.past.port(name);
                let chassis = past.chassis.as_ref().filter(|_| past.expects_lldp());
                port.last_switch = chassis.map(|chassis| chassis.id.clone());
            }
            graph.nodes.insert(node.name().clone(), part);
        }

        for network in &directory.networks {
            graph.add_network(network, reporters);
        }
        cables::find(&mut graph, views);
        graph.tested = Tested::new(&graph, views);

        for (name, trace) in traces {
            let predictions = [&trace.prediction, &trace.reload_prediction];
            let changes =
                predictions.map(|prediction| prediction.as_ref()?.complete_change(&graph, name));
            if let Some(part) = graph.nodes.get_mut(name) {
                [part.change, part.change_by_reload] = changes;
            }
        }
        graph
    }

    /// Links the needs that belong to one network, and marks the routers among its members.
    fn add_network(&mut self, network: &PeerNetwork, reporters: &[Reporter<'_>]) {
        let mut joined = Network {
            members: self.need_indices(network),
            is_mesh: false,
        };

        let others = network.members.len().saturating_sub(1);
        let mut is_mesh = false;
        let mut relays: Vec<NodeName> = Vec::new();
        for (_, _, need) in self.members(&joined) {
            for path in &need.paths {
                let reaches_only_some = (1..others).contains(&path.next_nodes.len());
                is_mesh |= reaches_only_some && need.is_traced();
                relays.extend(path.relays.iter().cloned());
            }
        }
        joined.is_mesh = is_mesh;

        for (name, index) in &joined.members {
            if relays.contains(name)
                && let Some(node) = self.nodes.get_mut(name)
                && let Some(need) = node.needs.get_mut(*index)
            {
                let reporter = reporters.iter().find(|reporter| reporter.name() == name);
                let forwards = reporter.and_then(|reporter| reporter.routes()?.forwards);
                need.forwards |= forwards != Some(false);
            }
        }
        self.networks.push(joined);
    }

    /// Returns the members of a network, each with the index of its need for that network.
    fn need_indices(&self, network: &PeerNetwork) -> Vec<(NodeName, usize)> {
        let mut indices = Vec::new();
        for (name, address) in &network.members {
            let is_it = |need: &Need| need.purpose == network.purpose && need.address == *address;
            if let Some(index) = self.needs_of(name).iter().position(is_it) {
                indices.push((name.clone(), index));
            }
        }
        indices
    }

    /// Returns the nodes of a network, each with its need for that network.
    pub(super) fn members<'a>(
        &'a self,
        network: &'a Network,
    ) -> impl Iterator<Item = (&'a NodeName, &'a GraphNode, &'a Need)> {
        network.members.iter().filter_map(|(name, index)| {
            let node = self.nodes.get(name)?;
            Some((name, node, node.needs.get(*index)?))
        })
    }

    /// Returns the members of each network that joins nodes, with their needs.
    pub fn peer_networks(&self) -> impl Iterator<Item = Vec<(&NodeName, &Need)>> {
        self.networks.iter().map(|network| {
            let members = self.members(network);
            members.map(|(name, _, need)| (name, need)).collect()
        })
    }

    /// Returns the part of one node. One that the graph lacks is not current, and has no needs or ports.
    pub fn node(&self, name: &NodeName) -> &GraphNode {
        static UNKNOWN: LazyLock<GraphNode> = LazyLock::new(GraphNode::default);
        self.nodes.get(name).unwrap_or(&UNKNOWN)
    }

    pub fn need(&self, node: &NodeName, purpose: &Purpose) -> Option<&Need> {
        self.node(node).need(purpose)
    }

    pub fn storage(&self, node: &NodeName, id: &str) -> Option<&Need> {
        self.node(node).storage(id)
    }

    /// Returns the needs of a node. Empty if the graph lacks the node.
    pub fn needs_of(&self, node: &NodeName) -> &[Need] {
        &self.node(node).needs
    }

    /// Returns the nodes that report their interfaces now.
    pub fn current(&self) -> impl Iterator<Item = (&NodeName, &GraphNode)> {
        self.nodes.iter().filter(|(_, node)| node.is_current)
    }
}

/// Traces a guest network that the node does not need yet. `None` if its interfaces are unknown.
pub fn guest_need(node: &FreshNode<'_>, purpose: &Purpose) -> Option<Need> {
    let reporter = Reporter::new(node.cluster, node.node, node.now);
    reporter.view().map(|view| guest_network(&view, purpose))
}

impl Graph {
    /// Returns a node's part only if it is current and lacks no need, as good news requires.
    pub fn fully_known(&self, name: &NodeName) -> Option<&GraphNode> {
        let node = self.nodes.get(name)?;
        (node.is_current && node.is_complete).then_some(node)
    }

    /// Traces one interface down to its ports. `None` if the node does not have it.
    pub fn interface_stack(&self, node: &FreshNode<'_>, name: &IfaceName) -> Option<Stack> {
        if let Some((_, stack)) = self.interface_stacks(node).find(|(own, _)| own == name) {
            return Some(stack.clone());
        }

        // The kernel does not list the bonds of Open vSwitch.
        let reporter = Reporter::new(node.cluster, node.node, node.now);
        Stack::of_interface(&reporter.view()?, name)
    }

    /// Returns the node's own interfaces above its ports, each traced down to them.
    pub(crate) fn interface_stacks<'a>(
        &'a self,
        node: &FreshNode<'_>,
    ) -> std::slice::Iter<'a, (IfaceName, Stack)> {
        let Some(traced) = self.nodes.get(node.name()) else {
            return [].iter();
        };
        let stacks = traced.interfaces.get_or_init(|| trace_interfaces(node));
        stacks.iter()
    }
}

fn trace_interfaces(node: &FreshNode<'_>) -> Vec<(IfaceName, Stack)> {
    let reporter = Reporter::new(node.cluster, node.node, node.now);
    let Some(view) = reporter.view() else {
        return Vec::new();
    };

    view.links
        .iter()
        .filter(|link| !is_port(link) && !is_guest_interface(link.name.as_str()))
        .take(MAX_CARDS)
        .filter_map(|link| Some((link.name.clone(), Stack::of_interface(&view, &link.name)?)))
        .collect()
}

/// Returns the node's cards. A veth counts only if a path uses it.
fn graph_ports(view: &NodeView<'_>, needs: &[Need]) -> BTreeMap<IfaceName, GraphPort> {
    let mut used = Vec::new();
    let mut spare = Vec::new();
    for link in view.links {
        if used.len() + spare.len() == MAX_CARDS {
            break;
        }
        if !is_port(link) || is_guest_interface(link.name.as_str()) {
            continue;
        }

        let mut paths = needs.iter().flat_map(|need| &need.paths);
        if paths.any(|path| path.stack.has_port(&link.name)) {
            used.push(link);
        } else if !is_veth(link) || view.addresses().any(|(home, _)| home.name == link.name) {
            spare.push(link);
        }
    }

    let mut ports = BTreeMap::new();
    for link in used.into_iter().chain(spare).take(MAX_PORTS) {
        let port = GraphPort {
            state: port_state(view, link),
            far_end: FarEnd::Unknown,
            last_switch: None,
        };
        ports.insert(link.name.clone(), port);
    }
    ports
}

/// The facts of one node that a graph was built from.
struct NodeInputs {
    name: NodeName,
    state: (ConnectionState, bool),
    all_facts: Arc<BTreeMap<Family, HeldFact>>,
    /// Those of [`INPUTS`] that counted.
    facts: [Option<Arc<Fact>>; INPUTS.len()],
}

impl NodeInputs {
    fn of(node: &Node, now: Now) -> Self {
        Self {
            name: node.name.clone(),
            state: (node.seen.connection, node.is_reporting(now)),
            all_facts: Arc::clone(&node.seen.facts),
            facts: INPUTS.map(|family| usable_fact(node, family, now).cloned()),
        }
    }

    /// Whether the node has the same state as then, and equivalent facts of these kinds.
    fn matches(
        &self,
        node: &Node,
        now: Now,
        families: &[Family],
        is_alike: impl Fn(&Fact, &Fact) -> bool,
    ) -> bool {
        if self.name != node.name || self.state != (node.seen.connection, node.is_reporting(now)) {
            return false;
        }

        for (family, old) in INPUTS.into_iter().zip(&self.facts) {
            if !families.contains(&family) {
                continue;
            }
            let is_same = match (old.as_ref(), usable_fact(node, family, now)) {
                (Some(old), Some(new)) => Arc::ptr_eq(old, new) || is_alike(old, new),
                (old, new) => old.is_none() && new.is_none(),
            };
            if !is_same {
                return false;
            }
        }
        true
    }
}

/// Returns a node's fact if it is fresh, or the last one of a silent node.
fn usable_fact(node: &Node, family: Family, now: Now) -> Option<&Arc<Fact>> {
    let held = node.held(family)?;
    let counts = !node.is_reporting(now) || held.age_ms(now) <= limit_ms(family);
    counts.then_some(&held.fact)
}

/// Whether two readings give the same graph. These facts change often in parts that it ignores.
fn have_same_structure(one: &Fact, other: &Fact) -> bool {
    let (one, other) = (SingleFact(Some(one)), SingleFact(Some(other)));
    if let (Some(a), Some(b)) = (one.ha(), other.ha()) {
        a.config == b.config && a.nodes().eq(b.nodes())
    } else if let (Some(a), Some(b)) = (one.bridges(), other.bridges()) {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.has_same_settings(b))
    } else if let (Some(a), Some(b)) = (one.ovs(), other.ovs()) {
        (&a.bridges, &a.bonds) == (&b.bridges, &b.bonds)
    } else if let (Some(a), Some(b)) = (one.boot(), other.boot()) {
        boot_renames(a).eq(boot_renames(b))
    } else if let (Some(a), Some(b)) = (one.packages(), other.packages()) {
        a.resolves_altnames() == b.resolves_altnames()
    } else if let (Some(a), Some(b)) = (one.ceph(), other.ceph()) {
        (&a.networks, &a.daemons) == (&b.networks, &b.daemons)
    } else if let (Some(a), Some(b)) = (one.storage(), other.storage()) {
        (&a.configured, &a.iscsi_portals) == (&b.configured, &b.iscsi_portals)
    } else if let (Some(a), Some(b)) = (one.tasks(), other.tasks()) {
        a.written_storages().eq(b.written_storages())
    } else {
        false
    }
}

/// A graph, and the facts and parts that it was built from.
#[derive(Clone)]
pub(crate) struct CachedGraph {
    inputs: Vec<Arc<NodeInputs>>,
    directory: Arc<Directory>,
    traces: Arc<BTreeMap<NodeName, Arc<NodeTrace>>>,
    graph: Arc<Graph>,
}

impl CachedGraph {
    /// Builds the graph. It reuses the parts of an `earlier` one whose inputs are unchanged.
    fn build(cluster: &Cluster, now: Now, earlier: Option<&Self>) -> Self {
        let nodes = cluster.nodes.values();
        let nodes = nodes.filter(|node| node.seen.connection != ConnectionState::Revoked);
        let reporters = Vec::from_iter(nodes.map(|node| Reporter::new(cluster, node, now)));
        let views = Vec::from_iter(reporters.iter().map(|node| (*node, node.view())));

        let guests = match earlier.filter(|earlier| earlier.has_same_guests(cluster, now)) {
            Some(earlier) => Arc::clone(&earlier.directory.guests),
            None => Arc::new(GuestIndex::new(&reporters)),
        };
        let directory = Directory::new(&views, guests);
        let earlier = earlier.filter(|earlier| *earlier.directory == directory);

        let mut traces = BTreeMap::new();
        for (node, view) in &views {
            let mut ceph = vec![Purpose::CephPublic, Purpose::CephCluster];
            ceph.retain(|purpose| uses(&views, node, purpose));
            let kept = earlier.and_then(|earlier| earlier.reusable_trace_of(node.node, now));
            let trace = match kept.filter(|trace| trace.ceph == ceph) {
                Some(trace) => Arc::clone(trace),
                None => Arc::new(NodeTrace::new(node, view.as_ref(), &directory, ceph)),
            };
            traces.insert(node.name().clone(), trace);
        }

        let graph = Graph::assemble(&views, &reporters, &directory, &traces);
        let nodes = cluster.nodes.values();
        Self {
            inputs: nodes
                .map(|node| Arc::new(NodeInputs::of(node, now)))
                .collect(),
            directory: Arc::new(directory),
            traces: Arc::new(traces),
            graph: Arc::new(graph),
        }
    }

    /// Whether the graph is still valid. Unlike [`Self::has_same_inputs`], it skips the facts of a
    /// node that has had no update.
    fn is_unchanged(&self, cluster: &Cluster, now: Now) -> bool {
        self.all_inputs(cluster, |node, then| {
            let is_same = then.state == (node.seen.connection, node.is_reporting(now))
                && Arc::ptr_eq(&then.all_facts, &node.seen.facts);
            is_same || then.matches(node, now, &INPUTS, |_, _| false)
        })
    }

    /// Whether every node still has the very facts that the graph was built from.
    fn has_same_inputs(&self, cluster: &Cluster, now: Now) -> bool {
        self.all_inputs(cluster, |node, then| {
            then.matches(node, now, &INPUTS, |_, _| false)
        })
    }

    /// Whether the guest and HA facts of every node still give the same guest index.
    fn has_same_guests(&self, cluster: &Cluster, now: Now) -> bool {
        self.all_inputs(cluster, |node, then| {
            then.matches(node, now, &GuestIndex::INPUTS, have_same_structure)
        })
    }

    fn all_inputs(&self, cluster: &Cluster, fit: impl Fn(&Node, &NodeInputs) -> bool) -> bool {
        let mut nodes = cluster.nodes.values().zip(&self.inputs);
        self.inputs.len() == cluster.nodes.len() && nodes.all(|(node, then)| fit(node, then))
    }

    /// Returns the node's inputs, unless its facts have changed since in a way that matters.
    fn unchanged_inputs_of(&self, node: &Node, now: Now) -> Option<&Arc<NodeInputs>> {
        let then = self.inputs.iter().find(|inputs| inputs.name == node.name)?;
        let is_same = then.matches(node, now, &INPUTS, have_same_structure);
        is_same.then_some(then)
    }

    /// Returns the node's cached trace, unless its facts have changed in a way that matters.
    fn reusable_trace_of(&self, node: &Node, now: Now) -> Option<&Arc<NodeTrace>> {
        self.unchanged_inputs_of(node, now)?;
        self.traces.get(&node.name)
    }
}

impl Cluster {
    /// Returns the graph of needs and paths. It is rebuilt only after the network has changed.
    pub fn graph(&self, now: Now) -> Arc<Graph> {
        let build = |earlier: Option<&CachedGraph>| CachedGraph::build(self, now, earlier);
        let cached = self.cache.graph(build);
        if cached.is_unchanged(self, now) {
            return Arc::clone(&cached.graph);
        }

        // Nodes go silent without an update, and clones of the cluster can differ.
        let substitute = self.cache.substitute(
            |last: &CachedGraph| last.has_same_inputs(self, now),
            || CachedGraph::build(self, now, Some(cached)),
        );
        Arc::clone(&substitute.graph)
    }
}

impl GraphCache for Cache {
    type Graph = CachedGraph;

    /// Drops the graph if the node's new facts change it, or if some of them have gone stale.
    fn after_update(cached: &Arc<CachedGraph>, node: &Node, now: Now) -> Option<Arc<CachedGraph>> {
        let before = cached.unchanged_inputs_of(node, now)?;
        if Arc::ptr_eq(&before.all_facts, &node.seen.facts) {
            return Some(Arc::clone(cached));
        }

        let mut kept = CachedGraph::clone(cached);
        if let Some(own) = kept.inputs.iter_mut().find(|own| Arc::ptr_eq(own, before)) {
            *own = Arc::new(NodeInputs::of(node, now));
        }
        Some(Arc::new(kept))
    }
}
