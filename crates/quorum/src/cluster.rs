//! Simulates the votequorum of all nodes together, connected in partitions.
//!
//! [`Voters::outcomes`] runs one event to completion: memberships form, the nodes exchange
//! messages, and the qdevice is polled. The message order ([`Order`]) is not known in advance, and
//! it sometimes decides the result: `wait_for_all` latches on a node that receives too few votes
//! first. So an event can have several outcomes, and only what they all share is certain.

mod resume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::config::QuorumConfig;
use crate::event::{Event, ImpossibleEvent, QdeviceState};
use crate::message::NodeInfo;
use crate::node_id::NodeId;
use crate::order::{CountMoment, MAX_FIRST_SENDERS, Order, SentState};
use crate::partition::PartitionVerdict;
use crate::qnetd;
use crate::voter::Voter;

/// A cluster at one moment.
///
/// # Examples
///
/// Quorum depends on earlier events. With `two_node`, a node keeps quorum when its peer fails, but
/// does not get it when it starts alone:
///
/// ```
/// use quorum::cluster::Voters;
/// use quorum::conf::{ConfNode, CorosyncConf};
/// use quorum::config::QuorumConfig;
///
/// let node = |id| ConfNode { node_id: Some(id), ..ConfNode::default() };
/// let mut conf = CorosyncConf { nodes: (1..=2).map(node).collect(), ..CorosyncConf::default() };
/// conf.quorum.two_node = Some(true);
/// let healthy = Voters::healthy(QuorumConfig::new(&conf)?);
///
/// let survivor = healthy.step(&"down 2".parse()?)?;
/// assert!(survivor.partitions()[0].quorate);
///
/// let restarted = survivor.step(&"down 1".parse()?)?.step(&"up 1".parse()?)?;
/// assert!(!restarted.partitions()[0].quorate);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voters {
    config: Arc<QuorumConfig>,
    voters: BTreeMap<NodeId, Voter>,
    /// The groups of connected nodes. Every running node is in exactly one.
    partitions: Vec<BTreeSet<NodeId>>,
    qdevice: QdeviceState,
    /// The order in which nodes send their messages during the event being simulated.
    order: Order,
}

impl Voters {
    /// Creates a cluster in which all nodes run and are connected, and the qdevice, if any, votes.
    pub fn healthy(config: QuorumConfig) -> Self {
        let qdevice = match config.qdevice {
            Some(_) => QdeviceState::Votes,
            None => QdeviceState::Away,
        };
        Self::started(config, qdevice)
    }

    /// Creates a cluster in which all nodes run and are connected, with the qdevice in the given
    /// state since startup.
    pub fn started(config: QuorumConfig, qdevice: QdeviceState) -> Self {
        let nodes: BTreeSet<NodeId> = config.votes.keys().copied().collect();
        let mut cluster = Self {
            config: Arc::new(config),
            voters: BTreeMap::new(),
            partitions: Vec::new(),
            qdevice,
            order: Order::LIKELIEST,
        };

        for node in &nodes {
            cluster.boot(*node);
        }
        cluster.partitions = vec![nodes];
        cluster.form_membership(0, &[]);
        cluster
    }

    /// Sets the qdevice's state. The nodes notice it at the next event, when they poll again.
    #[must_use]
    pub fn with_qdevice(mut self, state: QdeviceState) -> Self {
        self.qdevice = state;
        self
    }

    pub fn config(&self) -> &QuorumConfig {
        &self.config
    }

    pub fn is_running(&self, node: NodeId) -> bool {
        self.voters.contains_key(&node)
    }

    /// Returns the node's votequorum state, if the node is running.
    pub fn voter(&self, node: NodeId) -> Option<&Voter> {
        self.voters.get(&node)
    }

    /// Returns the cluster after the event, using the likeliest message order. An event may repeat
    /// the current state: a node that is down can be lost again.
    pub fn step(&self, event: &Event) -> Result<Self, ImpossibleEvent> {
        self.step_with_order(event, Order::LIKELIEST)
    }

    /// Returns every possible cluster after the event, the likeliest first.
    pub fn outcomes(&self, event: &Event) -> Result<Vec<Self>, ImpossibleEvent> {
        let (likeliest, others) = self.branches(event)?;
        Ok([vec![likeliest], others].concat())
    }

    /// Returns the likeliest cluster after the event, and the other possible ones.
    pub(crate) fn branches(&self, event: &Event) -> Result<(Self, Vec<Self>), ImpossibleEvent> {
        let orders = Order::all(&self.first_senders(event), CountMoment::AtTheEnd);
        // Skip the first order: it starts with the lowest node, like the likeliest one.
        self.branches_for_orders(event, orders.into_iter().skip(1))
    }

