//! Checks whether somebody holds the cluster's maintenance. A cluster has at most one at a
//! time.

use super::case::Case;
use super::verdict::Reason;
use crate::check::recovery::is_unused;
use crate::maintenance::{Maintenance, MaintenanceState};
use crate::request::kind::ReasonKind;
use health::element::Element;

/// Proof that nobody else holds the maintenance.
#[derive(Debug)]
pub(super) struct NobodyElse(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NobodyElse> {
    let Some(maintenances) = case.scene.maintenances else {
        let text = "cannot read who is in maintenance".to_owned();
        reasons.push(
            Reason::missing(ReasonKind::MaintenancesUnknown, Element::Cluster, text)
                .remedy("Check the collector's log: `journalctl -u quorate-collector`."),
        );
        return None;
    };

    match maintenances.current() {
        None => Some(NobodyElse(())),
        Some(maintenance) if maintenance.state == MaintenanceState::Withdrawn => {
            reasons.push(withdrawn_maintenance_blocker(maintenance));
            None
        }
        Some(maintenance) if case.is_holder && covers_request_and_is_unused(case, maintenance) => {
            let text = maintenance.describe("this is your own maintenance".to_owned(), "");
            reasons.push(Reason::note(
                ReasonKind::MaintenanceOwn,
                Element::Cluster,
                text,
            ));
            Some(NobodyElse(()))
        }
        Some(maintenance) => {
            reasons.push(held_maintenance_blocker(maintenance));
            None
        }
    }
}

fn covers_request_and_is_unused(case: &Case<'_>, maintenance: &Maintenance) -> bool {
    maintenance.is_of_all(case.request) && is_unused(case.scene, maintenance)
}

fn held_maintenance_blocker(maintenance: &Maintenance) -> Reason {
    let text = maintenance.describe(
        format!("the maintenance of {} is not finished", maintenance.names()),
        "",
    );
    Reason::blocker(ReasonKind::MaintenanceHeld, maintenance.subject(), text).remedy(format!(
        "Wait until it ends; `quorate maintenance list` shows the progress. If nobody works on it any \
         more, end it by force: `{}`.",
        maintenance.break_command()
    ))
}

fn withdrawn_maintenance_blocker(maintenance: &Maintenance) -> Reason {
    let text = maintenance.describe(
        format!(
            "the maintenance of {} is no longer safe",
            maintenance.names()
        ),
        &maintenance.withdrawn_because,
    );
    Reason::blocker(
        ReasonKind::MaintenanceWithdrawn,
        maintenance.subject(),
        text,
    )
    .remedy(format!(
        "Run `{}`, fix the problem, and begin again.",
        maintenance.end_command()
    ))
}
