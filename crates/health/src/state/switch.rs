//! The health of a switch, which follows from the nodes' ports that are plugged into it.

use std::collections::BTreeSet;

use facts::report::Facts as _;

use super::{Health, State, Status};
use crate::element::Element;
use crate::topology::PortId;
use crate::world::{PortSignal, SwitchPort};

impl<'a> Health<'a> {
    /// Returns all node ports that are plugged into this switch, including those without carrier.
    pub fn ports_at(&self, switch: &str) -> BTreeSet<PortId> {
        let ports = self.world.switch_ports(switch);
        ports.iter().map(SwitchPort::id).collect()
    }

    /// Returns the ports that show a switch working.
    pub(super) fn switch_status(&self, switch: &str) -> Status {
        let ports = self.world.switch_ports(switch);
        if ports.is_empty() && !self.world.nodes.is_empty() {
            // A port that is down and was never seen at a switch can be at this one.
            let unassigned = self.world.switches().remove(&None).unwrap_or_default();
            if unassigned.iter().all(|port| port.signal == PortSignal::Up) {
                return Status::absent();
            }
        }

        let mut statuses = Vec::new();
        for port in ports {
            let (state, words) = match (port.fresh, port.signal) {
                (Some(node), _) if node.links().is_none() => (State::Unknown, "is not reported"),
                (_, PortSignal::Up) => (State::Working, "is up"),
                _ => continue,
            };
            let words = format!("{}/{} {words}", port.node, port.iface);
            statuses.push(Status::new(state, words));
        }

        if statuses.is_empty() {
            return match self.has_breaking_fault(&Element::Switch(switch.to_owned())) {
                true => Status::without_evidence(),
                false => Status::new(State::Unknown, "no node reports a link to it"),
            };
        }

        Status::worst(statuses)
    }
}
