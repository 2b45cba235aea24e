//! Finds a split brain: two quorate nodes with no member in common, so both halves write.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::state::membership::is_quorate;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-two-quorate-parts",
    page: include_str!("../../../../../docs/rules/corosync-two-quorate-parts.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "the split brain ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let cache = &scene.cluster.cache;
    cache.search(RULE.name, &nodes, &[Family::Corosync], (), || {
        search(scene, &nodes)
    })
}

fn search(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Vec<Finding> {
    let parts: Vec<(&NodeName, BTreeSet<u32>)> = nodes.iter().filter_map(part).collect();
    // While a membership changes, an older report still lists the other side's members. So only
    // partitions without a common member count.
    let apart = parts
        .iter()
        .enumerate()
        .find_map(|(place, (one, members))| {
            let mut others = parts.iter().skip(place + 1);
            let (other, theirs) = others.find(|(_, theirs)| members.is_disjoint(theirs))?;
            Some(((*one, members.len()), (*other, theirs.len())))
        });
    let Some(((one, ours), (other, theirs))) = apart else {
        return Vec::new();
    };
    let text = Text::new(
        "two parts of the cluster are both quorate",
        format!(
            "{one} with {ours} members and {other} with {theirs}, none in common; both \
             write to /etc/pve and start guests"
        ),
    );
    let words = "Quorate: Yes, and the other is not a member";
    let found = Finding::new(Severity::Critical, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .seen_in(one, Family::Corosync, words)
        .seen_in(other, Family::Corosync, words)
        // Lowered votes are reported as a part of the split brain.
        .takes([Element::Margin])
        .remedy(
            "Stop the HA services and the guests that run twice on the smaller part, then `systemctl stop pve-cluster \
             corosync` there, before the network is repaired. `pvecm expected` or two separate clusters of one name \
             are the usual cause.",
        );
    vec![found]
}

fn part<'a>(node: &'a FreshNode<'_>) -> Option<(&'a NodeName, BTreeSet<u32>)> {
    let members = BTreeSet::from_iter(witness::member_ids(node).filter(|_| is_quorate(node))?);
    (!members.is_empty()).then_some((node.name(), members))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_split_brain_but_not_a_membership_change() {
        let mut fixture = ClusterFixture::with_nodes(4);
        let sees = |fixture: &mut ClusterFixture, node: &str, ids: &[u32]| {
            let ids = ids.to_vec();
            fixture.edit(node, |report| {
                value(&mut report.corosync)
                    .members
                    .as_mut()
                    .unwrap()
                    .retain(|member| ids.contains(&member.node_id));
            });
        };
        sees(&mut fixture, "pve-01", &[1, 2]);
        sees(&mut fixture, "pve-02", &[1, 2]);
        assert!(fixture.found(RULE).is_empty());
        sees(&mut fixture, "pve-03", &[3, 4]);
        sees(&mut fixture, "pve-04", &[3, 4]);
        expect!["critical the cluster: two parts of the cluster are both quorate: pve-01 with 2 members and pve-03 with 2, none in common; both write to /etc/pve and start guests"].assert_eq(&fixture.sentences(RULE));
    }
}
