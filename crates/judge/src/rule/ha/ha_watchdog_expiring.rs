//! Finds nodes that are about to reset because watchdog-mux logged that a client is almost or
//! already too late. The last such message of the current boot counts.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::outage::{delay_after_recent_outage, lacks_corosync, with_reset_countdown};
use crate::rule_spec::*;
use facts::ha::Armed;
use facts::journal::{JournalEvent, Meaning};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::world::ha::pmxcfs_failure;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-watchdog-expiring",
    page: include_str!("../../../../../docs/rules/ha-watchdog-expiring.md"),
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
    recovery: "the HA watchdog alarm ended",
});

/// How long after watchdog-mux's message the finding ends. A node that still runs by then will not
/// reset, even allowing for clock skew.
const OVER_AFTER_MS: i64 = 600_000;

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let Some(journal) = node.journal() else {
        return Vec::new();
    };

    // Another finding already reports why and when the watchdog expires.
    let has_lost_quorum = node.corosync().is_some() && node.node.past.lost_quorum_ms.is_some();
    let has_lost_corosync = lacks_corosync(node) && node.watchdog() == Armed::Yes;
    if has_lost_quorum || has_lost_corosync || pmxcfs_failure(node).is_some() {
        return Vec::new();
    }

    let active_events = journal.active_events();
    let Some(last) = active_events.into_iter().rfind(|event| event.is_alarm()) else {
        return Vec::new();
    };
    if let Some(at) = last.time
        && node.now.unix_ms.saturating_sub(at.as_millisecond()) > OVER_AFTER_MS
    {
        return Vec::new();
    }

    let since_ms = last.time.map(jiff::Timestamp::as_millisecond);
    let found = late_watchdog_finding(node, last);
    if last.meaning == Some(Meaning::WatchdogNear) {
        let detail = "its HA manager must answer the watchdog before that";
        let found = with_reset_countdown(found, node, (since_ms, 20), detail);
        return vec![delay_after_recent_outage(found, node)];
    }

    let detail = "its watchdog has expired";
    vec![with_reset_countdown(found, node, (since_ms, 10), detail)]
}

fn late_watchdog_finding(node: &FreshNode<'_>, last: &JournalEvent) -> Finding {
    let name = node.name();
    let text = format!("the HA manager on {name} was late for its watchdog");
    Finding::new(Severity::Critical, Element::Node(name.clone()), text)
        .ends_with(Element::Lrm(name.clone()))
        .with_evidence(name, Family::Journal, last.message.clone())
        .remedy(format!(
            "There is no time to fix it. When {name} is back: `journalctl -b -1 -u pve-ha-lrm -u watchdog-mux -u \
             corosync` says what held the HA manager up."
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use facts::journal::Journal;
    use health::delay::Delay;

    fn log_lines(fixture: &mut ClusterFixture, lines: &[&str]) {
        let events = lines.iter().map(|line| {
            let json = format!(
                r#"{{"time": null, "identifier": "watchdog-mux", "message": "said", {line}}}"#
            );
            serde_json::from_str(&json).unwrap()
        });
        let journal = Journal {
            events: events.collect(),
            ..Journal::default()
        };
        fixture.edit("pve-02", |report| report.journal = known(journal));
    }

    #[test]
    fn only_the_last_watchdog_message_decides_the_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        let late = r#""meaning": "watchdog_near""#;
        log_lines(&mut fixture, &[late]);
        assert_eq!(fixture.found(RULE).len(), 1);
        log_lines(&mut fixture, &[late, r#""meaning": "watchdog_is_fed""#]);
        assert!(fixture.found(RULE).is_empty());
        log_lines(&mut fixture, &[late, r#""meaning": "watchdog_ran_out""#]);
        expect!["critical pve-02: pve-02 resets itself within 10 s: its watchdog has expired"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn alarm_expires_if_the_node_keeps_running() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let now = jiff::Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
        let json = format!(
            r#"{{"time": "{now}", "identifier": "watchdog-mux", "message": "x", "meaning": "watchdog_ran_out"}}"#
        );
        let events = vec![serde_json::from_str(&json).unwrap()];
        let journal = Journal {
            events,
            ..Journal::default()
        };
        fixture.edit("pve-02", |report| report.journal = known(journal));
        assert_eq!(fixture.found(RULE).len(), 1);
        fixture.advance_s(601);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn only_an_expired_watchdog_is_urgent_right_after_quorum_returns() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.leave(2).advance_s(52).all_are_members();
        let delay =
            |fixture: &ClusterFixture| crate::rule::findings_of(RULE, &fixture.scene())[0].delay;
        log_lines(&mut fixture, &[r#""meaning": "watchdog_near""#]);
        assert_eq!(delay(&fixture), Delay::LASTING);
        log_lines(&mut fixture, &[r#""meaning": "watchdog_ran_out""#]);
        assert_eq!(delay(&fixture), Delay::CONFIRM);
    }
}
