//! Tables of facts, and the faults that they show.

mod bonds;
mod ceph;
mod ha;
mod hosts;
mod leases;
mod own;
mod ports;
mod settings;
mod storages;

use facts::report::NodeReport;

use super::ALL;
use crate::testing::ClusterFixture;

/// Returns the name, severity and element of each fault.
fn faults(fixture: &ClusterFixture) -> Vec<String> {
    let mut faults = Vec::new();
    for rule in ALL {
        faults.extend(
            fixture
                .found(*rule)
                .iter()
                .map(|found| format!("{rule} {found}")),
        );
    }
    faults
}

fn sentences(fixture: &ClusterFixture) -> String {
    let mut lines = Vec::from_iter(ALL.iter().map(|rule| fixture.sentences(*rule)));
    lines.retain(|line| !line.is_empty());
    lines.join("\n")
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
