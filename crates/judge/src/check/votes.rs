//! Checks that enough votes remain for quorum. It simulates the request with vote counts that at
//! least two nodes confirm.
//!
//! Subtracting the targets' votes is not enough. A target can also host the QDevice or carry the
//! path between two other nodes, and corosync's options change what a majority is. The count at the
//! start matters as much: one node with an old or false report must not be able to cause a GO.

use super::words::{Note, OnVotes};
use std::fmt;

use super::case::Case;
use super::dependencies::target_with;
use super::verdict::{Reason, ReasonEvidence};
use super::witnesses::with_dispute;
use super::{paths, qdevice};
use crate::finding::Finding;
use crate::request::kind::ReasonKind;
use crate::rule::names::PORT_DOWN;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::{self, Dispute};
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Stake, State};
use health::topology::{PathState, SharedService};
use health::whatif::{Certainty, FailureSet, Outcome, Partition, WhatIf};
use health::words::Step;
use health::world::membership::{is_quorate, lacks_quorum};
use health::world::votes::{self};

/// Proof that the remaining nodes keep their quorum.
#[derive(Debug)]
pub(super) struct EnoughVotes {
    before: u32,
    after: u32,
    needed: u32,
}

impl fmt::Display for EnoughVotes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (after, before, needed) = (self.after, self.before, self.needed);
        write!(f, "{after} of {before} votes remain, {needed} needed")
    }
}

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<EnoughVotes> {
    if block_if_no_node_remains(case, reasons) {
        return None;
    }
    let confirmed = confirmed_total_votes(case, reasons);
    simulate_request(case, confirmed, reasons)
}

/// Like `evaluate`, for a local check in which only the target reports.
pub(super) fn evaluate_local(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<EnoughVotes> {
    if block_if_no_node_remains(case, reasons) {
        return None;
    }
    let own = case.targets().find_map(|node| {
        let corosync = node.corosync().filter(|_| is_quorate(node))?;
        corosync.total_votes
    });
    if own.is_none() {
        reasons.push(unknown_votes(case, OnVotes::NotQuorate(case.request)));
    }
    simulate_request(case, own, reasons)
}

/// Adds a blocker and returns `true` if the request takes down every node.
fn block_if_no_node_remains(case: &Case<'_>, reasons: &mut Vec<Reason>) -> bool {
    let names = &case.names;
    let is_nobody_left = !names.is_empty() && names.iter().all(|(_, name)| case.is_target(name));
    if is_nobody_left {
        let kind = ReasonKind::VotesShort;
        reasons.push(Reason::blocker(kind, Element::Cluster, OnVotes::NoNodeLeft));
    }
    is_nobody_left
}

/// Simulates the request, and adds reasons about votes and network paths. `before` is the current
/// number of votes, if confirmed.
fn simulate_request(
    case: &Case<'_>,
    before: Option<u32>,
    reasons: &mut Vec<Reason>,
) -> Option<EnoughVotes> {
    let mut what_if = match case.what_if() {
        Ok(what_if) => what_if,
        Err(why) => {
            reasons.push(unknown_votes(case, OnVotes::Unpredictable(&why)));
            return None;
        }
    };
    let outcome = match what_if.simulate(&FailureSet::down(case.request.parts())) {
        Ok(outcome) => outcome,
        Err(no_such) => {
            reasons.push(unknown_votes(case, OnVotes::Unpredictable(&no_such)));
            return None;
        }
    };

    let outcome = qdevice::resolve_uncertain_quorum(case, &mut what_if, outcome, reasons);
    reasons.extend(one_more_failure_note(case, &mut what_if));
    paths::evaluate(case, &mut what_if, &outcome, reasons);
    reasons.extend(slow_regrouping_warning(&outcome));

    let kept = remaining_partition(case, before, &outcome, reasons)?;

    let before = before?;
    let enough = EnoughVotes {
        before,
        after: kept.votes,
        needed: kept.needed,
    };

    // Quorum can survive with fewer votes than needed if `auto_tie_breaker` favours the remaining
    // nodes.
    if kept.votes <= kept.needed && !case.request.is_empty() {
        reasons.extend(no_spare_vote_warning(case, &enough, kept.expected));
    }
    let note = Reason::note(ReasonKind::Votes, Element::Cluster, Note::Votes(&enough));
    reasons.push(note);
    Some(enough)
}

/// Warns of a request that leaves no spare vote, unless a small, complete cluster loses one node. That
/// is by design.
fn no_spare_vote_warning(case: &Case<'_>, enough: &EnoughVotes, expected: u32) -> Option<Reason> {
    let is_one = case.request.nodes.len() == 1 && case.request.elements.is_empty();
    let only_target_is_out = enough.before == enough.after && enough.before + 1 >= expected;
    if is_one && (enough.before >= expected || only_target_is_out) && enough.after == enough.needed
    {
        return None;
    }

    let warning = Reason::warning(
        ReasonKind::NoMargin,
        Element::Margin,
        OnVotes::NoneToSpare(enough),
    );
    Some(warning.caused_by(case.cause(|_, stake| is_vote(stake))))
}

fn is_vote(stake: &Stake) -> bool {
    matches!(stake, Stake::Vote(_) | Stake::SpareVote)
}

fn unknown_votes(case: &Case<'_>, why: OnVotes<'_>) -> Reason {
    Reason::missing(ReasonKind::VotesUnknown, Element::Cluster, why)
        .sharing(ReasonKind::ReadingMissing)
        .because_of(case.first_away())
}

/// The votes and members as one quorate node reports them.
struct VoteView<'a> {
    node: &'a FreshNode<'a>,
    /// The total without the qdevice's votes, which each node gets by itself.
    node_votes: u32,
    needed: u32,
    members: Vec<u32>,
}

