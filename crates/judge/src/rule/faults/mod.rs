//! Presents the faults of the diagnosis as findings, for the problems and the checks.

mod caveats;
mod maintenance;
mod names;
mod network;
mod presence;
pub(super) mod probes;

use std::collections::BTreeMap;

use super::with_rule_defaults;
use crate::finding::prediction::Prediction;
use crate::finding::text::Text;
use crate::finding::{Finding, Severity};
use crate::scene::Scene;
use health::element::Element;
use health::fault::panic_guard::PanicGuard;
use health::state::Consequences;
use health::words;
use health::world::reset::Reset;

pub(crate) use caveats::{BACKUP_DAYS, guests_without_backup};
// Callers find every rule here, whether a detector or this crate defines it.
pub use health::fault::*;
pub use names::*;

/// Returns the rules of all problems.
pub(super) fn all() -> impl Iterator<Item = health::rule::RuleId> + Clone {
    health::fault::rules().chain(RULES.iter().copied())
}

/// Returns a finding for each fault that has a name. Of several that show one thing, the most severe
/// counts, and then the most certain.
pub(super) fn evaluate(scene: &Scene<'_>, guard: &mut PanicGuard) -> Vec<Finding> {
    let mut found = guard.run("maintenance", || maintenance::evaluate(scene));

    let mut places = BTreeMap::new();
    for fault in guard.run("faults", || scene.health().faults()) {
        let finding = guard.run("the effects of a fault", || {
            finding_of(scene, fault).filter(|_| !is_in_unused_vlan(fault))
        });
        let Some(finding) = finding else {
            continue;
        };

        let place = *places
            .entry((finding.rule, &fault.at))
            .or_insert(found.len());
        match found.get_mut(place) {
            Some(known) if (finding.severity, known.delay) > (known.severity, finding.delay) => {
                *known = finding
            }
            Some(_) => {}
            None => found.push(finding),
        }
    }

    found.extend(guard.run("caveats", || caveats::evaluate(scene)));
    guard.run("forecasts", || presence::add_forecasts(scene, &mut found));
    found
}

/// Returns the failed tests in VLANs that only other nodes use. They are no problem yet.
pub(crate) fn in_unused_vlans(scene: &Scene<'_>) -> Vec<Finding> {
    let faults = scene
        .health()
        .faults()
        .iter()
        .filter(|fault| is_in_unused_vlan(fault));
    faults
        .filter_map(|fault| finding_of(scene, fault))
        .collect()
}

/// Returns the faults that are too little for a problem, and still put something at stake.
pub(crate) fn unreported(scene: &Scene<'_>) -> Vec<Finding> {
    let mut problems = scene.health().problems();
    problems.retain(|problem| problem.severity == Severity::Info && !problem.stakes.is_empty());
    problems.into_iter().map(finding).collect()
}

fn is_in_unused_vlan(fault: &Fault) -> bool {
    matches!(&fault.kind, Kind::Path(path) if !path.is_needed)
}

/// Reports what guests have lost, unless something that was `found` is about it.
pub(super) fn unexplained_harm(scene: &Scene<'_>, found: &[Finding]) -> Vec<Finding> {
    let faults = scene.health().unexplained_harm(|need| {
        let mut told = found
            .iter()
            .filter(|finding| finding.is_fault() || finding.is_plan());
        told.any(|finding| {
            finding
                .elements()
                .any(|element| *element != Element::Cluster && element.holds(need))
        })
    });
    faults
        .iter()
        .filter_map(|fault| finding_of(scene, fault))
        .collect()
}

pub(super) fn finding_of(scene: &Scene<'_>, fault: &Fault) -> Option<Finding> {
    let problem = scene.health().problem(fault);
    let rule = problem.rule()?;
    let lost = problem.lost_needs.iter().map(|(_, need)| *need).collect();

    let mut found = finding(problem);
    network::complete(scene, &fault.kind, lost, &mut found);
    if let Some(headline) = presence::unplanned_shutdown(scene, fault) {
        found.text.headline = headline;
    }

    let mut found = with_rule_defaults(rule, found);
    for node in found
        .nodes
        .iter()
        .filter_map(|name| scene.cluster.nodes.get(name))
    {
        let changes = node.past.changes.iter().cloned();
        found
            .changes
            .extend(changes.map(|change| (node.name.clone(), change)));
    }
    Some(found)
}

