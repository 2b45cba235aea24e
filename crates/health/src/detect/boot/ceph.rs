//! Checks that the Ceph daemons that run on this node would start again.

use core::net::IpAddr;

use facts::name::enumerated;
use facts::proxmox::ceph::DaemonKind;
use facts::report::Facts as _;

use crate::cluster::FreshNode;
use crate::fault::BootForecast::MightFail;
use crate::fault::BootProblem;
use crate::world::configured::next_boot_network_config;

/// Checks that Ceph's daemons would find ceph.conf after a boot, and OSDs an address in Ceph's
/// networks.
pub(super) fn ceph_problems(node: &FreshNode<'_>) -> Vec<BootProblem> {
    let mut problems = Vec::new();
    let Some(local) = node
        .storage()
        .and_then(|storage| storage.local_ceph.as_ref())
    else {
        return problems;
    };

    let has_osds = local.runs(&DaemonKind::Osd);
    if local.lacks_conf && (has_osds || local.runs(&DaemonKind::Mon)) {
        problems.push(MightFail.problem(
            &["ceph-conf"],
            "/etc/ceph/ceph.conf is missing, and Ceph's daemons need it to start",
            "Run `ln -s /etc/pve/ceph.conf /etc/ceph/ceph.conf`.",
        ));
    }

    // A monitor takes its address from the monitor map.
    if !has_osds {
        return problems;
    }
    let Some(addresses) = running_and_configured_addresses(node) else {
        return problems;
    };

    for (key, networks) in [
        ("public_network", &local.networks.public),
        ("cluster_network", &local.networks.cluster),
    ] {
        let has_address = networks
            .iter()
            .any(|network| addresses.iter().any(|address| network.contains(address)));
        if !networks.is_empty() && !has_address {
            problems.push(MightFail.problem(
                &["ceph-network", key],
                format!(
                    "its OSDs need an address in Ceph's {key}, {}",
                    enumerated(networks)
                ),
                format!(
                    "Correct `{key}` in /etc/pve/ceph.conf, or give the node an address there."
                ),
            ));
        }
    }
    problems
}

/// Returns the addresses that the node has now or gets at boot, or `None` if its interfaces are
/// unknown. The check of the network files finds an address that the boot removes.
fn running_and_configured_addresses(node: &FreshNode<'_>) -> Option<Vec<IpAddr>> {
    let mut addresses: Vec<IpAddr> = Vec::new();
    for link in node.links()? {
        addresses.extend(link.addresses.iter().flatten().map(|own| own.address));
    }

    if let Some(network) = next_boot_network_config(node) {
        for interface in network.interfaces.iter().filter(|interface| interface.auto) {
            addresses.extend(&interface.addresses);
        }
    }
    Some(addresses)
}
