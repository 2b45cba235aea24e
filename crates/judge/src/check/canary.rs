//! If a node did not recover after an update, the same update elsewhere is refused until an operator
//! accepts that.

use super::words::OnReturn;

use super::case::Case;
use super::{Reason, ReasonKind};
use crate::rule::names::UPDATE_FAILED;

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let action = case.request.action;
    for update in case.scene.regressions() {
        if !action.stops_guests() || !case.targets().any(|node| update.would_reach(node, action)) {
            continue;
        }

        let words = OnReturn::UpdateFailed(update);
        let reason = Reason::blocker(ReasonKind::CanaryFailed, &update.node, words);
        let found = case.finding(UPDATE_FAILED, &reason.subject);
        reasons.push(case.unless_accepted(reason, found));
    }
}
