//! Finds ports that have always been slower than the same port of other nodes.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::network::signal::Signal;
use facts::report::{Facts as _, Family};

use super::peers::Comparison;
use crate::fault::{Fault, LinkFault, Than};
use crate::topology::is_nic;
use crate::world::World;

/// The number of nodes that must agree before any lower speed is a fault. Small clusters often have
/// mixed cards and switch ports.
const MIN_AGREE: usize = 3;

/// One node's port. It keeps its speed while it or its node is down, so that the result stays the same.
struct Port<'a> {
    node: &'a NodeName,
    best_mbps: u32,
    /// Whether it is known to run at that speed now.
    is_live: bool,
}

/// Compares the cards in use that have the same name, driver, and bond or bridge.
pub(super) fn compare_nodes(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut groups: BTreeMap<_, Vec<Port<'_>>> = BTreeMap::new();
    let mut unknown_nodes = 0;
    for node in world.enrolled() {
        let is_fresh = world
            .node(&node.name)
            .is_some_and(|node| node.links().is_some());
        unknown_nodes += usize::from(node.seen.links().is_none());

        for link in node.seen.known_links().iter().filter(|link| is_nic(link)) {
            let past = node.past.port(&link.name);
            let best = link.speed_mbps.max(past.best_speed_mbps);
            if let (Some(best_mbps), Some(driver)) = (best, &link.driver)
                && world.is_in_use(node, &link.name)
            {
                groups
                    .entry((&link.name, driver, &link.master))
                    .or_default()
                    .push(Port {
                        node: &node.name,
                        best_mbps,
                        is_live: is_fresh && Signal::of(link).is_up() && link.speed_mbps == best,
                    });
            }
        }
    }

    for ((name, ..), mut ports) in groups {
        let speeds = Comparison::new(ports.iter().map(|port| port.best_mbps), unknown_nodes);
        let usual_mbps = speeds.usual;
        let is_outvoted = speeds.agreeing >= MIN_AGREE && speeds.has_majority();

        ports.retain(|port| port.is_live);
        let has_witness = ports.iter().any(|port| port.best_mbps == usual_mbps);

        for port in &ports {
            // A gigabit link falls back to this with a damaged cable.
            let is_fallback = port.best_mbps <= 100 && usual_mbps >= 1_000 && speeds.has_half();
            if has_witness
                && (is_outvoted || is_fallback)
                && let Some(kind) = LinkFault::slow(port.best_mbps, usual_mbps, Than::OtherNodes)
            {
                let fault = Fault::of_link(port.node, name, kind, Family::Links);
                let others = ports.iter().filter(|other| other.node != port.node);
                faults.push(fault.seen_by(others.map(|other| other.node), Family::Links));
            }
        }
    }
}
