//! Finds nodes that would come back from a boot with fewer corosync links, with a wrong address, or
//! with a key that may be wrong.

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::corosync::rejoin;
use crate::rule_spec::*;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-rejoin-risk",
    page: include_str!("../../../../../docs/rules/corosync-rejoin-risk.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::CountsOnAffected {
        kind: ReasonKind::WouldNotRejoin,
        on_target: GatePolicy::Warn(When::NodeRestarts),
    },
    acceptable: true,
    recovery: "the files that corosync needs are in order again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    rejoin::findings(scene, false, "might not rejoin fully after a reboot")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_one_wrong_link_of_two() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-02", |report| {
            let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
            conf.nodes[1].addresses.insert(1, "10.9.0.2".to_owned());
        });
        expect!["warning pve-02: pve-02 might not rejoin fully after a reboot: corosync.conf gives pve-02 the address 10.9.0.2 on link 1, and the cluster runs with 10.1.0.2"].assert_eq(&fixture.sentences(RULE));
    }
}
