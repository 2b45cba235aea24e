//! The health of needs that a caller has picked or traced, alone or as the two ends of a route.

use facts::name::NodeName;

use super::need::lacks_bridge;
use super::{Health, State, Status};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::{Failures, Need, PathState};

impl Health<'_> {
    /// Judges a need of the graph, or a guest network that the node would get with a guest.
    ///
    /// This is the status of its element, without tracing it again. If Ceph has several networks for
    /// one purpose, it is that of one of them.
    pub fn traced_need_status(&self, name: &NodeName, need: &Need) -> Status {
        let is_current = self.world.graph.is_current(name);
        let is_needed = self.world.graph.need(name, &need.purpose).is_some();

        match self.world.node(name) {
            Some(node) if is_current && (is_needed || !lacks_bridge(need)) => {
                self.need_status(node, need)
            }
            _ => self.status(&need.on(name)),
        }
    }

    /// Judges whether two nodes reach each other by these needs of the topology. `None` if
    /// the needs belong to different networks.
    pub fn route_status(&self, ends: [(&NodeName, &Need); 2]) -> Option<Status> {
        let [(from, own), (to, theirs)] = ends;
        let between = self
            .world
            .graph
            .state_between([own, theirs], &Failures::default())?;

        let mut status =
            Status::worst(ends.map(|(name, need)| self.traced_need_status(name, need)));
        if status.state == State::Broken {
            return Some(status);
        }

        match between {
            PathState::Down => status.add(State::Broken, "no working path joins the two nodes"),
            PathState::Unknown if status.state != State::Unknown => {
                status.add(State::Unknown, "the path between the two nodes is unknown");
            }
            PathState::Unknown | PathState::Up => {}
        }

        // Each of the two can still reach other nodes.
        if let Purpose::Corosync(link) = own.purpose {
            for element in [Element::knet(from, to, link), Element::knet(to, from, link)] {
                let connection = self.status(&element);
                if connection.state == State::Broken {
                    status.include(connection);
                }
            }
        }

        Some(status)
    }
}
