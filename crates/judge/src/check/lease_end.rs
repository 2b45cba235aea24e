//! Decides requests about an existing lease: end it, break it, add a note.

use super::outcome::RequestOutcome;
use super::verdict::Reason;
use crate::check::recovery::{Reboot, has_rebooted, missing};
use crate::finding::text::Text;
use crate::lease::{Lease, LeaseState, Leases, MAX_NOTES};
use crate::request::kind::ReasonKind;
use crate::scene::Scene;
use facts::name::NodeName;
use health::element::Element;

/// A request to end a lease.
#[derive(Debug, Clone, Copy)]
pub struct LeaseEnding<'a> {
    pub by: &'a str,
    pub reboot: Reboot,
    /// How long everything has been healthy again.
    pub well_for_ms: Option<u64>,
}

/// Decides a request to end a maintenance lease. It is refused until the lease's nodes are back and
/// healthy. Without a lease there is nothing to do.
pub fn end(
    scene: &Scene<'_>,
    leases: &Leases,
    part: &Element,
    ending: LeaseEnding<'_>,
) -> RequestOutcome {
    let lease = match held_lease(scene, leases, part) {
        Ok(Some(lease)) => lease,
        Ok(None) => return RequestOutcome::done(not_in_maintenance_message(part)),
        Err(refused) => return refused,
    };

    let mut reasons = reasons_not_to_end(scene, lease, ending.reboot, ending.well_for_ms);
    reasons.splice(0..0, wrong_owner_blocker(lease, ending.by));

    let names = lease.names();
    if reasons.is_empty() {
        return RequestOutcome::done(format!("the maintenance of {names} is over"));
    }
    RequestOutcome::refused(format!("cannot end the maintenance of {names} yet")).because(reasons)
}

/// Decides a request to end a lease by force, whatever state its nodes are in.
pub fn break_lease(scene: &Scene<'_>, leases: &Leases, part: &Element) -> RequestOutcome {
    match held_lease(scene, leases, part) {
        Ok(Some(lease)) => RequestOutcome::done(format!(
            "the maintenance of {} was ended by force; run `quorate check` before any reboot",
            lease.names()
        )),
        Ok(None) => RequestOutcome::done(not_in_maintenance_message(part)),
        Err(refused) => refused,
    }
}

/// Decides a request to add a note to a lease. Only the lease's owner can add one.
pub fn add_note(scene: &Scene<'_>, leases: &Leases, node: &NodeName, by: &str) -> RequestOutcome {
    let part = Element::Node(node.clone());
    match held_lease(scene, leases, &part) {
        Ok(Some(lease)) if lease.notes >= MAX_NOTES => {
            RequestOutcome::refused(format!("a maintenance can have {MAX_NOTES} notes at most"))
        }
        Ok(Some(lease)) => match wrong_owner_blocker(lease, by) {
            None => RequestOutcome::done(format!("note added to maintenance {}", lease.number)),
            Some(reason) => {
                let summary = format!("cannot add a note to maintenance {}", lease.number);
                RequestOutcome::refused(summary).because(vec![reason])
            }
        },
        Ok(None) => RequestOutcome::refused(not_in_maintenance_message(&part)),
        Err(refused) => refused,
    }
}

fn not_in_maintenance_message(part: &Element) -> String {
    match part {
        Element::Node(node) => format!("{node} is not in maintenance"),
        part => format!("{part} is not in maintenance"),
    }
}

/// Returns the current lease if it covers `part`, or a refusal if the lease is for something else.
fn held_lease<'a>(
    scene: &Scene<'_>,
    leases: &'a Leases,
    part: &Element,
) -> Result<Option<&'a Lease>, RequestOutcome> {
    if let Element::Node(node) = part
        && !scene.cluster.nodes.contains_key(node)
        && leases.lease_of(node).is_none()
    {
        let summary = format!("the collector knows no node {node} in this cluster");
        return Err(RequestOutcome::unknown(summary));
    }

    match leases.current() {
        Some(lease) if !lease.is_of(part) => {
            let text = lease.describe(format!("the open maintenance is for {}", lease.names()), "");
            let reason = Reason::blocker(ReasonKind::LeaseHeld, lease.subject(), text);
            Err(RequestOutcome::refused(not_in_maintenance_message(part)).because(vec![reason]))
        }
        held => Ok(held),
    }
}

/// Returns a reason to refuse if `by` is not the lease's owner, who could still be working.
fn wrong_owner_blocker(lease: &Lease, by: &str) -> Option<Reason> {
    let owner = &lease.grant.owner;
    if owner == by {
        return None;
    }
    let sentence =
        Text::from("it belongs to somebody else, who could still be working").by([lease.owner()]);
    let remedy = format!(
        "Ask its owner. An operator can end it by force: `{}`.",
        lease.break_command()
    );
    Some(Reason::blocker(ReasonKind::LeaseHeld, lease.subject(), sentence).remedy(remedy))
}

fn reasons_not_to_end(
    scene: &Scene<'_>,
    lease: &Lease,
    reboot: Reboot,
    well_for_ms: Option<u64>,
) -> Vec<Reason> {
    // A withdrawn lease no longer permits the reboot, so it can end without one.
    let reboot = match lease.state {
        LeaseState::Withdrawn => Reboot::NotDone,
        _ => reboot,
    };

    let mut reasons = Vec::new();
    for pending in missing(scene, lease, reboot) {
        reasons.push(not_recovered_blocker(
            Element::Node(pending.node),
            pending.sentence,
        ));
    }

    match reboot {
        Reboot::NotDone => {
            for node in &lease.grant.nodes {
                if has_rebooted(scene, lease, node) {
                    let sentence = format!("{node} has rebooted since the maintenance began");
                    let reason = not_recovered_blocker(Element::Node(node.clone()), sentence);
                    reasons.push(reason.remedy("Leave `--not-rebooted` out."));
                }
            }
        }
        Reboot::AsPlanned if reasons.is_empty() => {
            let well_ms = well_for_ms.unwrap_or_default();
            if well_ms < lease.settles_ms() {
                let sentence = format!(
                    "healthy for {} s so far, {} s needed",
                    well_ms / 1_000,
                    lease.settles_ms() / 1_000
                );
                reasons.push(not_recovered_blocker(lease.subject(), sentence));
            }
        }
        Reboot::AsPlanned => {
            let remedy = format!(
                "Reboot first. Or end it without a reboot: `{}`.",
                lease.end_command().words("--not-rebooted")
            );
            if lease.state == LeaseState::Granted
                && let Some(first) = reasons.first_mut()
            {
                *first = first.clone().remedy(remedy);
            }
        }
    }
    reasons
}

fn not_recovered_blocker(subject: Element, sentence: String) -> Reason {
    Reason::blocker(ReasonKind::NotBack, subject, sentence)
}
