//! Finds a split brain: two quorate nodes with no member in common, so both halves write.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::state::votes::VoteCount;
use health::world::membership::{is_quorate, member};
use health::world::qdevice;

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
        find_split_brain(scene, &nodes)
    })
}

fn find_split_brain(scene: &Scene<'_>, nodes: &[FreshNode<'_>]) -> Vec<Finding> {
    let parts = Vec::from_iter(nodes.iter().filter_map(QuoratePartition::from_node));
    let Some((first, second)) = disjoint_partitions(&parts) else {
        return Vec::new();
    };

    let (one, ours) = (first.reporter, first.members.len());
    let (other, theirs) = (second.reporter, second.members.len());
    let text = Text::new(
        "two parts of the cluster are both quorate",
        format!(
            "{one} with {ours} members and {other} with {theirs}, none in common; both \
             write to /etc/pve and start guests"
        ),
    );
    let delay = match first.has_votes && second.has_votes {
        true => Delay::CONFIRM,
        false => Delay::LASTING,
    };

    let words = "Quorate: Yes, and the other is not a member";
    let found = Finding::new(Severity::Critical, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .delay(delay)
        .with_evidence(one, Family::Corosync, words)
        .with_evidence(other, Family::Corosync, words)
        // Lowered votes are reported as a part of the split brain.
        .impact([Element::Margin])
        .remedy(
            "Stop the HA services and the guests that run twice on the smaller part, then `systemctl stop pve-cluster \
             corosync` there, before the network is repaired. `pvecm expected` or two separate clusters of one name \
             are the usual cause.",
        );
    vec![found]
}

/// Returns two quorate partitions without a common member. An overlap can be just an old report
/// from before a change of membership.
fn disjoint_partitions<'a>(
    parts: &'a [QuoratePartition<'a>],
) -> Option<(&'a QuoratePartition<'a>, &'a QuoratePartition<'a>)> {
    for (index, first) in parts.iter().enumerate() {
        for second in parts.iter().skip(index + 1) {
            if first.members.is_disjoint(&second.members) {
                return Some((first, second));
            }
        }
    }
    None
}

/// The membership of a node that reports quorum.
struct QuoratePartition<'a> {
    reporter: &'a NodeName,
    members: BTreeSet<u32>,
    /// Whether the members have the votes that corosync asks for. A node that has just lost its peers
    /// can list itself alone, and still report the quorum of its previous membership.
    has_votes: bool,
}

impl<'a> QuoratePartition<'a> {
    fn from_node(node: &'a FreshNode<'_>) -> Option<Self> {
        let members = BTreeSet::from_iter(witness::member_ids(node)?);
        if members.is_empty() || !is_quorate(node) {
            return None;
        }

        let needed = VoteCount::of(node.corosync()?).needed;
        let mut votes = qdevice::votes(node).unwrap_or(0);
        for id in &members {
            let own = member(node, *id).and_then(|member| member.votes);
            votes = votes.saturating_add(own.unwrap_or(1));
        }

        Some(Self {
            reporter: node.name(),
            members,
            has_votes: Some(votes) >= needed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Delay, RULE, evaluate};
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

    #[test]
    fn waits_while_a_part_lacks_the_votes_for_its_quorum() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for (node, ids) in [
            ("pve-01", &[1, 2][..]),
            ("pve-02", &[1, 2]),
            ("pve-03", &[3]),
        ] {
            fixture.edit(node, |report| {
                let members = value(&mut report.corosync).members.as_mut().unwrap();
                members.retain(|member| ids.contains(&member.node_id));
            });
        }
        assert_eq!(evaluate(&fixture.scene())[0].delay, Delay::LASTING);

        fixture.edit("pve-03", |report| {
            value(&mut report.corosync).quorum = Some(1)
        });
        assert_eq!(evaluate(&fixture.scene())[0].delay, Delay::CONFIRM);
    }
}