fn finding(problem: Consequences<'_>) -> Finding {
    let fault = problem.fault;
    let words = words::describe(fault);
    let mut text = Text::from_clauses(words.headline, words.details);
    if !problem.together_with.is_empty() {
        text.headline = words::with_further_ports(&text.headline, &problem.together_with);
    }
    let names_lost_needs = match &fault.kind {
        // The words of the others say what the place carries.
        Kind::Path(path) => !matches!(
            path.trouble,
            Trouble::Lossy | Trouble::BlindBond | Trouble::Narrow(_) | Trouble::GuestsCutOff
        ),
        Kind::Card(_) => false,
        _ => fault.at.node().is_some(),
    };
    if names_lost_needs {
        let lost = problem.lost_needs.iter().map(|(_, need)| *need);
        text = text.and(&words::lost_needs(&Vec::from_iter(lost)));
    }
    if problem.is_recovering {
        text = text.and("the node or its network has just come back");
    }
    text.hurt = problem.hurt;
    let prediction = announce_resets(&problem.resets, &mut text, words.without_reset);

    let mut found = Finding::new(problem.severity, fault.at.clone(), text)
        .affects(problem.nodes)
        .identified_by(extent(&fault.kind))
        .delay(fault.delay());
    found.remedy = words.fix;
    found.prediction = prediction;
    found.last_event_ms = fault.last_event_ms;
    found.is_settling = matches!(
        fault.kind,
        Kind::Ha(HaFault::Migration(MigrationFault::NotStarted(_)))
    );
    found.recalls.extend(fault.recalls.iter().cloned());
    found.recovery = words.recovery;
    found.shows_at = problem.shows_at;
    found.effects = problem.explains;
    found.suspects = problem.suspects;
    found.stakes = problem.stakes;
    found.can_be_spike = fault.can_be_spike();
    found.ends_with = problem.ends_with;
    for (_, need) in &problem.impaired_needs {
        found.troubled_guests.extend(&need.guests);
    }

    for (node, family, reading) in &words.readings {
        found = found.with_evidence(node, *family, reading);
    }

    // The words describe the first reading of each node. Others are only compared with a port.
    for (node, family) in &fault.witnesses {
        let is_peer = fault.at.interface().is_some_and(|(owner, _)| owner != node);
        if is_peer || words.evidence.is_empty() || found.reporters().contains(node) {
            found.other_inputs.push((node.clone(), *family));
            continue;
        }
        for reading in &words.evidence {
            found = found.with_evidence(node, *family, reading);
        }
    }
    found
}

/// Begins the detail with the coming resets, unless the headline is about one. Returns their prediction.
fn announce_resets(
    resets: &[Reset],
    text: &mut Text,
    without_reset: Option<(String, Vec<String>)>,
) -> Option<Box<Prediction>> {
    if let Some((headline, details)) = without_reset {
        return Prediction::of(resets, Text::from_clauses(headline, details));
    }

    let clause = words::coming_resets(resets);
    if !clause.is_empty() {
        text.clauses.insert(0, clause);
    }
    Prediction::of(resets, text.headline.as_str().into())
}

/// Returns a number that tells two faults of one element apart. An accepted fault warns again when
/// it changes.
fn extent(kind: &Kind) -> Option<u32> {
    match kind {
        Kind::Card(fault) => u32::try_from(fault.cards.len()).ok(),
        Kind::Link(LinkFault::Slow { mbps, .. }) => Some(*mbps),
        Kind::Link(LinkFault::LacksPorts(count)) if count.refused.is_empty() => {
            u32::try_from(count.working).ok()
        }
        Kind::Link(LinkFault::LacpSplit { partners, .. }) => u32::try_from(partners.len()).ok(),
        Kind::Host(HostFault::Fails { first, .. }) => Some(first.kind as u32),
        // An acceptance covers the past, and ends with the next mishap.
        Kind::Host(HostFault::Unreliable(entries)) => {
            u32::try_from(entries.last()?.at.as_second() / 60).ok()
        }
        Kind::Boot(BootFault::Mounts { mount_points, .. }) => {
            u32::try_from(mount_points.len()).ok()
        }
        // It covers exactly these problems. The next kernel series must warn again.
        Kind::Boot(BootFault::Setup { problems, .. }) => {
            let bytes = problems.iter().flat_map(|problem| problem.text.bytes());
            Some(bytes.fold(0_u32, |sum, byte| sum.wrapping_mul(31) ^ u32::from(byte)))
        }
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests;
