//! The health of one node, guest or switch, for its page and for `quorate status THING`.

use std::cmp::Reverse;

use proto::v1::failure::Part;
use proto::v1::purpose::Kind;
use proto::v1::{
    ClusterStatus, NeedOverview, NetworkPort, NodeOverview, NodeStatus, PortOverview, Problem,
    Subject, SwitchOverview,
};

use crate::html::parts::Symbol;
use crate::layout::item::Item;
use crate::layout::network::{far_end_name, format_speed, number_or_empty};
use crate::layout::summary::Summary;
use crate::layout::table::Table;
use crate::text::{self, count};

/// The smallest clock skew that is shown. Less is harmless.
const SKEW_SHOWN_MS: u64 = 100;

#[derive(Debug)]
pub struct Details<'a> {
    /// `pve-03`, `VM 402 "db"` or `switch sw-a`.
    pub name: String,
    /// Its id in Proxmox VE, such as `qemu/402`.
    pub(crate) resource: Option<String>,
    pub state: Item,
    /// Short facts for one line, such as `reported just now`.
    pub facts: Vec<Item>,
    /// Why it is not healthy, if no problem says so.
    pub remarks: &'a [String],
    /// Its open problems, the worst first.
    pub problems: Vec<&'a Problem>,
    pub lists: Vec<Table>,
}

impl<'a> Details<'a> {
    pub fn of_node(status: &'a ClusterStatus, name: &str) -> Option<Self> {
        let node = status.overview().node(name)?;
        let agent = status.nodes.iter().find(|agent| agent.node == name);
        let problems = open_problems_where(status, |problem| problem.concerns_node(name));

        Some(Self {
            name: name.to_owned(),
            resource: Some(format!("node/{name}")),
            state: Item::state(Symbol::of_state(node.state())),
            facts: agent_facts(agent).into_iter().map(Item::plain).collect(),
            remarks: if problems.is_empty() {
                &node.problems
            } else {
                &[]
            },
            problems,
            lists: vec![
                guest_list(node),
                port_list(node, agent),
                need_list(node.needs.iter()),
            ],
        })
    }

    pub fn of_guest(status: &'a ClusterStatus, id: u32) -> Option<Self> {
        let (node, guest) = status.overview().guest(id)?;
        let state = Item::guest_state(guest);

        let mut facts = vec![Item {
            text: format!("on {}", node.name),
            ..node_name_item(node)
        }];
        match guest.is_managed {
            Some(true) => facts.push(Item::plain("managed by HA")),
            Some(false) => facts.push(Item::plain("not managed by HA")),
            None => {}
        }

        // A problem lists only some of its guests, and none that has merely lost redundancy.
        let mut own = open_problems_where(status, |problem| {
            problem.guests.iter().any(|hurt| hurt.id == id)
        });
        if own.is_empty() && state.symbol > Some(Symbol::Plain) {
            own = open_problems_where(status, |problem| problem.concerns_node(&node.name));
        }

        let used = node.needs.iter().filter(|need| need.guests.contains(&id));
        let kind = if guest.is_container { "lxc" } else { "qemu" };
        Some(Self {
            name: guest.to_string(),
            resource: Some(format!("{kind}/{id}")),
            state,
            facts,
            remarks: &[],
            problems: own,
            lists: vec![need_list(used)],
        })
    }

    /// Describes the switch with this id or name.
    pub fn of_switch(status: &'a ClusterStatus, id: &str) -> Option<Self> {
        let switch = status.overview().switch(id)?;

        let heads = ["Node", "Port", "State", "Switch port", "Speed", "Carries"];
        let mut list = Table::new("Ports", heads);
        let mut faulty_ports = Vec::new();
        for node in &status.overview().nodes {
            for (port, card) in node.cards() {
                if port.switch_id() != switch.id {
                    continue;
                }

                if Symbol::of_state(card.state()) > Symbol::Plain {
                    faulty_ports.push((node.name.as_str(), card.name.as_str()));
                    faulty_ports.push((node.name.as_str(), port.uplink()));
                }
                list.push([
                    node_name_item(node),
                    Item::plain(&card.name),
                    port_state(port, card),
                    Item::plain(card.switch_port()),
                    Item::plain(format_speed(card)),
                    Item::plain(traffic_kinds(node, card)),
                ]);
            }
        }

        let mut facts = vec![Item::plain(count(list.rows.len(), "port"))];
        if switch.id != switch.name {
            facts.push(Item::plain(format!("chassis {}", switch.id)));
        }

        let problems = open_problems_where(status, |problem| {
            problem
                .subjects()
                .any(|subject| is_switch_or_port(subject, switch, &faulty_ports))
        });
        Some(Self {
            name: format!("switch {}", switch.name),
            resource: None,
            state: Item::state(Symbol::of_state(switch.state())),
            facts,
            remarks: &[],
            problems,
            lists: vec![list],
        })
    }
}

fn open_problems_where(status: &ClusterStatus, is_own: impl Fn(&Problem) -> bool) -> Vec<&Problem> {
    let summary = Summary::new(status, &[]);
    let mut problems = [summary.problems, summary.muted].concat();
    problems.retain(|problem| is_own(problem));
    problems
}

/// Whether the subject is this switch or one of `ports`, which are pairs of node and interface.
fn is_switch_or_port(subject: &Subject, switch: &SwitchOverview, ports: &[(&str, &str)]) -> bool {
    if let Some(name) = subject.switch() {
        return name == switch.id || name == switch.name;
    }

    subject
        .interface()
        .is_some_and(|port| ports.contains(&(port.node.as_str(), port.name.as_str())))
}

