//! Checks that enough votes remain for quorum. It simulates the request with vote counts that at
//! least two nodes confirm.

use std::fmt;

use super::case::Case;
use super::verdict::{Reason, ReasonEvidence};
use super::witnesses::disputed;
use super::{paths, qdevice};
use crate::kind::ReasonKind;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::{self, Dispute};
use health::element::Element;
use health::state::membership::{is_quorate, lacks_quorum};
use health::state::votes::{self, VoteCount};
use health::whatif::{Certainty, Hypothesis, Outcome, Partition, WhatIf};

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
    if nobody_stays(case, reasons) {
        return None;
    }
    let confirmed = confirmed(case, reasons);
    simulate(case, confirmed, reasons)
}

/// Like `evaluate`, for a local check in which only the target reports.
pub(super) fn look_alone(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<EnoughVotes> {
    if nobody_stays(case, reasons) {
        return None;
    }
    let own = case.targets().find_map(|node| {
        let corosync = node.corosync().filter(|_| is_quorate(node))?;
        VoteCount::of(corosync).total
    });
    if own.is_none() {
        let text = format!(
            "{} does not report quorum, and cannot tell if other nodes have it",
            case.request.names()
        );
        reasons.push(unknown(text));
    }
    simulate(case, own, reasons)
}

fn nobody_stays(case: &Case<'_>, reasons: &mut Vec<Reason>) -> bool {
    let names = &case.names;
    let is_so = !names.is_empty() && names.iter().all(|(_, name)| case.is_target(name));
    if is_so {
        let text = "no node would be left".to_owned();
        reasons.push(Reason::blocker(
            ReasonKind::VotesShort,
            Element::Cluster,
            text,
        ));
    }
    is_so
}

/// Simulates the request. `before` is the current number of votes, if confirmed.
fn simulate(
    case: &Case<'_>,
    before: Option<u32>,
    reasons: &mut Vec<Reason>,
) -> Option<EnoughVotes> {
    let mut what_if = match case.scene.what_if() {
        Ok(what_if) => what_if,
        Err(why) => {
            reasons.push(unknown(unpredictable(&why)));
            return None;
        }
    };
    let outcome = match what_if.play(&Hypothesis::dark(case.request.parts())) {
        Ok(outcome) => outcome,
        Err(no_such) => {
            reasons.push(unknown(unpredictable(&no_such)));
            return None;
        }
    };
    let outcome = qdevice::decide(case, &mut what_if, outcome, reasons);
    one_more(case, &mut what_if, reasons);
    paths::evaluate(case, &mut what_if, &outcome, reasons);
    reforming(&outcome, reasons);
    let kept = remaining_part(case, before, &outcome, reasons)?;
    let before = before?;
    let enough = EnoughVotes {
        before,
        after: kept.votes,
        needed: kept.needed,
    };
    // Quorum can survive with fewer votes than needed if `auto_tie_breaker` favours the remaining
    // nodes.
    if kept.votes <= kept.needed {
        reasons.push(no_margin(case, &enough, kept.expected));
    }
    let note = Reason::note(ReasonKind::Votes, Element::Cluster, enough.to_string());
    reasons.push(note);
    Some(enough)
}

/// Builds the reason for a request that leaves no spare vote. It is only a note if a small,
/// complete cluster loses one node, because that is by design.
fn no_margin(case: &Case<'_>, enough: &EnoughVotes, expected: u32) -> Reason {
    let is_one = case.request.nodes.len() == 1 && case.request.things.is_empty();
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

fn unpredictable(why: &impl fmt::Display) -> Text {
    Text::new("the votes cannot be predicted", why.to_string())
}

fn unknown(why: impl Into<Text>) -> Reason {
    Reason::missing(ReasonKind::VotesUnknown, Element::Cluster, why).remedy(
        "`quorate status` shows which agents report. To count the votes yourself, run `pvecm status` on a node.",
    )
}

/// The total votes, if at least two quorate nodes report and all agree on votes and members. One of
/// them must not be a target. They may differ in the qdevice's votes, which each node gets by itself.
fn confirmed(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<u32> {
    type VoteView = (u32, u32, Vec<u32>);
    let view = |node: &FreshNode<'_>| -> Option<VoteView> {
        let count = VoteCount::of(node.corosync().filter(|_| is_quorate(node))?);
        let members = witness::member_ids(node)?;
        let of_nodes = count.total?.checked_sub(qdevice_votes(node))?;
        Some((of_nodes, count.needed?, members))
    };
    let views: Vec<(&NodeName, VoteView)> = case
        .fresh_nodes
        .iter()
        .filter_map(|node| Some((node.name(), view(node)?)))
        .collect();
    let stays = |name: &NodeName| !case.is_target(name);
    let seen = |name: &NodeName, (votes, needed, _): &VoteView| -> Option<ReasonEvidence> {
        let node = case.node(name)?;
        let votes = votes.saturating_add(qdevice_votes(node));
        let words = format!("Total votes: {votes}, Quorum: {needed}");
        case.evidence(node, Family::Corosync, words)
    };
    let Some((first, view)) = views.iter().find(|(name, _)| stays(name)) else {
        reasons.push(unknown(Text::new(
            "the votes are unknown",
            "no other node reports that it is quorate",
        )));
        return None;
    };
    if let Some((other, otherwise)) = views.iter().find(|(_, other)| other != view) {
        let text = format!("{first} and {other} disagree about votes and members");
        let evidence = [seen(first, view), seen(other, otherwise)];
        reasons.push(unconfirmed(case, text.into()).seen(evidence.into_iter().flatten()));
        return None;
    }
    if let Some(other) = denies(case, &view.2) {
        let name = other.name();
        let text = Text::new(
            format!("{name} says that it is not quorate"),
            format!("{first} lists it as a quorate member"),
        );
        let own = case.evidence(other, Family::Corosync, "it is not quorate");
        reasons.push(unconfirmed(case, text).seen(seen(first, view).into_iter().chain(own)));
        return None;
    }
    if views.len() < 2 {
        let text = format!("only {first} reports the votes, and no second node confirms them");
        reasons.push(
            Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, text)
                .seen(seen(first, view))
                .remedy("`quorate status` shows which agents are silent; start them."),
        );
        return None;
    }
    Some(view.0.saturating_add(qdevice_votes(case.node(first)?)))
}

fn qdevice_votes(node: &FreshNode<'_>) -> u32 {
    health::state::qdevice::votes(node).unwrap_or(0)
}

fn unconfirmed(case: &Case<'_>, text: Text) -> Reason {
    let reason = Reason::missing(ReasonKind::VotesUnconfirmed, Element::Cluster, text);
    let remedy = "Wait a few seconds for corosync to settle, and try again.";
    with_dissenter(case, reason.remedy(remedy))
}

/// Names the member whose numbers alone differ from those of the others, if there is one.
fn with_dissenter(case: &Case<'_>, reason: Reason) -> Reason {
    let members = case.fresh_nodes.iter().filter(|it| !case.is_out(it.name()));
    let dispute = Dispute::among(witness::accounts(members, votes::content));
    match dispute.filter(|dispute| dispute.dissenter().is_some()) {
        Some(dispute) => disputed(reason, &dispute),
        None => reason,
    }
}

/// The first of these members that itself reports having no quorum.
fn denies<'b>(case: &'b Case<'_>, members: &[u32]) -> Option<&'b FreshNode<'b>> {
    let names = &case.names;
    let mut fresh_nodes = case.fresh_nodes.iter();
    fresh_nodes.find(|node| {
        let mut ids = names.iter().filter(|(_, name)| name == node.name());
        let is_member = ids.any(|(id, _)| members.contains(id));
        is_member && lacks_quorum(node)
    })
}

