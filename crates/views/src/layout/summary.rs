//! The top of the first screen, for page and terminal: a headline, the problems, and the state of
//! quorum, HA and Ceph.

use std::cmp::Reverse;

use facts::name::list::listed;
use proto::v1::purpose::Kind;
use proto::v1::{
    AgentState, ClusterStatus, NodeStatus, PartitionVotes, Problem, State, Subsystem, subject,
};

use crate::html::parts::Symbol;
use crate::layout::item::Item;
use crate::layout::{alerting, causes};
use crate::text::count;

/// A cluster's open problems, sorted by how much attention they need.
#[derive(Debug)]
pub struct Summary<'a> {
    status: &'a ClusterStatus,
    /// The open problems of the collector itself.
    collector_problems: &'a [Problem],
    /// The worst first. Those that are not found now come last.
    pub problems: Vec<&'a Problem>,
    pub muted: Vec<&'a Problem>,
    /// Weaknesses of the setup, as opposed to failures that happened.
    pub advice: Vec<&'a Problem>,
}

impl<'a> Summary<'a> {
    pub fn new(status: &'a ClusterStatus, collector_problems: &'a [Problem]) -> Self {
        let mut summary = Self {
            status,
            collector_problems,
            problems: Vec::new(),
            muted: Vec::new(),
            advice: Vec::new(),
        };

        for problem in causes::open_problems(status) {
            if problem.mute.is_some() {
                summary.muted.push(problem);
            } else if causes::is_weak_point(problem) {
                summary.advice.push(problem);
            } else {
                summary.problems.push(problem);
            }
        }

        summary.problems.sort_by_key(|problem| {
            let urgency = (
                Symbol::of_problem(problem),
                problem.is_found,
                problem.guests.len(),
            );
            (Reverse(urgency), problem.number)
        });
        summary
    }

    /// Counts the problems, without planned work and faults that have just ended.
    pub(crate) fn problem_count(&self) -> usize {
        self.problem_symbols().count()
    }

    fn problem_symbols(&self) -> impl Iterator<Item = Symbol> {
        let all = self.problems.iter().copied().chain(self.collector_problems);
        all.map(Symbol::of_problem)
            .filter(|symbol| *symbol > Symbol::Plain)
    }

    /// Returns `2 problems`, or an all-clear if there is evidence for it.
    pub fn headline(&self) -> Item {
        if let Some(worst) = self.problem_symbols().max() {
            return Item::new(worst, count(self.problem_count(), "problem"));
        }
        if self.status.nodes.is_empty() {
            return Item::new(Symbol::Unknown, "No node has joined");
        }
        if self.problems.iter().any(|problem| problem.is_recovering()) {
            return Item::new(Symbol::Plain, "Recovering");
        }

        let mut muted = self.muted.iter();
        if muted.any(|problem| !causes::is_weak_point(problem)) {
            return Item::new(Symbol::Plain, "No new problem");
        }

        match self.worst_state() {
            Symbol::Good | Symbol::Assumed => Item::new(Symbol::Good, "Nothing is wrong"),
            Symbol::Unknown => Item::new(Symbol::Unknown, "Some data is missing"),
            _ => Item::new(Symbol::Doubtful, "Not fully healthy"),
        }
    }

    /// Returns the worst state of the nodes and subsystems, with missing data as unknown. It shows
    /// trouble for which no problem is open yet.
    fn worst_state(&self) -> Symbol {
        let status = self.status;
        let nodes = &status.overview().nodes;

        let mut states = Vec::from_iter(nodes.iter().map(|node| node.state()));
        states.extend(status.subsystems.iter().map(|subsystem| subsystem.state()));
        for need in nodes.iter().flat_map(|node| &node.needs) {
            if matches!(need.kind(), Some(Kind::CorosyncLink(_)))
                && need.state() == State::Unspecified
            {
                states.push(State::Unspecified);
            }
        }
        if nodes.is_empty() || status.unsaved_problem_updates > 0 {
            states.push(State::Unspecified);
        }

        let worst = states.into_iter().map(Symbol::of_state).max();
        worst.unwrap_or(Symbol::Good)
    }

    /// Returns the name and the state of quorum and of each subsystem.
    pub fn tiles(&self) -> Vec<(&'a str, Item)> {
        let mut tiles = Vec::new();
        for votes in self.status.votes.iter().take(MAX_PARTITIONS) {
            let mut item = quorum_item(votes);
            if self.status.votes.len() > 1 {
                item.text += &format!(" ({})", listed(&votes.nodes));
            }
            tiles.push(("Quorum", item));
        }

        let nodes = self.status.overview().nodes.as_slice();
        let is_standalone = matches!(nodes, [node] if node.membership() == State::Absent);
        if tiles.is_empty() && !is_standalone {
            let unknown = Item::state(Symbol::Unknown).with_hint("no node reports its votes");
            tiles.push(("Quorum", unknown));
        }

        for subsystem in &self.status.subsystems {
            let item = self.subsystem_item(subsystem);
            tiles.push((&subsystem.name, item.with_hint(&subsystem.sentence)));
        }
        tiles
    }

