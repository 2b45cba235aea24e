//! The way from one node into one network, with its state.

use core::net::IpAddr;

use super::findings;
use super::port::{BondSummary, Port, PortState, link};
use crate::finding::Finding;
use crate::rule::RuleId;
use crate::scene::Scene;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Facts as _;
use health::fleet::Hearing;
use health::purpose::Purpose;
use health::topology::tested::{Loss, Tested};
use health::topology::{Basis, Defect, Need, Path, PathState, Reporter, Topology};

/// How well a network works, from the best to the worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum NeedState {
    /// The node does not have this bridge, and none of its running guests needs it.
    Absent,
    Working,
    #[default]
    Unknown,
    Degraded,
    Broken,
}

/// All paths of one need, side by side. The default is that of a node of which nothing is known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attachment {
    pub state: NeedState,
    pub address: Option<IpAddr>,
    /// The interfaces above the ports, from the top down, each with its MTU.
    pub interfaces: Vec<(IfaceName, Option<u32>)>,
    /// The VLAN tags on the cable.
    pub vlans: Vec<u16>,
    /// For a guests' bridge that filters VLANs: the first and last id of each range on its uplink.
    pub allowed_vlans: Vec<(u16, u16)>,
    /// The interface with the smallest MTU, and that MTU.
    pub narrowest: Option<(IfaceName, u32)>,
    pub bond: Option<BondSummary>,
    pub ports: Vec<Port>,
    pub is_internal: bool,
    /// The faults. These do not name the node, so that equal faults compare equal.
    pub problems: Vec<String>,
    /// The rule and the headline of each further fault.
    pub findings: Vec<(RuleId, String)>,
}

impl Attachment {
    pub(super) fn uses(&self, name: &IfaceName) -> bool {
        self.interfaces.iter().any(|(it, _)| it == name) || self.has_port(name)
    }

    pub(super) fn has_port(&self, name: &IfaceName) -> bool {
        self.ports.iter().any(|port| port.name == *name)
    }
}

