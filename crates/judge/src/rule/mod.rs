//! Presents the diagnosis as findings: its faults under their names, and the advice.
//!
//! A detector reads only fresh facts, and finds nothing when they are unknown. So a missing finding does
//! not prove that a fault is over: `alerts::problem` decides that.

mod maintenance;
pub mod names;
mod presence;
mod probes;
mod work_obstacles;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use crate::advice;
use crate::finding::{Finding, Severity};
use crate::scene::Scene;
use health::element::Element;
use health::fault::panic_guard::PanicGuard;
use health::fault::{Fault, Kind};

pub use health::rule::{HelpPage, InMaintenance, Rule, RuleId, Urgency};
pub use probes::{late_guests_on, no_answer_from, pmxcfs_hangs_on};
pub(crate) use work_obstacles::{BACKUP_DAYS, guests_without_backup};

/// The limit of findings that one rule derives from the reports of the same nodes.
pub const MAX_FINDINGS: usize = 128;

/// Returns the names of all faults and of all advice.
pub fn all() -> impl Iterator<Item = RuleId> + Clone {
    let own = names::RULES.iter().copied();
    health::fault::rules().chain(own).chain(advice::all())
}

/// Looks a rule up by its name.
pub fn named(name: &str) -> Option<RuleId> {
    all().find(|rule| rule.name == name)
}

/// Looks a page up by its own name, or by the name of a rule that it covers.
pub fn help_page(name: &str) -> Option<HelpPage> {
    let page = HelpPage::all().find(|page| page.name() == name);
    page.or_else(|| named(name).map(|rule| rule.page))
}

/// Returns the Markdown of a page, with a generated last section that lists its rules.
pub fn documentation(page: HelpPage) -> String {
    let rules = all().filter(|rule| rule.page == page);
    let list: String = rules.map(|rule| rule.list_item()).collect();
    format!(
        "{}\n## Names in routes and JSON\n\n{list}\n\
         To accept one that allows it: `quorate mute NUMBER --for 30d --accept`.\n",
        page.markdown()
    )
}

/// Returns the faults of the diagnosis, the records of maintenance, and the advice.
pub fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    let mut guard = PanicGuard::default();
    let mut found = limit_findings(evaluate(scene, &mut guard));
    found.extend(guard.run("harm", || unexplained_harm(scene, &found)));
    found.extend(guard.run("advice", || advice::findings(scene)));

    if let Some(fault) = guard.into_fault() {
        found.extend(scene.health().reported_finding(&fault));
    }
    found
}

/// Returns the findings with one name, and any panic that can have hidden them.
pub fn findings_of(rule: RuleId, scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = findings(scene);
    found.retain(|finding| [rule, names::COLLECTOR_BUG].contains(&finding.rule));
    found
}

/// Whether a bug has ended a part of the diagnosis, so that a missing finding means nothing.
pub fn has_panicked(found: &[Finding]) -> bool {
    found
        .iter()
        .any(|finding| finding.rule == names::COLLECTOR_BUG)
}

/// Applies [`MAX_FINDINGS`], and keeps the most severe findings.
fn limit_findings(mut found: Vec<Finding>) -> Vec<Finding> {
    if found.len() > MAX_FINDINGS {
        found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        let mut counts = BTreeMap::new();
        found.retain(|finding| {
            let reporters: Vec<_> = finding.reporters().into_iter().cloned().collect();
            let count = counts.entry((finding.rule, reporters)).or_insert(0);
            *count += 1;
            *count <= MAX_FINDINGS
        });
    }
    found
}

/// Returns a finding for each fault that has a name. Of several that show one thing, the most severe
/// counts, and then the most certain.
fn evaluate(scene: &Scene<'_>, guard: &mut PanicGuard) -> Vec<Finding> {
    let mut found = guard.run("maintenance", || maintenance::evaluate(scene));

    let mut places = BTreeMap::new();
    for fault in guard.run("faults", || scene.health().faults()) {
        let finding = guard.run("the effects of a fault", || {
            scene
                .health()
                .reported_finding(fault)
                .filter(|_| !is_in_unused_vlan(fault))
        });
        let Some(mut finding) = finding else {
            continue;
        };
        if let Some(cause) = presence::unplanned_shutdown(scene, fault) {
            finding.news.cause = cause;
        }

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

    found.extend(guard.run("obstacles to work", || work_obstacles::evaluate(scene)));
    guard.run("forecasts", || presence::add_forecasts(scene, &mut found));
    found
}

/// Returns the failed tests in VLANs that only other nodes use. They are no problem yet.
pub(crate) fn in_unused_vlans(scene: &Scene<'_>) -> Vec<Finding> {
    let faults = scene
        .health()
        .faults()
        .iter()
        .filter(|it| is_in_unused_vlan(it));
    faults
        .filter_map(|fault| scene.health().reported_finding(fault))
        .collect()
}

/// Returns the faults that are too little for a problem, and still put something at stake.
pub(crate) fn unreported(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = scene.health().findings();
    found.retain(|it| it.severity == Severity::Info && !it.stakes.is_empty());
    found
}

fn is_in_unused_vlan(fault: &Fault) -> bool {
    matches!(&fault.kind, Kind::Path(path) if !path.is_needed)
}

/// Reports what guests have lost, unless something that was `found` is about it.
fn unexplained_harm(scene: &Scene<'_>, found: &[Finding]) -> Vec<Finding> {
    let faults = scene.health().unexplained_harm(|need| {
        let told = found.iter().filter(|it| it.is_fault() || it.is_plan());
        let mut elements = told.flat_map(Finding::elements);
        elements.any(|element| *element != Element::Cluster && element.holds(need))
    });
    faults
        .iter()
        .filter_map(|fault| scene.health().reported_finding(fault))
        .collect()
}

/// Reads a stored name. Use it with `#[serde(deserialize_with)]`.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RuleId, D::Error> {
    Ok(named(&String::deserialize(deserializer)?).unwrap_or(RuleId::UNKNOWN))
}

#[cfg(test)]
pub(crate) mod tests;
