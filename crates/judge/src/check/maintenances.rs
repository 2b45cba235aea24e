//! Checks whether somebody holds the cluster's maintenance. A cluster has at most one at a
//! time.

use super::case::Case;
use super::verdict::Reason;
use super::words::{Note, OnWork};
use crate::maintenance::record::{Maintenance, MaintenanceState};
use crate::request::Action;
use crate::request::kind::ReasonKind;
use crate::scene::Scene;
use facts::name::NodeName;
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

/// Whether the node's boot id has changed since the maintenance was taken. `false` if unknown.
pub(crate) fn has_rebooted(scene: &Scene<'_>, maintenance: &Maintenance, name: &NodeName) -> bool {
    let (Some(before), Some(node)) = (maintenance.grant.before.get(name), scene.node(name)) else {
        return false;
    };

    let (old, new) = (&before.boot_id, &node.node.seen.boot_id);
    !old.is_empty() && !new.is_empty() && new != old
}

/// Whether the nodes are up, and the maintenance still allows taking them down. An upgrade can restart
/// corosync, which does not use up the maintenance: its reboot is still to come.
pub(crate) fn is_unused(scene: &Scene<'_>, maintenance: &Maintenance) -> bool {
    let mut nodes = maintenance.grant.nodes.iter();
    let awaits_reboot = maintenance.grant.action == Action::Upgrade
        && matches!(
            maintenance.state,
            MaintenanceState::Back | MaintenanceState::Settled
        )
        && maintenance.grant.switch.is_none()
        && !nodes.any(|node| has_rebooted(scene, maintenance, node));
    maintenance.state == MaintenanceState::Granted || awaits_reboot
}
