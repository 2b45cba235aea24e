//! Adds a note to the verdict about the guests that stop when a target node goes down.

use super::case::Case;
use super::verdict::Reason;
use crate::finding::Thing;
use crate::kind::ReasonKind;
use facts::report::{Facts as _, Family};

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    if !case.request.action.stops_guests() {
        return;
    }
    for node in case.targets() {
        let Some(guests) = node.guests() else {
            continue;
        };
        let running = guests
            .here
            .iter()
            .filter(|guest| guest.running == Some(true))
            .count();
        if running > 0 {
            let name = node.name();
            let text = match running {
                1 => format!("1 running guest on {name} stops, unless HA moves it"),
                many => format!("{many} running guests on {name} stop, except those that HA moves"),
            };
            let seen = case.evidence(node, Family::Guests, format!("{running} running"));
            reasons.push(
                Reason::note(ReasonKind::GuestsStop, Thing::Node(name.clone()), text).seen(seen),
            );
        }
    }
}
