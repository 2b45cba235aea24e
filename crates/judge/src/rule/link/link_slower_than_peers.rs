//! Finds ports that run slower than the port of the same name on other nodes. The ports must be in
//! use, and have the same driver and the same bond or bridge.
//!
//! The rule compares each port's best speed, which stays known without a link. A port that is
//! slower than it was before has its own rule.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::peers::{self, Difference, Peer, Ties, Voters};
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use facts::shell;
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
type Kin<'a> = (&'a IfaceName, &'a str, Option<&'a IfaceName>);

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let voters = Voters::of(scene);
    let (mut found, mut ties, mut values) = (Vec::new(), Ties::default(), Vec::new());
    for ((iface, ..), ports) in comparable(&voters) {
        match voters.compare(&ports, |mbps| *mbps) {
            Some(Difference::Majority { value, agree }) => {
                let is_slow =
                    |mbps| mbps < value && (agree >= MIN_AGREE || is_fallback(mbps, value));
                let slow = peers::live(&ports).filter(|port| is_slow(port.value));
                found.extend(slow.map(|port| finding(port, value, agree, &ports)));
            }
            Some(Difference::Tie) => {
                let speeds = || peers::live(&ports).map(|port| port.value);
                let range = speeds().min().zip(speeds().max());
                if range.is_some_and(|(slow, fast)| is_fallback(slow, fast)) {
                    ties.add(iface.as_str(), &ports, |mbps| format!("{mbps} Mbps"));
                    values.extend(ports.iter().map(|port| port.value));
                }
            }
            None => {}
        }
    }
    let tie = ties.finding("port speeds differ between nodes", Family::Links);
    found.extend(tie.map(|tie| {
        tie.identified_by(values)
            .remedy(
                "Check the cables and switch ports; `ethtool PORT` shows what both sides offer.",
            )
            .recovers_as("the port speeds match again")
    }));
    found
}

/// Returns whether the slow speed is what a gigabit link falls back to with a damaged cable.
fn is_fallback(slow_mbps: u32, fast_mbps: u32) -> bool {
    slow_mbps <= 100 && fast_mbps >= 1_000
}

fn comparable<'a>(voters: &'a Voters<'_>) -> BTreeMap<Kin<'a>, Vec<Peer<'a, u32>>> {
    let mut kin: BTreeMap<Kin<'a>, Vec<Peer<'a, u32>>> = BTreeMap::new();
    for node in &voters.nodes {
        let links = node.links().map_or(&[][..], Vec::as_slice);
        for link in links
            .iter()
            .filter(|link| is_nic(link) && is_in_use(link, links))
        {
            let past = node.node.past.ports.get(&link.name);
            let best = past
                .and_then(|past| past.best_speed_mbps)
                .max(link.speed_mbps);
            let Some((mbps, driver)) = best.zip(link.driver.as_deref()) else {
                continue;
            };
            let runs_at_best = Signal::of(link).is_up() && link.speed_mbps == best;
            let key = (&link.name, driver, link.master.as_ref());
            kin.entry(key).or_default().push(Peer {
                node: &node.node.name,
                iface: &link.name,
                value: mbps,
                is_live: node.is_fresh(Family::Links) && runs_at_best,
            });
        }
    }
    kin
}

fn is_in_use(port: &Link, links: &[Link]) -> bool {
    let mut addresses = port.addresses.iter().flatten();
    port.master.is_some()
        || addresses.any(|address| address.scope.as_deref() != Some("link"))
        || links
            .iter()
            .any(|link| link.link.as_ref() == Some(&port.name))
}

fn finding(port: &Peer<'_, u32>, usual: u32, agree: usize, ports: &[Peer<'_, u32>]) -> Finding {
    let (name, iface) = (port.node, port.iface);
    let text = Text::new(
        format!("{iface} of {name} runs at {} Mbps", port.value),
        format!(
            "on {agree} of {} other nodes {iface} runs at {usual} Mbps",
            ports.len() - 1
        ),
    );
    let thing = Element::Iface(name.clone(), iface.clone());
    let found = Finding::new(Severity::Warning, thing.clone(), text)
        .takes([thing])
        .identified_by([port.value])
        .remedy(format!(
            "Replace the cable of {iface} and check its switch port; `{}` on {name} shows what both \
             sides offer.",
            shell!("ethtool {}", iface)
        ))
        .undo("Put the old cable back, or restore the switch port's settings.");
    peers::with_evidence(found, Family::Links, ports, |mbps| format!("{mbps} Mbps"))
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
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"], "still no tie");
    }

    #[test]
    fn tie_blames_nobody() {
        expect!["warning the cluster: port speeds differ between nodes: eno3 has 1000 Mbps on pve-01, but 100 Mbps on pve-02"].assert_eq(&with_speeds(&[1_000, 100]).sentences(RULE));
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
