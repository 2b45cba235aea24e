//! Extra checks for requests that take down a switch or a corosync network instead of a node. They
//! note which corosync links are lost meanwhile, and simulate a switch that keeps its links up but
//! drops all traffic, as it does while it boots.

use std::collections::BTreeSet;

use super::case::Case;
use super::verdict::Reason;
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::text::Text;
use crate::whatif::{Certainty, Failure, Hypothesis, NetworkLoss, Outcome, Part, WhatIf};
use facts::name::enumerated;
use facts::name_list::listed;

pub(super) fn evaluate(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    dark: &Outcome,
    reasons: &mut Vec<Reason>,
) {
    if case.request.things.is_empty() {
        return;
    }
    reasons.extend(dark.networks.iter().map(paths));
    if dark.is_quorum_kept() == Certainty::Yes {
        reasons.extend(mute(case, what_if));
    }
}

fn paths(loss: &NetworkLoss) -> Reason {
    let all: Vec<_> = loss.nodes.iter().chain(&loss.perhaps).collect();
    let text = format!(
        "corosync link {} is down meanwhile on {}",
        loss.link,
        listed(all)
    );
    Reason::note(ReasonKind::PathsGone, Thing::Network(loss.link), text)
}

/// Warns if quorum or a node is at risk when the requested switches keep their links up but drop
/// all traffic. Everything else in the request is simulated as down.
fn mute(case: &Case<'_>, what_if: &mut WhatIf) -> Option<Reason> {
    let mut switches = BTreeSet::new();
    let failure = |part: Part| {
        if let Part::Switch(_) = &part {
            switches.insert(part.to_string());
            Failure::mute(part)
        } else {
            Failure::dark(part)
        }
    };
    let failures = case.request.parts().map(failure).collect();
    if switches.is_empty() {
        return None;
    }
    let outcome = what_if.play(&Hypothesis { failures }).ok()?;
    let is_kept = outcome
        .camps
        .iter()
        .all(|camp| camp.quorate == Certainty::Yes);
    if is_kept && outcome.fencing.is_empty() {
        return None;
    }
    let text = Text::new(
        format!(
            "{} can keep its links up and drop all traffic",
            enumerated(switches)
        ),
        format!("for example while it boots; then: {}", outcome.sentence),
    );
    let remedy = "Pull its cables, or shut its ports down, before it starts again.";
    Some(Reason::warning(ReasonKind::MayBeMute, Thing::Cluster, text).remedy(remedy))
}