impl<'a> VoteView<'a> {
    fn of(node: &'a FreshNode<'a>) -> Option<Self> {
        let corosync = node.corosync().filter(|_| is_quorate(node))?;
        Some(Self {
            node,
            node_votes: corosync.total_votes?.checked_sub(qdevice_votes(node))?,
            needed: corosync.quorum?,
            members: witness::member_ids(node)?,
        })
    }

    fn total(&self) -> u32 {
        self.node_votes.saturating_add(qdevice_votes(self.node))
    }

    fn agrees_with(&self, other: &Self) -> bool {
        self.node_votes == other.node_votes
            && self.needed == other.needed
            && self.members == other.members
    }

    fn evidence(&self, case: &Case<'_>) -> Option<ReasonEvidence> {
        let words = format!("Total votes: {}, Quorum: {}", self.total(), self.needed);
        case.evidence(self.node, Family::Corosync, words)
    }
}

/// The total votes, if at least two quorate nodes report and all agree on votes and members. One of
/// them must not be a target.
fn confirmed_total_votes(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<u32> {
    let views: Vec<VoteView<'_>> = case.fresh_nodes.iter().filter_map(VoteView::of).collect();
    let Some(view) = views.iter().find(|view| !case.is_target(view.node.name())) else {
        reasons.push(unknown_votes(case, OnVotes::NoWitness));
        return None;
    };
    let first = view.node.name();

    if let Some(other) = views.iter().find(|other| !other.agrees_with(view)) {
        let why = OnVotes::Disagreement(first, other.node.name());
        let reason = unconfirmed_votes(case, why).seen(view.evidence(case));
        reasons.push(reason.seen(other.evidence(case)));
        return None;
    }

    if let Some(other) = member_without_quorum(case, &view.members) {
        let reason = unconfirmed_votes(case, OnVotes::Disagreement(first, other.name()));
        let own = case.evidence(other, Family::Corosync, "it is not quorate");
        reasons.push(reason.seen(view.evidence(case)).seen(own));
        return None;
    }

    // One broken node, or one stolen key, must not be enough for a GO.
    if views.len() < 2 {
        let reason = unconfirmed_votes(case, OnVotes::OneWitness(first));
        reasons.push(
            reason
                .because_of(case.first_away())
                .seen(view.evidence(case)),
        );
        return None;
    }
    Some(view.total())
}

fn qdevice_votes(node: &FreshNode<'_>) -> u32 {
    health::world::qdevice::votes(node).unwrap_or(0)
}

fn unconfirmed_votes(case: &Case<'_>, why: OnVotes<'_>) -> Reason {
    let reason = Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, why);
    with_dissenter(case, reason.sharing(ReasonKind::VotesUnconfirmed))
}

/// Names the member whose numbers alone differ from those of the others, if there is one.
fn with_dissenter(case: &Case<'_>, reason: Reason) -> Reason {
    let members = case
        .fresh_nodes
        .iter()
        .filter(|node| !case.is_out(node.name()));
    let dispute = Dispute::among(witness::accounts(members, votes::content));
    match dispute.filter(|dispute| dispute.dissenter().is_some()) {
        Some(dispute) => with_dispute(reason, &dispute),
        None => reason,
    }
}

/// The first of these members that itself reports having no quorum.
fn member_without_quorum<'b>(case: &'b Case<'_>, members: &[u32]) -> Option<&'b FreshNode<'b>> {
    case.fresh_nodes.iter().find(|node| {
        let is_member = case
            .names
            .iter()
            .any(|(id, name)| name == node.name() && members.contains(id));
        is_member && lacks_quorum(node)
    })
}

