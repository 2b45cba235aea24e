//! Ceph for the test cluster: three nodes, each with a monitor and two OSDs, and a card for Ceph.

use crate::cluster::network_testing::{ClusterFixture, known, separate, value};
use crate::gate::tests::ceph::of_nodes;
use crate::incident::Causes;
use crate::rule::{self, RuleId};
use facts::ceph::{Ceph, CephNetworks, DownOsd, PgMap};

/// Ceph's public network is on nic2. With `has_cluster_network`, the OSDs also use nic1.
pub(crate) fn with_ceph(has_cluster_network: bool) -> ClusterFixture {
    let cluster = has_cluster_network.then(|| "10.20.0.0/24".parse().unwrap());
    let mut ceph = Ceph {
        quorum_names: Some(["pve-01", "pve-02", "pve-03"].map(str::to_owned).into()),
        networks: Some(CephNetworks {
            public: vec!["10.40.0.0/24".parse().unwrap()],
            cluster: Vec::from_iter(cluster),
        }),
        pgmap: Some(PgMap::default()),
        osds_down: Some(Vec::new()),
        slow_heartbeats: Some(Vec::new()),
        ..of_nodes(3)
    };
    ceph.osdmap.as_mut().unwrap().num_up_osds = Some(6);
    let mut fixture = separate();
    fixture.edit_all(|_, report| report.ceph = known(ceph.clone()));
    fixture
}

pub(crate) fn edit_ceph(fixture: &mut ClusterFixture, edit: impl Fn(&mut Ceph)) {
    fixture.edit_all(|_, report| edit(value(&mut report.ceph)));
}

/// Makes all nodes report that these monitors and OSDs are down.
pub(crate) fn stop(fixture: &mut ClusterFixture, monitors: &[&str], osds: &[u32]) {
    edit_ceph(fixture, |ceph| {
        let quorum = ceph.quorum_names.as_mut().unwrap();
        quorum.retain(|name| !monitors.contains(&name.as_str()));
        let down = osds.iter().map(|&id| DownOsd { id, is_out: false });
        ceph.osds_down = Some(down.collect());
        ceph.osdmap.as_mut().unwrap().num_up_osds = Some(6 - osds.len() as u64);
    });
}

/// Returns the rule of the root cause of each finding of `effect`, or `-` if it has none.
pub(crate) fn causes(fixture: &ClusterFixture, effect: RuleId) -> Vec<&'static str> {
    let all = rule::findings(&fixture.scene());
    let causes = Causes::among(&all);
    let effects = all.iter().filter(|it| it.rule == effect);
    Vec::from_iter(effects.map(|it| causes.cause_of(it).map_or("-", |cause| cause.rule.name)))
}
