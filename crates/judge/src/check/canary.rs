//! If a node did not recover after an update, the same update elsewhere is refused until an operator
//! accepts that.

use super::words::OnReturn;
use health::element::Element;

use super::case::Case;
use super::{Reason, ReasonKind};
use crate::maintenance::record::Maintenances;
use crate::rule::names::UPDATE_FAILED;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let action = case.request.action;
    for update in case
        .scene
        .maintenances
        .into_iter()
        .flat_map(Maintenances::regressions)
    {
        if !action.stops_guests() || !case.targets().any(|node| update.would_reach(node, action)) {
            continue;
        }

        let subject = Element::Node(update.node.clone());
        let found = case.finding(UPDATE_FAILED, &subject);
        let reason = Reason::blocker(
            ReasonKind::CanaryFailed,
            subject,
            OnReturn::UpdateFailed(update),
        );
        reasons.push(case.unless_accepted(reason, found));
    }
}
