//! Finds a kernel, boot loader or unit with which the next boot can fail.

use crate::finding::Finding;
use crate::rule::NodeThresholds;
use crate::rule::boot::boot_problems::{Outlook, boot_problems_finding};
use crate::rule_spec::*;
use health::cluster::FreshNode;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "boot-at-risk",
    page: include_str!("../../../../../docs/rules/boot-at-risk.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::BootRisk,
        on_target: GatePolicy::Warn(When::NodeRestarts),
        elsewhere: GatePolicy::Note,
    },
    acceptable: true,
    recovery: "the risk at the next boot is gone",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let news = "might fail at its next boot";
    Vec::from_iter(boot_problems_finding(node, Outlook::MightFail, news))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::rule::boot::boot_problems::testing::*;
    use expect_test::expect;

    #[test]
    fn is_silent_after_an_ordinary_kernel_update() {
        assert!(updated(|_| {}).found(RULE).is_empty());
    }

    #[test]
    fn names_the_unpinned_cards_in_use() {
        let fixture = updated(|report| {
            next(report).version = "6.14.8-2-pve".to_owned();
        });
        expect!["warning pve-03: pve-03 might fail at its next boot: the next kernel, 6.14.8-2-pve, is of another series and can rename eno1..3"].assert_eq(&fixture.sentences(RULE));
    }
}
