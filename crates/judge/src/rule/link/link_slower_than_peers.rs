//! Finds ports that run slower than the port of the same name on other nodes. The ports must be in
//! use, and have the same driver and the same bond or bridge.
//!
//! The rule compares each port's best speed, which stays known without a link. A port that is
//! slower than it was before has its own rule.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::ConnectionState;
use health::element::Element;
use health::state::port::Signal;
use health::topology::is_nic;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-slower-than-peers",
    page: include_str!("../../../../../docs/rules/link-slower-than-peers.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the link is as fast as the others again",
});

/// The number of nodes that must agree before any lower speed is reported. Small clusters often
/// have mixed cards and switch ports.
const MIN_AGREE: usize = 3;

/// The key that groups comparable ports across nodes: name, driver, and the bond or bridge that the
/// port is in.
type PortKey<'a> = (&'a IfaceName, &'a str, Option<&'a IfaceName>);

/// One node's port. It keeps its speed while it or its node is down, so that the result stays the same.
struct Port<'a> {
    node: &'a NodeName,
    best_mbps: u32,
    /// Whether the port is known to run at that speed now.
    is_live: bool,
}

/// Reports each port that is slower than a majority of its peers, or runs at 100 Mbps or less while
/// half of them have gigabit.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    // A node whose ports are unknown could be as slow.
    let nodes = scene.cluster.nodes.values();
    let unknown = nodes
        .filter(|node| {
            node.seen.connection != ConnectionState::Revoked && node.seen.links().is_none()
        })
        .count();

    let mut found = Vec::new();
    for ((name, ..), ports) in comparable_ports(scene) {
        let Some((usual, agree)) = commonest_speed(&ports) else {
            continue;
        };
        if !ports
            .iter()
            .any(|port| port.is_live && port.best_mbps == usual)
        {
            continue;
        }

        let total = ports.len() + unknown;
        for port in ports.iter().filter(|port| port.is_live) {
            let is_outvoted = port.best_mbps < usual && agree >= MIN_AGREE && agree * 2 > total;
            if is_outvoted || (is_fallback_speed(port.best_mbps, usual) && agree * 2 >= total) {
                found.push(slow_port_finding(name, port, usual, agree, &ports));
            }
        }
    }
    found
}

/// Returns the most common best speed in Mbps, and the number of ports that have it. Among equally
/// common speeds, it is the highest.
fn commonest_speed(ports: &[Port<'_>]) -> Option<(u32, usize)> {
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for port in ports {
        *counts.entry(port.best_mbps).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count)
}

/// Returns whether the slow speed is what a gigabit link falls back to with a damaged cable.
fn is_fallback_speed(slow_mbps: u32, fast_mbps: u32) -> bool {
    slow_mbps <= 100 && fast_mbps >= 1_000
}

/// Groups the NICs in use on all nodes by name, driver and master, each with its best known speed.
fn comparable_ports<'a>(scene: &Scene<'a>) -> BTreeMap<PortKey<'a>, Vec<Port<'a>>> {
    let mut groups: BTreeMap<PortKey<'a>, Vec<Port<'a>>> = BTreeMap::new();
    for (name, node) in &scene.cluster.nodes {
        if node.seen.connection == ConnectionState::Revoked {
            continue;
        }
        let Some(links) = node.seen.links() else {
            continue;
        };
        let is_fresh = scene.node(name).is_some_and(|node| node.links().is_some());

        for link in links
            .iter()
            .filter(|link| is_nic(link) && is_in_use(link, links))
        {
            let past = node.past.ports.get(&link.name);
            let best = past
                .and_then(|past| past.best_speed_mbps)
                .max(link.speed_mbps);
            let (Some(best_mbps), Some(driver)) = (best, link.driver.as_deref()) else {
                continue;
            };

            let key = (&link.name, driver, link.master.as_ref());
            groups.entry(key).or_default().push(Port {
                node: name,
                best_mbps,
                is_live: is_fresh && Signal::of(link).is_up() && link.speed_mbps == best,
            });
        }
    }
    groups
}

fn is_in_use(port: &Link, links: &[Link]) -> bool {
    let mut addresses = port.addresses.iter().flatten();
    port.master.is_some()
        || addresses.any(|address| address.scope.as_deref() != Some("link"))
        || links
            .iter()
            .any(|link| link.link.as_ref() == Some(&port.name))
}

