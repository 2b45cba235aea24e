//! Finds corosync networks on risky bonds: slow-rate LACP needs 90 s to notice a hung switch, and
//! the balance modes can send each direction over a different path.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondMode, LacpRate};
use facts::corosync::LinkStatus;
use facts::link::Link;
use facts::name::{IfaceName, LinkNumber};
use facts::name_list::listed;
use facts::report::{Facts, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-over-bond",
    page: include_str!("../../../../../docs/rules/corosync-over-bond.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync is off the risky bond mode",
});

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Weakness {
    SlowLacp,
    Balances,
}

/// A node, and the name of the bond that carries a corosync network on that node.
type Bonded<'a> = (&'a FreshNode<'a>, &'a IfaceName);

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    if nodes
        .iter()
        .filter_map(Facts::bonds)
        .flatten()
        .all(|bond| bond_mode_weakness(bond).is_none())
    {
        return Vec::new();
    }

    let mut by_link: BTreeMap<LinkNumber, (Weakness, Vec<Bonded<'_>>)> = BTreeMap::new();
    let mut sound: BTreeSet<LinkNumber> = BTreeSet::new();
    for node in &nodes {
        for (link, bond) in bonds_under_links(node) {
            if let Some(bond) = bond
                && let Some(weak) = bond_mode_weakness(bond)
            {
                let (worst, bonds) = by_link.entry(link).or_insert((weak, Vec::new()));
                *worst = weak.max(*worst);
                bonds.push((node, &bond.name));
            } else {
                sound.insert(link);
            }
        }
    }

    let has_other = sound.iter().any(|link| !by_link.contains_key(link));
    by_link
        .iter()
        .map(|(link, (weak, bonds))| risky_bond_finding(*link, *weak, bonds, has_other))
        .collect()
}

fn bond_mode_weakness(bond: &Bond) -> Option<Weakness> {
    match bond.mode.as_ref()? {
        BondMode::BalanceRr
        | BondMode::BalanceXor
        | BondMode::BalanceTlb
        | BondMode::BalanceAlb
        | BondMode::Broadcast => Some(Weakness::Balances),
        BondMode::Ieee8023ad if bond.lacp.as_ref()?.rate == Some(LacpRate::Slow) => {
            Some(Weakness::SlowLacp)
        }
        BondMode::Ieee8023ad | BondMode::ActiveBackup | BondMode::Other(_) => None,
    }
}

/// Returns each corosync link of the node, with the bond below it if there is one.
fn bonds_under_links<'a>(node: &'a FreshNode<'_>) -> Vec<(LinkNumber, Option<&'a Bond>)> {
    let (Some(corosync), Some(links), Some(bonds)) = (node.corosync(), node.links(), node.bonds())
    else {
        return Vec::new();
    };

    let mut found = Vec::new();
    for status in corosync.links.iter().flatten() {
        if let Some(top) = interface_of_link(status, links) {
            let stack = with_lower_interfaces(links, top);
            let bond = bonds.iter().find(|bond| stack.contains(&bond.name));
            found.push((status.link, bond));
        }
    }
    found
}

/// Returns the interface that has the node's address on this corosync link.
fn interface_of_link<'a>(status: &LinkStatus, links: &'a [Link]) -> Option<&'a IfaceName> {
    let address: IpAddr = status.address.as_ref()?.parse().ok()?;
    let link = links.iter().find(|link| {
        let mut addresses = link.addresses.iter().flatten();
        addresses.any(|own| own.address == address)
    })?;
    Some(&link.name)
}

/// Returns the interface and all interfaces below it, such as bridge ports and VLAN parents.
fn with_lower_interfaces<'a>(links: &'a [Link], top: &'a IfaceName) -> BTreeSet<&'a IfaceName> {
    let mut all = BTreeSet::from([top]);
    let mut pending = vec![top];
    while let Some(upper) = pending.pop() {
        for link in links {
            if is_directly_below(links, link, upper) && all.insert(&link.name) {
                pending.push(&link.name);
            }
        }
    }
    all
}

/// Whether the link is a port or the parent of the interface `upper`.
fn is_directly_below(links: &[Link], link: &Link, upper: &IfaceName) -> bool {
    link.master.as_ref() == Some(upper)
        || links
            .iter()
            .any(|vlan| vlan.name == *upper && vlan.link.as_ref() == Some(&link.name))
}

/// Reports that a corosync link runs over risky bonds. `has_other` is whether another link does
/// not.
fn risky_bond_finding(
    link: LinkNumber,
    weak: Weakness,
    bonds: &[Bonded<'_>],
    has_other: bool,
) -> Finding {
    let places = listed(
        bonds
            .iter()
            .map(|(node, bond)| format!("{}/{bond}", node.name())),
    );

    let (what, then) = match weak {
        Weakness::SlowLacp => (
            "bonds with LACP at the slow rate",
            "a hung switch is noticed only after 90 s, and HA resets nodes after 60 s",
        ),
        Weakness::Balances => (
            "bonds in a balance mode",
            "when a switch hangs, links can work in one direction only",
        ),
    };
    let rest = if has_other {
        "; another network of corosync does not"
    } else {
        "; all corosync networks have this risk"
    };
    let text = Text::new(
        format!("corosync network {link} runs over {what}"),
        format!("{then} ({places}){rest}"),
    );

    let severity = if has_other {
        Severity::Info
    } else {
        Severity::Warning
    };

    let mut found = Finding::new(severity, Element::Network(link), text)
        .remedy(
            "Give corosync a link of its own on a port without a bond, or set `bond-lacp-rate fast` on the node and on \
             the switch. `ifreload -a -s` checks /etc/network/interfaces.",
        )
        .undo("Keep a copy of /etc/network/interfaces, put it back and apply it.");
    for (node, bond) in bonds {
        found = found.with_evidence(node.name(), Family::Bonds, format!("{bond}: {what}"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn slow_lacp_on_one_of_two_networks_has_info_severity() {
        let mut fixture = ClusterFixture::with_nodes(2);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-01", |report| {
            value(&mut report.bonds)[0].lacp.as_mut().unwrap().rate = Some(LacpRate::Slow);
        });
        expect!["info corosync network 0: corosync network 0 runs over bonds with LACP at the slow rate: a hung switch is noticed only after 90 s, and HA resets nodes after 60 s (pve-01/bond0); another network of corosync does not"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn balance_mode_on_the_only_network_is_a_warning() {
        let mut fixture = ClusterFixture::with_nodes(2);
        fixture.edit_all(|_, report| {
            value(&mut report.bonds)[0].mode = Some(BondMode::BalanceRr);
            value(&mut report.corosync)
                .links
                .as_mut()
                .unwrap()
                .truncate(1);
        });
        expect!["warning corosync network 0: corosync network 0 runs over bonds in a balance mode: when a switch hangs, links can work in one direction only (pve-01/bond0, pve-02/bond0); all corosync networks have this risk"].assert_eq(&fixture.sentences(RULE));
    }
}
