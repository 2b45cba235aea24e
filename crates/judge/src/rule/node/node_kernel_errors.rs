//! Shows recent kernel errors that are too few, or too easy to forge, for an alert.

use super::node_failing::symptom_finding;
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use facts::journal::Certainty;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-kernel-errors",
    page: include_str!("../../../../../docs/rules/node-kernel-errors.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::NodeIsNeeded),
    },
    acceptable: true,
    recovery: "the kernel no longer logs the errors",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in scene.nodes() {
        let Some(symptom) = node.symptoms().next() else {
            continue;
        };

        match symptom.certainty {
            // `node-failing` reports the node.
            Certainty::Certain => {}
            Certainty::Unconfirmed => {
                found.push(symptom_finding(&node, symptom, Severity::Warning));
            }
            Certainty::Isolated => {
                let finding = symptom_finding(&node, symptom, Severity::Info);
                found.push(finding.counts_elsewhere(GatePolicy::Note));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::rule::node::node_failing::tests::disk_errors;
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    #[test]
    fn single_error_is_quoted_until_there_are_more() {
        let mut fixture = ClusterFixture::with_nodes(3);
        disk_errors(&mut fixture, "pve-02", 1);
        expect!["info pve-02: pve-02 has disk errors: I/O error, dev sda, sector 2048"]
            .assert_eq(&fixture.sentences(RULE));

        disk_errors(&mut fixture, "pve-02", 2);
        assert!(fixture.found(RULE).is_empty());
    }
}