/// Everything that attachments are built from.
pub(super) struct Survey<'a> {
    pub(super) topology: Topology,
    /// Sorted by name.
    pub(super) nodes: Vec<Reporter<'a>>,
    faults: Vec<&'a Finding>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(scene: &Scene<'a>, found: &'a [Finding]) -> Self {
        let (cluster, now) = (scene.cluster, scene.now);
        let nodes = cluster.nodes.values();
        let nodes = nodes.filter(|node| node.seen.hearing != Hearing::Revoked);
        Self {
            topology: Topology::from_cluster(cluster, now, scene.site),
            nodes: nodes.map(|it| Reporter::new(cluster, it, now)).collect(),
            faults: found.iter().filter(|it| findings::is_fault(it)).collect(),
        }
    }

    pub(super) fn node(&self, name: &str) -> Option<&Reporter<'a>> {
        self.nodes.iter().find(|it| it.name().as_str() == name)
    }

    pub(super) fn needs(&self, name: &NodeName) -> &[Need] {
        let node = self.topology.graph.nodes.get(name);
        node.map(|it| it.needs.as_slice()).unwrap_or_default()
    }

    pub(super) fn is_current(&self, name: &NodeName) -> bool {
        let node = self.topology.graph.nodes.get(name);
        node.is_some_and(|it| it.is_current)
    }

    /// Describes a need of the node. With a `peer`, the direct paths to other nodes are left out.
    pub(super) fn attachment(
        &self,
        node: &Reporter<'_>,
        need: &Need,
        peer: Option<&NodeName>,
    ) -> Attachment {
        let traced = need.paths.iter().filter(|_| need.basis == Basis::Traced);
        let mut paths: Vec<&Path> = traced.collect();
        let is_direct = |path: &&Path| peer.is_some_and(|it| path.next_nodes.contains(it));
        if paths.iter().any(is_direct) {
            paths.retain(is_direct);
        }
        let mut attachment = self.describe(node, need, &paths);
        if self.is_current(node.name()) {
            self.judge(node, need, &paths, &mut attachment);
        }
        attachment
    }

    fn describe(&self, node: &Reporter<'_>, need: &Need, paths: &[&Path]) -> Attachment {
        let mut it = Attachment::default();
        for Path {
            stack, is_backup, ..
        } in paths.iter().copied()
        {
            for name in &stack.through {
                if !it.uses(name) {
                    let mtu = link(node, name).and_then(|link| link.mtu_bytes);
                    it.interfaces.push((name.clone(), mtu));
                }
            }
            for port in &stack.ports {
                if !it.has_port(&port.name) {
                    let is_standby = port.is_standby || *is_backup;
                    let port = Port::new(&self.topology, node, &port.name, port.state, is_standby);
                    it.ports.push(port);
                }
            }
            for vlan in &stack.vlans {
                add_once(&mut it.vlans, vlan.get());
            }
        }
        let stacks = || paths.iter().map(|path| &path.stack);
        let narrowest = stacks().filter_map(|stack| stack.narrowest.clone());
        it.narrowest = narrowest.min_by_key(|(_, mtu)| *mtu);
        it.is_internal = !paths.is_empty() && stacks().all(|stack| stack.is_internal);
        let mut interfaces = stacks().flat_map(|stack| &stack.through);
        it.bond = interfaces.find_map(|name| BondSummary::find(node, name));
        if matches!(need.purpose, Purpose::Guests { .. }) {
            it.allowed_vlans = allowed_vlans(node, &it);
        } else {
            let mut tops = stacks().filter_map(|stack| stack.top());
            it.address = need.address.or_else(|| address(node, tops.next()?));
        }
        it
    }

    /// Sets the state of a reporting node's attachment, and the reasons for it.
    fn judge(&self, node: &Reporter<'_>, need: &Need, paths: &[&Path], it: &mut Attachment) {
        let defects = || paths.iter().filter_map(|path| path.stack.defect.as_ref());
        let failure = observed_failure(node, need, paths);
        let tested = &self.topology.graph.tested;
        let is_down =
            failure.is_some() || tested.breaks_all(node.name(), need, paths.iter().copied());
        let problems = defects().map(ToString::to_string);
        let problems = problems.chain(it.ports.iter().filter_map(Port::problem));
        let problems = problems.chain(test_problems(tested, node.name(), paths));
        for problem in problems.chain(failure) {
            add_once(&mut it.problems, problem);
        }
        let is_unneeded = matches!(need.purpose, Purpose::Guests { .. }) && need.guests.is_empty();
        if is_unneeded && defects().any(|defect| matches!(defect, Defect::Missing(_))) {
            it.state = NeedState::Absent;
            return;
        }
        let state = self.topology.graph.state(node.name(), need);
        if is_down || state == PathState::Down {
            it.state = NeedState::Broken;
            return;
        }
        let faults = self.faults.iter();
        let faults = faults.filter(|one| findings::concerns(one, node.name(), &need.purpose, it));
        let faults = Vec::from_iter(faults.map(|one| (one.rule, one.text.headline.clone())));
        it.findings = faults;
        let doubt = doubt(node, need, state, it);
        it.state = match doubt {
            _ if !it.problems.is_empty() || !it.findings.is_empty() => NeedState::Degraded,
            Some(_) => NeedState::Unknown,
            None => NeedState::Working,
        };
        it.problems.extend(doubt.map(str::to_owned));
    }
}

/// Returns why the attachment is not known to work.
fn doubt(
    node: &Reporter<'_>,
    need: &Need,
    state: PathState,
    attachment: &Attachment,
) -> Option<&'static str> {
    let filters = |(name, _): &(IfaceName, Option<u32>)| {
        link(node, name).is_some_and(|link| link.vlan_filtering == Some(true))
    };
    let lacks_vlan_table = matches!(need.purpose, Purpose::Guests { .. })
        && !attachment.vlans.is_empty()
        && !attachment.is_internal
        && attachment.allowed_vlans.is_empty()
        && attachment.interfaces.iter().any(filters);
    let mut ports = attachment.ports.iter();
    if !need.is_traced() {
        Some("the path cannot be traced to a port")
    } else if state == PathState::Unknown || ports.any(|it| it.state == PortState::Unknown) {
        Some("the state of a port is unknown")
    } else {
        lacks_vlan_table.then_some("the VLANs of the uplink are unknown")
    }
}

