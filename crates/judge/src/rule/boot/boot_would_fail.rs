//! Finds a kernel, boot loader or unit with which the next boot certainly fails.

use crate::finding::Finding;
use crate::rule::NodeThresholds;
use crate::rule::boot::boot_problems::{Outlook, boot_problems_finding};
use crate::rule_spec::*;
use health::cluster::FreshNode;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "boot-would-fail",
    page: include_str!("../../../../../docs/rules/boot-would-fail.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::WouldNotReturn,
        on_target: GatePolicy::Block(When::NodeRestarts),
        elsewhere: GatePolicy::Note,
    },
    acceptable: false,
    recovery: "the next boot is repaired",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let news = "would fail at its next boot";
    Vec::from_iter(boot_problems_finding(node, Outlook::Fails, news))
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
    fn names_every_problem() {
        let fixture = updated(|report| {
            next(report).initrd_bytes = None;
            set_unit(report, "networking", facts::units::UnitStart::NotEnabled);
        });
        expect!["warning pve-03: pve-03 would fail at its next boot: the next kernel, 6.8.12-10-pve, has no initrd; networking.service is not enabled"].assert_eq(&fixture.sentences(RULE));
    }
}
