//! Lookups in the overview of a cluster.

use std::fmt;

use crate::v1::{
    ClusterStatus, GuestOverview, NeedOverview, NetworkPort, NodeOverview, Overview, PortOverview,
    SwitchOverview, purpose,
};
use crate::words::guest_label;

impl ClusterStatus {
    /// Returns the overview, which is empty unless it was requested.
    pub fn overview(&self) -> &Overview {
        static EMPTY: Overview = Overview {
            nodes: Vec::new(),
            switches: Vec::new(),
        };
        self.overview.as_ref().unwrap_or(&EMPTY)
    }
}

impl Overview {
    pub fn node(&self, name: &str) -> Option<&NodeOverview> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// Finds a switch by its id, or else by its name.
    pub fn switch(&self, id: &str) -> Option<&SwitchOverview> {
        let by_id = self.switches.iter().find(|switch| switch.id == id);
        by_id.or_else(|| self.switches.iter().find(|switch| switch.name == id))
    }

    /// Returns the display name of a switch. LLDP's ids are hardware addresses.
    pub fn switch_name<'a>(&'a self, id: &'a str) -> &'a str {
        self.switch(id).map_or(id, |switch| &switch.name)
    }

    /// Finds a guest by its id, and returns it with its node.
    pub fn guest(&self, id: u32) -> Option<(&NodeOverview, &GuestOverview)> {
        for node in &self.nodes {
            if let Some(guest) = node.guests.iter().find(|guest| guest.id == id) {
                return Some((node, guest));
            }
        }
        None
    }
}

impl NodeOverview {
    /// Returns each port with its card.
    pub fn cards(&self) -> impl Iterator<Item = (&PortOverview, &NetworkPort)> {
        self.ports
            .iter()
            .filter_map(|port| Some((port, port.port.as_ref()?)))
    }

    /// Returns the ports that a need uses.
    pub fn cards_of<'a>(
        &'a self,
        need: &'a NeedOverview,
    ) -> impl Iterator<Item = (&'a PortOverview, &'a NetworkPort)> {
        self.cards()
            .filter(|(_, card)| need.ports.contains(&card.name))
    }
}

impl NeedOverview {
    pub fn kind(&self) -> Option<&purpose::Kind> {
        self.purpose.as_ref()?.kind.as_ref()
    }
}

/// Formats the guest as `VM 402 "db"`.
impl fmt::Display for GuestOverview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = guest_label(self.id, self.is_container, self.name.as_deref());
        f.write_str(&label)
    }
}