/// Returns the partition that stays quorate. Adds a reason for each partition that loses quorum.
fn remaining_partition<'a>(
    case: &Case<'_>,
    before: Option<u32>,
    outcome: &'a Outcome,
    reasons: &mut Vec<Reason>,
) -> Option<&'a Partition> {
    let staying: Vec<_> = outcome
        .partitions
        .iter()
        .filter(|partition| !partition.nodes.iter().all(|node| case.is_target(node)))
        .collect();
    let largest = staying
        .iter()
        .max_by_key(|partition| (partition.quorate, partition.votes))?;

    match largest.quorate {
        Certainty::Yes => {}
        Certainty::Unknown => {
            let why = OnVotes::Unpredictable(&largest.reason);
            let mut reason = with_dissenter(case, unknown_votes(case, why));
            // The simulation says how to supply what it lacks.
            reason.news.step = outcome
                .unknown
                .first()
                .cloned()
                .map(Step::Look)
                .or(reason.news.step);
            reasons.push(reason);
            return None;
        }
        Certainty::No => {
            // A node that is cut off is a part of its own already, whatever the total says.
            let mut nodes = outcome.partitions.iter().flat_map(|part| &part.nodes);
            let are_all_there = before.is_some_and(|before| before >= largest.expected)
                && !nodes.any(|name| case.is_out(name));
            let words = match target_with(case, SharedService::Qdevice) {
                Some(name) if are_all_there => OnVotes::QdeviceOn(name, Some(outcome)),
                _ => OnVotes::TooFew(case.request, outcome, largest, are_all_there),
            };
            let cause = case.cause(|_, stake| is_spare_link(case, stake));
            let cause = cause
                .or_else(|| case.cause(|_, stake| !are_all_there && is_vote(stake)))
                .or_else(|| broken_mesh_cable(case, outcome));
            let reason = Reason::blocker(ReasonKind::VotesShort, Element::Cluster, words);
            reasons.push(reason.sharing(ReasonKind::VotesShort).caused_by(cause));
            return None;
        }
    }

    let mut is_kept = true;
    for partition in &staying {
        // Another check reports the nodes that already have no quorum.
        let mut nodes = partition.nodes.iter();
        if partition.quorate != Certainty::Yes
            && nodes.any(|name| case.node(name).is_some_and(is_quorate))
        {
            is_kept = false;
            reasons.push(partition_quorum_loss_reason(case, outcome, partition));
        }
    }
    is_kept.then_some(*largest)
}

fn partition_quorum_loss_reason(
    case: &Case<'_>,
    outcome: &Outcome,
    partition: &Partition,
) -> Reason {
    if partition.quorate != Certainty::No {
        return unknown_votes(case, OnVotes::Unpredictable(&partition.reason));
    }

    let first = partition.nodes.first().cloned();
    let subject = first.map_or(Element::Cluster, Element::Node);
    let cause = case.cause(|_, stake| {
        matches!(stake, Stake::Need(name, _) if partition.nodes.contains(name))
            && is_spare_link(case, stake)
    });
    let words = OnVotes::CutOff(case.request, outcome, partition);
    let reason = Reason::blocker(ReasonKind::QuorumLostForSome, subject, words);
    reason.sharing(ReasonKind::VotesShort).caused_by(cause)
}

/// Finds a dead cable between two of the parts into which the cluster would fall. In a routed mesh, no
/// path in use leads through it any more.
fn broken_mesh_cable<'a>(case: &'a Case<'_>, outcome: &Outcome) -> Option<&'a Finding> {
    case.problems().find(|found| {
        let is_end = |part: &&Partition| part.nodes.iter().any(|it| found.nodes.contains(it));
        found.rule == PORT_DOWN && outcome.partitions.iter().filter(is_end).count() > 1
    })
}

/// Whether the stake is a corosync link that has lost a path, which a request for a switch would need.
fn is_spare_link(case: &Case<'_>, stake: &Stake) -> bool {
    let Stake::Need(name, purpose @ Purpose::Corosync(_)) = stake else {
        return false;
    };
    let Some(need) = case.health.world.graph.need(name, purpose) else {
        return false;
    };
    let has_lost_path = need.ports().any(|port| port.state == PathState::Down)
        || case.health.state(&need.on(name)) == State::Broken;
    has_lost_path && !case.is_out(name) && !case.request.elements.is_empty()
}

/// Returns a note if quorum would not survive the failure of one more node.
fn one_more_failure_note(case: &Case<'_>, what_if: &mut WhatIf) -> Option<Reason> {
    let others = Vec::from_iter(case.remaining_members());
    let mut lost = Vec::new();
    for &other in &others {
        let parts = case.request.parts().chain([Element::Node(other.clone())]);
        let failure_set = FailureSet::down(parts);
        let is_kept = what_if
            .simulate(&failure_set)
            .is_ok_and(|outcome| outcome.is_quorum_kept() == Certainty::Yes);
        if !is_kept {
            lost.push(other);
        }
    }

    let note = match lost.len() {
        0 => return None,
        all if all == others.len() => Note::LastVotes(&[]),
        _ => Note::LastVotes(&lost),
    };
    Some(Reason::note(ReasonKind::OneMore, Element::Margin, note))
}

/// Warns if corosync would take so long to form a new membership that HA's watchdogs could expire.
fn slow_regrouping_warning(outcome: &Outcome) -> Option<Reason> {
    let regrouping = outcome
        .regrouping
        .filter(|regrouping| regrouping.is_dangerous)?;
    let words = OnVotes::SlowRegrouping(outcome, regrouping.ms);
    Some(Reason::warning(
        ReasonKind::Regrouping,
        Element::Cluster,
        words,
    ))
}
