//! Finds default gateways that do not answer ARP or neighbour discovery. A stale entry is no fault.

use core::net::IpAddr;
use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::symptom;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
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

type Witness<'a> = (&'a NodeName, &'a IfaceName, &'a Need);

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let mut dead: BTreeMap<IpAddr, Vec<Witness<'_>>> = BTreeMap::new();
    for node in scene.nodes() {
        let Some((need, routes)) = graph
            .need(node.name(), &Purpose::Gateway)
            .zip(node.routes())
        else {
            continue;
        };
        let active = need.paths.iter().filter(|path| !path.is_backup);
        let mut failed = active.filter(|it| it.neighbour(routes).is_some_and(|it| it.has_failed));
        if let Some((gateway, top)) = failed.find_map(|path| path.gateway.zip(path.stack.top())) {
            dead.entry(gateway)
                .or_default()
                .push((node.name(), top, need));
        }
    }
    dead.iter()
        .map(|(gateway, nodes)| finding(scene, *gateway, nodes))
        .collect()
}

fn finding(scene: &Scene<'_>, gateway: IpAddr, nodes: &[Witness<'_>]) -> Finding {
    let names = listed(nodes.iter().map(|(name, ..)| name));
    let found = match nodes {
        [(name, interface, _)] => Finding::new(
            Severity::Warning,
            Element::Iface((*name).clone(), (*interface).clone()),
            Text::new(
                format!("{name} does not reach its gateway {gateway}"),
                format!("it gets no answer on {interface}"),
            ),
        ),
        _ => Finding::new(
            Severity::Critical,
            Element::Gateway(gateway.to_string()),
            Text::new(
                format!("gateway {gateway} does not answer"),
                format!("{names} have no way out"),
            ),
        ),
    };
    let remedy = format!(
        "Check the router, then the VLAN and the switch ports of {names}. `{}` shows whether it \
         answers.",
        shell!("ip neigh show {}", gateway)
    );
    let found = found
        .is_loss_of(
            nodes
                .iter()
                .map(|(name, _, need)| symptom(scene, name, need)),
        )
        // This explains the servers behind it, and the finding of the node that noticed first.
        .takes(
            nodes
                .iter()
                .map(|(name, ..)| Element::Need((*name).clone(), Purpose::Gateway)),
        )
        // The kernel tries again several times. One node's warning is sent later anyway.
        .delay(if nodes.len() == 1 {
            Delay::CONFIRM
        } else {
            Delay::LASTING
        })
        .remedy(remedy);
    nodes.iter().fold(found, |found, (name, interface, _)| {
        found.seen_in(
            name,
            Family::Routes,
            format!("{gateway} on {interface}: FAILED"),
        )
    })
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
