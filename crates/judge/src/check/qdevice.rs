//! Decides simulations whose result is open only because of the qdevice.

use super::case::Case;
use super::verdict::Reason;
use super::words::OnVotes;
use crate::request::kind::ReasonKind;
use health::cluster::FreshNode;
use health::element::Element;
use health::topology::SharedService;
use health::whatif::{Certainty, FailureSet, Outcome, WhatIf};
use health::world::qdevice;
use health::world::service::claims;

/// Simulates again if quorum is uncertain only because of the qdevice. Returns the certain outcome
/// if there is one, and otherwise the given one.
pub(super) fn resolve_uncertain_quorum(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    outcome: Outcome,
    reasons: &mut Vec<Reason>,
) -> Outcome {
    if outcome.is_quorum_kept() != Certainty::Unknown {
        return outcome;
    }

    // Each node counts the qdevice's vote only if it gets the vote itself.
    if case
        .others()
        .any(|node| qdevice::votes(node) == Some(0) && !case.is_out(node.name()))
    {
        let parts = case.request.parts().chain([Element::Qdevice]);
        return match what_if.simulate(&FailureSet::down(parts)) {
            Ok(without) if without.is_quorum_kept() == Certainty::No => without,
            _ => outcome,
        };
    }

    if is_qnetd_location_unknown(case, what_if)
        && let Ok(hoped) = what_if
            .with_qdevice_outside()
            .simulate(&FailureSet::down(case.request.parts()))
        && hoped.is_quorum_kept() == Certainty::Yes
    {
        let (kind, words) = (
            ReasonKind::QdevicePlaceUnknown,
            OnVotes::QdeviceUnplaced(case.request),
        );
        reasons.push(Reason::warning(kind, Element::Qdevice, words));
        return hoped;
    }
    outcome
}

/// Whether the nodes report all that could locate qnetd, and nothing points to one of them.
fn is_qnetd_location_unknown(case: &Case<'_>, what_if: &WhatIf) -> bool {
    let (scene, service) = (case.scene, SharedService::Qdevice);
    let is_complete = |node: &FreshNode<'_>| {
        let traced = what_if.topology().graph.nodes.get(node.name());
        traced.is_some_and(|traced| traced.is_complete)
    };
    scene.site.place_of(service).is_none()
        && claims(scene.world(), service).is_empty()
        && case.silent_targets().next().is_none()
        && case.fresh_nodes.iter().all(is_complete)
}
