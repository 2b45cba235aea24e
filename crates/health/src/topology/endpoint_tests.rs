//! Tests the endpoints of whole simulated nodes.

use facts::name::{IfaceName, VlanId};
use facts::proof::endpoints::*;

use crate::cluster::network_testing::{self, ClusterFixture, iface, vlan};
use crate::cluster::testing::name;

/// Returns port, VLAN, MTU and aggregate of each endpoint of pve-01.
fn of_first(fixture: &ClusterFixture, others: &GuestNetworks) -> Vec<String> {
    let node = fixture
        .cluster
        .fresh(fixture.now)
        .find(|it| *it.name() == name("pve-01"))
        .unwrap();
    let all = endpoints(&node, &(&guest_networks(&node) | others));
    let line = |it: &Endpoint| {
        let vlan = it.vlan.map_or(0, VlanId::get);
        let aggregate = it.aggregate.as_ref().map_or("-", IfaceName::as_str);
        format!("{} {vlan} {} {aggregate}", it.port, it.mtu_bytes)
    };
    all.iter().map(line).collect()
}

#[test]
fn only_vlans_in_use_are_tested_on_active_and_standby_ports() {
    let fixture = network_testing::trunk(network_testing::ACTIVE_BACKUP);
    let mut expected = Vec::new();
    for (vlan, mtu) in [(0, 1_500), (20, 1_500), (30, 1_500), (40, 9_000)] {
        expected.extend(["nic0", "nic1"].map(|port| format!("{port} {vlan} {mtu} -")));
    }
    assert_eq!(of_first(&fixture, &GuestNetworks::new()), expected);
}

#[test]
fn vlan_of_another_nodes_guest_is_tested_if_the_bridge_carries_it() {
    let mut fixture = network_testing::trunk(network_testing::LACP);
    network_testing::pull(&mut fixture, "pve-01", "nic1");
    let others = [31, 99].map(|id| (iface("vmbr0"), Some(vlan(id))));
    let found = of_first(&fixture, &others.into());
    assert!(found.contains(&"nic0 31 1500 bond0".to_owned()));
    assert_eq!(found.len(), 5, "{found:?}");
}