/// Describes where active tests lose the traffic of these paths, also on standby ports.
fn test_problems(tested: &Tested, node: &NodeName, paths: &[&Path]) -> Vec<String> {
    let mut problems = Vec::new();
    for stack in paths.iter().map(|path| &path.stack) {
        let of_vlan = stack.vlans.first().map(|id| format!(" in VLAN {id}"));
        let of_vlan = of_vlan.unwrap_or_default();
        let at = |name: &IfaceName| {
            let size = match tested.loss(node, name, stack)? {
                Loss::All => String::new(),
                Loss::Large(bytes) => format!(" of {bytes} bytes"),
            };
            Some(format!("test packets{size}{of_vlan} are lost at {name}"))
        };
        // A fault of the whole bond stands for those of its ports.
        match stack.card().and_then(at) {
            Some(problem) => problems.push(problem),
            None => problems.extend(stack.ports.iter().filter_map(|port| at(&port.name))),
        }
        if tested.is_split(node, stack) {
            problems.push(format!("some test packets{of_vlan} are lost between nodes"));
        }
    }
    problems
}

/// Returns what shows that the need fails, even if the node's own part of the path is in order.
fn observed_failure(node: &Reporter<'_>, need: &Need, paths: &[&Path]) -> Option<String> {
    let is_inactive = |id: &String| {
        let inactive = node.storage().and_then(|it| it.inactive.as_ref());
        inactive.is_some_and(|all| all.contains(id))
    };
    match &need.purpose {
        Purpose::Corosync(link) => {
            let is_alone = is_disconnected(node, *link, None);
            is_alone.then(|| format!("corosync reaches no other node over link {link}"))
        }
        Purpose::Storage(id) if is_inactive(id) => Some(format!("storage {id} is inactive")),
        purpose if purpose.is_between_nodes() => None,
        _ => {
            let routes = node.routes()?;
            let failed = |path: &&Path| path.neighbour(routes).filter(|it| it.has_failed);
            let entries = paths.iter().map(failed).collect::<Option<Vec<_>>>()?;
            Some(format!("{} does not answer", entries.first()?.address))
        }
    }
}

/// Whether corosync has lost the node with this id on a link, or else all other nodes.
pub(super) fn is_disconnected(node: &Reporter<'_>, link: LinkNumber, id: Option<u32>) -> bool {
    let Some(corosync) = node.corosync() else {
        return false;
    };
    let links = corosync.links.iter().flatten().filter(|it| it.link == link);
    let peers = links.flat_map(|it| it.peers.iter().flatten());
    let others = peers.filter(|it| it.local != Some(true) && Some(it.node_id) != corosync.node_id);
    let wanted = others.filter(|it| id.is_none_or(|id| id == it.node_id));
    wanted.map(|it| it.connected == Some(false)).min() == Some(true)
}

fn address(node: &Reporter<'_>, interface: &IfaceName) -> Option<IpAddr> {
    let mut all = link(node, interface)?.addresses.iter().flatten();
    let global = all.find(|it| !matches!(it.scope.as_deref(), Some("link" | "host")))?;
    Some(global.address)
}

/// Returns the VLANs of the first uplink that is limited to a list of them.
fn allowed_vlans(node: &Reporter<'_>, attachment: &Attachment) -> Vec<(u16, u16)> {
    let bridges = node.bridges().into_iter().flatten();
    let aware = bridges.filter(|bridge| bridge.vlan_filtering == Some(true));
    let ports = aware.flat_map(|bridge| &bridge.ports);
    let mut uplinks = ports.filter(|port| attachment.uses(&port.name));
    if let Some(ranges) = uplinks.find_map(|port| port.vlans.as_ref()) {
        return Vec::from_iter(ranges.iter().map(|it| (it.first.get(), it.last.get())));
    }
    let is_used = |name: &String| IfaceName::new(name).is_ok_and(|name| attachment.uses(&name));
    let bridges = node.ovs().into_iter().flat_map(|ovs| &ovs.bridges);
    let ports = bridges.flat_map(|bridge| &bridge.ports);
    let mut trunks = ports.filter(|port| !port.trunks.is_empty());
    let uplink = trunks.find(|port| port.name.as_ref().is_some_and(is_used));
    let ids = uplink.into_iter().flat_map(|port| &port.trunks);
    ids.map(|id| (*id, *id)).collect()
}

pub(super) fn add_once<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}
