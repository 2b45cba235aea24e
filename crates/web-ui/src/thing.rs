//! The page of one node or switch: its verdict with reasons and remedies, its incidents, ports and
//! history.

use askama::Template;
use proto::v1::failure::Part;
use proto::v1::{BondStatus, ClusterStatus, Failure, HistoryEntry, Incident, NodeStatus, Subject};

use crate::cabling::{Cabling, CablingPort};
use crate::causes::{self, CauseList};
use crate::now::{TakeDown, TakeDownAnswer, TakeDownTarget};
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region};
use crate::text;

#[derive(Debug, Template)]
#[template(path = "thing.html", blocks = ["answer", "wrong", "network", "history"])]
pub struct ThingPage<'a> {
    pub context: PageContext<'a>,
    pub status: &'a ClusterStatus,
    /// Whether the node or switch is safe to take down. This includes Ceph's answer, which is
    /// fetched only when a person opens this page.
    pub take_down: &'a TakeDown,
    pub cabling: &'a Cabling,
    /// The node's recent history, oldest first (`Query.ListHistory`). Empty for a switch.
    pub history: &'a [HistoryEntry],
}

impl Page for ThingPage<'_> {
    fn title(&self) -> String {
        self.name().to_owned()
    }

    fn layout(&self) -> Layout {
        Layout::Full(None)
    }

    fn regions(&self) -> Vec<Region> {
        vec![
            Region::new("answer", &self.as_answer()),
            Region::new("wrong", &self.as_wrong()),
            Region::new("network", &self.as_network()),
            Region::new("history", &self.as_history()),
        ]
    }
}

/// The maximum number of history lines. The newest are shown.
const MAX_LINES: usize = 60;

impl ThingPage<'_> {
    fn name(&self) -> &str {
        self.take_down.target.name()
    }

    fn is_switch(&self) -> bool {
        matches!(self.take_down.target, TakeDownTarget::Switch { .. })
    }

    fn status_of_node(&self) -> Option<&NodeStatus> {
        let nodes = self.status.nodes.iter();
        nodes
            .filter(|_| !self.is_switch())
            .find(|node| node.node == self.name())
    }

    fn bonds(&self) -> &[BondStatus] {
        let bonds = self.status_of_node().and_then(|node| node.bonds.as_ref());
        bonds.map_or(&[], |bonds| &bonds.bonds)
    }

    fn symbol_of_bond(bond: &BondStatus) -> Symbol {
        match bond.problems.is_empty() && bond.ports_up == bond.ports {
            true => Symbol::Good,
            false => Symbol::Bad,
        }
    }

    fn last_report(node: &NodeStatus) -> String {
        match node.last_seen_ago_ms {
            Some(ago) => format!("reported {}", text::ago(ago)),
            None => "no report since the collector started".to_owned(),
        }
    }

    /// The incidents to list: root causes that concern or affect this node or switch, and follow-on
    /// incidents that concern it.
    fn incidents(&self) -> Vec<&Incident> {
        let name = self.name();
        let is_own = |subject: &Subject| match &self.take_down.target {
            TakeDownTarget::Node(node) => subject.is_on_node(node),
            TakeDownTarget::Switch { id, name } => {
                subject.switch().is_some_and(|it| it == id || it == name)
            }
        };
        let is_about = |one: &&Incident| {
            let involves_node = one.subject.iter().any(|it| it.involves_node(name))
                || one.nodes.iter().any(|node| node == name);
            one.subject.iter().any(is_own) || (involves_node && !self.is_switch())
        };
        let causes = CauseList::of(self.status);
        let all = causes.found.into_iter().chain(causes.not_found);
        let mut those: Vec<&Incident> = all.filter(is_about).collect();
        let effects = causes::open(self.status).filter(|one| one.cause.is_some());
        those.extend(effects.filter(|one| one.subject.iter().any(is_own)));
        those
    }

    /// The target's ports, each with the name of its node.
    fn ports(&self) -> Vec<(&str, &CablingPort)> {
        let all = self.cabling.nodes.iter();
        let all = all.flat_map(|node| node.ports.iter().map(|port| (node.name.as_str(), port)));
        all.filter(|(node, port)| match &self.take_down.target {
            TakeDownTarget::Node(name) => node == name,
            TakeDownTarget::Switch { id, .. } => port.switch.as_ref() == Some(id),
        })
        .collect()
    }

    fn state(port: &CablingPort) -> Html {
        parts::port_state(port.is_up)
    }

    fn what_if(&self) -> String {
        let part = match &self.take_down.target {
            TakeDownTarget::Node(name) => Part::Node(name.clone()),
            TakeDownTarget::Switch { id, .. } => Part::Switch(id.clone()),
        };
        self.context.links.what_if(&[Failure {
            part: Some(part),
            is_mute: false,
        }])
    }

    fn begin(&self) -> String {
        self.context
            .links
            .maintenance_of(&self.take_down.target.form_target())
    }

    fn command(&self) -> String {
        match &self.take_down.target {
            TakeDownTarget::Node(name) => format!("quorate check {name}"),
            TakeDownTarget::Switch { id, .. } => {
                format!("quorate check --switch {}", text::quoted(id))
            }
        }
    }

    /// The history, newest first.
    fn lines(&self) -> impl Iterator<Item = &HistoryEntry> {
        self.history.iter().rev().take(MAX_LINES)
    }
}
