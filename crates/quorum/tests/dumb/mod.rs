//! A second, deliberately naive votequorum. It has no messages, only rules over each node's
//! history.
//!
//! Written from votequorum(5) and corosync-qdevice(8). A node's history (`Life`) is a list of
//! `Chapter`s, each a membership and the node's decision. The rules use earlier chapters and the
//! current members. Only the configuration and the event types are shared with the model.
//!
//! It ignores message order and assumes that all messages arrive before any node decides. Where
//! corosync decides earlier, the outcome depends on the order, and this result is one of several.

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use quorum::config::QuorumConfig;
use quorum::event::{Event, QdeviceState};
use quorum::node_id::NodeId;

use rules::Question;

type Nodes = BTreeSet<NodeId>;

/// The result that both implementations must agree on: the vote counts of a partition's lowest
/// node, and whether all its nodes are quorate.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) votes: u32,
    pub(crate) expected: u32,
    pub(crate) quorum: u32,
    pub(crate) quorate: bool,
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.nodes.iter().map(NodeId::to_string).collect();
        let Self {
            votes,
            expected,
            quorum,
            quorate,
            ..
        } = self;
        let word = if *quorate { "quorate" } else { "not quorate" };
        write!(
            f,
            "{}: {word}, {votes} votes, expected {expected}, quorum {quorum}",
            ids.join(",")
        )
    }
}

/// One vote count in a node's history, with its membership and its quorum result.
#[derive(Debug, Clone)]
struct Chapter {
    members: Nodes,
    /// True if a membership formed, false for a mere recount.
    formed: bool,
    votes: u32,
    expected: u32,
    quorum: u32,
    /// Whether the votes were enough without a tie-breaker.
    by_votes: bool,
    quorate: bool,
    /// Whether meeting a quorate node has lifted `wait_for_all` until the next count.
    released: bool,
}

/// One node's history since it started.
#[derive(Debug, Clone)]
struct Life {
    chapters: Vec<Chapter>,
    is_lms_timer_running: bool,
}

impl Life {
    fn now(&self) -> &Chapter {
        self.chapters.last().unwrap()
    }

    /// Returns the members before the current membership formed.
    fn previous_members(&self) -> Nodes {
        let mut formed = self.chapters.iter().rev().filter(|chapter| chapter.formed);
        formed
            .nth(1)
            .map(|chapter| chapter.members.clone())
            .unwrap_or_default()
    }

