//! Finds interfaces whose MTU differs from that of their peers in the same network.
//!
//! A network is identified by its prefix. Node-local networks, such as a container engine's bridge,
//! are skipped: they have no port that leaves the node, or the same address on several nodes.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::peers::{self, Difference, Peer, Ties, Voters};
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::{Address, Link};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "mtu-peers-differ",
    page: include_str!("../../../../../docs/rules/mtu-peers-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the MTUs match again",
});

type Network = (IpAddr, u8);

#[derive(Default)]
struct Members<'a> {
    mtus: Vec<Peer<'a, u32>>,
    addresses: BTreeSet<IpAddr>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let voters = Voters::of(scene);
    let (mut found, mut ties, mut values) = (Vec::new(), Ties::default(), Vec::new());
    // An interface is often in an IPv4 and an IPv6 network. Report it once.
    let mut reported = BTreeSet::new();
    for ((prefix, length), Members { mtus, addresses }) in networks(&voters) {
        if addresses.len() < mtus.len() {
            continue;
        }
        let network = format!("{prefix}/{length}");
        match voters.compare(&mtus, |mtu| *mtu) {
            Some(Difference::Majority { value, agree }) => {
                for odd in peers::live(&mtus).filter(|peer| peer.value != value) {
                    if reported.insert(vec![(odd.node.clone(), odd.iface.clone())]) {
                        found.push(finding(odd, value, agree, &network, &mtus));
                    }
                }
            }
            Some(Difference::Tie) => {
                let all = mtus.iter().map(|it| (it.node.clone(), it.iface.clone()));
                if reported.insert(all.collect()) {
                    ties.add(&network, &mtus, u32::to_string);
                    values.extend(mtus.iter().map(|peer| peer.value));
                }
            }
            None => {}
        }
    }
    let tie = ties.finding(
        "MTUs differ between nodes, so large packets are lost",
        Family::Links,
    );
    found.extend(tie.map(|tie| {
        tie.identified_by(values)
            .remedy(
                "Find out which MTU the switch passes, and set it as `mtu` in /etc/network/interfaces of all these \
                 nodes; check with `ifreload -a -s`, then `ping -M do -s SIZE ADDRESS` (SIZE is the MTU minus 28).",
            )
            .undo("Restore the old `mtu` lines.")
    }));
    found
}

fn networks<'a>(voters: &'a Voters<'_>) -> BTreeMap<Network, Members<'a>> {
    let mut networks: BTreeMap<Network, Members<'a>> = BTreeMap::new();
    for node in &voters.nodes {
        let (name, links) = (&node.node.name, node.links().map_or(&[][..], Vec::as_slice));
        for link in links {
            for address in link.addresses.iter().flatten() {
                let network = network(address).filter(|_| leaves_the_node(link, links));
                let Some((network, mtu)) = network.zip(link.mtu_bytes) else {
                    continue;
                };
                let members = networks.entry(network).or_default();
                // If a node has two interfaces in one network, the first one counts.
                if members.mtus.last().is_none_or(|last| last.node != name) {
                    members.addresses.insert(address.address);
                    members.mtus.push(Peer {
                        node: name,
                        iface: &link.name,
                        value: mtu,
                        is_live: node.is_fresh(Family::Links) && link.carrier != Some(false),
                    });
                }
            }
        }
    }
    networks
}