    /// Whether [`Self::outcomes`] is exhaustive: it tries every node that could change the result
    /// by sending its message first.
    pub(crate) fn tries_every_first_sender(&self, event: &Event) -> bool {
        self.first_senders(event).len() <= MAX_FIRST_SENDERS
    }

    /// Returns every possible cluster after the event in corosync-vqsim, whose nodes do not wait
    /// for each other before their final count.
    pub fn outcomes_without_barrier(&self, event: &Event) -> Result<Vec<Self>, ImpossibleEvent> {
        let everybody: Vec<NodeId> = self.voters.keys().copied().collect();
        let counted = [
            CountMoment::AtTheEnd,
            CountMoment::AtOnce,
            CountMoment::WithoutQdevice,
        ];

        let orders = counted.map(|counted| Order::all(&everybody, counted));
        let (likeliest, others) = self.branches_for_orders(event, orders.concat())?;
        Ok([vec![likeliest], others].concat())
    }

    /// Returns the nodes that could change the result by sending their message first: one from each
    /// sequence of nodes with identical messages, and the nodes that the event starts.
    fn first_senders(&self, event: &Event) -> Vec<NodeId> {
        let mut senders = Vec::new();
        let mut previous = None;
        for (node, voter) in &self.voters {
            let info = voter.node_info().state;
            if previous != Some(info) {
                senders.push(*node);
            }
            previous = Some(info);
        }

        if let Event::Up(nodes) = event {
            senders.extend(nodes.iter().filter(|node| !self.is_running(**node)));
            senders.sort();
        }
        senders
    }

    /// Returns the cluster after the event in the likeliest message order, and the different ones
    /// that `orders` give.
    fn branches_for_orders(
        &self,
        event: &Event,
        orders: impl IntoIterator<Item = Order>,
    ) -> Result<(Self, Vec<Self>), ImpossibleEvent> {
        let likeliest = self.step(event)?;
        let mut others = Vec::new();
        for order in orders {
            let outcome = self.step_with_order(event, order)?;
            if outcome != likeliest && !others.contains(&outcome) {
                others.push(outcome);
            }
        }
        Ok((likeliest, others))
    }

    /// Returns the cluster after the event, with the nodes sending their messages in this order.
    fn step_with_order(&self, event: &Event, order: Order) -> Result<Self, ImpossibleEvent> {
        let mut next = self.clone();
        next.order = order;

        match event {
            Event::Down(nodes) => next.remove_nodes(nodes)?,
            Event::Leave(nodes) => next.stop_nodes(nodes)?,
            Event::Up(nodes) => next.start_nodes(nodes)?,
            Event::Split(groups) => next.split(groups)?,
            Event::Join => next.join(),
            Event::Reform(node) => {
                let index = next.partition_index(*node)?;
                next.form_membership(index, &[]);
            }
            Event::Qdevice(_) if self.config.qdevice.is_none() => {
                return Err(ImpossibleEvent::NoQdevice);
            }
            Event::Qdevice(state) => next.qdevice = state.clone(),
            Event::Expected { node, votes } => next.set_expected(*node, *votes)?,
            Event::CancelWaitForAll { node } => {
                let index = next.partition_index(*node)?;
                next.for_each_voter(index, Voter::cancel_wait_for_all);
            }
            Event::WindowPasses => next.voters.values_mut().for_each(Voter::window_passes),
        }

        next.poll_qdevice_everywhere();
        // Reset the order so that outcomes with the same state compare equal.
        next.order = Order::LIKELIEST;
        Ok(next)
    }

    /// Copies the state of the partition that contains `node` from `other`, another outcome of the
    /// same event. This is valid because partitions exchange no messages.
    #[must_use]
    pub fn with_partition_of(mut self, other: &Self, node: NodeId) -> Self {
        let members = other
            .partitions
            .iter()
            .find(|members| members.contains(&node));
        for member in members.into_iter().flatten() {
            if let Some(voter) = other.voters.get(member) {
                self.voters.insert(*member, voter.clone());
            }
        }
        self
    }

    /// Whether corosync's `last_man_standing_window` timer is running on any node.
    pub fn is_lms_timer_running(&self) -> bool {
        self.voters.values().any(Voter::is_lms_timer_running)
    }

    /// The partitions, ordered by their lowest node.
    pub fn partitions(&self) -> Vec<PartitionVerdict> {
        let mut partitions: Vec<PartitionVerdict> = self
            .partitions
            .iter()
            .filter_map(|nodes| self.verdict_for(nodes))
            .collect();
        partitions.sort_by(|left, right| left.nodes.cmp(&right.nodes));
        partitions
    }