    /// Returns the members at the last time there were enough votes.
    fn last_held_by_votes(&self) -> Option<&Nodes> {
        let held = self.chapters.iter().rev().find(|chapter| chapter.by_votes);
        held.map(|chapter| &chapter.members)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Dumb {
    config: Arc<QuorumConfig>,
    lives: BTreeMap<NodeId, Life>,
    partitions: Vec<Nodes>,
    device_works: bool,
    /// The nodes that got the qdevice's vote at the last poll.
    device_votes_for: Nodes,
}

impl Dumb {
    pub(crate) fn started(config: QuorumConfig, device_works: bool) -> Self {
        let all: Nodes = config.votes.keys().copied().collect();
        let mut dumb = Self {
            config: Arc::new(config),
            lives: BTreeMap::new(),
            partitions: vec![all.clone()],
            device_works,
            device_votes_for: Nodes::new(),
        };
        for node in &all {
            dumb.boot(*node);
        }
        dumb.form(&all, None);
        dumb.ask_device();
        dumb
    }

    pub(crate) fn answers(&self) -> Vec<Answer> {
        let mut answers: Vec<Answer> = self
            .partitions
            .iter()
            .map(|members| self.answer(members))
            .collect();
        answers.sort_by(|one, two| one.nodes.cmp(&two.nodes));
        answers
    }

    fn answer(&self, members: &Nodes) -> Answer {
        let first = self.lives[members.first().unwrap()].now();
        Answer {
            nodes: members.iter().copied().collect(),
            votes: first.votes,
            expected: first.expected,
            quorum: first.quorum,
            quorate: members.iter().all(|node| self.lives[node].now().quorate),
        }
    }

    pub(crate) fn step(&self, event: &Event) -> Self {
        let mut next = self.clone();
        match event {
            Event::Down(nodes) => next.lose(nodes),
            Event::Leave(nodes) => nodes.iter().for_each(|node| next.leave(*node)),
            Event::Up(nodes) => nodes.iter().for_each(|node| next.up(*node)),
            Event::Split(groups) => next.arrange(groups),
            Event::Join => next.arrange(&[next.lives.keys().copied().collect()]),
            Event::Reform(node) => {
                let with_node = |members: &&Nodes| members.contains(node);
                let members = next.partitions.iter().find(with_node).unwrap().clone();
                next.form(&members, None);
            }
            Event::Qdevice(state) => next.device_works = *state == QdeviceState::Votes,
            Event::WindowPasses => next.window_passes(),
            Event::Expected { .. } | Event::CancelWaitForAll { .. } => {
                unreachable!("not played here")
            }
        }
        next.ask_device();
        next
    }

    fn lose(&mut self, nodes: &Nodes) {
        self.lives.retain(|node, _| !nodes.contains(node));
        let left: Vec<Nodes> = self
            .partitions
            .iter()
            .map(|members| members - nodes)
            .collect();
        self.arrange(&left);
    }

    /// Stops a node cleanly. With `allow_downscale`, votequorum(5) says: "expected votes and quorum
    /// are recalculated when a node leaves the cluster in a clean state down to configured
    /// expected_votes", which is the value that every node starts with.
    fn leave(&mut self, node: NodeId) {
        let partition = self
            .partitions
            .iter()
            .find(|members| members.contains(&node));
        if self.config.allow_downscale
            && let Some(members) = partition
        {
            let mut rest = members.clone();
            rest.remove(&node);
            for other in rest.clone() {
                let count = u32::try_from(rest.len()).unwrap();
                self.expect(other, &rest, count, self.config.expected_votes);
            }
        }
        self.lose(&Nodes::from([node]));
    }

    fn up(&mut self, node: NodeId) {
        if self.lives.contains_key(&node) {
            return;
        }
        let lowest = self.lives.keys().next().copied();
        let joins = lowest.and_then(|low| {
            self.partitions
                .iter()
                .position(|members| members.contains(&low))
        });
        self.boot(node);
        let members = match joins {
            Some(index) => &mut self.partitions[index],
            None => {
                self.partitions.push(Nodes::new());
                self.partitions.last_mut().unwrap()
            }
        };
        members.insert(node);
        let members = members.clone();
        self.form(&members, Some(node));
        self.ask_device();
    }

    fn boot(&mut self, node: NodeId) {
        let alone = Nodes::from([node]);
        let question = Question {
            members: &alone,
            there: &alone,
            before: &Nodes::new(),
            expected: self.config.expected_votes,
            others_expect: 0,
            floor: 0,
            waits: self.config.wait_for_all,
            device_votes: false,
        };
        let mut life = Life {
            chapters: Vec::new(),
            is_lms_timer_running: false,
        };
        life.chapters.push(self.judge(&life, question, true));
        life.is_lms_timer_running = self.window_starts(&life, &alone, &alone);
        self.lives.insert(node, life);
        self.device_votes_for.remove(&node);
    }

    /// Sets the partitions. Unlisted nodes stay with the other unlisted nodes of their partition.
    fn arrange(&mut self, groups: &[Nodes]) {
        let named: Nodes = groups.iter().flatten().copied().collect();
        let rest = self.partitions.iter().map(|members| members - &named);
        let running = |group: &Nodes| {
            group
                .iter()
                .filter(|node| self.lives.contains_key(node))
                .copied()
                .collect()
        };
        let rest: Vec<Nodes> = rest.collect();
        let partitions: Vec<Nodes> = groups
            .iter()
            .chain(&rest)
            .map(running)
            .filter(|group: &Nodes| !group.is_empty())
            .collect();
        let before = std::mem::replace(&mut self.partitions, partitions);
        for members in self.partitions.clone() {
            if !before.contains(&members) {
                self.form(&members, None);
            }
        }
    }

    /// Forms a membership: departures are processed first, then arrivals. A node that has just
    /// started sends its state before it receives the others'.
    fn form(&mut self, members: &Nodes, newcomer: Option<NodeId>) {
        let waits_for_all = self.config.wait_for_all;
        let reported: BTreeMap<NodeId, u32> = members
            .iter()
            .map(|node| (*node, self.lives[node].now().expected))
            .collect();
        let highest_reported = reported.values().copied().max().unwrap_or(0);
        let mut after: BTreeMap<NodeId, Chapter> = BTreeMap::new();
        let mut kept_quorum = Nodes::new();
        for node in members {
            let life = &self.lives[node];
            let now = life.now();
            let stayed = &now.members & members;
            let starts = self.window_starts(life, members, &stayed);
            let missed = Question {
                members: &stayed,
                there: members,
                before: &now.members,
                expected: now.expected,
                others_expect: 0,
                floor: now.quorum,
                waits: waits_for_all && !now.quorate,
                device_votes: self.device_votes_for.contains(node),
            };
            let alone = self.judge(life, missed, true);
            if alone.quorate {
                kept_quorum.insert(*node);
            }
            // `expected_votes_tracking` adopts the expected votes of every node.
            let tracked = if self.config.expected_votes_tracking {
                highest_reported
            } else {
                0
            };
            let received = Question {
                members,
                others_expect: tracked,
                floor: alone.quorum,
                waits: waits_for_all && !alone.quorate,
                ..missed
            };
            after.insert(*node, self.judge(life, received, true));
            if starts {
                self.lives.get_mut(node).unwrap().is_lms_timer_running = true;
            }
        }
        self.believe_the_quorate(members, newcomer, &kept_quorum, &mut after);
        for (node, chapter) in after {
            self.lives.get_mut(&node).unwrap().chapters.push(chapter);
        }
    }

    /// An inquorate node that meets a quorate one adopts its expected votes and stops waiting for
    /// all. Nodes that were already quorate take precedence over those that just became so. A
    /// newcomer that just became quorate does not count, because it sent its state earlier.
    fn believe_the_quorate(
        &self,
        members: &Nodes,
        newcomer: Option<NodeId>,
        kept_quorum: &Nodes,
        after: &mut BTreeMap<NodeId, Chapter>,
    ) {
        // A newcomer sends its state before it has seen any membership, so it cannot have won a
        // tie.
        let was = |node: &NodeId| {
            let before = self.lives[node].now();
            if Some(*node) == newcomer {
                before.by_votes
            } else {
                before.quorate
            }
        };
        let now: Nodes = members
            .iter()
            .filter(|node| after[node].quorate)
            .copied()
            .collect();
        let before: Nodes = now.iter().filter(|node| was(node)).copied().collect();
        let here: Nodes = now
            .iter()
            .filter(|node| Some(**node) != newcomer)
            .copied()
            .collect();
        let believed = [before, here].into_iter().find(|nodes| !nodes.is_empty());
        let Some(believed) = believed else {
            return;
        };
        let first = after[believed.first().unwrap()].expected;
        let reported = after.clone();
        for node in members {
            let life = &self.lives[node];
            let is_believed =
                believed.contains(node) || (after[node].quorate && kept_quorum.contains(node));
            let received = |other: &&NodeId| {
                *other != node && (believed.contains(other) || self.config.expected_votes_tracking)
            };
            // A node keeps its old expected votes while nodes from its previous partition, which
            // had the same value, are still present.
            let companions = (life.now().members.intersection(members))
                .any(|other| other != node && !believed.contains(other));
            let remembered = if companions && !is_believed {
                life.now().expected
            } else {
                0
            };
            let others = members
                .iter()
                .filter(received)
                .map(|other| reported[other].expected)
                .max()
                .unwrap_or(0);
            let question = Question {
                members,
                there: members,
                before: &life.now().members,
                expected: if is_believed {
                    reported[node].expected
                } else {
                    first
                },
                others_expect: others.max(remembered),
                floor: if is_believed {
                    reported[node].quorum
                } else {
                    0
                },
                waits: false,
                device_votes: self.device_votes_for.contains(node),
            };
            let released = !is_believed;
            let judged = self.judge(life, question, true);
            after.insert(*node, Chapter { released, ..judged });
        }
    }

    /// Polls the qdevice for every partition, and recounts where its answer changed.
    fn ask_device(&mut self) {
        let active = self.device_votes_for.clone();
        for members in self.partitions.clone() {
            let votes = self.device_works && self.device_votes(&members, &active);
            let news = members
                .iter()
                .any(|node| self.device_votes_for.contains(node) != votes);
            for node in &members {
                if votes {
                    self.device_votes_for.insert(*node);
                } else {
                    self.device_votes_for.remove(node);
                }
            }
            for node in members.iter().filter(|_| news) {
                let life = &self.lives[node];
                let now = life.now();
                let question = Question {
                    members: &members,
                    there: &members,
                    before: &life.previous_members(),
                    expected: now.expected,
                    others_expect: 0,
                    floor: now.quorum,
                    waits: self.config.wait_for_all && !now.quorate && !now.released,
                    device_votes: votes,
                };
                let chapter = self.judge(life, question, false);
                self.lives.get_mut(node).unwrap().chapters.push(chapter);
            }
        }
    }

    /// Lets the last-man-standing timer expire: "expected_votes and quorum are recalculated" from
    /// the current members.
    fn window_passes(&mut self) {
        for node in self.lives.keys().copied().collect::<Vec<_>>() {
            let life = self.lives.get_mut(&node).unwrap();
            let ran = std::mem::take(&mut life.is_lms_timer_running);
            let now = life.now().clone();
            let met_uneven = now.members.iter().any(|node| self.config.votes[node] > 1);
            if ran && now.quorate && !met_uneven {
                let count = u32::try_from(now.members.len()).unwrap();
                // With `allow_downscale`, the configured `expected_votes` is the lower limit of
                // every decrease.
                let least = if self.config.allow_downscale {
                    self.config.expected_votes
                } else {
                    0
                };
                self.expect(node, &now.members, count, least);
            }
        }
    }

    /// Sets the node's expected votes to `count`. Quorum is a majority of `count` or `least`,
    /// whichever is greater.
    fn expect(&mut self, node: NodeId, members: &Nodes, count: u32, least: u32) {
        let life = &self.lives[&node];
        let question = Question {
            members,
            there: &life.now().members,
            before: &life.previous_members(),
            expected: count,
            others_expect: least,
            floor: 0,
            waits: self.config.wait_for_all && !life.now().quorate,
            device_votes: false,
        };
        let chapter = self.judge(life, question, false);
        self.lives.get_mut(&node).unwrap().chapters.push(chapter);
    }
}
