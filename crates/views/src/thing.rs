//! The page of one node or switch: its verdict with reasons and remedies, its incidents, ports and
//! history.

use askama::Template;
use facts::shell;
use facts::shell_command::ShellCommand;
use proto::v1::failure::Part;
use proto::v1::{
    Answer, BondStatus, ClusterStatus, Failure, HistoryEntry, Incident, NodeStatus, Subject,
};

use crate::cable_table;
use crate::cabling::Cabling;
use crate::causes::CauseList;
use crate::convert::HasText;
use crate::now::{TakeDown, TakeDownAnswer, TakeDownTarget};
use crate::parts::{self, Html, Symbol};
use crate::region::{Layout, Page, PageContext, Region};
use crate::text;
use crate::verdict_layout::VerdictLayout;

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

    fn last_report(node: &NodeStatus) -> String {
        match node.last_seen_ago_ms {
            Some(ago) => format!("reported {}", text::ago(ago)),
            None => "no report since the collector started".to_owned(),
        }
    }

    /// The incidents that concern or affect this node or switch.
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
            let mut subjects = one.findings.iter().flat_map(|finding| &finding.subjects);
            one.subject.iter().any(is_own)
                || subjects.any(is_own)
                || (involves_node && !self.is_switch())
        };
        let causes = CauseList::of(self.status);
        let all = causes.found.into_iter().chain(causes.not_found);
        all.filter(is_about).collect()
    }

    fn ports(&self) -> Option<Html> {
        cable_table::render(self.cabling, self.context.links, |node, port| {
            match &self.take_down.target {
                TakeDownTarget::Node(name) => node.name == *name,
                TakeDownTarget::Switch { id, .. } => port.switch.as_ref() == Some(id),
            }
        })
    }

    /// Says how old the ports are, if the node does not report them now.
    fn age_of_ports(&self) -> Option<String> {
        let status = self.status_of_node()?;
        let mut nodes = self.cabling.nodes.iter();
        let node = nodes.find(|node| node.name == status.node && !node.is_current)?;
        Some(match status.last_seen_ago_ms {
            None => format!("{} has not reported since the collector started", node.name),
            Some(_) if node.ports.is_empty() => format!("{} does not report its ports", node.name),
            Some(ago) => format!("Last known state, reported {}", text::ago(ago)),
        })
    }

    /// Whether a maintenance can begin without an override.
    fn can_begin(&self) -> bool {
        let answer = self.take_down.verdict().map(|verdict| verdict.answer());
        matches!(answer, Some(Answer::Go | Answer::Warn))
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

    fn command(&self) -> ShellCommand {
        match &self.take_down.target {
            TakeDownTarget::Node(name) => shell!("quorate check {}", name),
            TakeDownTarget::Switch { id, .. } => {
                shell!("quorate check --switch {}", self.cabling.argument(id))
            }
        }
    }

    /// The history, newest first.
    fn lines(&self) -> impl Iterator<Item = &HistoryEntry> {
        self.history.iter().rev().take(MAX_LINES)
    }
}