    /// Returns the votes and the quorum of a partition as its first node sees them, and the nodes
    /// that disagree.
    fn verdict_for(&self, nodes: &BTreeSet<NodeId>) -> Option<PartitionVerdict> {
        let first = nodes.first().and_then(|node| self.voters.get(node))?;

        let mut dissenting = Vec::new();
        for node in nodes {
            if self.voters.get(node).map(Voter::is_quorate) != Some(first.is_quorate()) {
                dissenting.push(*node);
            }
        }

        Some(PartitionVerdict {
            nodes: nodes.iter().copied().collect(),
            votes: first.total_votes(),
            expected: first.expected_votes(),
            quorum: first.needed_votes(),
            quorate: first.is_quorate() && dissenting.is_empty(),
            dissenting,
            reason: first.reason().clone(),
        })
    }

    /// Removes nodes that fail without notice, and re-forms the memberships that they were in.
    fn remove_nodes(&mut self, nodes: &BTreeSet<NodeId>) -> Result<(), ImpossibleEvent> {
        self.check_configured(nodes)?;
        self.voters.retain(|node, _| !nodes.contains(node));

        let remaining = self
            .partitions
            .iter()
            .map(|members| members - nodes)
            .collect();
        self.set_partitions(remaining);
        Ok(())
    }

    /// Stops corosync cleanly on these nodes, one after the other.
    fn stop_nodes(&mut self, nodes: &BTreeSet<NodeId>) -> Result<(), ImpossibleEvent> {
        self.check_configured(nodes)?;
        for node in nodes {
            // A node announces that it leaves only with `allow_downscale`
            // (`votequorum_exec_exit_fn`).
            if self.config.allow_downscale
                && let Some(voter) = self.voters.get_mut(node)
            {
                voter.set_leaving();
                let message = voter.node_info();
                let index = self.partition_index(*node)?;
                self.deliver(index, &[message]);
            }
            self.remove_nodes(&BTreeSet::from([*node]))?;
        }
        Ok(())
    }

    /// Starts these nodes one after the other. Each joins the partition of the lowest running node.
    fn start_nodes(&mut self, nodes: &BTreeSet<NodeId>) -> Result<(), ImpossibleEvent> {
        self.check_configured(nodes)?;
        for node in nodes {
            if self.is_running(*node) {
                continue;
            }

            let lowest = self.voters.keys().next().copied();
            let message = self.boot(*node);
            let index = match lowest {
                Some(lowest) => self.partition_index(lowest)?,
                None => {
                    self.partitions.push(BTreeSet::new());
                    self.partitions.len() - 1
                }
            };

            if let Some(members) = self.partitions.get_mut(index) {
                members.insert(*node);
            }
            self.form_membership(index, &[message]);
        }
        Ok(())
    }

    /// Starts the node in a membership of its own. Returns its initial message, which is the first
    /// one the others receive when it joins them.
    fn boot(&mut self, node: NodeId) -> NodeInfo {
        let mut voter = Voter::start(node, &self.config);
        let message = voter.node_info();
        voter.receive(message);
        voter.sync_init(&BTreeSet::from([node]));
        voter.receive(voter.node_info());
        voter.sync_activate();
        self.voters.insert(node, voter);
        message
    }

    /// Splits the running nodes into these groups. Nodes that no group names keep their partition.
    fn split(&mut self, groups: &[BTreeSet<NodeId>]) -> Result<(), ImpossibleEvent> {
        let mut named = BTreeSet::new();
        for group in groups {
            self.check_configured(group)?;
            if let Some(id) = group.intersection(&named).next() {
                return Err(ImpossibleEvent::InTwoGroups { id: *id });
            }
            named.extend(group);
        }

        let mut partitions: Vec<BTreeSet<NodeId>> =
            Vec::with_capacity(groups.len() + self.partitions.len());
        for group in groups {
            let running = group.iter().filter(|node| self.is_running(**node));
            partitions.push(running.copied().collect());
        }
        for members in &self.partitions {
            partitions.push(members - &named);
        }

        self.set_partitions(partitions);
        Ok(())
    }

    fn join(&mut self) {
        let all = self.voters.keys().copied().collect();
        self.set_partitions(vec![all]);
    }

    /// Simulates `pvecm expected` on this node, for its whole partition. Fails if corosync refuses
    /// it.
    fn set_expected(&mut self, node: NodeId, votes: u32) -> Result<(), ImpossibleEvent> {
        let index = self.partition_index(node)?;
        let voter = self
            .voters
            .get(&node)
            .ok_or(ImpossibleEvent::NotRunning { node })?;
        if !voter.accepts_expected(votes) {
            let total = voter.total_votes();
            return Err(ImpossibleEvent::ExpectedRefused { node, votes, total });
        }

        self.for_each_voter(index, |voter| voter.set_expected(votes));
        Ok(())
    }

    fn check_configured(&self, nodes: &BTreeSet<NodeId>) -> Result<(), ImpossibleEvent> {
        for id in nodes {
            if !self.config.votes.contains_key(id) {
                let known = self.config.votes.keys().copied().collect();
                return Err(ImpossibleEvent::UnknownNode { id: *id, known });
            }
        }
        Ok(())
    }

