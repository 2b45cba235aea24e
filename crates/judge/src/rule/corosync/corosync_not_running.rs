//! Finds nodes that have lost their corosync while their HA watchdog is armed. The node knows this a
//! minute before it resets, and one command still saves its guests.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::prediction::{Prediction, is_overdue, time_of_day};
use crate::rule::Scene;
use crate::rule::outage::{
    RESTARTS_WITHIN_MS, lacks_corosync, may_be_restarting, quote_exit_reason, reset_unix_ms,
};
use crate::rule_spec::*;
use crate::text::Text;
use facts::ha::{Armed, Ha};
use facts::journal::Daemon;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use health::cluster::ConnectionState;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::state::knet::links_across;
use health::world::ha::majority_view;
use health::world::membership::{agreed_membership, corosync_failure, id_of};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-not-running",
    page: include_str!("../../../../../docs/rules/corosync-not-running.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeGoing,
        // A shutdown needs quorum to stop or move the guests.
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: false,
    recovery: "corosync runs again",
});

/// systemd restarts a crashed corosync within this time, if the unit asks for that.
const SYSTEMD_RESTARTS_MS: u64 = 2_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();

    // The reset silences the node, so its last report counts too.
    let mut found = Vec::new();
    for node in scene.cluster.nodes.values() {
        if node.seen.connection != ConnectionState::Revoked {
            let node = FreshNode {
                cluster: scene.cluster,
                node,
                now: scene.now,
            };
            found.extend(not_running_finding(&node, &reporting));
        }
    }
    found
}

/// Reports a node whose corosync has failed while its HA watchdog is armed, with the time of the
/// reset.
fn not_running_finding(node: &FreshNode<'_>, reporting: &[FreshNode<'_>]) -> Option<Finding> {
    let (name, failure) = (node.name(), corosync_failure(node)?);
    let conf = nodelist(reporting).map(|(_, conf)| conf);
    let is_member = conf.and_then(|conf| agreed_membership(reporting, id_of(conf, name)?));
    let (state, command) = state_and_command(node, failure, is_member)?;

    let ha = ha_status(node, reporting)?;
    if node.watchdog() != Armed::Yes {
        return None;
    }

    // If a silent node is a member, its last report is out of date.
    let is_reporting = node.node.is_reporting(node.now);
    if !is_reporting && is_member == Some(true) {
        return None;
    }

    let due_ms = reset_unix_ms(node, ha)?;
    let due = time_of_day(due_ms);
    let call_to_act = format!("{state}; run `{command}` there now");
    let mut first_step = format!("On {name}, run `{command}` now.");
    let mut prediction = None;
    let text = if !is_reporting {
        first_step = format!("Check the console of {name} if it is not back within minutes.");
        let detail = format!("{state}, and the reset was due at about {due}");
        Text::new(format!("{name} stopped reporting"), detail)
    } else if !is_overdue(due_ms, node.now.unix_ms) {
        let without_reset = Text::new(format!("{name} lost its vote"), state);
        prediction = Some(Box::new(Prediction::new(
            &[node],
            Some(due_ms),
            without_reset,
        )));
        Text::new(format!("{name} resets itself at about {due}"), call_to_act)
    } else {
        Text::new(format!("{name} runs without a vote"), call_to_act)
    };

    let text = text.and(&quote_exit_reason(node, Daemon::Corosync));
    let links = conf.map(|conf| links_across(conf, &BTreeSet::from([name.clone()])));
    let delay = if failure == ReadErrorKind::Stopped && may_be_restarting(node) {
        Delay::timer(RESTARTS_WITHIN_MS)
    } else {
        Delay::timer(SYSTEMD_RESTARTS_MS)
    };

    let found = Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .delay(delay)
        .ends_with(Element::Membership(name.clone()))
        // No other finding counts as its cause.
        .with_symptoms([])
        .impact(links.unwrap_or_default())
        .impact([Element::Node(name.clone())])
        .with_evidence(name, Family::Corosync, state)
        .recovers_as(format!("corosync runs again on {name}"))
        .remedy_in_steps([
            first_step,
            "If corosync does not start, `journalctl -u corosync` says why. Change nothing else: \
             the reset keeps guests from running twice."
                .to_owned(),
        ]);
    Some(Finding {
        prediction,
        ..found
    })
}

/// Returns the state of corosync and the command that brings it back, or `None` if it may be running.
fn state_and_command(
    node: &FreshNode<'_>,
    failure: ReadErrorKind,
    is_member: Option<bool>,
) -> Option<(&'static str, &'static str)> {
    let start = "systemctl start corosync";
    match failure {
        // On a busy node, only the agent's request may be slow.
        ReadErrorKind::Timeout if is_member == Some(false) => Some((
            "corosync hangs",
            "systemctl kill -s KILL corosync; sleep 1; systemctl start corosync",
        )),
        _ if !lacks_corosync(node) => None,
        ReadErrorKind::Crashed => Some(("corosync crashed", start)),
        _ => Some(("corosync is stopped", start)),
    }
}

