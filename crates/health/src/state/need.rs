//! The health of a need: its paths inside the node, its tests, and whether the far end answers.

use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::locate::Loss;
use crate::topology::{Basis, Defect, Need, Path, PathState, Stack, guest_need};
use crate::world::need::failed_neighbour;

impl Health<'_> {
    /// Returns the node's needs, with the storages in use that have no path of their own.
    pub(super) fn needs_of(&self, name: &NodeName) -> impl Iterator<Item = &Need> + use<'_> {
        self.world.graph.node(name).needs_and_storages()
    }

    /// Judges all of a node's needs with this purpose, also one that it would only get with a guest.
    pub(super) fn purpose_status(&self, node: &FreshNode<'_>, purpose: &Purpose) -> Status {
        let traced = self.world.graph.node(node.name());
        if !traced.is_current {
            return Status::unread(node, Family::Links);
        }

        if traced.need(purpose).is_some() {
            let needs = traced.needs.iter().filter(|need| need.purpose == *purpose);
            return Status::worst(needs.map(|need| self.need_status(node, need)));
        }

        if let Purpose::Storage(id) = purpose
            && traced.storage(id).is_some()
        {
            return self.storage_answer(node, id);
        }
        if matches!(purpose, Purpose::Guests { .. })
            && let Some(need) = guest_need(node, purpose)
            && !lacks_bridge(&need)
        {
            return self.need_status(node, &need);
        }

        let source = source_family(purpose);
        if !node.is_known(source) {
            return Status::unread(node, source);
        }
        if !traced.is_complete {
            return Status::new(State::Unknown, "the node's needs are not all known");
        }
        Status::absent()
    }

    /// Judges one need of a reporting node.
    pub fn need_status(&self, node: &FreshNode<'_>, need: &Need) -> Status {
        let mut status = self.path_status(node, need);
        let element = Element::Need(node.name().clone(), need.purpose.clone());
        self.apply_faults(&element, &mut status);
        self.apply_vlan_faults(node.name(), need, &mut status);
        status
    }

    /// Whether anything but a fault with its own report can break a need. It is much cheaper than
    /// the need's status.
    pub(super) fn can_be_broken(&self, node: &FreshNode<'_>, need: &Need) -> bool {
        let graph = &self.world.graph;
        graph.state_after(node.name(), need, self.mute_ports()) != PathState::Up
            || graph.tested.breaks_all(node.name(), need)
            || failed_neighbour(node, need).is_some()
    }

    /// Judges a need by its paths, their tests, and the answers of the far end.
    fn path_status(&self, node: &FreshNode<'_>, need: &Need) -> Status {
        let answer = self.far_end_status(node, need);
        if need.basis != Basis::Traced || need.paths.is_empty() {
            let words = "the path cannot be traced to a port";
            return answer.unwrap_or_else(|| Status::new(State::Unknown, words));
        }

        let mut paths = Vec::new();
        for path in &need.paths {
            let mut status = self.stack_status(node, &path.stack);
            for words in self.describe_test_losses(node.name(), need, path) {
                status.add(State::Degraded, words);
            }
            paths.push(status);
        }
        let mut status = Status::redundant(paths, 1);

        let (graph, name) = (&self.world.graph, node.name());
        if graph.tested.breaks_all(name, need) && !self.lacks_second_witness(name, need) {
            status.state = State::Broken;
        }
        if status.state != State::Broken
            && graph.state_after(name, need, self.mute_ports()) == PathState::Down
        {
            status.add(State::Broken, "no working path is left");
        }
        if node.bridges().is_none() && filters_vlans(node, need) {
            status.add(State::Unknown, "the VLANs of the uplink are unknown");
        }
        if node.has_failed(Family::Tests) {
            status.add(State::Assumed, "the results of its tests cannot be read");
        }
        if let Some(answer) = answer {
            status.include(answer);
        }
        if status.state.is_usable()
            && let Some(proof) = self.proof(node, need)
        {
            status.include(proof.status());
        }

        status
    }

    /// Returns whether the other end of a need answers, according to ARP, corosync or pvestatd.
    fn far_end_status(&self, node: &FreshNode<'_>, need: &Need) -> Option<Status> {
        if let Some(entry) = failed_neighbour(node, need) {
            let words = format!("{} does not answer", entry.address);
            return Some(Status::new(State::Broken, words));
        }

        match &need.purpose {
            Purpose::Corosync(link) => super::knet::link_reach_status(node, *link),
            Purpose::Storage(id) => Some(self.storage_answer(node, id)),
            _ => None,
        }
    }

    fn storage_answer(&self, node: &FreshNode<'_>, id: &str) -> Status {
        let mut status = pvestatd_status(node, id).unwrap_or_else(Status::without_evidence);
        let need = Element::Need(node.name().clone(), Purpose::Storage(id.to_owned()));
        self.apply_faults(&need, &mut status);
        status
    }

    /// Describes where active tests lose the traffic of a path, also on standby ports.
    fn describe_test_losses(&self, node: &NodeName, need: &Need, path: &Path) -> Vec<String> {
        let (tested, stack) = (&self.world.graph.tested, &path.stack);
        let mut problems = Vec::new();

        // A fault of the whole bond stands for those of its ports.
        problems.extend(
            stack
                .card()
                .and_then(|card| self.describe_loss_at_port((node, card), need, stack)),
        );
        if problems.is_empty() {
            for port in &stack.ports {
                problems.extend(self.describe_loss_at_port((node, &port.name), need, stack));
            }
        }

        if tested.is_split(node, need, stack) {
            let vlan = vlan_suffix(stack);
            problems.push(format!("some test packets{vlan} are lost between nodes"));
        }
        if problems.is_empty()
            && let Some(server) = path.destination
            && let Some(answer) = tested.server_answer(node, need, path)
            && let Some(packets) = answer.lost_packets()
        {
            problems.push(format!("{packets} to {server} are lost"));
        }
        problems
    }

    /// Describes which test packets of a need are lost at this port, if any are.
    fn describe_loss_at_port(
        &self,
        (node, port): (&NodeName, &IfaceName),
        need: &Need,
        stack: &Stack,
    ) -> Option<String> {
        let (loss, figures) = self.world.graph.tested.loss((node, port), need, stack)?;
        let packets = match (loss, figures.largest_bytes) {
            (Loss::All, _) => "test packets".to_owned(),
            (Loss::Some, _) => "some test packets".to_owned(),
            (Loss::Large(_), Some(largest)) => format!("test packets above {largest} bytes"),
            (Loss::Large(bytes), None) => format!("test packets of {bytes} bytes"),
        };
        Some(format!(
            "{packets}{} are lost at {port}",
            vlan_suffix(stack)
        ))
    }

    /// Judges a storage by the answers that the reporting nodes get from it.
    pub(super) fn storage_status(&self, id: &str) -> Status {
        let graph = &self.world.graph;
        let mut answers = Vec::new();
        for node in &self.world.nodes {
            match graph.storage(node.name(), id) {
                Some(need) if graph.tested.has_server_problem(node.name(), need) => {
                    answers.push(self.need_status(node, need));
                }
                Some(need) => answers.extend(self.far_end_status(node, need)),
                None if node.storage().is_none() => {
                    answers.push(Status::unread(node, Family::Storage));
                }
                None => {}
            }
        }

        self.server_status(answers)
    }

    /// Judges a gateway by the paths of all nodes that use it, or that might.
    pub(super) fn gateway_status(&self, address: &str) -> Status {
        let mut users = Vec::new();
        for (name, node) in self.world.graph.current() {
            let mut paths = node
                .need(&Purpose::Gateway)
                .into_iter()
                .flat_map(|need| &need.paths);
            if !node.is_complete || paths.any(|path| path.gateway == address.parse().ok()) {
                users.push(self.status(&Element::Need(name.clone(), Purpose::Gateway)));
            }
        }

        self.server_status(users)
    }

    /// Combines the nodes' views of one server. It is broken only if no node reaches it.
    fn server_status(&self, mut views: Vec<Status>) -> Status {
        views.retain(|view| !view.is_absent);
        if views.is_empty() && self.world.nodes.len() < self.world.enrolled().count().max(1) {
            return Status::new(State::Unknown, "no node that uses it reports");
        }

        Status::redundant(views, 1)
    }
}

