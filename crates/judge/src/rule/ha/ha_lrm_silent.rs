//! Finds a local resource manager (LRM) that has stopped writing its status while its node is
//! quorate. Its services are not monitored, and its watchdog may expire.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::outage::{delay_after_recent_outage, mark_as_fencing, with_reset_countdown};
use crate::rule_spec::*;
use crate::text::Text;
use facts::ha::Armed;
use facts::power::PowerState;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::world::membership::is_quorate;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-lrm-silent",
    page: include_str!("../../../../../docs/rules/ha-lrm-silent.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeGoing,
        // A shutdown needs pmxcfs and the HA manager to stop or move the guests.
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: false,
    recovery: "the HA manager runs again",
});

/// Checks the age of the LRM's status, using the node's own report and clock. Without pmxcfs there
/// is no status; another rule reports that.
pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let name = node.name();
    let Some(ha) = node.ha().filter(|ha| ha.has_services()) else {
        return Vec::new();
    };

    let is_old = ha.lrm.get(name).and_then(|lrm| lrm.is_old) == Some(true);
    // No LRM writes without quorum, and after a boot the old status remains until the LRM starts.
    let is_booting = node
        .power()
        .is_some_and(|power| power.state == PowerState::Booting);
    if !is_old || is_booting || !is_quorate(node) {
        return Vec::new();
    }

    let is_disarmed = node.watchdog() == Armed::No;
    let detail = if is_disarmed {
        "its guests are not watched"
    } else {
        "the watchdog is armed"
    };
    let text = Text::new(format!("the HA manager on {name} has stopped"), detail);

    let found = Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .ends_with(Element::Lrm(name.clone()))
        .with_evidence(name, Family::Ha, "lrm_status is more than 30 s old")
        .remedy(format!(
            "On {name}: `systemctl status pve-ha-lrm pve-cluster` and `journalctl -u pve-ha-lrm -u watchdog-mux`. Do not \
             kill the LRM while it is armed: that lets its watchdog run out."
        ));
    let found = delay_after_recent_outage(found, node);
    if is_disarmed {
        return vec![found];
    }

    let written_at = ha.lrm.get(name).and_then(|lrm| lrm.timestamp);
    let written_unix_ms = written_at.map(jiff::Timestamp::as_millisecond);
    let detail = "its HA manager has stopped, and the watchdog is armed";
    let found = with_reset_countdown(found, node, (written_unix_ms, 60), detail);
    vec![mark_as_fencing(found, node)]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::rule::findings_of;
    use crate::testing::{ClusterFixture, known, name, value};
    use expect_test::expect;
    use facts::power::{Power, PowerState};
    use facts::report::NodeReport;
    use health::cluster::ConnectionState;
    use health::cluster::ha_testing::with_ha;
    use health::delay::Delay;

    fn stops(fixture: &mut ClusterFixture) {
        fixture.edit("pve-02", |report| {
            let lrm = value(&mut report.ha).lrm.get_mut(&name("pve-02")).unwrap();
            lrm.is_old = Some(true);
        });
    }

    #[test]
    fn reports_stopped_lrm_with_its_reset_time() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        stops(&mut fixture);
        expect!["critical pve-02: pve-02 resets itself at about 08:01:00 UTC: its HA manager has stopped, and the watchdog is armed"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn waits_for_the_lrm_of_a_node_that_was_silent() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        stops(&mut fixture);
        let delay = |fixture: &ClusterFixture| findings_of(RULE, &fixture.scene())[0].delay;
        assert!(delay(&fixture) < Delay::LASTING);

        fixture.connection("pve-02", ConnectionState::Silent);
        fixture.connection("pve-02", ConnectionState::Connected);
        assert_eq!(delay(&fixture), Delay::LASTING);
    }

    #[test]
    fn ignores_node_that_is_booting_or_has_no_quorum() {
        for edit in [
            (|report| value(&mut report.corosync).quorate = Some(false)) as fn(&mut NodeReport),
            |report| {
                report.power = known(Power {
                    state: PowerState::Booting,
                    ..Power::default()
                });
            },
        ] {
            let mut fixture = ClusterFixture::with_nodes(3);
            with_ha(&mut fixture);
            stops(&mut fixture);
            fixture.edit("pve-02", edit);
            assert!(fixture.found(RULE).is_empty());
        }
    }
}
