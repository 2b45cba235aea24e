//! Ceph for the test cluster: three nodes, each with a monitor and two OSDs, and a card for Ceph.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]

use crate::finding::cause::Causes;
use crate::rule::{self, RuleId};
use crate::testing::network::{ClusterFixture, known, separate, value};
use facts::proxmox::ceph::{
    Ceph, CephHealth, CephNetworks, Daemon, DaemonKind, DownOsd, FsMap, HealthStatus, Mon, MonMap,
    OsdMap, PgMap,
};

/// Ceph's public network is on nic2. With `has_cluster_network`, the OSDs also use nic1.
pub fn with_ceph(has_cluster_network: bool) -> ClusterFixture {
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

pub fn edit_ceph(fixture: &mut ClusterFixture, edit: impl Fn(&mut Ceph)) {
    fixture.edit_all(|_, report| edit(value(&mut report.ceph)));
}

/// Makes all nodes report that these monitors and OSDs are down.
pub fn stop(fixture: &mut ClusterFixture, monitors: &[&str], osds: &[u32]) {
    edit_ceph(fixture, |ceph| {
        let quorum = ceph.quorum_names.as_mut().unwrap();
        quorum.retain(|name| !monitors.contains(&name.as_str()));
        let down = osds.iter().map(|&id| DownOsd { id, is_out: false });
        ceph.osds_down = Some(down.collect());
        ceph.osdmap.as_mut().unwrap().num_up_osds = Some(6 - osds.len() as u64);
    });
}

/// Returns the rule of the root cause of each finding of `effect`, or `-` if it has none.
pub fn causes(fixture: &ClusterFixture, effect: RuleId) -> Vec<&'static str> {
    let all = rule::findings(&fixture.scene());
    let causes = Causes::among(&all);
    let effects = all.iter().filter(|it| it.rule == effect);
    Vec::from_iter(effects.map(|it| causes.cause_of(it).map_or("-", |cause| cause.rule.name)))
}

pub(crate) fn of_nodes(nodes: u32) -> Ceph {
    let on = |kind: DaemonKind, id: u32, name: String| Daemon {
        kind,
        id: name,
        host: crate::testing::node_name(id).to_string(),
    };
    let named = |kind: DaemonKind, id: u32| {
        let name = crate::testing::node_name(id).to_string();
        on(kind, id, name)
    };
    let mons = nodes.min(3);
    let mut daemons: Vec<Daemon> = (1..=mons).map(|id| named(DaemonKind::Mon, id)).collect();
    let osd = |id: u32, nth: u32| on(DaemonKind::Osd, id, (id * 2 - 2 + nth).to_string());
    daemons.extend((1..=nodes).flat_map(|id| [osd(id, 0), osd(id, 1)]));
    daemons.extend((1..=2).map(|id| named(DaemonKind::Mds, id)));
    daemons.extend((1..=2).map(|id| named(DaemonKind::Mgr, id)));
    let mon = |daemon: &Daemon| Mon {
        name: daemon.id.clone(),
    };
    let is_mon = |daemon: &&Daemon| daemon.kind == DaemonKind::Mon;
    Ceph {
        health: Some(CephHealth {
            status: Some(HealthStatus::Ok),
            ..CephHealth::default()
        }),
        monmap: Some(MonMap {
            mons: Some(daemons.iter().filter(is_mon).map(mon).collect()),
        }),
        osdmap: Some(OsdMap {
            num_osds: Some(u64::from(nodes) * 2),
            ..OsdMap::default()
        }),
        fsmap: Some(FsMap {
            by_rank: Some(Vec::new()),
            standbys: 2,
        }),
        daemons: Some(daemons),
        ..Ceph::default()
    }
}