/// Returns what pvestatd on the node says for this storage. `None` if it has stopped reporting it,
/// which is a fault.
pub(super) fn pvestatd_status(node: &FreshNode<'_>, id: &str) -> Option<Status> {
    let Some(storage) = node.storage() else {
        return Some(Status::unread(node, Family::Storage));
    };

    // `inactive` is unknown for the first minutes of a boot, when only successes are recorded.
    let booted_at = node.power().and_then(|power| power.booted_at);
    let mut successes = storage.seen.iter().flatten();
    let (state, words) = match &storage.inactive {
        Some(inactive) if inactive.iter().any(|name| name == id) => return None,
        Some(_) => (State::Working, "is active"),
        None if successes
            .any(|row| row.node == *node.name() && row.storage == id && row.at >= booted_at) =>
        {
            (State::Working, "is active")
        }
        None => (State::Assumed, "is not reported active yet"),
    };
    Some(Status::new(state, format!("storage {id} {words}")))
}

/// Returns the kind of fact that says whether a node has a need with this purpose.
fn source_family(purpose: &Purpose) -> Family {
    match purpose {
        Purpose::Storage(_) => Family::Storage,
        Purpose::CephPublic | Purpose::CephCluster => Family::Ceph,
        Purpose::Guests { .. } | Purpose::ZoneExit(_) => Family::Guests,
        Purpose::Corosync(_) | Purpose::Qdevice => Family::CorosyncConf,
        Purpose::Gateway | Purpose::Collector => Family::Routes,
        Purpose::Management => Family::Members,
        Purpose::Migration => Family::Ha,
    }
}

pub(super) fn lacks_bridge(need: &Need) -> bool {
    need.stacks()
        .any(|stack| matches!(stack.defect, Some(Defect::Missing(_))))
}

/// Whether the need's tagged frames pass a bridge that has a VLAN table.
fn filters_vlans(node: &FreshNode<'_>, need: &Need) -> bool {
    need.stacks()
        .filter(|stack| !stack.vlans.is_empty() && !stack.is_internal)
        .flat_map(|stack| &stack.through)
        .filter_map(|name| node.link(name))
        .any(|link| link.vlan_filtering == Some(true))
}

/// Returns ` in VLAN 30` for a tagged stack, and an empty string otherwise.
fn vlan_suffix(stack: &Stack) -> String {
    match stack.vlans.first() {
        Some(id) => format!(" in VLAN {id}"),
        None => String::new(),
    }
}
