//! Removes people from the messages that a wall screen is made of.
//!
//! Texts name nobody (`model::text`), so this only drops fields.

use page::now::{TakeDown, TakeDownAnswer};
use proto::v1::{ClusterStatus, Lease};

pub(super) fn hide_people(
    leases: &mut [Lease],
    status: &mut ClusterStatus,
    take_downs: &mut [TakeDown],
) {
    for lease in leases {
        // A wall only shows what is in maintenance.
        *lease = Lease {
            nodes: lease.nodes.clone(),
            switch: lease.switch.clone(),
            state: lease.state,
            ..Lease::default()
        };
    }
    for incident in &mut status.incidents {
        incident.people.clear();
        incident.acknowledgement = None;
        incident.silence = None;
    }
    for take_down in take_downs {
        if let TakeDownAnswer::Verdict(verdict) = &mut take_down.answer {
            for reason in &mut verdict.reasons {
                reason.people.clear();
            }
        }
    }
}