fn node_name_item(node: &NodeOverview) -> Item {
    Item::plain(&node.name).linked_to_part(Part::Node(node.name.clone()))
}

/// Describes a node's agent: its last report, version, clock skew and lost events.
fn agent_facts(agent: Option<&NodeStatus>) -> Vec<String> {
    let Some(agent) = agent else {
        return vec!["no agent".to_owned()];
    };

    let mut facts = vec![match agent.last_seen_ago_ms {
        Some(ago_ms) => format!("reported {}", text::format_ago(ago_ms)),
        None => "no report since the collector started".to_owned(),
    }];
    if let Some(version) = &agent.agent_version {
        facts.push(format!("agent {version}"));
    }

    let skew_ms = agent.skew_ms();
    if skew_ms.unsigned_abs() > SKEW_SHOWN_MS {
        let way = if skew_ms > 0 { "ahead" } else { "behind" };
        facts.push(format!("clock {} ms {way}", skew_ms.unsigned_abs()));
    }

    let dropped = agent.dropped.unwrap_or_default();
    for (lost, noun) in [
        (dropped.events, "event"),
        (dropped.announcements, "announcement"),
    ] {
        if lost > 0 {
            facts.push(format!("lost {}", count(lost, noun)));
        }
    }
    facts
}

fn guest_list(node: &NodeOverview) -> Table {
    let mut guests = Vec::from_iter(&node.guests);
    guests.sort_by_key(|guest| (Reverse(guest.harm.is_some()), guest.is_stopped));

    let mut list = Table::new("Guests", ["Guest", "State", "HA", "Uses"]);
    for guest in guests {
        let mut uses = Vec::new();
        for need in &node.needs {
            if need.guests.contains(&guest.id) {
                uses.push(need.name.as_str());
            }
        }

        list.push([
            Item::plain(guest.to_string()).linked_to_guest(guest.id),
            Item::guest_state(guest),
            Item::plain(match guest.is_managed {
                Some(true) => "yes",
                Some(false) => "no",
                None => "",
            }),
            Item::plain(uses.join(", ")),
        ]);
    }
    list
}

fn port_list(node: &NodeOverview, agent: Option<&NodeStatus>) -> Table {
    let heads = [
        "Port",
        "State",
        "Switch",
        "Switch port",
        "Speed",
        "Part of",
        "Carries",
    ];
    let mut list = Table::new("Ports", heads);
    for (port, card) in node.cards() {
        let mut switch = Item::plain(far_end_name(card));
        if let Some(id) = &port.switch_id {
            switch = switch.linked_to_part(Part::Switch(id.clone()));
        }

        list.push([
            Item::plain(&card.name),
            port_state(port, card),
            switch,
            Item::plain(card.switch_port()),
            Item::plain(format_speed(card)),
            Item::plain(port.uplink()),
            Item::plain(traffic_kinds(node, card)),
        ]);
    }

    let bonds = agent.and_then(|agent| agent.bonds.as_ref());
    for bond in bonds.iter().flat_map(|bonds| &bonds.bonds) {
        let symbol = Symbol::of_state(bond.state());
        list.notes.push(Item::new(symbol, &bond.sentence));
    }

    let mut cards = node.cards().map(|(_, card)| card);
    if !node.is_current {
        list.notes
            .push(Item::new(Symbol::Unknown, "Last known state"));
    } else if cards.all(|card| card.switch_port.is_none() && card.peer.is_none()) {
        let advice =
            "To see switch ports, install lldpd on the node and enable LLDP on the switch.";
        list.notes.push(Item::plain(advice));
    }
    list
}

/// Returns a port's state for display, such as `standby`, or `was up` if its node does not report.
fn port_state(port: &PortOverview, card: &NetworkPort) -> Item {
    let symbol = Symbol::of_state(card.state());
    match port.had_link {
        Some(true) => Item::new(symbol, "was up"),
        Some(false) => Item::new(symbol, "was down"),
        None if card.is_standby && symbol <= Symbol::Assumed => Item::new(symbol, "standby"),
        None => Item::state(symbol),
    }
}

/// Names the kinds of traffic that need a port: `storage, guests, corosync 0`.
fn traffic_kinds(node: &NodeOverview, card: &NetworkPort) -> String {
    let mut kinds = Vec::new();
    for need in &node.needs {
        let kind = match need.kind() {
            Some(Kind::Storage(_)) => "storage".to_owned(),
            Some(Kind::CephPublic(_) | Kind::CephCluster(_)) => "Ceph".to_owned(),
            Some(Kind::Guests(_)) => "guests".to_owned(),
            Some(Kind::CorosyncLink(link)) => format!("corosync {link}"),
            Some(Kind::Migration(_)) => "migration".to_owned(),
            _ => "management".to_owned(),
        };
        if need.ports.contains(&card.name) && !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    kinds.join(", ")
}

/// Lists needs, the worst first.
fn need_list<'a>(needs: impl Iterator<Item = &'a NeedOverview>) -> Table {
    let mut needs = Vec::from_iter(needs);
    needs.sort_by_key(|need| Reverse(Symbol::of_state(need.state())));

    let mut list = Table::new(
        "Networks and storage",
        ["Name", "State", "MTU", "Ports", "Why"],
    );
    for need in needs {
        list.push([
            Item::plain(&need.name),
            Item::state(Symbol::of_state(need.state())),
            Item::plain(number_or_empty(need.mtu_bytes)),
            Item::plain(need.ports.join(", ")),
            Item::plain(need.problems.join("; ")),
        ]);
    }
    list
}
