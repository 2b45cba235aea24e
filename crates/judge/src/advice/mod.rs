//! Advice: the weak points of a working cluster, most of them from the manual of Proxmox VE.

mod checks;
mod crashes;
mod table;
#[cfg(test)]
mod tests;

use facts::name::list::listed;
use facts::report::Family;
use health::world::input::Gap;
use health::world::membership::names;

use crate::finding::{Finding, Severity};
use crate::scene::Scene;
use checks::{Outcome, Setup};
use health::element::Element;
use health::rule::RuleId;
use table::{CRASHES, ROWS, Row};

pub use table::{COLLECTOR_INSIDE, MARGIN, SINGLE_LINK};

/// The address of the manual. Each node serves the same pages under `/pve-docs/`.
pub const MANUAL: &str = "https://pve.proxmox.com/pve-docs/";

pub fn all() -> impl Iterator<Item = RuleId> + Clone {
    ROWS.iter().chain([&CRASHES]).map(|row| row.rule)
}

/// Returns a finding for each piece of advice that the cluster does not follow.
pub(crate) fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    let setup = Setup::new(scene);
    findings_of(rows_for(&setup), &setup)
}

/// Returns the advice that takes too long for the path of alerts and verdicts.
pub(crate) fn slow_findings(scene: &Scene<'_>) -> Vec<Finding> {
    findings_of([&CRASHES], &Setup::new(scene))
}

fn findings_of(rows: impl IntoIterator<Item = &'static Row>, setup: &Setup<'_>) -> Vec<Finding> {
    let (scene, mut found) = (setup.scene, Vec::new());
    for row in rows {
        let Some(Outcome::Failed { nodes, values }) = (row.check)(setup) else {
            continue;
        };

        let place = match nodes.as_slice() {
            [] => String::new(),
            nodes => format!("on {}", listed(nodes)),
        };
        let mut finding = Finding::new(Severity::Info, Element::Cluster, row.headline)
            .remark(place)
            .remark(values)
            .remark(row.why)
            .look(row.fix);
        finding = match nodes.as_slice() {
            [] => finding.affects(scene.cluster.nodes.keys()),
            nodes => finding.affects(nodes),
        };

        if let Some(witness) = finding.nodes.iter().find(|name| scene.node(name).is_some()) {
            // Every check starts from the nodelist.
            for family in row.inputs.iter().chain(&[Family::CorosyncConf]) {
                finding.other_inputs.push((witness.clone(), *family));
            }
        }
        found.push(finding.named(row.rule));
    }
    found
}

/// The recommendations of Proxmox that have no finding.
#[derive(Debug, Default)]
pub struct Review {
    /// Those that the cluster is known to follow, each as a statement.
    pub passed: Vec<&'static str>,
    /// Those that could not be checked, as noun phrases.
    pub not_checked: Vec<String>,
}

impl Review {
    pub fn new(scene: &Scene<'_>) -> Self {
        let mut review = Self::default();
        let setup = Setup::new(scene);
        if names(setup.conf).count() > 1
            && names(setup.conf).any(|(_, name)| scene.node(&name).is_none())
        {
            let rest = "some of Proxmox's recommendations (not all nodes were read)";
            review.not_checked.push(rest.to_owned());
            return review;
        }

        for row in rows_for(&setup).filter(|row| !row.section.is_empty()) {
            let is_read = setup.nodes.iter().all(|node| {
                row.inputs
                    .iter()
                    .all(|family| Gap::of(node, *family).is_none())
            });
            match (row.check)(&setup) {
                Some(Outcome::Failed { .. }) => {}
                Some(Outcome::Passed) if is_read => review.passed.push(row.rule.recovery),
                Some(Outcome::Skipped) if is_read => {}
                _ => review
                    .not_checked
                    .push(format!("whether {}", row.rule.recovery)),
            }
        }
        review
    }
}

/// The manual's recommendations are for clusters, not for a single node.
fn rows_for(setup: &Setup<'_>) -> impl Iterator<Item = &'static Row> + use<> {
    let is_cluster = setup.conf.nodes.len() > 1;
    ROWS.iter()
        .filter(move |row| is_cluster || row.section.is_empty())
}

/// Returns the address of the manual's section that a piece of advice is based on.
pub fn source_of(rule: RuleId) -> Option<String> {
    let row = ROWS
        .iter()
        .find(|row| row.rule == rule && !row.section.is_empty())?;
    Some(format!("{MANUAL}{}", row.section))
}
