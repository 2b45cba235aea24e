//! Reports uplinks of guests that keep sending, but receive no frame at all.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::test_places::{list_ports, switch_label, switch_of};
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::PortId;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "port-hears-nothing",
    page: include_str!("../../../../../docs/rules/port-hears-nothing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "no guest waits for frames there any more",
});

/// Ports, each with the guest networks that it has lost.
type DeafPorts = BTreeMap<PortId, BTreeSet<Purpose>>;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let deaf = deaf_ports(scene);
    if deaf.is_empty() {
        return Vec::new();
    }

    let topology = scene.world().topology();
    let mut by_switch: BTreeMap<_, DeafPorts> = BTreeMap::new();
    for (id, networks) in deaf {
        let ports = by_switch.entry(switch_of(topology, &id)).or_default();
        ports.insert(id, networks);
    }

    let mut found = Vec::new();
    for (switch, ports) in by_switch {
        let switch = switch.map(|switch| switch_label(topology, switch));
        found.extend(deaf_ports_finding(switch, &ports));
    }
    found
}

fn deaf_ports(scene: &Scene<'_>) -> DeafPorts {
    let (graph, health) = (scene.cluster.graph(scene.now), scene.health());

    let mut deaf = DeafPorts::new();
    for node in scene.nodes() {
        for need in graph.needs_of(node.name()) {
            if need.guests.is_empty() {
                continue;
            }
            for port in health.deaf_uplinks(&node, need) {
                let networks = deaf.entry((node.name().clone(), port.clone()));
                networks.or_default().insert(need.purpose.clone());
            }
        }
    }
    deaf
}

/// Blames the switch for several ports. If it is unknown, the first port stands for it.
fn deaf_ports_finding(switch: Option<&str>, ports: &DeafPorts) -> Option<Finding> {
    let (node, port) = ports.keys().next()?.clone();
    let names = list_ports(ports.keys());
    let (subject, headline) = match switch {
        Some(switch) if ports.len() > 1 => (
            Element::Switch(switch.to_owned()),
            format!("switch {switch} passes nothing to {names}"),
        ),
        _ => (
            Element::Iface(node, port),
            format!("nothing arrives at {names}"),
        ),
    };

    let text = Text::new(headline, "the link is up, and guests keep sending");
    let mut found = Finding::new(Severity::Critical, subject, text)
        .remedy("Check that the switch works, and that it does not block these ports.");

    let mut lost = Vec::new();
    for ((node, port), networks) in ports {
        found = found.with_evidence(node, Family::Host, format!("{port}: no frame received"));
        for network in networks {
            lost.push(Element::Need(node.clone(), network.clone()));
        }
    }
    Some(found.with_symptoms(lost.clone()).impact(lost))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::RULE;
    use crate::network_testing::*;

    /// Lets a minute pass, in which every port sends `sent` frames. The port `name` of the `deaf`
    /// nodes receives none.
    fn minute(fixture: &mut ClusterFixture, name: &str, deaf: &[u32], sent: u64) {
        fixture.advance_s(60).edit_all(|node, report| {
            let host = value(&mut report.host);
            host.uptime_s += 60;
            for port in &mut host.traffic {
                port.tx_packets += sent;
                if port.name != iface(name) || !deaf.contains(&number_of(node)) {
                    port.rx_packets += 1;
                }
            }
        });
    }

    #[test]
    fn blames_the_port_or_the_switch_until_a_frame_arrives() {
        let mut fixture = separate();
        minute(&mut fixture, "nic3", &[2], 60);
        expect![[r#"critical pve-02/nic3: VM 102 "web-2" has no network: nothing arrives at pve-02 nic3: the link is up, and guests keep sending"#]].assert_eq(&fixture.sentences(RULE));

        minute(&mut fixture, "nic3", &[1, 2, 3], 60);
        minute(&mut fixture, "nic3", &[1, 2, 3], 0);
        expect![[r#"critical switch sw-g: 3 guests have no network: switch sw-g passes nothing to pve-01 nic3, pve-02 nic3 and pve-03 nic3: the link is up, and guests keep sending; affects VM 101 "web-1", VM 102 "web-2" and VM 103 "web-3""#]].assert_eq(&fixture.sentences(RULE));

        minute(&mut fixture, "nic3", &[], 60);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reboot_does_not_repair_a_deaf_port() {
        for is_deaf_before in [true, false] {
            let mut fixture = separate();
            minute(&mut fixture, "nic3", &[2], u64::from(is_deaf_before) * 60);
            fixture.reboot("pve-02").edit("pve-02", |report| {
                let host = value(&mut report.host);
                host.uptime_s = 0;
                for port in &mut host.traffic {
                    (port.rx_packets, port.tx_packets) = (0, 0);
                }
            });

            minute(&mut fixture, "nic3", &[2], u64::from(!is_deaf_before) * 60);
            assert_eq!(fixture.found(RULE), ["critical pve-02/nic3"]);
        }
    }

    #[test]
    fn switch_that_has_stopped_lldp_can_be_quiet() {
        let mut fixture = separate();
        fixture.edit("pve-02", |report| value(&mut report.lldp).clear());
        minute(&mut fixture, "nic3", &[], 60);

        minute(&mut fixture, "nic3", &[2], 60);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_idle_ports_and_those_with_echo_tests() {
        for (port, sent) in [("nic3", 4), ("nic2", 60)] {
            let mut fixture = separate();
            for _ in 0..10 {
                minute(&mut fixture, port, &[1, 2, 3], sent);
            }
            assert!(fixture.found(RULE).is_empty(), "{port}");
        }
    }

    #[test]
    fn without_lldp_two_nodes_must_miss_each_other() {
        let mut fixture = layout(3, &format!("{STOCK}{SEPARATE}"), &["10.20.0"], &[]);
        fixture.edit_all(|_, report| card(report).bridge = Some("vmbr1".to_owned()));

        minute(&mut fixture, "nic3", &[2], 60);
        assert!(fixture.found(RULE).is_empty());
        minute(&mut fixture, "nic3", &[2, 3], 60);
        assert_eq!(fixture.found(RULE), ["critical pve-02/nic3"]);
    }
}
