//! A switch in maintenance: the node ports that are plugged into it, and their link state.

use crate::lease::LeasedSwitch;
use crate::scene::Scene;
use facts::report::Facts as _;
use health::topology::{PortId, Topology};

impl LeasedSwitch {
    /// Finds a switch by name or id. Only switches that a node is plugged into are known.
    pub fn find(scene: &Scene<'_>, called: &str) -> Option<Self> {
        let topology = Topology::from_cluster(scene.cluster, scene.now, scene.site);
        let mut switches = topology.switches.iter();
        let (id, switch) =
            switches.find(|(id, switch)| id.0 == called || switch.label == called)?;
        Some(Self {
            name: switch.label.clone(),
            id: id.0.clone(),
            ports: scene.health().ports_at(&switch.label),
        })
    }

    /// Counts the switch's ports on reporting nodes, as (with link, without link).
    pub(crate) fn links(&self, scene: &Scene<'_>) -> (usize, usize) {
        let has_link = |(node, iface): &PortId| {
            let node = scene.node(node)?;
            let mut links = node.links()?.iter();
            links.find(|link| link.name == *iface)?.carrier
        };
        let known: Vec<bool> = self.ports.iter().filter_map(has_link).collect();
        let up = known.iter().filter(|has_link| **has_link).count();
        (up, known.len() - up)
    }
}
