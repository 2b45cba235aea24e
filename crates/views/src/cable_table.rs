//! A table of ports, with their bonds, switches and networks. Nodes that are cabled alike share
//! their rows.

use askama::Template;
use askama::filters::Safe;
use health::purpose::Purpose;
use health::state::State;

use crate::cabling::{Cabling, CablingNode, CablingPort};
use crate::links::Links;
use crate::parts::{self, Html, Symbol};

#[derive(Template)]
#[template(path = "cable_table.html")]
struct CableTable<'a> {
    links: &'a Links,
    cabling: &'a Cabling,
    groups: Vec<NodeGroup>,
}

/// Nodes with the same cabling.
struct NodeGroup {
    names: Vec<String>,
    /// The first of them, with the networks of all.
    node: CablingNode,
}

/// Renders the ports that `is_shown` accepts. Returns `None` if there are none.
pub(crate) fn render(
    cabling: &Cabling,
    links: &Links,
    is_shown: impl Fn(&CablingNode, &CablingPort) -> bool,
) -> Option<Html> {
    let mut groups: Vec<NodeGroup> = Vec::new();
    for whole in &cabling.nodes {
        let mut node = whole.clone();
        node.ports.retain(|port| is_shown(whole, port));
        // A broken network can be on one of the ports that are left out.
        if node.ports.len() < whole.ports.len() {
            node.broken.clear();
        }

        match groups.iter_mut().find(|group| group.is_like(&node)) {
            Some(group) => group.add(node),
            None if node.ports.is_empty() => {}
            None => groups.push(NodeGroup {
                names: vec![node.name.clone()],
                node,
            }),
        }
    }
    groups.first()?;
    let table = CableTable {
        links,
        cabling,
        groups,
    };
    Some(Safe(table.render().unwrap_or_default()))
}

impl NodeGroup {
    /// Guest networks are ignored, because they follow the guests from node to node.
    fn is_like(&self, other: &CablingNode) -> bool {
        let fixed = |port: &CablingPort| {
            let mut port = port.clone();
            port.purposes
                .retain(|it| !matches!(it, Purpose::Guests { .. }));
            port
        };
        let own = self.node.ports.iter().map(fixed);
        self.node.is_current == other.is_current
            && self.node.broken == other.broken
            && own.eq(other.ports.iter().map(fixed))
    }

    fn add(&mut self, node: CablingNode) {
        self.names.push(node.name);
        for (own, port) in self.node.ports.iter_mut().zip(node.ports) {
            own.purposes.extend(port.purposes);
        }
    }

    fn uplinks(&self) -> Vec<Uplink<'_>> {
        let uplinks = self.node.uplinks().enumerate();
        uplinks
            .map(|(place, ports)| Uplink {
                is_first: place == 0,
                ports,
            })
            .collect()
    }

    fn state(port: &CablingPort) -> Html {
        match port.had_link {
            Some(true) => parts::state(Symbol::Unknown, "was up"),
            Some(false) => parts::state(Symbol::Unknown, "was down"),
            None => state(port.state),
        }
    }

    /// Counts the rows: one for each port, and one for the broken networks.
    fn rows(&self) -> usize {
        self.node.ports.len() + usize::from(!self.node.broken.is_empty())
    }

    fn broken_networks(&self) -> String {
        health::purpose::names(&self.node.broken).join(", ")
    }
}

fn state(state: State) -> Html {
    parts::state(Symbol::of_state(state.into()), &state.to_string())
}

/// The ports of a bond, or a single port.
struct Uplink<'a> {
    is_first: bool,
    ports: &'a [CablingPort],
}

impl Uplink<'_> {
    /// Lists the networks: `storage nas, guest VLANs 30..32 on vmbr0, the gateway`.
    fn networks(&self) -> String {
        let mut purposes = Vec::from_iter(self.ports.iter().flat_map(|port| &port.purposes));
        purposes.sort();
        purposes.dedup();
        health::purpose::names(purposes).join(", ")
    }
}
