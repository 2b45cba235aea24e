//! Finds a membership that corosync began to form and never completed. Meanwhile it keeps reporting
//! the old votes, but passes no message of pmxcfs.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{JournalEvent, Meaning};
use facts::name_list::listed;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::world::membership::corosync_failure;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-membership-stuck",
    page: include_str!("../../../../../docs/rules/corosync-membership-stuck.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Warn(When::Always),
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: false,
    recovery: "corosync has completed its membership",
});

/// Completing takes milliseconds, but its line can take 15 s to be reported.
const COMPLETES_WITHIN_MS: i64 = 30_000;
/// Corosync waits this long for a qdevice that does not answer (`sync_timeout`).
const QDEVICE_WAIT_MS: i64 = 30_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let has_device = scene
        .world()
        .nodelist()
        .is_some_and(|conf| conf.quorum.device.is_some());
    let limit_ms = COMPLETES_WITHIN_MS + if has_device { QDEVICE_WAIT_MS } else { 0 };

    let mut stuck = Vec::new();
    for node in &nodes {
        if let Some(line) = unfinished_membership(node)
            && node.age_of_line_ms(line) >= Some(limit_ms)
        {
            stuck.push((node.name(), line));
        }
    }

    let severity = match stuck.len() {
        0 => return Vec::new(),
        // All members wait for each other. A single one is cut off, or its journal lost a line.
        1 => Severity::Warning,
        _ => Severity::Critical,
    };
    let text = Text::new(
        "corosync does not complete its new membership",
        format!(
            "/etc/pve blocks on {}, and nodes with HA guests can reset",
            listed(stuck.iter().map(|(name, _)| name))
        ),
    );

    let mut found = Finding::new(severity, Element::Cluster, text).remedy_in_steps([
        "Run `journalctl -u corosync -n 50` on those nodes. Look for the node that joined last, and for `Retransmit List`.".to_owned(),
        "Stop corosync on the node that joined last: `systemctl stop corosync`. If it runs HA guests, it resets.".to_owned(),
        "Check its MTU, firewall and corosync links before you start corosync again.".to_owned(),
    ]);
    for (name, line) in stuck {
        found = found.with_evidence(name, Family::Journal, &line.message);
    }
    vec![found]
}

/// Returns the journal line with which corosync began a membership, unless corosync has exited.
fn unfinished_membership<'a>(node: &'a FreshNode<'_>) -> Option<&'a JournalEvent> {
    let line = node.journal()?.failure(&Meaning::MembershipForming)?;
    match corosync_failure(node) {
        Some(ReadErrorKind::Stopped | ReadErrorKind::Crashed) => None,
        _ => Some(line),
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;
    use facts::read_error::{ReadError, ReadErrorKind};
    use facts::reading::Reading;

    const FORMED: &str = "[TOTEM ] A new membership (1.1b) was formed. Members joined: 3";

    #[test]
    fn counts_from_the_first_unfinished_membership() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for _ in 0..2 {
            assert!(fixture.found(RULE).is_empty());
            fixture.log("pve-01", "corosync", FORMED);
            fixture.log("pve-02", "corosync", FORMED).advance_s(20);
        }
        expect!["critical the cluster: corosync does not complete its new membership: /etc/pve blocks on pve-01, pve-02, and nodes with HA guests can reset"].assert_eq(&fixture.sentences(RULE));
        fixture.log(
            "pve-01",
            "corosync",
            "[MAIN  ] Completed service synchronization",
        );
        assert_eq!(fixture.found(RULE), ["warning the cluster"]);
        let stopped = ReadError::new(ReadErrorKind::Stopped, "not running");
        fixture.edit("pve-02", |report| {
            report.corosync = Reading::Failed(stopped)
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn allows_for_the_wait_for_a_qdevice() {
        let mut fixture = ClusterFixture::with_nodes(2);
        crate::testing::with_qdevice(&mut fixture);
        fixture.log("pve-01", "corosync", FORMED).advance_s(45);
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(fixture.advance_s(15).found(RULE).len(), 1);
    }
}
