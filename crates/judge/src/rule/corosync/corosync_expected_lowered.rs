//! Finds expected votes that are lower than the nodelist's total. Somebody ran `pvecm expected`, so
//! a part of the cluster counts as the whole.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::lowered_votes::is_just_forced;
use crate::rule_spec::*;
use crate::text::Text;
use facts::corosync_conf::CorosyncConf;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::knet::links_across;
use health::state::votes::{VoteCount, forced_quorum, listed_votes};
use health::world::membership::{has_member, is_quorate, names};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-expected-lowered",
    page: include_str!("../../../../../docs/rules/corosync-expected-lowered.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "expected votes match corosync.conf again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some(conf) = scene.world().nodelist() else {
        return Vec::new();
    };

    let lowest = nodes
        .iter()
        .filter_map(|node| Some((expected_votes(node)?, node)))
        .min_by_key(|(expected, _)| *expected);
    let (Some((expected, lowered)), Some(listed)) = (lowest, listed_votes(conf)) else {
        return Vec::new();
    };
    if expected >= listed {
        return Vec::new();
    }

    let node = lowered.name();
    let text = Text::new(
        "expected votes were lowered by hand",
        format!(
            "{node} expects {expected} of {listed}, so two parts of the cluster could \
             both be quorate"
        ),
    );
    let found = Finding::new(Severity::Critical, Element::Cluster, text)
        .affects(scene.cluster.nodes.keys())
        .with_evidence(
            node,
            Family::Corosync,
            format!("Expected votes: {expected}"),
        )
        .remedy(format!(
            "Run `{}` on a node once the others are back. Earlier, it can cost quorum.",
            shell!("pvecm expected {}", listed)
        ))
        .undo(format!("`{}`", shell!("pvecm expected {}", expected)))
        .delay(match forced_quorum(lowered, conf) {
            Some(_) => Delay::CONFIRM,
            // A node that is being added is in corosync.conf before corosync expects it.
            None => Delay::LASTING,
        })
        .with_symptoms([Element::Margin])
        .impact(written_off_elements(scene, lowered, conf));
    vec![found]
}

fn expected_votes(node: &FreshNode<'_>) -> Option<u32> {
    node.corosync()?.expected_votes
}

/// Returns the absent nodes and their links, which `pvecm expected` has written off. Empty once the
/// partition loses another vote, so that a new failure is not hidden.
fn written_off_elements(
    scene: &Scene<'_>,
    lowered: &FreshNode<'_>,
    conf: &CorosyncConf,
) -> BTreeSet<Element> {
    let is_complete = lowered
        .corosync()
        .is_some_and(|corosync| VoteCount::of(corosync).is_complete());
    if !is_complete && !is_just_forced(lowered, conf) {
        return BTreeSet::new();
    }

    // A quorate node that expects more votes has not given up anything. Otherwise one false report
    // could hide every dead node and link.
    let others: Vec<FreshNode<'_>> = scene
        .nodes()
        .filter(|node| is_quorate(node) && expected_votes(node) > expected_votes(lowered))
        .collect();
    if !others.is_empty() {
        return links_across_split(lowered, &others, conf);
    }

    let mut lost = BTreeSet::new();
    for (_, name) in names(conf).filter(|(id, _)| has_member(lowered, *id) == Some(false)) {
        lost.extend(links_across(conf, &BTreeSet::from([name.clone()])));
        if scene.node(&name).is_none() {
            lost.insert(Element::Node(name));
        }
    }
    lost
}

/// Returns the links that leave the partition of `lowered`, if the `others` confirm that it is cut off
/// from them.
fn links_across_split(
    lowered: &FreshNode<'_>,
    others: &[FreshNode<'_>],
    conf: &CorosyncConf,
) -> BTreeSet<Element> {
    let mut cut_off = BTreeSet::new();
    for (id, name) in names(conf) {
        if has_member(lowered, id) == Some(true)
            && others
                .iter()
                .all(|node| has_member(node, id) == Some(false))
        {
            cut_off.insert(name);
        }
    }

    if cut_off.contains(lowered.name()) {
        links_across(conf, &cut_off)
    } else {
        BTreeSet::new()
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name, value};
    use expect_test::expect;
    use health::cluster::ConnectionState;
    use health::element::Element;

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

    #[test]
    fn one_report_of_lowered_votes_does_not_hide_a_dead_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture
            .leave(3)
            .connection("pve-03", ConnectionState::Silent);
        let dead = Element::Node(name("pve-03"));
        for (node, is_explained) in [("pve-01", false), ("pve-02", true)] {
            fixture.edit(node, |report| {
                value(&mut report.corosync).expected_votes = Some(2);
            });
            let found = crate::rule::findings_of(RULE, &fixture.scene());
            assert_eq!(found[0].impact.contains(&dead), is_explained);
            let is_link = |thing: &Element| matches!(thing, Element::Knet { .. });
            assert_eq!(found[0].impact.iter().any(is_link), is_explained);
        }
    }
}
