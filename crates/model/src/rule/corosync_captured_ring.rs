//! Finds nodes where another interface has an equal or better route to the corosync peers than
//! corosync's own interface: a VPN, or a second address in the same network. `ping` works, but
//! corosync does not.

use core::net::IpAddr;
use std::collections::BTreeSet;

use ipnet::IpNet;

use super::NodeThresholds;
use super::membership::{between, listed};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::{Address, Link};
use facts::name::LinkNumber;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-captured-ring",
    page: include_str!("../../../../docs/rules/corosync-captured-ring.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Warn(When::NetworkChanges),
        elsewhere: Weigh::Warn(When::Always),
    },
    acceptable: true,
    recovery: "corosync's route is right again",
});

pub(super) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let told = captured(node).unwrap_or_default();
    if told.is_empty() {
        return Vec::new();
    }
    let links: BTreeSet<LinkNumber> = told.iter().map(|(link, _)| *link).collect();
    let captured: Vec<&String> = told.iter().map(|(_, words)| words).collect();
    let conf = node.corosync_conf().and_then(|conf| conf.local.as_ref());
    let mut paths = conf.map_or_else(BTreeSet::new, |conf| {
        between(conf, &BTreeSet::from([node.name().clone()]))
    });
    paths.retain(|path| matches!(path, Thing::Knet { link, .. } if links.contains(link)));
    let name = node.name();
    let text = Text::new(
        format!("on {name} corosync traffic can take the wrong interface"),
        listed(&captured),
    );
    let found = Finding::new(Severity::Warning, Thing::Node(name.clone()), text)
        .takes(paths)
        .seen_in(name, Family::Links, listed(&captured))
        .seen_in(name, Family::Corosync, "the addresses of its links")
        .remedy(format!(
            "`ip route get PEER` on {name} shows where packets to a peer go. Take the route or the address off the other \
             interface, or give the VPN another network."
        ))
        .undo("Add the address or route again (`ip address add`, `ip route add`).");
    vec![found]
}

fn captured(node: &FreshNode<'_>) -> Option<Vec<(LinkNumber, String)>> {
    let (corosync, links) = (node.corosync()?, node.links()?);
    let own_id = corosync.node_id?;
    let conf = node.corosync_conf()?.local.as_ref()?;
    let mut captured = Vec::new();
    for status in corosync.links.iter().flatten() {
        let Some(own) = status
            .address
            .as_ref()
            .and_then(|address| address.parse::<IpAddr>().ok())
        else {
            continue;
        };
        let Some((home, prefix)) = home(links, own) else {
            continue;
        };
        let peers = conf
            .nodes
            .iter()
            .filter(|entry| entry.node_id != Some(own_id));
        let peers: Vec<IpAddr> = peers
            .filter_map(|entry| entry.addresses.get(&status.link)?.parse().ok())
            .collect();
        for link in links
            .iter()
            .filter(|link| link.name != home.name && link.admin_up == Some(true))
        {
            let covers = |address: &&Address| {
                let length = address.prefix_len.unwrap_or(0);
                let network = IpNet::new(address.address, length);
                // Skip corosync's own address: in a routed mesh, each of the node's ports has it.
                address.address != own
                    && length >= prefix
                    && network.is_ok_and(|network| peers.iter().any(|peer| network.contains(peer)))
            };
            if let Some(address) = link.addresses.iter().flatten().find(covers) {
                let length = address.prefix_len.unwrap_or(0);
                let words = format!(
                    "{} has {}/{length}, which covers peers of link {} (its own {own}/{prefix} is on {})",
                    link.name, address.address, status.link, home.name
                );
                captured.push((status.link, words));
            }
        }
    }
    Some(captured)
}

/// Returns the interface that has the address `own`, and the address's prefix length.
fn home(links: &[Link], own: IpAddr) -> Option<(&Link, u8)> {
    links.iter().find_map(|link| {
        let address = link
            .addresses
            .iter()
            .flatten()
            .find(|address| address.address == own)?;
        Some((link, address.prefix_len?))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, iface, value};
    use expect_test::expect;
    use facts::link::Link;

    fn vpn(fixture: &mut ClusterFixture, address: &str, length: u8) {
        fixture.edit("pve-02", |report| {
            let links = value(&mut report.links);
            let mut own = links[2].addresses.as_ref().unwrap()[0].clone();
            own.address = address.parse().unwrap();
            own.prefix_len = Some(length);
            links.retain(|link| link.name.as_str() != "wg0");
            links.push(Link {
                admin_up: Some(true),
                addresses: Some(vec![own]),
                ..Link::named(iface("wg0"))
            });
        });
    }

    #[test]
    fn ignores_same_address_on_several_mesh_ports() {
        let mut fixture = ClusterFixture::with_nodes(3);
        vpn(&mut fixture, "10.1.0.2", 24);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reports_vpn_only_if_its_route_competes_with_corosync() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        for (address, length) in [("10.1.0.200", 16), ("10.1.0.200", 32), ("192.168.7.1", 24)] {
            vpn(&mut fixture, address, length);
            assert!(fixture.found(RULE).is_empty(), "{address}/{length}");
        }
        vpn(&mut fixture, "10.1.0.200", 24);
        expect!["warning pve-02: on pve-02 corosync traffic can take the wrong interface: wg0 has 10.1.0.200/24, which covers peers of link 1 (its own 10.1.0.2/24 is on eno3)"].assert_eq(&fixture.sentences(RULE));
    }
}
