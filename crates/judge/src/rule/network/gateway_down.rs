//! Finds default gateways that do not answer ARP or neighbour discovery. A stale entry is no fault.

use core::net::IpAddr;
use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::routes::Routes;
use facts::shell;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::Need;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "gateway-down",
    page: include_str!("../../../../../docs/rules/gateway-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the gateway answers again",
});

/// A node that gets no answer from its gateway.
struct Witness<'a> {
    name: &'a NodeName,
    interface: &'a IfaceName,
    need: &'a Need,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);

    let mut dead: BTreeMap<IpAddr, Vec<Witness<'_>>> = BTreeMap::new();
    for node in scene.nodes() {
        let name = node.name();
        if let Some(need) = graph.need(name, &Purpose::Gateway)
            && let Some(routes) = node.routes()
            && let Some((gateway, interface)) = failed_gateway(need, routes)
        {
            dead.entry(gateway).or_default().push(Witness {
                name,
                interface,
                need,
            });
        }
    }

    dead.iter()
        .map(|(gateway, witnesses)| gateway_down_finding(scene, *gateway, witnesses))
        .collect()
}

/// Returns the first gateway in use that does not answer, and the interface that leads to it.
fn failed_gateway<'a>(need: &'a Need, routes: &Routes) -> Option<(IpAddr, &'a IfaceName)> {
    for path in &need.paths {
        if !path.is_backup
            && path.neighbour(routes).is_some_and(|entry| entry.has_failed)
            && let Some(gateway) = path.gateway
            && let Some(interface) = path.stack.top()
        {
            return Some((gateway, interface));
        }
    }
    None
}

fn gateway_down_finding(scene: &Scene<'_>, gateway: IpAddr, witnesses: &[Witness<'_>]) -> Finding {
    let names = listed(witnesses.iter().map(|witness| witness.name));

    // The kernel tries again several times. One node's warning is sent later anyway.
    let found = if let [only] = witnesses {
        let (name, interface) = (only.name, only.interface);
        let text = Text::new(
            format!("{name} does not reach its gateway {gateway}"),
            format!("it gets no answer on {interface}"),
        );
        let subject = Element::Iface(name.clone(), interface.clone());
        Finding::new(Severity::Warning, subject, text).delay(Delay::CONFIRM)
    } else {
        let text = Text::new(
            format!("gateway {gateway} does not answer"),
            format!("{names} have no way out"),
        );
        let subject = Element::Gateway(gateway.to_string());
        Finding::new(Severity::Critical, subject, text).delay(Delay::LASTING)
    };

    let remedy = format!(
        "Check the router, then the VLAN and the switch ports of {names}. `{}` shows whether it \
         answers.",
        shell!("ip neigh show {}", gateway)
    );
    let symptoms = witnesses
        .iter()
        .map(|witness| scene.world().server_or_need(witness.name, witness.need));
    let mut found = found.with_symptoms(symptoms).remedy(remedy);

    for witness in witnesses {
        let words = format!("{gateway} on {}: FAILED", witness.interface);
        found = found
            // This explains the servers behind it, and the finding of the node that noticed first.
            .impact([Element::Need(witness.name.clone(), Purpose::Gateway)])
            .with_evidence(witness.name, Family::Routes, words);
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn gateway_is_dead_only_if_resolution_fails() {
        let mut fixture = stock(3);
        let entry = neighbour(GATEWAY, "vmbr0", OUTSIDE);
        fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
        assert!(alarms(&fixture).is_empty());
        let fail =
            |report: &mut NodeReport| value(&mut report.routes).neighbours[0].has_failed = true;
        fixture.edit("pve-03", fail);
        expect!["warning pve-03/vmbr0: pve-03 does not reach its gateway 10.10.0.254: it gets no answer on vmbr0"].assert_eq(&alarms(&fixture));
        fixture.edit_all(|_, report| fail(report));
        expect!["critical gateway 10.10.0.254: gateway 10.10.0.254 does not answer: pve-01..03 have no way out"].assert_eq(&alarms(&fixture));
    }
}
