//! Checks whether somebody holds the cluster's maintenance lease. A cluster has at most one at a
//! time.

use super::case::Case;
use super::verdict::Reason;
use crate::check::recovery::is_unused;
use crate::lease::{Lease, LeaseState};
use crate::request::kind::ReasonKind;
use health::element::Element;

/// Proof that nobody else holds the lease.
#[derive(Debug)]
pub(super) struct NobodyElse(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NobodyElse> {
    let Some(leases) = case.scene.leases else {
        let text = "cannot read who is in maintenance".to_owned();
        reasons.push(
            Reason::missing(ReasonKind::LeasesUnknown, Element::Cluster, text)
                .remedy("Check the collector's log: `journalctl -u quorate-collector`."),
        );
        return None;
    };

    match leases.current() {
        None => Some(NobodyElse(())),
        Some(lease) if lease.state == LeaseState::Withdrawn => {
            reasons.push(withdrawn_lease_blocker(lease));
            None
        }
        Some(lease) if case.is_holder && covers_request_and_is_unused(case, lease) => {
            let text = lease.describe("this is your own maintenance".to_owned(), "");
            reasons.push(Reason::note(ReasonKind::LeaseOwn, Element::Cluster, text));
            Some(NobodyElse(()))
        }
        Some(lease) => {
            reasons.push(held_lease_blocker(lease));
            None
        }
    }
}

fn covers_request_and_is_unused(case: &Case<'_>, lease: &Lease) -> bool {
    lease.is_of_all(case.request) && is_unused(case.scene, lease)
}

fn held_lease_blocker(lease: &Lease) -> Reason {
    let text = lease.describe(
        format!("the maintenance of {} is not finished", lease.names()),
        "",
    );
    Reason::blocker(ReasonKind::LeaseHeld, lease.subject(), text).remedy(format!(
        "Wait until it ends; `quorate maintenance list` shows the progress. If nobody works on it any \
         more, end it by force: `{}`.",
        lease.break_command()
    ))
}

fn withdrawn_lease_blocker(lease: &Lease) -> Reason {
    let text = lease.describe(
        format!("the maintenance of {} is no longer safe", lease.names()),
        &lease.withdrawn_because,
    );
    Reason::blocker(ReasonKind::LeaseWithdrawn, lease.subject(), text).remedy(format!(
        "Run `{}`, fix the problem, and begin again.",
        lease.end_command()
    ))
}
