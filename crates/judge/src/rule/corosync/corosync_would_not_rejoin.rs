//! Finds nodes on which pmxcfs or corosync would not start, or not reach the others, after a boot.

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::corosync::rejoin;
use crate::rule_spec::*;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-would-not-rejoin",
    page: include_str!("../../../../../docs/rules/corosync-would-not-rejoin.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::CountsOnAffected {
        kind: ReasonKind::WouldNotRejoin,
        on_target: GatePolicy::Block(When::NodeRestarts),
    },
    acceptable: false,
    recovery: "corosync's files no longer prevent a rejoin",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    rejoin::findings(scene, true, "would not rejoin the cluster after a reboot")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_a_file_once_if_the_nodes_give_different_reasons() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|name, report| {
            let start = value(&mut report.corosync_conf).start.as_mut().unwrap();
            start.rejection = Some(format!("no link for {name}"));
        });
        assert_eq!(fixture.found(RULE).len(), 1);
    }

    #[test]
    fn reports_a_file_that_all_nodes_share_once() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| {
            let start = value(&mut report.corosync_conf).start.as_mut().unwrap();
            start.rejection = Some("line 19: Unexpected closing brace".to_owned());
        });
        expect!["warning the cluster: pve-01..03 would not rejoin the cluster after a reboot: corosync rejects /etc/corosync/corosync.conf: line 19: Unexpected closing brace"].assert_eq(&fixture.sentences(RULE));
    }
}