    fn partition_index(&self, node: NodeId) -> Result<usize, ImpossibleEvent> {
        self.check_configured(&BTreeSet::from([node]))?;
        self.partitions
            .iter()
            .position(|members| members.contains(&node))
            .ok_or(ImpossibleEvent::NotRunning { node })
    }

    /// Sets the partitions and re-forms the memberships that changed.
    fn set_partitions(&mut self, mut partitions: Vec<BTreeSet<NodeId>>) {
        partitions.retain(|members| !members.is_empty());
        let before = std::mem::replace(&mut self.partitions, partitions);

        for index in 0..self.partitions.len() {
            let members = self.partitions.get(index);
            if members.is_some_and(|members| !before.contains(members)) {
                self.form_membership(index, &[]);
            }
        }
    }

    /// Forms the membership of one partition: each node learns the members, sends its state, polls
    /// the qdevice and counts the votes. The messages in `first_messages` are delivered before any
    /// node sends its state.
    fn form_membership(&mut self, index: usize, first_messages: &[NodeInfo]) {
        let Some(members) = self.partitions.get(index).cloned() else {
            return;
        };
        self.for_each_voter(index, |voter| voter.sync_init(&members));
        self.deliver(index, first_messages);

        let senders = self.order.sort(&members);
        match self.order.sent_state {
            SentState::Initial => {
                let messages: Vec<NodeInfo> = senders
                    .iter()
                    .filter_map(|node| self.sync_message(*node))
                    .collect();
                self.deliver(index, &messages);
            }
            SentState::Updated => {
                for node in senders {
                    let message = self.sync_message(node);
                    self.deliver(index, message.as_slice());
                }
            }
        }

        self.poll_qdevice(index);
        if self.order.counted == CountMoment::AtTheEnd {
            self.for_each_voter(index, Voter::sync_activate);
        }
    }

    /// Returns the message that the node sends while a membership forms.
    fn sync_message(&mut self, node: NodeId) -> Option<NodeInfo> {
        let voter = self.voters.get_mut(&node)?;
        let message = voter.node_info();
        if self.order.counted != CountMoment::AtTheEnd {
            voter.sync_activate();
        }
        Some(message)
    }

    /// Delivers the messages to every node of the partition in the same order, as totem guarantees.
    fn deliver(&mut self, index: usize, messages: &[NodeInfo]) {
        for message in messages {
            self.for_each_voter(index, |voter| voter.receive(*message));
        }
    }

    /// Polls the qdevice for each node of the partition. A node whose vote changed broadcasts that.
    fn poll_qdevice(&mut self, index: usize) {
        let Some(members) = self.partitions.get(index) else {
            return;
        };
        let votes_for: Vec<(NodeId, bool)> = members
            .iter()
            .map(|node| (*node, self.qdevice_votes_for(*node, members)))
            .collect();

        let at_once = self.order.counted == CountMoment::WithoutQdevice;
        let mut messages = Vec::new();
        for (node, votes) in votes_for {
            if let Some(voter) = self.voters.get_mut(&node)
                && voter.poll_qdevice(votes)
            {
                messages.push(voter.node_info());
                if at_once && !votes {
                    voter.sync_activate();
                }
            }
        }
        self.deliver(index, &messages);
    }

    fn poll_qdevice_everywhere(&mut self) {
        for index in 0..self.partitions.len() {
            self.poll_qdevice(index);
        }
    }

    /// Whether the qdevice votes for `node`, whose partition has these `members`.
    fn qdevice_votes_for(&self, node: NodeId, members: &BTreeSet<NodeId>) -> bool {
        let Some(device) = &self.config.qdevice else {
            return false;
        };
        match &self.qdevice {
            QdeviceState::Away => false,
            QdeviceState::VotesFor(nodes) => nodes.contains(&node),
            QdeviceState::Votes => qnetd::votes_for(
                device.algorithm,
                device.tie_breaker,
                members,
                &self.partitions,
                &self.config.votes.keys().copied().collect(),
                &self.nodes_with_qdevice_votes(),
            ),
        }
    }

    /// Returns the nodes that hold the qdevice's vote until the next poll.
    fn nodes_with_qdevice_votes(&self) -> BTreeSet<NodeId> {
        self.voters
            .iter()
            .filter(|(_, voter)| voter.has_qdevice_votes())
            .map(|(node, _)| *node)
            .collect()
    }

    /// Applies `act` to each node of the partition at `index`.
    fn for_each_voter(&mut self, index: usize, mut act: impl FnMut(&mut Voter)) {
        let Some(members) = self.partitions.get(index) else {
            return;
        };
        for node in members {
            if let Some(voter) = self.voters.get_mut(node) {
                act(voter);
            }
        }
    }
}
