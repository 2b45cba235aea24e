//! Finds a local resource manager (LRM) that has lost its lock while its watchdog is armed. The
//! node resets itself unless the LRM gets the lock back.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::outage::{delay_after_recent_outage, with_reset_countdown};
use crate::rule_spec::*;
use facts::ha::LrmState;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-lrm-lost-lock",
    page: include_str!("../../../../../docs/rules/ha-lrm-lost-lock.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeGoing,
        // A shutdown needs pmxcfs and the HA manager to stop or move the guests.
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: false,
    recovery: "the HA manager stopped waiting for its lock",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let name = node.name();
    let state = node.ha().and_then(|ha| ha.lrm.get(name)?.state.as_ref());
    if state != Some(&LrmState::LostAgentLock) {
        return Vec::new();
    }

    let text = format!("the HA manager on {name} has lost its lock");
    let found = Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .ends_with(Element::Lrm(name.clone()))
        .with_evidence(name, Family::Ha, "lrm_status: lost_agent_lock")
        .remedy(format!(
            "`pvecm status` on {name}: without quorum nobody gets a lock. Bring the network back at once; \
             `journalctl -u pve-ha-lrm -u pve-cluster` says what the lock waits for."
        ));

    let reset = (node.node.past.lost_lock_unix_ms, 60);
    let detail = "its HA manager must get its lock back before that";
    let found = with_reset_countdown(found, node, reset, detail);
    vec![delay_after_recent_outage(found, node)]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name, value};
    use expect_test::expect;
    use facts::ha::LrmState;
    use health::cluster::ha_testing::with_ha;

    #[test]
    fn reports_lock_lost_on_the_node_itself() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let lrm = value(&mut report.ha).lrm.get_mut(&name("pve-03")).unwrap();
            lrm.state = Some(LrmState::LostAgentLock);
        });
        expect!["critical pve-03: pve-03 resets itself at about 08:01:00 UTC: its HA manager must get its lock back before that"].assert_eq(&fixture.sentences(RULE));
    }
}
