//! Tables of facts, and the faults that they show.

mod addresses;
mod bonds;
mod boot;
mod cables;
mod ceph;
mod echoes;
mod guest_cards;
mod ha;
mod heartbeats;
mod hosts;
mod knet;
mod loops;
mod maintenances;
mod moves;
mod mtus;
pub(crate) mod nodes;
mod own;
mod paths;
mod ports;
mod presence;
mod quorum;
mod settings;
mod starts;
mod storages;
mod switches;
mod vlans;
mod watchdogs;

use facts::report::NodeReport;

use crate::finding::Finding;
use crate::testing::{ClusterFixture, assert_short};

/// Returns the findings without the advice, in the order of their rules.
fn named_faults(fixture: &ClusterFixture) -> Vec<Finding> {
    let mut found = crate::rule::findings(&fixture.scene());
    found.retain(|found| crate::advice::all().all(|rule| rule != found.rule));
    found.sort_by_key(|found| super::all().position(|rule| rule == found.rule));
    found
        .iter()
        .for_each(|found| assert_short(found.news.headline()));
    found
}

/// Returns the name, severity and element of each fault.
fn faults(fixture: &ClusterFixture) -> Vec<String> {
    let found = named_faults(fixture).into_iter();
    found
        .map(|found| format!("{} {} {}", found.rule, found.severity, found.subject))
        .collect()
}

fn sentences(fixture: &ClusterFixture) -> String {
    let found = named_faults(fixture).into_iter();
    let lines = found.map(|found| {
        let (news, step) = (found.news.attributed(), found.news.step_line());
        format!("{} {}: {news}\n  {step}", found.severity, found.subject)
            .trim_end()
            .to_owned()
    });
    Vec::from_iter(lines).join("\n")
}

/// Returns a healthy cluster after this change on pve-03.
fn edited(change: impl FnOnce(&mut NodeReport)) -> ClusterFixture {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit("pve-03", change);
    fixture
}

#[test]
fn healthy_cluster_has_none() {
    assert!(
        ClusterFixture::healthy()
            .scene()
            .health()
            .faults()
            .is_empty()
    );
}
