//! What the graph and the readings say about one need.

use facts::name::NodeName;
use facts::network_tests::Delivery;
use facts::report::Facts as _;
use facts::routes::NeighbourEntry;

use super::World;
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::topology::{Defect, Need};

impl World<'_> {
    /// Returns the silent node that runs the server of a need, or else the need itself.
    pub fn server_or_need(&self, name: &NodeName, need: &Need) -> Element {
        let mut hosts = need.paths.iter().flat_map(|path| &path.hosts);
        match hosts.find(|host| self.node(&host.node).is_none()) {
            Some(host) => Element::Node(host.node.clone()),
            None => Element::Need(name.clone(), need.purpose.clone()),
        }
    }

    /// Returns a need's harmful defect, and the interface or node that has it. `None` for the
    /// defects of VLANs and bonds, which are faults of their own.
    pub(crate) fn blamed_setting<'n>(
        &self,
        node: &NodeName,
        need: &'n Need,
    ) -> Option<(Element, &'n Defect)> {
        let defect = self.harmful_defect(need)?;
        let at = match defect {
            Defect::VlanNotCarried { .. } | Defect::VlanTaken { .. } => return None,
            Defect::NoUplink(_) if need.stacks().any(|stack| stack.bond().is_some()) => {
                return None;
            }
            Defect::Missing(name) | Defect::Disabled(name) | Defect::NoUplink(name) => {
                Element::Iface(node.clone(), name.clone())
            }
            Defect::NoAddress(_) | Defect::NoRoute => Element::Node(node.clone()),
        };
        Some((at, defect))
    }

    /// Returns the defect that breaks all paths of a need, unless it is intended or harmless.
    pub fn harmful_defect<'n>(&self, need: &'n Need) -> Option<&'n Defect> {
        let defect = need.stacks().next()?.defect.as_ref()?;
        if need.stacks().any(|stack| stack.defect.is_none()) {
            return None;
        }

        let is_harmful = match defect {
            // A mesh has no routes while the other nodes are down.
            Defect::NoRoute if need.purpose.is_between_nodes() => false,
            _ if need.is_vital() || need.purpose.is_between_nodes() => true,
            // A bridge or an SDN zone can be limited to some nodes on purpose.
            Defect::Missing(_) => false,
            _ => need.arriving_guest.is_some() && self.serves_guests_elsewhere(need),
        };
        is_harmful.then_some(defect)
    }

    /// Whether guests on some node use the same network or storage over a path without a defect.
    fn serves_guests_elsewhere(&self, need: &Need) -> bool {
        self.graph
            .current()
            .filter_map(|(_, node)| node.need(&need.purpose))
            .filter(|other| !other.guests.is_empty())
            .any(|other| other.stacks().any(|stack| stack.defect.is_none()))
    }

    /// Whether all servers of a storage have stopped answering the node: its tests and TCP, or ARP.
    pub fn is_unanswered(&self, node: &FreshNode<'_>, need: &Need) -> bool {
        let tested = &self.graph.tested;
        let is_lost = |path| tested.server_answer(node.name(), need, path) == Some(Delivery::Lost);
        failed_neighbour(node, need).is_some()
            || (!need.paths.is_empty() && need.paths.iter().all(is_lost))
    }
}

/// If the first hop of every path to a server fails to answer ARP, returns one of them.
pub fn failed_neighbour<'a>(node: &'a FreshNode<'_>, need: &Need) -> Option<&'a NeighbourEntry> {
    if need.purpose.is_between_nodes() {
        return None;
    }

    let mut first = None;
    for path in &need.paths {
        let entry = path
            .neighbour(node.routes()?)
            .filter(|entry| entry.has_failed)?;
        first.get_or_insert(entry);
    }
    first
}