    /// Returns the state of HA, Ceph or the QDevice. One that works is not "ok" while there is advice
    /// about it.
    fn subsystem_item(&self, subsystem: &Subsystem) -> Item {
        if subsystem.state() != State::Working {
            return Item::new(Symbol::of_state(subsystem.state()), &subsystem.sentence);
        }

        let is_about_it = |problem: &&Problem| {
            problem.is_found && subsystem_of(problem) == Some(subsystem.name.as_str())
        };
        if self.advice.iter().any(is_about_it) {
            Item::new(Symbol::Plain, "runs, see advice")
        } else {
            Item::new(Symbol::Good, "ok")
        }
    }

    /// Says whether alerts reach anybody. It follows the word "Alerts".
    pub fn alerts(&self) -> Item {
        let (state, words) = alerting::summary(&self.status.receivers);
        Item::new(Symbol::of_state(state), words)
    }

    /// Returns warnings about the monitoring itself.
    pub fn notices(&self) -> Vec<String> {
        let status = self.status;
        if status.nodes.is_empty() {
            return vec!["`quorate install` adds the nodes of a cluster".to_owned()];
        }

        let mut notices = Vec::new();
        if !status.is_authority {
            let why = "This collector gives no verdicts while another one also claims the cluster";
            notices.push(why.to_owned());
        }
        if status.unsaved_problem_updates > 0 {
            let why = "Newer changes are not shown: the collector has not saved them yet";
            notices.push(why.to_owned());
        }

        let agentless = self.nodes_without_agent();
        if !agentless.is_empty() {
            let names = listed(&agentless);
            notices.push(format!("No agent on {names}: run `quorate install` again"));
        }
        notices.extend(self.unexplained_silence());
        notices.extend(status.newer_version.clone());
        notices
    }

    fn nodes_without_agent(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for node in &self.status.overview().nodes {
            let has_agent =
                self.status.nodes.iter().any(|agent| {
                    agent.node == node.name && agent.agent_state() != AgentState::Revoked
                });
            if !has_agent {
                names.push(node.name.as_str());
            }
        }
        names
    }

    /// Names the nodes that stopped reporting, unless a problem is about that.
    fn unexplained_silence(&self) -> Option<String> {
        let mut silent = Vec::new();
        for node in &self.status.nodes {
            // Rules see only fresh facts, so what they find about a silent node is its absence.
            if self.is_silent(node) && !self.has_problem_about(&node.node) {
                silent.push(&node.node);
            }
        }

        match silent.as_slice() {
            [] => None,
            [only] => Some(format!("{only} does not report")),
            several => Some(format!("{} do not report", listed(several))),
        }
    }

    fn has_problem_about(&self, node: &str) -> bool {
        causes::open_problems(self.status)
            .filter(|problem| problem.is_found)
            .flat_map(|problem| &problem.subject)
            .any(|subject| subject.is_on_node(node))
    }

    /// Whether the node's agent is silent, or is connected but its reports are late.
    fn is_silent(&self, node: &NodeStatus) -> bool {
        let mut rows = self.status.overview().nodes.iter();
        match node.agent_state() {
            AgentState::Silent => true,
            AgentState::Connected => rows.any(|row| row.name == node.node && !row.is_current),
            _ => false,
        }
    }
}

/// Returns the name of the subsystem that a problem is about.
fn subsystem_of(problem: &Problem) -> Option<&'static str> {
    use subject::Kind;

    match problem.subject.as_ref()?.kind.as_ref()? {
        Kind::Ha(_) | Kind::HaService(_) | Kind::Lrm(_) => Some("HA"),
        Kind::Ceph(_) | Kind::CephCluster(_) => Some("Ceph"),
        Kind::Qdevice(_) => Some("QDevice"),
        _ => None,
    }
}

/// The number of partitions whose votes are shown. The table shows the rest.
const MAX_PARTITIONS: usize = 2;

/// Sums up a partition's votes: `8 of 8, can lose 3`.
fn quorum_item(votes: &PartitionVotes) -> Item {
    let symbol = match (votes.quorate, votes.votes == votes.expected) {
        (false, _) => Symbol::Bad,
        (true, false) => Symbol::Doubtful,
        (true, true) if votes.spare_votes == Some(0) => Symbol::Plain,
        (true, true) => Symbol::Good,
    };

    let text = match (votes.votes, votes.expected, votes.spare_votes) {
        _ if !votes.quorate => votes.sentence.clone(),
        (Some(have), Some(all), Some(0)) => format!("{have} of {all}, no vote to spare"),
        (Some(have), Some(all), Some(spare)) => format!("{have} of {all}, can lose {spare}"),
        _ => votes.sentence.clone(),
    };
    Item::new(symbol, text).with_hint(format!("{} ({})", votes.sentence, votes.reported_by))
}

impl Symbol {
    /// Returns the symbol for a problem's severity, or a neutral one while it is recovering.
    pub fn of_problem(problem: &Problem) -> Self {
        if problem.is_recovering() {
            return Self::Plain;
        }
        Self::of_severity(problem.severity())
    }
}
