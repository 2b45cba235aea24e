//! May a lease be given back? Not before its nodes are back and healthy.

use super::verdict::{Reason, Verdict};
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::lease::{Lease, LeaseState, Leases, MAX_SAID};
use crate::recovery::{Reboot, has_rebooted, missing};
use crate::scene::Scene;
use crate::text::Text;
use crate::whatif::Part;
use facts::name::NodeName;

/// The request to give a lease back.
#[derive(Debug, Clone, Copy)]
pub struct LeaseEnding<'a> {
    pub by: &'a str,
    pub reboot: Reboot,
    /// For how long nothing has kept it from its end.
    pub well_for_ms: Option<u64>,
}

/// GO, and then the lease of this node or switch is over; or what is still missing.
pub fn end(scene: &Scene<'_>, leases: &Leases, part: &Part, ending: LeaseEnding<'_>) -> Verdict {
    let lease = match held_lease(scene, leases, part) {
        Ok(Some(lease)) => lease,
        Ok(None) => {
            let sentence = format!("{} is not in maintenance", called(part));
            return Verdict::done(&sentence);
        }
        Err(refused) => return refused,
    };
    let mut reasons = against(scene, lease, ending.reboot, ending.well_for_ms);
    reasons.splice(0..0, not_its_owner(lease, ending.by));
    let names = lease.names();
    match reasons.first() {
        None => Verdict::done(&format!("the maintenance of {names} is over")),
        Some(first) => {
            let more = super::verdict::more_reasons(reasons.len() - 1);
            let sentence = format!(
                "cannot end the maintenance of {names} yet: {}{more}",
                first.text
            );
            Verdict::refused(&sentence, reasons)
        }
    }
}

/// GO, and then nobody holds the lease of this node or switch any more.
pub fn break_lease(scene: &Scene<'_>, leases: &Leases, part: &Part) -> Verdict {
    match held_lease(scene, leases, part) {
        Ok(Some(lease)) => {
            let sentence = format!(
                "the maintenance of {} was ended by force; run `quorate check` before any reboot",
                lease.names()
            );
            Verdict::done(&sentence)
        }
        Ok(None) => {
            let sentence = format!("{} is not in maintenance", called(part));
            Verdict::done(&sentence)
        }
        Err(refused) => refused,
    }
}

/// GO, and then what its owner says stands with the lease of this node.
pub fn judge_note(scene: &Scene<'_>, leases: &Leases, node: &NodeName, by: &str) -> Verdict {
    match held_lease(scene, leases, &Part::Node(node.clone())) {
        Ok(Some(lease)) if lease.times_said >= MAX_SAID => {
            let sentence = format!("a maintenance can have {MAX_SAID} notes at most");
            Verdict::refused(&sentence, Vec::new())
        }
        Ok(Some(lease)) => match not_its_owner(lease, by) {
            None => Verdict::done(&format!("note added to maintenance {}", lease.number)),
            Some(reason) => Verdict::refused(&reason.text.to_string(), vec![reason]),
        },
        Ok(None) => {
            let sentence = format!("{node} is not in maintenance");
            Verdict::refused(&sentence, Vec::new())
        }
        Err(refused) => refused,
    }
}

/// `pve-02`, `switch sw-b`
fn called(part: &Part) -> String {
    match part {
        Part::Node(node) => node.to_string(),
        part => part.to_string(),
    }
}

/// The lease that this node or switch is of, if any is held.
fn held_lease<'a>(
    scene: &Scene<'_>,
    leases: &'a Leases,
    part: &Part,
) -> Result<Option<&'a Lease>, Verdict> {
    if let Part::Node(node) = part
        && !scene.cluster.nodes.contains_key(node)
        && leases.lease_of(node).is_none()
    {
        let sentence = format!("the collector knows no node {node} in this cluster");
        return Err(Verdict::unknown(
            ReasonKind::NoSuchNode,
            sentence,
            String::new(),
        ));
    }
    match leases.current() {
        Some(lease) if !lease.is_of(part) => {
            let headline = format!(
                "{} is not in maintenance, only {}",
                called(part),
                lease.names()
            );
            let text = lease.describe(headline, "");
            let sentence = text.to_string();
            let reason = Reason::blocker(ReasonKind::LeaseHeld, lease.subject(), text);
            Err(Verdict::refused(&sentence, vec![reason]))
        }
        held => Ok(held),
    }
}

/// As long as its owner may still be at it, nobody else ends it: he would not know.
fn not_its_owner(lease: &Lease, by: &str) -> Option<Reason> {
    let owner = &lease.grant.owner;
    if owner == by {
        return None;
    }
    let sentence =
        Text::from("it belongs to somebody else, who could still be working").by([lease.owner()]);
    let remedy = format!(
        "Ask its owner. An operator can end it by force: `quorate maintenance break {} --reason TEXT`.",
        lease.word()
    );
    Some(Reason::blocker(ReasonKind::LeaseHeld, lease.subject(), sentence).remedy(remedy))
}

fn against(
    scene: &Scene<'_>,
    lease: &Lease,
    reboot: Reboot,
    well_for_ms: Option<u64>,
) -> Vec<Reason> {
    // What was withdrawn was not to be used: it is given back as it is.
    let reboot = match lease.state {
        LeaseState::Withdrawn => Reboot::NotDone,
        _ => reboot,
    };
    let not_back = |node: &NodeName, sentence: String| {
        Reason::blocker(ReasonKind::NotBack, Thing::Node(node.clone()), sentence)
    };
    let missing = missing(scene, lease, reboot).into_iter();
    let mut reasons: Vec<Reason> = missing
        .map(|one| not_back(&one.node, one.sentence))
        .collect();
    let nodes = lease.grant.nodes.iter();
    match reboot {
        Reboot::NotDone => {
            let rebooted = nodes.filter(|node| has_rebooted(scene, lease, node));
            reasons.extend(rebooted.map(|node| {
                let sentence = format!("{node} has rebooted since the maintenance began");
                not_back(node, sentence).remedy("Leave `--not-rebooted` out.")
            }));
        }
        Reboot::AsPlanned if reasons.is_empty() => {
            let well_ms = well_for_ms.unwrap_or_default();
            if well_ms < lease.settles_ms() {
                let sentence = format!(
                    "healthy for {} s so far, {} s needed",
                    well_ms / 1_000,
                    lease.settles_ms() / 1_000
                );
                reasons.push(Reason::blocker(
                    ReasonKind::NotBack,
                    lease.subject(),
                    sentence,
                ));
            }
        }
        Reboot::AsPlanned => {
            let remedy = format!(
                "Reboot first. Or end it without a reboot: `quorate maintenance end {} --not-rebooted`.",
                lease.word()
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
