//! Decides requests about an existing maintenance: end it, break it, add a note.

use super::recovery::{Reboot, missing};
use crate::check::{OnWork, Reason, RequestOutcome, has_rebooted};
use crate::maintenance::record::{MAX_NOTES, Maintenance, MaintenanceState, Maintenances};
use crate::request::kind::ReasonKind;
use crate::scene::Scene;
use facts::name::NodeName;
use health::element::Element;
use health::words::{Step, Words};

/// A request to end a maintenance.
#[derive(Debug, Clone, Copy)]
pub struct MaintenanceEnding<'a> {
    pub by: &'a str,
    pub reboot: Reboot,
    /// How long everything has been healthy again.
    pub well_for_ms: Option<u64>,
}

/// Decides a request to end a maintenance. It is refused until the maintenance's nodes are back and
/// healthy. Without a maintenance there is nothing to do.
pub fn end(
    scene: &Scene<'_>,
    maintenances: &Maintenances,
    part: &Element,
    ending: MaintenanceEnding<'_>,
) -> RequestOutcome {
    let maintenance = match held_maintenance(scene, maintenances, part) {
        Ok(Some(maintenance)) => maintenance,
        Ok(None) => return RequestOutcome::done(not_in_maintenance_message(part)),
        Err(refused) => return refused,
    };

    let mut reasons = reasons_not_to_end(scene, maintenance, ending.reboot, ending.well_for_ms);
    reasons.splice(0..0, wrong_owner_blocker(maintenance, ending.by));

    let names = maintenance.names();
    if reasons.is_empty() {
        return RequestOutcome::done(format!("the maintenance of {names} is over"));
    }
    RequestOutcome::refused(format!("cannot end the maintenance of {names} yet")).because(reasons)
}

/// Decides a request to end a maintenance by force, whatever state its nodes are in.
pub fn break_maintenance(
    scene: &Scene<'_>,
    maintenances: &Maintenances,
    part: &Element,
) -> RequestOutcome {
    match held_maintenance(scene, maintenances, part) {
        Ok(Some(maintenance)) => RequestOutcome::done(format!(
            "the maintenance of {} was ended by force; run `quorate check` before any reboot",
            maintenance.names()
        )),
        Ok(None) => RequestOutcome::done(not_in_maintenance_message(part)),
        Err(refused) => refused,
    }
}

/// Decides a request to add a note to a maintenance. Only the maintenance's owner can add one.
pub fn add_note(
    scene: &Scene<'_>,
    maintenances: &Maintenances,
    node: &NodeName,
    by: &str,
) -> RequestOutcome {
    let part = Element::Node(node.clone());
    match held_maintenance(scene, maintenances, &part) {
        Ok(Some(maintenance)) if maintenance.notes >= MAX_NOTES => {
            RequestOutcome::refused(format!("a maintenance can have {MAX_NOTES} notes at most"))
        }
        Ok(Some(maintenance)) => match wrong_owner_blocker(maintenance, by) {
            None => {
                RequestOutcome::done(format!("note added to maintenance {}", maintenance.number))
            }
            Some(reason) => {
                let summary = format!("cannot add a note to maintenance {}", maintenance.number);
                RequestOutcome::refused(summary).because(vec![reason])
            }
        },
        Ok(None) => RequestOutcome::refused(not_in_maintenance_message(&part)),
        Err(refused) => refused,
    }
}

fn not_in_maintenance_message(part: &Element) -> String {
    format!("{part} is not in maintenance")
}

/// Returns the current maintenance if it covers `part`, or a refusal if the maintenance is for something else.
fn held_maintenance<'a>(
    scene: &Scene<'_>,
    maintenances: &'a Maintenances,
    part: &Element,
) -> Result<Option<&'a Maintenance>, RequestOutcome> {
    if let Element::Node(node) = part
        && !scene.cluster.nodes.contains_key(node)
        && maintenances.maintenance_of(node).is_none()
    {
        let summary = format!("the collector knows no node {node} in this cluster");
        return Err(RequestOutcome::unknown(summary));
    }

    match maintenances.current() {
        Some(maintenance) if !maintenance.is_of(part) => {
            let (kind, words) = (ReasonKind::MaintenanceHeld, OnWork::ForOthers(maintenance));
            let reason = Reason::blocker(kind, maintenance.subject(), words);
            Err(RequestOutcome::refused(not_in_maintenance_message(part)).because(vec![reason]))
        }
        held => Ok(held),
    }
}

/// Returns a reason to refuse if `by` is not the maintenance's owner, who could still be working.
fn wrong_owner_blocker(maintenance: &Maintenance, by: &str) -> Option<Reason> {
    let (subject, words) = (maintenance.subject(), OnWork::NotYours(maintenance));
    (maintenance.grant.owner != by)
        .then(|| Reason::blocker(ReasonKind::MaintenanceHeld, subject, words))
}

fn reasons_not_to_end(
    scene: &Scene<'_>,
    maintenance: &Maintenance,
    reboot: Reboot,
    well_for_ms: Option<u64>,
) -> Vec<Reason> {
    // A withdrawn maintenance no longer permits the reboot, so it can end without one.
    let reboot = match maintenance.state {
        MaintenanceState::Withdrawn => Reboot::NotDone,
        _ => reboot,
    };

    let mut reasons = Vec::new();
    for pending in missing(scene, maintenance, reboot) {
        reasons.push(not_recovered_blocker(&pending.node, pending.sentence));
    }

    match reboot {
        Reboot::NotDone => {
            for node in &maintenance.grant.nodes {
                if has_rebooted(scene, maintenance, node) {
                    let sentence = format!("{node} has rebooted since the maintenance began");
                    let words = Words::new(sentence).look("Leave `--not-rebooted` out.");
                    reasons.push(Reason::blocker(ReasonKind::NotBack, node, words));
                }
            }
        }
        Reboot::AsPlanned if reasons.is_empty() => {
            let well_ms = well_for_ms.unwrap_or_default();
            if well_ms < maintenance.settles_ms() {
                let (healthy_s, needed_s) = (well_ms / 1_000, maintenance.settles_ms() / 1_000);
                let sentence = match (&maintenance.grant.switch, maintenance.state) {
                    (Some(switch), MaintenanceState::Granted) => {
                        format!("{} has not gone down yet", switch.name)
                    }
                    _ => format!("healthy for {healthy_s} s so far, {needed_s} s needed"),
                };
                reasons.push(not_recovered_blocker(maintenance.subject(), sentence));
            }
        }
        Reboot::AsPlanned => {}
    }

    if reboot == Reboot::AsPlanned
        && maintenance.state == MaintenanceState::Granted
        && let Some(first) = reasons.first_mut()
    {
        let end = maintenance.end_command().words("--not-rebooted");
        first.news.step = Some(Step::Look(format!(
            "If nothing went down, end it with `{end}`."
        )));
    }
    reasons
}

fn not_recovered_blocker(subject: impl Into<Element>, sentence: String) -> Reason {
    Reason::blocker(ReasonKind::NotBack, subject, Words::new(sentence))
}
