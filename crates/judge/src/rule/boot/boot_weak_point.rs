//! Finds weaknesses of the boot that do not affect the next one.

use crate::finding::Finding;
use crate::rule::NodeThresholds;
use crate::rule::boot::boot_problems::{Outlook, boot_problems_finding};
use crate::rule_spec::*;
use health::cluster::FreshNode;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "boot-weak-point",
    page: include_str!("../../../../../docs/rules/boot-weak-point.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "the boot setup is in order",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let news = "has a weak point in its boot setup";
    Vec::from_iter(boot_problems_finding(node, Outlook::WeakPoint, news))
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
    fn reports_unused_systemd_boot() {
        let fixture = updated(|report| {
            install(report, "systemd-boot", "252.38-1~deb12u1");
        });
        expect!["warning pve-03: pve-03 has a weak point in its boot setup: the unused package systemd-boot can replace GRUB in the upgrade to Proxmox VE 9"].assert_eq(&fixture.sentences(RULE));
    }
}
