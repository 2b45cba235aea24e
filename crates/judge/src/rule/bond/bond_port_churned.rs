//! Finds LACP ports that cannot agree with their partner: the port is churned, and its state shows
//! that no frames pass.
//!
//! The churned state alone proves nothing, because the kernel keeps it after both sides have
//! agreed.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondPort};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-port-churned",
    page: include_str!("../../../../../docs/rules/bond-port-churned.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "LACP is in sync again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for bond in node.bonds().into_iter().flatten() {
        if lacp::is_lacp(bond) {
            found.extend(lacp::up(bond).filter_map(|port| churned_port_finding(node, bond, port)));
        }
    }
    found
}

fn churned_port_finding(node: &FreshNode<'_>, bond: &Bond, port: &BondPort) -> Option<Finding> {
    let (whose, state) = match lacp::churned(node, bond, port)? {
        lacp::Churned::Own(state) => ("its own", state),
        lacp::Churned::Partner(state) => ("its partner's", state),
    };

    let (name, port) = (node.name(), &port.name);
    let text = Text::new(
        format!(
            "{port} of {} of {name} cannot agree with its LACP partner",
            bond.name
        ),
        format!("it is churned, and {whose} port state is {state} (63 or 61 is good)"),
    );
    let found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), port.clone()),
        text,
    )
    .with_evidence(
        name,
        Family::Bonds,
        format!("{port}: churned, {whose} port state {state}"),
    )
    .remedy(format!(
        "Check the switch port of {port} and its group: another key, a group that is full, or a \
             port that is suspended there. `{}` shows what both sides say.",
        shell!("cat /proc/net/bonding/{}", bond.name)
    ));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::Churn;

    fn with_state(churn: Churn, state: Option<u32>) -> String {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.partner_churn = Some(churn);
            port.partner_port_state = state;
        });
        fixture.sentences(RULE)
    }

    #[test]
    fn reports_churned_port_with_bad_partner_state() {
        expect!["warning pve-03/eno2: eno2 of bond0 of pve-03 cannot agree with its LACP partner: it is churned, and its partner's port state is 7 (63 or 61 is good)"].assert_eq(&with_state(Churn::Churned, Some(7)));
    }

    #[test]
    fn churn_or_bad_state_alone_is_not_reported() {
        for (churn, state) in [
            (Churn::Churned, Some(63)),
            (Churn::Churned, Some(61)),
            (Churn::Churned, None),
            (Churn::Monitoring, Some(7)),
            (Churn::None, Some(7)),
        ] {
            assert!(with_state(churn, state).is_empty(), "{state:?}");
        }
    }
}
