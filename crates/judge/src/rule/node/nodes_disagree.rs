//! Finds nodes that keep contradicting each other about a cluster-wide fact. One of them is broken,
//! or somebody else uses its key.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::enumerated;
use facts::name_list::listed;
use health::cluster::FreshNode;
use health::cluster::witness::{Dispute, Topic};
use health::element::Element;
use health::world::ceph::RETURNS_MS;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "nodes-disagree",
    page: include_str!("../../../../../docs/rules/nodes-disagree.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The gate checks the report of every witness itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the reports agree again",
});

/// Returns one finding for the disputes with the same dissenting node, or for those without one.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();

    let mut disputes = Vec::new();
    for topic in Topic::ALL {
        if let Some(dispute) = topic.dispute(&nodes) {
            disputes.push((topic, dispute));
        }
    }

    let dissenter = disputes.iter().find_map(|(_, dispute)| dispute.dissenter());
    disputes.retain(|(_, dispute)| dispute.dissenter() == dissenter);
    Vec::from_iter(dispute_finding(&disputes))
}

/// Reports the topics on which nodes disagree. The subject is always the cluster, so that the
/// incident stays open when a majority turns into a tie.
fn dispute_finding(disputes: &[(Topic, Dispute<'_>)]) -> Option<Finding> {
    let (_, first) = disputes.first()?;
    let headline = match first.dissenter() {
        Some(node) => format!("{node} contradicts the other nodes"),
        None => "the nodes contradict each other".to_owned(),
    };
    let topics = enumerated(disputes.iter().map(|(topic, _)| topic_name(*topic)));
    let sides: Vec<String> = first.sides.iter().map(listed).collect();
    let detail = format!("about {topics} ({})", sides.join(" against "));

    // No other finding explains it, and it closes without the node that was revoked.
    let mut found = Finding::new(
        Severity::Warning,
        Element::Cluster,
        Text::new(headline, detail),
    )
    .affects(first.dissenter())
    .with_symptoms([])
    .closes_on_any_evidence()
    // A reboot changes Ceph's state several times in a row, and each node polls it once a minute.
    .delay(Delay::timer(RETURNS_MS))
    .remedy(first.remedy());

    for (topic, dispute) in disputes {
        for node in dispute.sides.iter().filter_map(|side| side.first()) {
            found = found.with_evidence(node, topic.family(), topic_name(*topic));
        }
    }
    Some(found)
}

fn topic_name(topic: Topic) -> &'static str {
    match topic {
        Topic::Membership => "the membership",
        Topic::Nodelist => "the nodelist",
        Topic::Ha => "HA",
        Topic::Storage => "the storage configuration",
        Topic::CephDaemons => "Ceph's daemons",
        Topic::CephHealth => "Ceph's health",
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::report::NodeReport;
    use health::cluster::ConnectionState;
    use health::cluster::ha_testing::with_ha;

    fn without_master(report: &mut NodeReport) {
        value(&mut report.ha).manager.as_mut().unwrap().is_old = Some(true);
    }

    #[test]
    fn names_a_single_dissenter_until_it_is_revoked() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        fixture.edit("pve-02", without_master);
        expect!["warning the cluster: pve-02 contradicts the other nodes: about HA (pve-01, pve-03 against pve-02)"].assert_eq(&fixture.sentences(RULE));
        assert!(fixture.found(crate::rule::faults::HA_NO_MASTER).is_empty());
        fixture.connection("pve-02", ConnectionState::Revoked);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn tie_blames_nobody_and_reports_the_fault() {
        let mut fixture = ClusterFixture::with_nodes(2);
        with_ha(&mut fixture);
        fixture.edit("pve-02", without_master);
        expect![
            "warning the cluster: the nodes contradict each other: about HA (pve-01 against pve-02)"
        ]
        .assert_eq(&fixture.sentences(RULE));
        assert_eq!(
            fixture.found(crate::rule::faults::HA_NO_MASTER),
            ["warning HA"]
        );
    }

    #[test]
    fn ignores_timestamps_and_nodes_without_quorum() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        fixture.edit("pve-01", |report| {
            value(&mut report.ha).manager.as_mut().unwrap().timestamp = None;
        });
        fixture.leave(3).edit("pve-03", without_master);
        assert!(fixture.found(RULE).is_empty());
    }
}
