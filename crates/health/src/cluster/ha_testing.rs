//! HA setup for the test cluster: every LRM is active with one service, and pve-01 is the master.

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::cluster::testing::{ClusterFixture, known, node_name};
use facts::proxmox::ha::{
    Ha, HaNodeState, HaService, LrmMode, LrmState, LrmStatus, ManagerStatus, ServiceState,
};

pub fn with_ha(fixture: &mut ClusterFixture) {
    let at = Timestamp::from_millisecond(fixture.now.unix_ms).ok();
    let names: Vec<_> = fixture.cluster.nodes.keys().cloned().collect();
    let service = |(place, node): (usize, &facts::name::NodeName)| {
        let service = HaService {
            node: Some(node.clone()),
            state: Some(ServiceState::Started),
            ..HaService::default()
        };
        (format!("vm:{}", 100 + place), service)
    };
    let lrm = LrmStatus {
        mode: Some(LrmMode::Active),
        state: Some(LrmState::Active),
        timestamp: at,
        ..LrmStatus::default()
    };
    let ha = Ha {
        lrm: names
            .iter()
            .map(|name| (name.clone(), lrm.clone()))
            .collect(),
        manager: Some(ManagerStatus {
            master_node: Some(node_name(1)),
            timestamp: at,
            node_status: names
                .iter()
                .map(|name| (name.clone(), HaNodeState::Online))
                .collect(),
            service_status: Some(
                names
                    .iter()
                    .enumerate()
                    .map(service)
                    .collect::<BTreeMap<_, _>>(),
            ),
            ..ManagerStatus::default()
        }),
        ..Ha::default()
    };
    fixture.edit_all(|_, report| report.ha = known(ha.clone()));
}
