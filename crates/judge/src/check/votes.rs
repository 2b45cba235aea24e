//! Checks that enough votes remain for quorum. It simulates the request with vote counts that at
//! least two nodes confirm.

use std::fmt;

use super::case::Case;
use super::verdict::{Reason, ReasonEvidence};
use super::witnesses::with_dispute;
use super::{paths, qdevice};
use crate::finding::text::Text;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::{self, Dispute};
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Stake, State};
use health::topology::PathState;
use health::whatif::{Certainty, Hypothesis, Outcome, Partition, WhatIf};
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
        let text = format!(
            "{} does not report quorum, and cannot tell if other nodes have it",
            case.request.names()
        );
        reasons.push(unknown_votes_reason(text));
    }
    simulate_request(case, own, reasons)
}

/// Adds a blocker and returns `true` if the request takes down every node.
fn block_if_no_node_remains(case: &Case<'_>, reasons: &mut Vec<Reason>) -> bool {
    let names = &case.names;
    let is_nobody_left = !names.is_empty() && names.iter().all(|(_, name)| case.is_target(name));
    if is_nobody_left {
        let text = "no node would be left".to_owned();
        reasons.push(Reason::blocker(
            ReasonKind::VotesShort,
            Element::Cluster,
            text,
        ));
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
            reasons.push(unknown_votes_reason(unpredictable_votes_text(&why)));
            return None;
        }
    };
    let outcome = match what_if.simulate(&Hypothesis::down(case.request.parts())) {
        Ok(outcome) => outcome,
        Err(no_such) => {
            reasons.push(unknown_votes_reason(unpredictable_votes_text(&no_such)));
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
        reasons.push(no_spare_vote_reason(case, &enough, kept.expected));
    }
    let note = Reason::note(ReasonKind::Votes, Element::Cluster, enough.to_string());
    reasons.push(note);
    Some(enough)
}

/// Builds the reason for a request that leaves no spare vote. It is only a note if a small,
/// complete cluster loses one node, because that is by design.
fn no_spare_vote_reason(case: &Case<'_>, enough: &EnoughVotes, expected: u32) -> Reason {
    let is_one = case.request.nodes.len() == 1 && case.request.elements.is_empty();
    let is_usual = is_one && enough.before >= expected && enough.after == enough.needed;
    let text = "if another node fails meanwhile, quorum is lost".to_owned();
    if is_usual {
        Reason::note(ReasonKind::NoMargin, Element::Margin, text)
    } else {
        Reason::warning(
            ReasonKind::NoMargin,
            Element::Margin,
            Text::new(text, enough.to_string()),
        )
    }
}

fn unpredictable_votes_text(why: &impl fmt::Display) -> Text {
    Text::new("the votes cannot be predicted", why.to_string())
}

fn unknown_votes_reason(why: impl Into<Text>) -> Reason {
    Reason::missing(ReasonKind::VotesUnknown, Element::Cluster, why).remedy(
        "`quorate status` shows which agents report. To count the votes yourself, run `pvecm status` on a node.",
    )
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
        reasons.push(unknown_votes_reason(Text::new(
            "the votes are unknown",
            "no other node reports that it is quorate",
        )));
        return None;
    };
    let first = view.node.name();

    if let Some(other) = views.iter().find(|other| !other.agrees_with(view)) {
        let name = other.node.name();
        let text = format!("{first} and {name} disagree about votes and members");
        let reason = unconfirmed_votes_reason(case, text.into()).seen(view.evidence(case));
        reasons.push(reason.seen(other.evidence(case)));
        return None;
    }

    if let Some(other) = member_without_quorum(case, &view.members) {
        let name = other.name();
        let text = Text::new(
            format!("{name} says that it is not quorate"),
            format!("{first} lists it as a quorate member"),
        );
        let own = case.evidence(other, Family::Corosync, "it is not quorate");
        reasons.push(
            unconfirmed_votes_reason(case, text)
                .seen(view.evidence(case))
                .seen(own),
        );
        return None;
    }

    if views.len() < 2 {
        let text = format!("only {first} reports the votes, and no second node confirms them");
        reasons.push(
            Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, text)
                .seen(view.evidence(case))
                .remedy("`quorate status` shows which agents are silent; start them."),
        );
        return None;
    }
    Some(view.total())
}

fn qdevice_votes(node: &FreshNode<'_>) -> u32 {
    health::world::qdevice::votes(node).unwrap_or(0)
}

