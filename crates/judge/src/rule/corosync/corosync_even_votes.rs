//! Finds an even number of votes with no tie breaker for a split into two halves.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-even-votes",
    page: include_str!("../../../../../docs/rules/corosync-even-votes.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "the risk of an even split is gone",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some((node, conf)) = nodelist(&nodes) else {
        return Vec::new();
    };

    let quorum = &conf.quorum;
    let votes: u64 = conf
        .nodes
        .iter()
        .map(|entry| u64::from(entry.votes.unwrap_or(1)))
        .sum();
    let is_decided = quorum.device.is_some()
        || quorum.two_node == Some(true)
        || quorum.auto_tie_breaker == Some(true);
    // With two votes, `corosync-margin` gives the same advice.
    if is_decided || votes <= 2 || votes % 2 == 1 {
        return Vec::new();
    }

    let half = votes / 2;
    let text = Text::new(
        format!("{votes} votes and no qdevice"),
        format!("if the network splits {half} to {half}, both halves lose quorum"),
    );
    let found = Finding::new(Severity::Info, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .with_evidence(node, Family::CorosyncConf, format!("{} nodes, no quorum.device", conf.nodes.len()))
        .remedy("A qdevice outside the cluster decides between two halves: `pvecm qdevice setup ADDRESS`.")
        .undo("`pvecm qdevice remove`");
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::corosync_conf::DeviceSection;

    #[test]
    fn reports_eight_votes_without_a_tie_breaker() {
        expect!["info the cluster: 8 votes and no qdevice: if the network splits 4 to 4, both halves lose quorum"].assert_eq(&ClusterFixture::healthy().sentences(RULE));
    }

    #[test]
    fn ignores_odd_votes_and_a_qdevice() {
        assert!(ClusterFixture::with_nodes(3).found(RULE).is_empty());
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            value(&mut report.corosync_conf)
                .local
                .as_mut()
                .unwrap()
                .quorum
                .device = Some(DeviceSection::default());
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
