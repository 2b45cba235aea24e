//! Reports that frame tests have stopped, because a link was lost while they ran.

use crate::finding::{Finding, Severity};
use crate::kind::ReasonKind;
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "frame-tests-stopped",
    page: include_str!("../../../../../docs/rules/frame-tests-stopped.md"),
    input: RuleInput::Facts,
    // The lost link has its own alert.
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "frame tests are no longer stopped",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let frames = node.tests().and_then(|tests| tests.frames.as_ref());
    let Some(stop) = frames.and_then(|frames| frames.stopped.as_ref()) else {
        return Vec::new();
    };

    let name = node.name();
    let text = Text::new(
        format!("{name} has stopped all frame tests"),
        stop.to_string(),
    );
    let found = Finding::new(Severity::Info, Element::Node(name.clone()), text)
        .with_evidence(name, Family::Tests, stop.to_string())
        .remedy_in_steps([
            "Check the switch's log for port security. Allow the test address there, and bring the port up.".to_owned(),
            format!("Run `quorate-agent frame-tests enable` on {name}."),
        ])
        .undo("`quorate-agent frame-tests disable`");
    vec![found]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::network_tests::{Delivery, Stop};

    use super::RULE;
    use crate::network_testing::{ACTIVE_BACKUP, iface, trunk, value};
    use health::cluster::tested_testing::test_frames;

    #[test]
    fn reports_the_node_that_stopped_the_tests() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Delivery::Passed);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let frames = value(&mut report.tests).frames.as_mut().unwrap();
            frames.stopped = Some(Stop::Carrier(iface("nic1")));
        });
        expect![
            "info pve-03: pve-03 has stopped all frame tests: nic1 lost its link during a test"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }
}
