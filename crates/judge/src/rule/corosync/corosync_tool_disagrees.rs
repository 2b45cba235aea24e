//! Finds nodes where `corosync-quorumtool` and corosync's libraries report different votes. One of
//! the two is wrong.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::votes::tool_disagreement;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-tool-disagrees",
    page: include_str!("../../../../../docs/rules/corosync-tool-disagrees.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::VotesDiffer,
        on_target: GatePolicy::WarnIfItLasts(When::Always),
        elsewhere: GatePolicy::WarnIfItLasts(When::Always),
    },
    acceptable: false,
    recovery: "pvecm and corosync agree again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let Some((libraries, tool)) = tool_disagreement(node) else {
        return Vec::new();
    };

    let name = node.name();
    let text = Text::new(
        format!("corosync on {name} contradicts itself"),
        format!("{tool} for `pvecm status`, {libraries} for the agent"),
    );
    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        // The libraries report a change at once, and the tool only at its next run.
        .delay(Delay::LASTING.after_timer(Family::Quorumtool.read_every_s() * 1_000))
        .with_evidence(name, Family::Quorumtool, tool)
        .with_evidence(name, Family::Corosync, libraries)
        .remedy(format!(
            "Compare `pvecm status` on {name} with another node's. If it is {name} that differs, \
             restart its agent (`systemctl restart quorate-agent`). If that changes nothing, reboot it \
             once `{}` says GO.",
            shell!("quorate check {}", name)
        ));
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;

    #[test]
    fn reports_quorumtool_output_that_lacks_a_member() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            let reported = value(&mut report.corosync).clone();
            report.quorumtool = known(reported);
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            let reported = value(&mut report.quorumtool);
            reported.total_votes = Some(2);
            reported.members.as_mut().unwrap().pop();
        });
        expect!["warning pve-02: corosync on pve-02 contradicts itself: 2 of 3 votes, 2 needed, members 1 2 for `pvecm status`, 3 of 3 votes, 2 needed, members 1 2 3 for the agent"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-02", |report| {
            value(&mut report.quorumtool).total_votes = None
        });
        assert!(fixture.found(RULE).is_empty(), "unknown is no other number");
    }
}
