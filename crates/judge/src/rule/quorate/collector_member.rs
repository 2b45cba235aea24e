//! Reports the members of a group of collectors that are down.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use health::delay::Delay;
use health::element::{CollectorPart, Element};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-member",
    page: include_str!("../../../../../docs/rules/collector-member.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "it is back",
});

/// The time that a member gets for a reboot, before the usual wait of a warning begins.
const REBOOT_MS: u64 = 60_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(collector) = &scene.cluster.monitoring.collector else {
        return Vec::new();
    };

    let mut found = Vec::new();
    for name in &collector.members_down {
        let text = Text::new(
            format!("member {name} is down or cannot reach the store"),
            "the other members take over its clusters",
        );
        let subject = Element::Collector(CollectorPart::Member(name.clone()));
        let finding = Finding::new(Severity::Warning, subject, text)
            .delay(Delay::timer(REBOOT_MS))
            .recovers_as(format!("member {name} is no longer missing"))
            .remedy("Run `systemctl status quorate-collector` on that member.");
        found.push(finding);
    }
    found
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rule::quorate::testing::collector;

    #[test]
    fn reports_each_member_that_is_down() {
        assert!(collector(|_| {}).found(RULE).is_empty());

        let fixture = collector(|record| record.members_down = ["b".to_owned()].into());
        expect!["warning member b: member b is down or cannot reach the store: the other members take over its clusters"].assert_eq(&fixture.sentences(RULE));
    }
}