/// Returns the partition that stays quorate. Adds a reason for each partition that loses quorum.
fn remaining_part<'a>(
    case: &Case<'_>,
    before: Option<u32>,
    outcome: &'a Outcome,
    reasons: &mut Vec<Reason>,
) -> Option<&'a Partition> {
    let stay: Vec<_> = outcome
        .camps
        .iter()
        .filter(|camp| !camp.nodes.iter().all(|node| case.is_target(node)))
        .collect();
    let largest = stay.iter().max_by_key(|camp| (camp.quorate, camp.votes))?;
    let what = case.request.deed();
    match largest.quorate {
        Certainty::Yes => {}
        Certainty::Unknown => {
            let why = outcome.unknown.first().unwrap_or(&largest.reason);
            reasons.push(with_dissenter(
                case,
                unknown(Text::new("quorum might be lost", why)),
            ));
            return None;
        }
        Certainty::No => {
            let text = format!(
                "quorum would be lost, with {} of {} votes left and {} needed",
                largest.votes, largest.expected, largest.needed
            );
            let are_all_there = before.is_some_and(|before| before >= largest.expected);
            reasons.push(
                Reason::blocker(ReasonKind::VotesShort, Element::Cluster, text)
                    .remedy(more_votes(case, are_all_there)),
            );
            return None;
        }
    }
    let mut is_kept = true;
    for camp in stay.iter().filter(|camp| camp.quorate != Certainty::Yes) {
        let names: Vec<&str> = camp.nodes.iter().map(NodeName::as_str).collect();
        let names = names.join(", ");
        let was_quorate = camp
            .nodes
            .iter()
            .any(|name| case.node(name).is_some_and(is_quorate));
        if !was_quorate {
            // These nodes already had no quorum. Another check reports that.
            continue;
        }
        is_kept = false;
        let subject = camp
            .nodes
            .first()
            .cloned()
            .map_or(Element::Cluster, Element::Node);
        reasons.push(if camp.quorate == Certainty::No {
            let text = Text::new(
                format!("the {what} takes the quorum from {names}"),
                &camp.reason,
            );
            Reason::blocker(ReasonKind::QuorumLostForSome, subject, text).remedy(format!(
                "Give {names} another path first: `quorate what-if` shows what it depends on."
            ))
        } else {
            unknown(Text::new(
                format!("{names} might lose quorum"),
                &camp.reason,
            ))
        });
    }
    is_kept.then_some(*largest)
}

