//! Reports a node whose key is used by two machines. The collector cannot tell which is the real
//! one.

use std::collections::BTreeSet;

use super::Scene;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-key-copied",
    page: include_str!("../../../../docs/rules/node-key-copied.md"),
    input: RuleInput::Identities,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // Every verdict uses the node's reports, which may be forged.
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Warn(When::Always),
        elsewhere: Weigh::Warn(When::Always),
    },
    acceptable: false,
    recovery: "its key was revoked, or the second machine has stopped using it",
});

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let identities = &scene.cluster.identities;
    let replaced = &identities.records.replaced_used_from;
    let nodes: BTreeSet<&NodeName> = replaced.keys().chain(&identities.cloned).collect();
    let nodes = nodes.into_iter();
    nodes
        .map(|node| copied(node, replaced.get(node).map(String::as_str)))
        .collect()
}

fn copied(node: &NodeName, replaced_used_from: Option<&str>) -> Finding {
    let sign = match replaced_used_from {
        Some(address) => format!("{address} connected with its replaced certificate"),
        None => "two agents with its certificate keep disconnecting each other".to_owned(),
    };
    let text = Text::new(format!("the key of {node} was copied or stolen"), sign)
        .and("its reports can be forged");
    Finding::new(Severity::Critical, Thing::Node(node.clone()), text)
        .is_loss_of([])
        .settles_in(0)
        .remedy_in_steps([
            format!("On the collector, run `quorate-collector node revoke {node}`."),
            format!(
                "Run `quorate-collector token create`, and on {node} the command that it prints, with `--replace`."
            ),
            "See what the key was used for: `quorate-collector audit`.".to_owned(),
        ])
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, name};
    use expect_test::expect;

    #[test]
    fn reports_each_node_once() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        let identities = &mut fixture.cluster.identities;
        identities.cloned.extend(["pve-02", "pve-03"].map(name));
        let replaced = &mut identities.records.replaced_used_from;
        replaced.insert(name("pve-02"), "192.0.2.2".to_owned());
        expect![[r#"
            critical pve-02: the key of pve-02 was copied or stolen: 192.0.2.2 connected with its replaced certificate; its reports can be forged
            critical pve-03: the key of pve-03 was copied or stolen: two agents with its certificate keep disconnecting each other; its reports can be forged"#]].assert_eq(&fixture.sentences(RULE));
    }
}
