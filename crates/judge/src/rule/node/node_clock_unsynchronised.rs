//! Finds nodes whose kernel reports an unsynchronised clock. All are one finding, because one lost
//! time server affects them all.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::delay::Delay;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-clock-unsynchronised",
    page: include_str!("../../../../../docs/rules/node-clock-unsynchronised.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::Fault),
    acceptable: false,
    recovery: "the clock is synchronised again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().filter(is_unsynchronised).collect();
    let names: Vec<&NodeName> = nodes.iter().map(FreshNode::name).collect();
    let (clocks, first) = match names.as_slice() {
        [] => return Vec::new(),
        [only] => (format!("the clock of {only} is"), only),
        [first, ..] => (format!("the clocks of {} are", listed(&names)), first),
    };

    let mut text = Text::from(format!("{clocks} not synchronised"));
    if nodes.iter().all(has_no_time_server) {
        text = text.and("chrony follows no server");
    }

    let mut found = Finding::new(Severity::Warning, Element::Cluster, text)
        // After a boot, chrony needs some seconds to choose a server.
        .delay(Delay::LASTING)
        .remedy(format!("`chronyc sources -v` on {first}: is a server reachable (UDP 123)? `timedatectl` shows if NTP is active."));
    for name in &names {
        let words = "the kernel's clock state: not synchronised";
        found = found.with_evidence(name, Family::Time, words);
    }
    vec![found]
}

fn is_unsynchronised(node: &FreshNode<'_>) -> bool {
    node.time()
        .is_some_and(|time| time.synchronised == Some(false))
}

fn has_no_time_server(node: &FreshNode<'_>) -> bool {
    let chrony = node.time().and_then(|time| time.chrony.as_ref());
    chrony.is_some_and(|chrony| chrony.server.is_none())
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::clock::Clock;

    #[test]
    fn unsynchronised_clocks_are_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let mut found = |node: &str, synchronised| {
            fixture.edit(node, |report| {
                report.time = known(Clock {
                    synchronised,
                    ..Clock::default()
                })
            });
            fixture.sentences(RULE)
        };
        assert!(found("pve-02", None).is_empty());
        assert!(found("pve-02", Some(true)).is_empty());
        expect!["warning the cluster: the clock of pve-02 is not synchronised"]
            .assert_eq(&found("pve-02", Some(false)));
        expect!["warning the cluster: the clocks of pve-02, pve-03 are not synchronised"]
            .assert_eq(&found("pve-03", Some(false)));
    }
}