fn leaves_the_node(link: &Link, links: &[Link]) -> bool {
    let is_local = |link: &Link| {
        let kind = link.kind.as_deref();
        matches!(kind, Some("tun" | "veth" | "dummy" | "wireguard"))
            || link.link_type.as_deref() == Some("loopback")
    };
    if link.kind.as_deref() == Some("bridge") {
        let mut ports = links
            .iter()
            .filter(|port| port.master.as_ref() == Some(&link.name));
        return ports.any(|port| !is_local(port));
    }
    !is_local(link)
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

fn finding(
    odd: &Peer<'_, u32>,
    usual: u32,
    agree: usize,
    network: &str,
    mtus: &[Peer<'_, u32>],
) -> Finding {
    let (name, iface, mtu) = (odd.node, odd.iface, odd.value);
    let text = Text::new(
        format!("{iface} of {name} has an MTU of {mtu} in {network}"),
        format!(
            "{agree} of {} other nodes have {usual}, so large packets between them are lost",
            mtus.len() - 1
        ),
    );
    let subject = Element::Iface(name.clone(), iface.clone());
    let found = Finding::new(Severity::Warning, subject, text)
        .identified_by([mtu, usual])
        .remedy(format!(
            "Give {iface} and the interfaces below it `mtu {usual}` in /etc/network/interfaces of \
             {name}; check with `ifreload -a -s`, then `{}` to a peer.",
            shell!("ping -M do -s {} ADDRESS", usual.saturating_sub(28))
        ))
        .undo(format!("Restore `mtu {mtu}`."));
    peers::with_evidence(found, Family::Links, mtus, |mtu| format!("mtu {mtu}"))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::link::Address;
    use facts::reading::Reading;
    use health::fleet::Hearing;

    /// Creates one node for each MTU of eno3.
    fn with_mtus(mtus: &[u32]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(mtus.len().try_into().unwrap());
        for (id, mtu) in (1..).zip(mtus) {
            fixture.edit(&format!("pve-{id:02}"), |report| {
                value(&mut report.links)[2].mtu_bytes = Some(*mtu)
            });
        }
        fixture
    }

    #[test]
    fn reports_nodes_that_differ_from_the_majority() {
        assert!(with_mtus(&[9_000; 3]).found(RULE).is_empty());
        expect!["warning pve-03/eno3: eno3 of pve-03 has an MTU of 1500 in 10.1.0.0/24: 2 of 2 other nodes have 9000, so large packets between them are lost"].assert_eq(&with_mtus(&[9_000, 9_000, 1_500]).sentences(RULE));
        let fixture = with_mtus(&[9_000, 1_500, 9_000, 9_000, 1_500, 9_000, 9_000, 9_000]);
        assert_eq!(
            fixture.found(RULE),
            ["warning pve-02/eno3", "warning pve-05/eno3"]
        );
    }

    #[test]
    fn ties_are_one_finding_that_blames_nobody() {
        let mut fixture = with_mtus(&[9_000, 1_500]);
        // The same interfaces in a second network add nothing.
        fixture.edit_all(|name, report| {
            let addresses = value(&mut report.links)[2].addresses.as_mut().unwrap();
            addresses.push(Address {
                address: name.as_str().replace("pve-", "fd00::").parse().unwrap(),
                prefix_len: Some(64),
                ..addresses[0].clone()
            });
        });
        expect!["warning the cluster: MTUs differ between nodes, so large packets are lost: 10.1.0.0/24 has 9000 on pve-01, but 1500 on pve-02"].assert_eq(&fixture.sentences(RULE));
        let mut fixture = with_mtus(&[9_000, 1_500, 9_000, 1_500]);
        for node in ["pve-01", "pve-02"] {
            fixture.edit(node, |report| {
                value(&mut report.links)[4].mtu_bytes = Some(1_400)
            });
        }
        expect!["warning the cluster: MTUs differ between nodes, so large packets are lost: 10.0.0.0/24 has 1400 on pve-01, pve-02, but 1500 on pve-03, pve-04; 10.1.0.0/24 has 9000 on pve-01, pve-03, but 1500 on pve-02, pve-04"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn absent_node_changes_neither_blame_nor_tie() {
        for mtus in [&[9_000, 9_000, 1_500][..], &[9_000, 9_000, 1_500, 1_500]] {
            let mut fixture = with_mtus(mtus);
            let before = fixture.sentences(RULE);
            fixture.edit("pve-01", |report| {
                value(&mut report.links)[2].carrier = Some(false)
            });
            assert_eq!(fixture.sentences(RULE), before);
            fixture.hearing("pve-01", Hearing::Silent).advance_s(3_600);
            assert_eq!(fixture.sentences(RULE), before);
        }
    }

    #[test]
    fn node_that_has_just_booted_is_awaited() {
        let mut fixture = with_mtus(&[9_000, 9_000, 1_500]);
        fixture
            .reboot("pve-01")
            .edit("pve-01", |report| report.links = Reading::NeverHeard);
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(
            fixture.advance_s(3_600).found(RULE),
            ["warning the cluster"]
        );
    }

    #[test]
    fn ignores_unplugged_and_node_local_networks() {
        let mut fixture = with_mtus(&[9_000, 1_500]);
        fixture.edit("pve-02", |report| {
            value(&mut report.links)[2].carrier = Some(false)
        });
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = with_mtus(&[1_500, 1_500, 1_400]);
        fixture.edit_all(|_, report| {
            let addresses = value(&mut report.links)[2].addresses.as_mut().unwrap();
            addresses[0].address = "172.17.0.1".parse().unwrap();
        });
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = with_mtus(&[1_500, 1_400]);
        fixture.edit_all(|_, report| value(&mut report.links)[2].kind = Some("bridge".to_owned()));
        assert!(fixture.found(RULE).is_empty(), "a bridge without ports");
    }
}