fn unconfirmed_votes_reason(case: &Case<'_>, text: Text) -> Reason {
    let reason = Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, text);
    let remedy = "Wait a few seconds for corosync to settle, and try again.";
    with_dissenter(case, reason.remedy(remedy))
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
            let why = outcome.unknown.first().unwrap_or(&largest.reason);
            reasons.push(with_dissenter(
                case,
                unknown_votes_reason(Text::new("quorum might be lost", why)),
            ));
            return None;
        }
        Certainty::No => {
            let text = format!(
                "quorum would be lost, with {} of {} votes left and {} needed",
                largest.votes, largest.expected, largest.needed
            );
            let are_all_there = before.is_some_and(|before| before >= largest.expected);
            let reason = Reason::blocker(ReasonKind::VotesShort, Element::Cluster, text)
                .remedy(remedy_for_few_votes(case, are_all_there));
            reasons.push(case.with_cause(reason, |_, stake| match stake {
                Stake::Vote(_) | Stake::SpareVote => !are_all_there,
                _ => are_all_there && is_spare_link(case, stake),
            }));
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
            reasons.push(partition_quorum_loss_reason(case, partition));
        }
    }
    is_kept.then_some(*largest)
}

fn partition_quorum_loss_reason(case: &Case<'_>, partition: &Partition) -> Reason {
    let names: Vec<&str> = partition.nodes.iter().map(NodeName::as_str).collect();
    let names = names.join(", ");
    if partition.quorate != Certainty::No {
        return unknown_votes_reason(Text::new(
            format!("{names} might lose quorum"),
            &partition.reason,
        ));
    }

    let first = partition.nodes.first().cloned();
    let subject = first.map_or(Element::Cluster, Element::Node);
    let headline = format!(
        "the {} takes the quorum from {names}",
        case.request.noun_phrase()
    );
    let text = Text::new(headline, &partition.reason);
    let reason = Reason::blocker(ReasonKind::QuorumLostForSome, subject, text).remedy(format!(
        "Give {names} another path first: `quorate what-if` shows what it depends on."
    ));
    case.with_cause(reason, |_, stake| {
        matches!(stake, Stake::Need(name, _) if partition.nodes.contains(name))
            && is_spare_link(case, stake)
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
    has_lost_path && !case.request.elements.is_empty()
}

/// The remedy for too few remaining votes.
fn remedy_for_few_votes(case: &Case<'_>, are_all_there: bool) -> &'static str {
    if !are_all_there {
        "First bring back the missing votes: `pvecm status` shows who votes now."
    } else if !case.request.elements.is_empty() {
        "Quorum depends on this one path: give the nodes another path first. `quorate status` shows which links are down."
    } else if case.request.nodes.len() > 1 {
        "Take down fewer nodes at a time."
    } else {
        "This cluster needs every vote. Without quorum, guests cannot be started or changed, and nodes with HA \
         guests reset themselves. Add a node, or a qdevice: `pvecm qdevice setup ADDRESS`. To go on without one, \
         follow `quorate explain corosync-margin`."
    }
}

/// Returns a note if quorum would not survive the failure of one more node.
fn one_more_failure_note(case: &Case<'_>, what_if: &mut WhatIf) -> Option<Reason> {
    let others: Vec<NodeName> = case.others().map(|node| node.name().clone()).collect();
    let mut lost = Vec::new();
    for other in &others {
        let parts = case.request.parts().chain([Element::Node(other.clone())]);
        let hypothesis = Hypothesis::down(parts);
        let is_kept = what_if
            .simulate(&hypothesis)
            .is_ok_and(|outcome| outcome.is_quorum_kept() == Certainty::Yes);
        if !is_kept {
            lost.push(other.as_str());
        }
    }

    let text = match lost.len() {
        0 => return None,
        all if all == others.len() => "if another node fails meanwhile, quorum is lost".to_owned(),
        _ => format!(
            "if one of {} fails meanwhile, quorum is lost",
            lost.join(", ")
        ),
    };
    Some(Reason::note(ReasonKind::OneMore, Element::Margin, text))
}

/// Warns if corosync would take so long to form a new membership that HA's watchdogs could expire.
fn slow_regrouping_warning(outcome: &Outcome) -> Option<Reason> {
    let reforming = outcome
        .reforming
        .filter(|reforming| reforming.is_dangerous)?;

    let fencing: Vec<&str> = outcome
        .fencing
        .iter()
        .map(|reset| reset.node.as_str())
        .collect();
    let who = if fencing.is_empty() {
        "no HA watchdog is armed".to_owned()
    } else {
        format!(
            "{} might reset themselves although quorum is kept",
            fencing.join(", ")
        )
    };
    let text = Text::new(
        format!(
            "if it crashes, the cluster needs {} s to regroup",
            reforming.ms / 1_000
        ),
        who,
    );
    Some(
        Reason::warning(ReasonKind::Reforming, Element::Cluster, text).remedy(
            "`token_coefficient: 125` in the totem section of corosync.conf makes it shorter (Proxmox VE 9.1 writes it by \
             itself).",
        ),
    )
}
