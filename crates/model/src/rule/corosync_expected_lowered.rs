//! Finds expected votes that are lower than the nodelist's total. Somebody ran `pvecm expected`, so
//! a part of the cluster counts as the whole.

use super::Scene;
use super::membership::nodelist;
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-expected-lowered",
    page: include_str!("../../../../docs/rules/corosync-expected-lowered.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: Weigh::Warn(When::Always),
        elsewhere: Weigh::Warn(When::Always),
    },
    acceptable: false,
    recovery: "expected votes match corosync.conf again",
});

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some((_, conf)) = nodelist(&nodes) else {
        return Vec::new();
    };
    let quorum = &conf.quorum;
    // With these options, corosync or the file lowers the expected votes on purpose.
    if quorum.last_man_standing == Some(true)
        || quorum.allow_downscale == Some(true)
        || quorum.expected_votes.is_some()
    {
        return Vec::new();
    }
    let listed: u32 = conf
        .nodes
        .iter()
        .map(|entry| entry.votes.unwrap_or(1))
        .fold(0, u32::saturating_add);
    let reported = nodes
        .iter()
        .filter_map(|node| Some((node.corosync()?.expected_votes?, node.name())));
    let Some((expected, node)) = reported.min() else {
        return Vec::new();
    };
    if expected >= listed {
        return Vec::new();
    }
    let text = Text::new(
        "expected votes were lowered by hand",
        format!(
            "{node} expects {expected} of {listed}, so two parts of the cluster could \
             both be quorate"
        ),
    );
    let found = Finding::new(Severity::Critical, Thing::Cluster, text).affects(scene.cluster.nodes.keys())
        .seen_in(
            node,
            Family::Corosync,
            format!("Expected votes: {expected}"),
        )
        .remedy(format!(
            "Run `pvecm expected {listed}` on a node once the others are back. Earlier, it can cost quorum."
        ))
        .undo(format!("`pvecm expected {expected}`"));
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn detects_manually_lowered_expected_votes() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            value(&mut report.corosync).expected_votes = Some(4)
        });
        expect!["critical the cluster: expected votes were lowered by hand: pve-02 expects 4 of 8, so two parts of the cluster could both be quorate"].assert_eq(&fixture.sentences(RULE));
        fixture.edit_all(|_, report| {
            value(&mut report.corosync_conf)
                .local
                .as_mut()
                .unwrap()
                .quorum
                .last_man_standing = Some(true);
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