/// Returns HA's status as the node reports it, or else as the other nodes do.
fn ha_status<'a>(node: &'a FreshNode<'_>, reporting: &'a [FreshNode<'_>]) -> Option<&'a Ha> {
    match node.ha() {
        Some(ha) => Some(ha),
        // Other nodes still have the status from before a boot, so use it only after a loss in this one.
        None if node.node.past.lost_quorum_ms.is_some() => {
            majority_view(reporting).map(|(_, ha)| ha)
        }
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, name, value};
    use expect_test::expect;
    use facts::ha::{LrmMode, ServiceState};
    use facts::power::{Power, PowerState};
    use facts::read_error::{ReadError, ReadErrorKind};
    use facts::reading::Reading;
    use health::cluster::ConnectionState;
    use health::cluster::NodePast;
    use health::cluster::ha_testing::with_ha;

    fn armed() -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        fixture
    }

    fn fail(fixture: &mut ClusterFixture, kind: ReadErrorKind) {
        let error = ReadError::new(kind, "no answer");
        fixture.edit("pve-02", |report| report.corosync = Reading::Failed(error));
    }

    #[test]
    fn counts_down_until_the_reset_is_overdue() {
        let mut fixture = armed();
        assert!(fixture.found(RULE).is_empty());
        fail(&mut fixture, ReadErrorKind::Other);
        assert!(fixture.found(RULE).is_empty());
        fail(&mut fixture, ReadErrorKind::Crashed);
        expect!["critical pve-02: pve-02 resets itself at about 08:01:00 UTC: corosync crashed; run `systemctl start corosync` there now"].assert_eq(&fixture.sentences(RULE));
        fixture.advance_s(91);
        expect!["critical pve-02: pve-02 runs without a vote: corosync crashed; run `systemctl start corosync` there now"].assert_eq(&fixture.sentences(RULE));
        // The others still list it, so its last report is out of date.
        fixture.connection("pve-02", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn restarted_collector_counts_from_the_last_ha_status() {
        let mut fixture = armed();
        fixture.advance_s(20);
        fail(&mut fixture, ReadErrorKind::Stopped);
        for node in fixture.cluster.nodes.values_mut() {
            std::sync::Arc::make_mut(node).past = NodePast::default().into();
        }
        expect!["critical pve-02: pve-02 resets itself at about 08:01:00 UTC: corosync is stopped; run `systemctl start corosync` there now"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn hang_counts_once_the_peers_miss_the_node() {
        let mut fixture = armed();
        fail(&mut fixture, ReadErrorKind::Timeout);
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = armed();
        fixture.leave(2);
        fail(&mut fixture, ReadErrorKind::Timeout);
        assert_eq!(fixture.found(RULE), ["critical pve-02"]);
    }

    #[test]
    fn uses_the_status_of_the_others_only_within_one_boot() {
        let mut fixture = armed();
        fixture.edit("pve-02", |report| report.ha = Reading::Absent);
        fail(&mut fixture, ReadErrorKind::Stopped);
        assert_eq!(fixture.found(RULE), ["critical pve-02"]);
        fixture.reboot("pve-02");
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_released_watchdog() {
        let mut lrm_stopped = armed();
        lrm_stopped.edit_all(|_, report| {
            let ha = value(&mut report.ha);
            ha.lrm.get_mut(&name("pve-02")).unwrap().mode = Some(LrmMode::Restart);
            let services = ha.manager.as_mut().unwrap().service_status.as_mut();
            services.unwrap().get_mut("vm:101").unwrap().state = Some(ServiceState::Freeze);
        });
        let mut shutting_down = armed();
        shutting_down.edit("pve-02", |report| {
            report.power = known(Power {
                state: PowerState::ShuttingDown,
                ..Power::default()
            });
        });
        for mut fixture in [lrm_stopped, shutting_down, ClusterFixture::with_nodes(3)] {
            fail(&mut fixture, ReadErrorKind::Stopped);
            assert!(fixture.found(RULE).is_empty());
        }
    }

    #[test]
    fn last_report_counts_unless_the_node_is_revoked() {
        let mut fixture = armed();
        fixture.leave(2);
        fail(&mut fixture, ReadErrorKind::Crashed);
        fixture.connection("pve-02", ConnectionState::Silent);
        assert_eq!(fixture.found(RULE), ["critical pve-02"]);
        fixture.connection("pve-02", ConnectionState::Revoked);
        assert!(fixture.found(RULE).is_empty());
    }
}