/// The remedy for too few remaining votes.
fn more_votes(case: &Case<'_>, are_all_there: bool) -> &'static str {
    if !are_all_there {
        "First bring back the missing votes: `pvecm status` shows who votes now."
    } else if !case.request.things.is_empty() {
        "Quorum depends on this one path: give the nodes another path first. `quorate status` shows which links are down."
    } else if case.request.nodes.len() > 1 {
        "Take down fewer nodes at a time."
    } else {
        "This cluster needs every vote. Without quorum, guests cannot be started or changed, and nodes with HA \
         guests reset themselves. Add a node, or a qdevice: `pvecm qdevice setup ADDRESS`. To go on without one, \
         follow `quorate explain corosync-margin`."
    }
}

/// Adds a note if quorum would not survive the failure of one more node.
fn one_more(case: &Case<'_>, what_if: &mut WhatIf, reasons: &mut Vec<Reason>) {
    let others: Vec<NodeName> = case.others().map(|node| node.name().clone()).collect();
    let mut lost = Vec::new();
    for other in &others {
        let parts = case.request.parts().chain([Element::Node(other.clone())]);
        let hypothesis = Hypothesis::dark(parts);
        let is_kept = what_if
            .play(&hypothesis)
            .is_ok_and(|outcome| outcome.is_quorum_kept() == Certainty::Yes);
        if !is_kept {
            lost.push(other.as_str());
        }
    }
    let text = match lost.len() {
        0 => return,
        all if all == others.len() => "if another node fails meanwhile, quorum is lost".to_owned(),
        _ => format!(
            "if one of {} fails meanwhile, quorum is lost",
            lost.join(", ")
        ),
    };
    reasons.push(Reason::note(ReasonKind::OneMore, Element::Margin, text));
}

fn reforming(outcome: &Outcome, reasons: &mut Vec<Reason>) {
    let Some(reforming) = outcome.reforming.filter(|it| it.is_dangerous) else {
        return;
    };
    let fencing: Vec<&str> = outcome.fencing.iter().map(|it| it.node.as_str()).collect();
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
    reasons.push(
        Reason::warning(ReasonKind::Reforming, Element::Cluster, text).remedy(
            "`token_coefficient: 125` in the totem section of corosync.conf makes it shorter (Proxmox VE 9.1 writes it by \
             itself).",
        ).undo("Remove the line, and raise config_version."),
    );
}
