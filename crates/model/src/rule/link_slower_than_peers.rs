//! Finds ports that run slower than the port of the same name on other nodes. The ports must have
//! the same driver and the same bond or bridge, and at least three must agree.
//!
//! A port that is slower than it was before has its own rule, which takes precedence.

use std::collections::BTreeMap;

use super::peers::{self, Majority};
use super::{Scene, stack};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-slower-than-peers",
    page: include_str!("../../../../docs/rules/link-slower-than-peers.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the link is as fast as the others again",
});

/// The key that groups comparable ports across nodes: name, driver, and the bond or bridge that the
/// port is in.
type Kin<'a> = (&'a IfaceName, &'a str, Option<&'a IfaceName>);

struct LinkSpeed<'a> {
    node: &'a FreshNode<'a>,
    link: &'a Link,
    mbps: u32,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut kin: BTreeMap<Kin<'_>, Vec<LinkSpeed<'_>>> = BTreeMap::new();
    for node in &nodes {
        for link in node.links().into_iter().flatten() {
            let is_up = link.carrier == Some(true) && stack::is_nic(link);
            if let (true, Some(mbps), Some(driver)) = (is_up, link.speed_mbps, &link.driver) {
                let alike = kin
                    .entry((&link.name, driver, link.master.as_ref()))
                    .or_default();
                alike.push(LinkSpeed { node, link, mbps });
            }
        }
    }
    kin.values().flat_map(|alike| slower(alike)).collect()
}

fn slower(alike: &[LinkSpeed<'_>]) -> Vec<Finding> {
    let speeds: Vec<u32> = alike.iter().map(|port| port.mbps).collect();
    let odd = peers::odd(&speeds).into_iter();
    let odd = odd.filter_map(|(place, agreed)| Some((alike.get(place)?, agreed)));
    let odd = odd.filter(|(port, agreed)| port.mbps < agreed.value && !was_faster(port));
    odd.map(|(port, agreed)| finding(port, &agreed, alike))
        .collect()
}

fn was_faster(port: &LinkSpeed<'_>) -> bool {
    let past = port.node.node.past.ports.get(&port.link.name);
    past.is_some_and(|past| past.best_speed_mbps > Some(port.mbps))
}

fn finding(port: &LinkSpeed<'_>, agreed: &Majority<u32>, alike: &[LinkSpeed<'_>]) -> Finding {
    let (name, iface) = (port.node.name(), &port.link.name);
    let text = Text::new(
        format!("{iface} of {name} runs at {} Mbps", port.mbps),
        format!(
            "on {} of {} other nodes {iface} runs at {} Mbps",
            agreed.agree, agreed.of, agreed.value
        ),
    );
    let thing = Thing::Iface(name.clone(), iface.clone());
    let found = Finding::new(Severity::Warning, thing.clone(), text).takes([thing]).identified_by([port.mbps]).remedy(format!(
        "Replace the cable of {iface} and check its switch port; `ethtool {iface}` on {name} shows what both sides offer."
    ));
    let words = |found: Finding, other: &LinkSpeed<'_>| {
        found.seen_in(
            other.node.name(),
            Family::Links,
            format!("{iface}: {} Mbps", other.mbps),
        )
    };
    let found = words(found, port);
    let peers = alike.iter().filter(|other| other.node.name() != name);
    peers
        .fold(found, words)
        .undo("Put the old cable back, or restore the switch port's settings.")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::NodePast;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;

    fn slow(fixture: &mut ClusterFixture, node: &str) {
        fixture.edit(node, |report| {
            value(&mut report.links)[2].speed_mbps = Some(1_000)
        });
    }

    fn forget(fixture: &mut ClusterFixture) {
        for node in fixture.cluster.nodes.values_mut() {
            std::sync::Arc::make_mut(node).past = NodePast::default().into();
        }
    }

    #[test]
    fn reports_slow_port_among_comparable_ports() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        slow(&mut fixture, "pve-03");
        assert!(fixture.found(RULE).is_empty(), "its own past tells it");
        forget(&mut fixture);
        expect!["warning pve-03/eno3: eno3 of pve-03 runs at 1000 Mbps: on 7 of 7 other nodes eno3 runs at 10000 Mbps"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn finds_nothing_without_a_majority_of_comparable_ports() {
        let mut fixture = ClusterFixture::healthy();
        for node in ["pve-01", "pve-02"] {
            slow(&mut fixture, node);
        }
        fixture.edit("pve-01", |report| {
            value(&mut report.links)[2].driver = Some("tg3".to_owned())
        });
        fixture.edit("pve-02", |report| {
            value(&mut report.links)[2].master = Some(crate::cluster::testing::iface("vmbr9"));
        });
        forget(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = ClusterFixture::with_nodes(3);
        slow(&mut fixture, "pve-01");
        forget(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
    }
}