/// Reports the port `slow`. `agree` of the comparable `ports` run at `usual` Mbps.
fn slow_port_finding(
    name: &IfaceName,
    slow: &Port<'_>,
    usual: u32,
    agree: usize,
    ports: &[Port<'_>],
) -> Finding {
    let (node, mbps) = (slow.node, slow.best_mbps);
    let text = Text::new(
        format!("{name} of {node} runs at {mbps} Mbps"),
        format!(
            "on {agree} of {} other nodes {name} runs at {usual} Mbps",
            ports.len() - 1
        ),
    );

    let subject = Element::Iface(node.clone(), name.clone());
    let mut found = Finding::new(Severity::Warning, subject.clone(), text)
        .impact([subject])
        .identified_by([mbps])
        .with_evidence(node, Family::Links, format!("{name}: {mbps} Mbps"))
        .remedy(format!(
            "Replace the cable of {name} and check its switch port; `{}` on {node} shows what both \
             sides offer.",
            shell!("ethtool {}", name)
        ))
        .undo("Put the old cable back, or restore the switch port's settings.");

    for port in ports
        .iter()
        .filter(|port| port.is_live && port.node != node)
    {
        found = found.with_evidence(
            port.node,
            Family::Links,
            format!("{name}: {} Mbps", port.best_mbps),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, iface, value};
    use expect_test::expect;
    use facts::link::Link;

    /// Creates one node for each speed that eno3 always had.
    fn with_speeds(speeds: &[u32]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(speeds.len().try_into().unwrap());
        for node in fixture.cluster.nodes.values_mut() {
            std::sync::Arc::make_mut(node).past = std::sync::Arc::default();
        }
        for (id, mbps) in (1..).zip(speeds) {
            edit(&mut fixture, &format!("pve-{id:02}"), |port| {
                (port.speed_mbps, port.ifindex) = (Some(*mbps), Some(4))
            });
        }
        fixture
    }

    fn edit(fixture: &mut ClusterFixture, node: &str, change: impl FnOnce(&mut Link)) {
        fixture.edit(node, |report| change(&mut value(&mut report.links)[2]));
    }

    #[test]
    fn reports_port_that_is_slower_than_the_majority() {
        expect!["warning pve-03/eno3: eno3 of pve-03 runs at 1000 Mbps: on 3 of 3 other nodes eno3 runs at 10000 Mbps"].assert_eq(&with_speeds(&[10_000, 10_000, 1_000, 10_000]).sentences(RULE));
        let mut fixture = with_speeds(&[1_000, 1_000, 100]);
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
        edit(&mut fixture, "pve-01", |port| {
            (port.carrier, port.speed_mbps) = (Some(false), None)
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);
    }

    #[test]
    fn fallback_speed_needs_no_majority() {
        assert_eq!(
            with_speeds(&[1_000, 100]).found(RULE),
            ["warning pve-02/eno3"]
        );
        assert!(with_speeds(&[1_000, 100, 100]).found(RULE).is_empty());
    }

    #[test]
    fn ignores_mixed_hardware() {
        let mixed = [
            &[10_000, 1_000][..],
            &[2_500, 2_500, 1_000],
            &[10_000, 10_000, 1_000, 1_000],
            &[1_000, 1_000, 1_000, 10_000],
        ];
        for speeds in mixed {
            assert!(with_speeds(speeds).found(RULE).is_empty(), "{speeds:?}");
        }
    }

    #[test]
    fn ignores_other_driver_other_role_and_unused_port() {
        let changes: [fn(&mut Link); 3] = [
            |port| port.driver = Some("tg3".to_owned()),
            |port| port.master = Some(iface("vmbr9")),
            |port| port.addresses = Some(Vec::new()),
        ];
        for change in changes {
            let mut fixture = with_speeds(&[1_000, 100]);
            edit(&mut fixture, "pve-02", change);
            assert!(fixture.found(RULE).is_empty());
        }
    }

    #[test]
    fn ignores_port_that_was_faster_before() {
        let mut fixture = ClusterFixture::with_nodes(2);
        edit(&mut fixture, "pve-02", |port| port.speed_mbps = Some(100));
        assert!(fixture.found(RULE).is_empty());
    }
}
