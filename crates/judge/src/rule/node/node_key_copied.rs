//! Reports a node whose key is used by two machines. The collector cannot tell which is the real
//! one.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::shell;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-key-copied",
    page: include_str!("../../../../../docs/rules/node-key-copied.md"),
    input: RuleInput::Identities,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // Every verdict uses the node's reports, which may be forged.
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "its key was revoked, or the second machine has stopped using it",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    scene
        .cluster
        .identities
        .cloned
        .iter()
        .map(copied_key_finding)
        .collect()
}

fn copied_key_finding(node: &NodeName) -> Finding {
    let sign = "two agents with its certificate keep disconnecting each other";
    let text = Text::new(format!("the key of {node} was copied or stolen"), sign)
        .and("its reports can be forged");

    Finding::new(Severity::Critical, Element::Node(node.clone()), text)
        .with_symptoms([])
        .delay(Delay::AT_ONCE)
        .remedy_in_steps([
            format!(
                "On the collector, run `{}`.",
                shell!("quorate-collector node revoke {}", node)
            ),
            format!("Run `quorate install` again, which gives {node} a new key."),
            "See what the key was used for: `journalctl QUORATE_AUDIT=true` on the collector."
                .to_owned(),
        ])
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name};
    use expect_test::expect;

    #[test]
    fn reports_each_node_once() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        let identities = &mut fixture.cluster.identities;
        identities.cloned.extend(["pve-02", "pve-03"].map(name));
        expect![[r#"
            critical pve-02: the key of pve-02 was copied or stolen: two agents with its certificate keep disconnecting each other; its reports can be forged
            critical pve-03: the key of pve-03 was copied or stolen: two agents with its certificate keep disconnecting each other; its reports can be forged"#]].assert_eq(&fixture.sentences(RULE));
    }
}
