//! Finds interfaces whose MTU differs from that of their peers in the same network.
//!
//! A network is identified by its prefix. Node-local networks, such as a container engine's bridge,
//! have the same address on several nodes and are skipped.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::{BTreeMap, BTreeSet};

use super::Scene;
use super::peers::{self, Majority};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::{Address, Link};
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "mtu-peers-differ",
    page: include_str!("../../../../docs/rules/mtu-peers-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the MTUs match again",
});

type Network = (IpAddr, u8);

struct PeerMtu<'a> {
    node: &'a NodeName,
    iface: &'a IfaceName,
    address: IpAddr,
    mtu: u32,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut networks: BTreeMap<Network, Vec<PeerMtu<'_>>> = BTreeMap::new();
    for node in &nodes {
        for link in node
            .links()
            .into_iter()
            .flatten()
            .filter(|link| is_in_a_network(link))
        {
            for address in link.addresses.iter().flatten() {
                let Some((network, mtu)) = network(address).zip(link.mtu_bytes) else {
                    continue;
                };
                let ports = networks.entry(network).or_default();
                // If a node has two interfaces in one network, the first one counts.
                if ports.last().is_none_or(|last| last.node != node.name()) {
                    ports.push(PeerMtu {
                        node: node.name(),
                        iface: &link.name,
                        address: address.address,
                        mtu,
                    });
                }
            }
        }
    }
    // An interface is often in an IPv4 and an IPv6 network. Report it once.
    let mut mtus = BTreeMap::new();
    for (network, ports) in networks.iter().filter(|(_, ports)| is_shared(ports)) {
        for found in differing(*network, ports) {
            mtus.entry(found.subject.clone()).or_insert(found);
        }
    }
    mtus.into_values().collect()
}

fn is_in_a_network(link: &Link) -> bool {
    let is_its_own = matches!(
        link.kind.as_deref(),
        Some("tun" | "veth" | "dummy" | "wireguard")
    );
    !is_its_own && link.link_type.as_deref() != Some("loopback") && link.carrier != Some(false)
}

fn network(address: &Address) -> Option<Network> {
    let length = address.prefix_len?;
    if address.scope.as_deref() != Some("global") || address.peer.is_some() {
        return None;
    }
    let network = match address.address {
        IpAddr::V4(own) if length < 32 => {
            let mask = u32::MAX.checked_shl(32 - u32::from(length)).unwrap_or(0);
            IpAddr::V4(Ipv4Addr::from_bits(own.to_bits() & mask))
        }
        IpAddr::V6(own) if length < 128 => {
            let mask = u128::MAX.checked_shl(128 - u32::from(length)).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from_bits(own.to_bits() & mask))
        }
        IpAddr::V4(_) | IpAddr::V6(_) => return None,
    };
    Some((network, length))
}

fn is_shared(ports: &[PeerMtu<'_>]) -> bool {
    let mut seen = BTreeSet::new();
    ports.iter().all(|port| seen.insert(port.address))
}

fn differing((network, length): Network, ports: &[PeerMtu<'_>]) -> Vec<Finding> {
    let sizes: Vec<u32> = ports.iter().map(|port| port.mtu).collect();
    let odd = peers::odd(&sizes).into_iter();
    let odd = odd.filter_map(|(place, agreed)| Some((ports.get(place)?, agreed)));
    odd.map(|(port, agreed)| finding(port, &agreed, &format!("{network}/{length}"), ports))
        .collect()
}

fn finding(
    port: &PeerMtu<'_>,
    agreed: &Majority<u32>,
    network: &str,
    ports: &[PeerMtu<'_>],
) -> Finding {
    let (name, iface) = (port.node, port.iface);
    let text = Text::new(
        format!("{iface} of {name} has an MTU of {} in {network}", port.mtu),
        format!(
            "{} of {} other nodes have {}, so large packets between them are lost",
            agreed.agree, agreed.of, agreed.value
        ),
    );
    let found = Finding::new(Severity::Warning, Thing::Iface(name.clone(), iface.clone()), text).identified_by([port.mtu, agreed.value])
        .remedy(format!(
            "Give {iface} and the interfaces below it `mtu {}` in /etc/network/interfaces of {name}; check with \
             `ifreload -a -s`, then `ping -M do -s {} ADDRESS` to a peer.",
            agreed.value,
            agreed.value.saturating_sub(28)
        ))
        .undo(format!("Restore `mtu {}`.", port.mtu));
    let words = |found: Finding, port: &PeerMtu<'_>| {
        found.seen_in(
            port.node,
            Family::Links,
            format!("{}: mtu {}", port.iface, port.mtu),
        )
    };
    let found = words(found, port);
    ports
        .iter()
        .filter(|other| other.node != name)
        .fold(found, words)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_node_with_a_different_mtu() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| value(&mut report.links)[2].mtu_bytes = Some(9_000));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[2].mtu_bytes = Some(1_500)
        });
        expect!["warning pve-03/eno3: eno3 of pve-03 has an MTU of 1500 in 10.1.0.0/24: 7 of 7 other nodes have 9000, so large packets between them are lost"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_even_split_and_node_local_networks() {
        let mut fixture = ClusterFixture::healthy();
        for node in ["pve-01", "pve-02", "pve-03", "pve-04"] {
            fixture.edit(node, |report| {
                value(&mut report.links)[2].mtu_bytes = Some(9_000)
            });
        }
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            let addresses = value(&mut report.links)[2].addresses.as_mut().unwrap();
            addresses[0].address = "172.17.0.1".parse().unwrap();
        });
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[2].mtu_bytes = Some(1_400)
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
