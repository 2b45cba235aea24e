//! Lays the answer to a what-if over the present states. It predicts nothing by itself.

use proto::v1::failure::Part;
use proto::v1::purpose::Kind;
use proto::v1::{
    Failure, GuestEffect, GuestForecast, GuestOverview, NeedOverview, NetworkPort, NodeOverview,
    Overview, PortOverview, SwitchOverview, WhatIfResponse,
};

use crate::html::parts::Symbol;
use crate::layout::item::Item;

pub(crate) struct Simulation<'a> {
    pub(crate) overview: &'a Overview,
    pub(crate) failures: &'a [Failure],
    pub(crate) outcome: Option<&'a WhatIfResponse>,
}

impl Simulation<'_> {
    fn failed_parts(&self) -> impl Iterator<Item = &Part> {
        self.failures.iter().flat_map(|failure| &failure.part)
    }

    fn is_node_off(&self, name: &str) -> bool {
        self.failed_parts()
            .any(|part| matches!(part, Part::Node(node) if node == name))
    }

    fn is_switch_off(&self, id: &str) -> bool {
        self.failed_parts().any(|part| match part {
            Part::Switch(name) | Part::LacpSystem(name) => {
                let switch = self.overview.switch(name);
                switch.is_some_and(|switch| switch.id == id)
            }
            _ => false,
        })
    }

    /// Whether the simulation takes the port down: itself, its bond, its node, or the other end of
    /// its cable.
    fn is_port_off(&self, node: &NodeOverview, port: &PortOverview, card: &NetworkPort) -> bool {
        for part in self.failed_parts() {
            if let Part::Interface(interface) = part
                && interface.node == node.name
                && (interface.name == card.name || interface.name == port.uplink())
            {
                return true;
            }
        }

        self.is_node_off(&node.name)
            || self.is_node_off(card.peer())
            || self.is_switch_off(port.switch_id())
    }

    pub(super) fn switch_symbol(&self, switch: &SwitchOverview) -> Symbol {
        if self.is_switch_off(&switch.id) {
            return Symbol::Off;
        }
        Symbol::of_state(switch.state())
    }

    pub(super) fn port_symbol(
        &self,
        node: &NodeOverview,
        port: &PortOverview,
        card: &NetworkPort,
    ) -> Symbol {
        if self.is_port_off(node, port, card) {
            return Symbol::Off;
        }
        Symbol::of_state(card.state())
    }

    /// Returns the worse of a need's present state and its state after the simulated failures.
    pub(super) fn need_symbol(&self, node: &NodeOverview, need: &NeedOverview) -> Symbol {
        if self.is_node_off(&node.name) || self.is_storage_off(need) {
            return Symbol::Off;
        }

        let symbol = Symbol::of_state(need.state()).max(self.simulated_need_symbol(node, need));
        if is_ceph(need) && symbol != Symbol::Bad && self.loses_ceph_node() {
            return Symbol::Unknown;
        }
        symbol
    }

    fn is_storage_off(&self, need: &NeedOverview) -> bool {
        let Some(Kind::Storage(id)) = need.kind() else {
            return false;
        };
        self.failed_parts()
            .any(|part| matches!(part, Part::Storage(off) if off == id))
    }

    /// Whether a node leaves Ceph's networks. The what-if does not know if Ceph survives that.
    pub(crate) fn loses_ceph_node(&self) -> bool {
        if self.outcome.is_none() {
            return false;
        }

        for node in &self.overview.nodes {
            for need in node.needs.iter().filter(|need| is_ceph(need)) {
                if self.membership_loss(node).is_some()
                    || self.simulated_need_symbol(node, need) == Symbol::Bad
                {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the state that the simulated failures alone would give a need.
    fn simulated_need_symbol(&self, node: &NodeOverview, need: &NeedOverview) -> Symbol {
        let Some(outcome) = self.outcome else {
            return Symbol::Good;
        };

        let mut cards = node.cards_of(need);
        let mut worst = Symbol::Good;
        if cards.any(|(port, card)| self.is_port_off(node, port, card)) {
            worst = Symbol::Doubtful;
        }

        for loss in &outcome.need_losses {
            if loss.purpose == need.purpose && loss.nodes.contains(&node.name) {
                if loss.is_certain {
                    return Symbol::Bad;
                }
                worst = Symbol::Unknown;
            }
        }

        for loss in &outcome.link_losses {
            if need.kind() != Some(&Kind::CorosyncLink(loss.link)) {
                continue;
            }
            if loss.nodes.contains(&node.name) {
                return Symbol::Bad;
            }
            if loss.uncertain_nodes.contains(&node.name) {
                worst = Symbol::Unknown;
            }
        }
        worst
    }

    /// Says how the simulation removes the node from the cluster: off, reset by HA, or without
    /// quorum. `None` if it stays.
    pub(super) fn membership_loss(&self, node: &NodeOverview) -> Option<Item> {
        if self.is_node_off(&node.name) {
            return Some(Item::new(Symbol::Off, "off"));
        }
        let outcome = self.outcome?;

        let mut resets = outcome.fencing.iter();
        let reset = resets.find(|reset| reset.node == node.name && reset.is_armed != Some(false));
        if reset.is_some_and(|reset| reset.is_certain && reset.is_armed()) {
            return Some(Item::new(Symbol::Bad, "HA resets it"));
        }

        let mut partitions = outcome.partitions.iter();
        let partition = partitions.find(|partition| partition.nodes.contains(&node.name))?;
        match partition.quorate {
            Some(false) => Some(Item::new(Symbol::Bad, "no quorum")),
            _ if reset.is_some() => Some(Item::new(Symbol::Unknown, "might be reset")),
            None => Some(Item::new(Symbol::Unknown, "might lose quorum")),
            Some(true) => None,
        }
    }

    /// Returns the worst of a node's present state, its simulated membership and its simulated
    /// needs. A lost need that no guest uses only degrades it.
    pub(super) fn node_symbol(&self, node: &NodeOverview) -> Symbol {
        let mut worst = Symbol::of_state(node.state());
        if let Some(symbol) = self.membership_loss(node).and_then(|item| item.symbol) {
            worst = worst.max(symbol);
        }

        for need in &node.needs {
            let loss = self.simulated_need_symbol(node, need);
            worst = worst.max(if need.guests.is_empty() {
                loss.min(Symbol::Doubtful)
            } else {
                loss
            });
        }
        worst
    }

    /// Says how a guest is or would be hurt, if at all.
    pub(super) fn guest_harm(&self, guest: &GuestOverview) -> Option<Item> {
        let forecasts = self.outcome.map_or(&[][..], |outcome| &outcome.guests);
        if let Ok(index) = forecasts.binary_search_by_key(&guest.id, |forecast| forecast.id) {
            return forecasts.get(index).map(forecast_item);
        }

        Some(Item::guest_state(guest)).filter(|state| state.symbol == Some(Symbol::Bad))
    }
}

fn is_ceph(need: &NeedOverview) -> bool {
    matches!(
        need.kind(),
        Some(Kind::CephPublic(_) | Kind::CephCluster(_))
    )
}

/// Describes what would happen to a guest: `restarts on pve-02`.
pub(crate) fn forecast_item(forecast: &GuestForecast) -> Item {
    let (symbol, words) = match forecast.effect() {
        GuestEffect::Restarts => {
            let place = forecast.destination.as_deref().unwrap_or("another node");
            return Item::new(Symbol::Doubtful, format!("restarts on {place}"));
        }
        GuestEffect::StaysDown => (Symbol::Bad, "stays down"),
        GuestEffect::CutOff => (Symbol::Bad, "is cut off"),
        GuestEffect::MightStayDown => (Symbol::Unknown, "might stay down"),
        GuestEffect::MightStop => (Symbol::Unknown, "might stop"),
        GuestEffect::MightBeCutOff => (Symbol::Unknown, "might be cut off"),
        GuestEffect::Unspecified => (Symbol::Unknown, "is affected"),
    };

    match &forecast.reason {
        Some(reason) => Item::new(symbol, format!("{words} ({reason})")),
        None => Item::new(symbol, words),
    }
}
