//! Finds a bond, bridge or VLAN with a larger MTU than the interface below it, which silently drops
//! large frames.
//!
//! The reverse is harmless and common: a bridge at 1500 on a bond at 9000 whose VLAN carries the
//! storage traffic.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::network::stack;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "mtu-stack-mismatch",
    page: include_str!("../../../../../docs/rules/mtu-stack-mismatch.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the MTUs match again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    links
        .iter()
        .filter_map(|upper| mismatch(node, upper, links))
        .collect()
}

fn mismatch(node: &FreshNode<'_>, upper: &Link, links: &[Link]) -> Option<Finding> {
    let is_below = |lower: &Link| match upper.kind.as_deref() {
        Some("bond" | "bridge") => {
            lower.master.as_ref() == Some(&upper.name) && stack::is_uplink(lower)
        }
        Some("vlan") => upper.link.as_ref() == Some(&lower.name),
        _ => false,
    };
    let is_used = |link: &Link| link.admin_up != Some(false);
    let mtu = upper.mtu_bytes.filter(|_| is_used(upper))?;
    let smaller: Vec<(&Link, u32)> = links
        .iter()
        .filter_map(|lower| Some((lower, lower.mtu_bytes.filter(|below| *below < mtu)?)))
        .filter(|(lower, _)| is_used(lower) && is_below(lower))
        .collect();
    let (lower, least) = smaller.iter().min_by_key(|(_, mtu)| *mtu)?;
    let name = node.name();
    let below: Vec<String> = smaller
        .iter()
        .map(|(lower, mtu)| format!("{} {mtu}", lower.name))
        .collect();
    let text = Text::new(
        format!(
            "{} of {name} has a larger MTU than the interfaces below it",
            upper.name
        ),
        format!(
            "{mtu} against {}, so larger frames are silently dropped",
            below.join(", ")
        ),
    );
    let found = Finding::new(Severity::Warning, Element::Iface(name.clone(), upper.name.clone()), text).identified_by([mtu, *least])
        .seen_in(name, Family::Links, format!("{}: mtu {mtu}", upper.name))
        .remedy(format!(
            "In /etc/network/interfaces give {} and {} the same `mtu`; the switch must pass it too. Without jumbo \
             frames on the switch: {least} on both. Check with `ifreload -a -s`.",
            lower.name, upper.name
        ))
        .undo("Restore the old `mtu` lines.");
    let words = |found: Finding, words: String| found.seen_in(name, Family::Links, words);
    Some(below.into_iter().fold(found, words))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, iface, value};
    use expect_test::expect;
    use facts::link::Link;

    #[test]
    fn reports_mtu_larger_than_the_lower_interface() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[4].mtu_bytes = Some(9_000)
        });
        expect!["warning pve-03/vmbr0: vmbr0 of pve-03 has a larger MTU than the interfaces below it: 9000 against bond0 1500, so larger frames are silently dropped"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| {
            let links = value(&mut report.links);
            links[0].mtu_bytes = Some(9_000);
            links[3].mtu_bytes = Some(9_000);
        });
        expect!["warning pve-03/bond0: bond0 of pve-03 has a larger MTU than the interfaces below it: 9000 against eno2 1500, so larger frames are silently dropped"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_smaller_bridge_and_guest_ports() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            let links = value(&mut report.links);
            for link in &mut links[..4] {
                link.mtu_bytes = Some(9_000);
            }
            links.push(Link {
                kind: Some("tun".to_owned()),
                master: Some(iface("vmbr0")),
                mtu_bytes: Some(1_400),
                ..Link::named(iface("tap100i0"))
            });
            links.push(Link {
                kind: Some("vlan".to_owned()),
                link: Some(iface("bond0")),
                mtu_bytes: Some(9_000),
                ..Link::named(iface("bond0.40"))
            });
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
