//! Checks whether somebody holds the cluster's maintenance. A cluster has at most one at a
//! time.

use super::case::Case;
use super::verdict::Reason;
use super::words::{Note, OnWork};
use crate::check::recovery::is_unused;
use crate::maintenance::{Maintenance, MaintenanceState};
use crate::request::kind::ReasonKind;
use health::element::Element;

/// Proof that nobody else holds the maintenance.
#[derive(Debug)]
pub(super) struct NobodyElse(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NobodyElse> {
    let Some(maintenances) = case.scene.maintenances else {
        let kind = ReasonKind::MaintenancesUnknown;
        reasons.push(Reason::missing(
            kind,
            Element::Cluster,
            OnWork::RecordsUnread,
        ));
        return None;
    };
    let Some(work) = maintenances.current() else {
        return Some(NobodyElse(()));
    };

    let (kind, words) = if work.state == MaintenanceState::Withdrawn {
        (ReasonKind::MaintenanceWithdrawn, OnWork::Withdrawn(work))
    } else if case.is_holder && covers_request_and_is_unused(case, work) {
        let note = Note::OwnMaintenance(work);
        reasons.push(Reason::note(
            ReasonKind::MaintenanceOwn,
            Element::Cluster,
            note,
        ));
        return Some(NobodyElse(()));
    } else {
        (ReasonKind::MaintenanceHeld, OnWork::Held(work))
    };
    reasons.push(Reason::blocker(kind, work.subject(), words).sharing(ReasonKind::MaintenanceHeld));
    None
}

fn covers_request_and_is_unused(case: &Case<'_>, maintenance: &Maintenance) -> bool {
    maintenance.is_of_all(case.request) && is_unused(case.scene, maintenance)
}
