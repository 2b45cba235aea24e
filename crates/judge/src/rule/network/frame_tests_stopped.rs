//! Reports that frame tests have stopped because a link was lost, and a port that they took down.

use crate::finding::{Finding, Severity};
use crate::kind::ReasonKind;
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::impact;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "frame-tests-stopped",
    page: include_str!("../../../../../docs/rules/frame-tests-stopped.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    // The findings about the port and its bond count in a verdict.
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "frame tests are no longer stopped",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let Some(frames) = node.tests().and_then(|tests| tests.frames.as_ref()) else {
        return Vec::new();
    };

    let name = node.name();
    let found = if let Some(port) = &frames.shut_port {
        let text = Text::new(
            format!("Quorate's frame test took {name} {port} down"),
            "the port lost its link while it was tested, probably through port security",
        );
        Finding::new(
            Severity::Warning,
            Element::Iface(name.clone(), port.clone()),
            text,
        )
        .with_evidence(
            name,
            Family::Tests,
            format!("{port}: no link since the test"),
        )
        .impact(impact::of_interface(node, port))
        .recovers_as(format!("{name} {port} has its link again"))
    } else if let Some(stop) = &frames.stopped {
        let text = Text::new(
            format!("{name} has stopped all frame tests"),
            stop.to_string(),
        );
        Finding::new(Severity::Info, Element::Node(name.clone()), text).with_evidence(
            name,
            Family::Tests,
            stop.to_string(),
        )
    } else {
        return Vec::new();
    };

    let steps = [
        "Check the switch's log for port security, and bring the port up there.".to_owned(),
        format!(
            "To test again, allow the test address on the switch, and run `quorate-agent frame-tests enable` on {name}."
        ),
    ];
    vec![
        found
            .remedy_in_steps(steps)
            .undo("`quorate-agent frame-tests disable`"),
    ]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::network_tests::{Delivery, Stop};

    use super::RULE;
    use crate::network_testing::{ACTIVE_BACKUP, iface, pull, trunk, value};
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

    #[test]
    fn test_is_the_cause_of_the_port_that_it_took_down() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Delivery::Passed);
        let before = crate::rule::findings(&fixture.scene());

        pull(&mut fixture, "pve-03", "nic1");
        fixture.edit("pve-03", |report| {
            let frames = value(&mut report.tests).frames.as_mut().unwrap();
            frames.stopped = Some(Stop::Carrier(iface("nic1")));
            frames.shut_port = Some(iface("nic1"));
        });
        expect!["warning pve-03/nic1: Quorate's frame test took pve-03 nic1 down: the port lost its link while it was tested, probably through port security"]
            .assert_eq(&fixture.sentences(RULE));

        let mut effects = crate::rule::findings(&fixture.scene());
        effects.retain(|found| {
            found.rule != RULE && before.iter().all(|old| old.key() != found.key())
        });
        assert!(!effects.is_empty());
        let cause = &crate::rule::findings_of(RULE, &fixture.scene())[0];
        for effect in effects {
            assert!(cause.explains(&effect), "{effect:?}");
        }
    }
}
