//! A switch in maintenance: the node ports that are plugged into it, and their link state.

use crate::maintenance::record::ReservedSwitch;
use crate::scene::Scene;
use facts::report::Facts as _;
use health::world::port::Signal;

impl ReservedSwitch {
    /// Finds a switch by name or id. Only switches that a node is plugged into are known.
    pub fn find(scene: &Scene<'_>, called: &str) -> Option<Self> {
        let (id, switch) = scene.world().topology().switches_called(called).next()?;
        Some(Self {
            name: switch.label.clone(),
            id: id.0.clone(),
            ports: scene.health().ports_at(&switch.label),
        })
    }

    /// Counts the switch's ports on reporting nodes, as (with link, without link).
    pub(crate) fn count_links_up_and_down(&self, scene: &Scene<'_>) -> (usize, usize) {
        let (mut up, mut down) = (0, 0);
        for (name, port) in &self.ports {
            if let Some(node) = scene.node(name)
                && let Some(link) = node.link(port)
            {
                let signal = Signal::of(link);
                up += usize::from(signal.is_up());
                down += usize::from(signal.is_down());
            }
        }
        (up, down)
    }
}
