//! Adds to the findings about absent nodes what only the maintenances and the forecast know.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::system::power::ShutdownKind;
use health::fault::{Fault, Kind, PresenceFault};
use health::whatif::Certainty;
use health::words::clock;
use health::world::ha::majority_view;

use super::names::NODE_LEFT;
use crate::finding::Finding;
use crate::forecast::placement::Cause;
use crate::forecast::words::clauses;
use crate::forecast::{Crash, Effect, Forecaster, GuestForecast, RecoveryObstacle};
use crate::scene::Scene;

/// Returns the headline of an ordinary shutdown that no maintenance covers. If the maintenances cannot be read,
/// nobody can tell.
pub(super) fn unplanned_shutdown(scene: &Scene<'_>, fault: &Fault) -> Option<String> {
    let Kind::Presence(PresenceFault::ShuttingDown(shutdown)) = &fault.kind else {
        return None;
    };
    let name = fault.at.node()?;
    let maintenance = scene.maintenances?.maintenance_of(name);
    if maintenance.is_some_and(|maintenance| maintenance.covers(name, shutdown.kind))
        || !shutdown.already_down.is_empty()
    {
        return None;
    }

    let goes = if shutdown.is_reporting {
        "is going"
    } else {
        "went"
    };
    let kind = match shutdown.kind {
        ShutdownKind::Unknown => String::new(),
        kind => format!("{kind}, "),
    };
    let at = clock(shutdown.since_unix_ms);
    Some(format!(
        "{name} {goes} down outside maintenance ({kind}announced at {at})"
    ))
}

/// Says for each node that has left what becomes of its HA guests.
pub(super) fn add_forecasts(scene: &Scene<'_>, found: &mut [Finding]) {
    let absences = Vec::from_iter(found.iter_mut().filter(|found| found.rule == NODE_LEFT));
    if absences.is_empty() {
        return;
    }
    let lost = absences.iter().filter_map(|found| found.subject.node());
    let mut guests = forecast_guests_of(scene, lost.cloned().collect());

    for found in absences {
        let name = found.subject.node();
        let own = Vec::from_iter(guests.extract_if(.., |own| Some(&own.guest.node) == name));
        found.remarks.extend(clauses(&own));

        let mut obstacles = own.iter().filter_map(|guest| guest.effect.obstacle());
        if let Some(full) =
            obstacles.find(|obstacle| matches!(obstacle.cause, Cause::Memory { .. }))
        {
            found.news.caution =
                format!("HA needs more free memory on {} for its guests.", full.node);
        }
    }
}

/// Forecasts the HA guests that are still assigned to the lost nodes, from their last reports. They
/// compete for the same nodes, so they are simulated together. Empty while no node has quorum.
fn forecast_guests_of(scene: &Scene<'_>, lost: BTreeSet<NodeName>) -> Vec<GuestForecast> {
    let reporting = &scene.world().nodes;
    let Some((name, ha)) = majority_view(reporting).filter(|(_, ha)| ha.has_services()) else {
        return Vec::new();
    };
    let Some(witness) = scene.node(name) else {
        return Vec::new();
    };

    let mut nodes = reporting.clone();
    for name in &lost {
        if scene.node(name).is_none()
            && let Some(node) = scene.cluster.nodes.get(name)
        {
            nodes.push(scene.world().last_report(node));
        }
    }

    let crash = Crash {
        survivors: ha.nodes().filter(|name| !lost.contains(*name)).collect(),
        nodes: lost,
        quorum: Certainty::Yes,
        lost: BTreeSet::new(),
        at_risk: BTreeSet::new(),
    };
    let mut guests = Forecaster::with_witness(scene, &nodes, Some(&witness)).after(&crash);
    guests.retain(|guest| guest.effect != Effect::StaysDown(RecoveryObstacle::Unmanaged));
    for guest in &mut guests {
        // The replica has aged since the crash, but no more data is lost.
        guest.replica_age_ms = None;
    }
    guests
}
