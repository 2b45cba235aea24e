//! Finds corosync, pmxcfs or an HA manager that stalls or crashes while its node still votes. The
//! next change of the membership can then take longer than the watchdog allows.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{DISTRESS_MINUTES, JournalEvent, Meaning};
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "services-unstable",
    page: include_str!("../../../../../docs/rules/services-unstable.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "corosync, pmxcfs and HA run smoothly again",
});

/// A complaint persists if it was logged in [`DISTRESS_MINUTES`] different minutes of this window.
const WINDOW_MS: u64 = 600_000;

/// Each complaint, how long a single line of it counts in a verdict, and its description.
static COMPLAINTS: [(Meaning, u64, &str); 6] = [
    (
        Meaning::DaemonCrashed,
        WINDOW_MS,
        "corosync or pmxcfs crashed",
    ),
    (
        Meaning::LoopbackFailed,
        120_000,
        "corosync drops its own messages",
    ),
    (
        Meaning::CorosyncPaused,
        120_000,
        "corosync did not get to run in time",
    ),
    (
        Meaning::PmxcfsRetries,
        120_000,
        "pmxcfs has to wait for corosync",
    ),
    // One such line is part of a restart of corosync.
    (Meaning::PmxcfsWriteLost, 0, "pmxcfs cannot send changes"),
    (Meaning::HaLoopSlow, WINDOW_MS, "the HA manager stalled"),
];

struct Complaint<'a> {
    node: &'a NodeName,
    what: &'static str,
    newest: &'a JournalEvent,
    persists: bool,
}

/// Returns one finding for the worst journal complaint of corosync, pmxcfs or HA on any node.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let all = Vec::from_iter(nodes.iter().filter_map(worst_complaint));
    let Some(worst) = all.iter().min_by_key(|complaint| !complaint.persists) else {
        return Vec::new();
    };
    let subject = match all.len() {
        1 => Element::Node(worst.node.clone()),
        _ => Element::Cluster,
    };

    let alike = all
        .iter()
        .filter(|other| other.what == worst.what && other.node != worst.node);
    let others = listed(alike.map(|other| other.node));
    let detail = if others.is_empty() {
        worst.newest.message.clone()
    } else {
        format!("also on {others}; {}", worst.newest.message)
    };
    let text = Text::new(format!("{} on {}", worst.what, worst.node), detail);

    let mut found = Finding::new(Severity::Warning, subject, text).remedy(format!(
        "Find the cause before you take a node down: `journalctl -u corosync -u pve-cluster -u pve-ha-lrm --since -15min` \
         on {}. Look for load on the node, its disk or corosync's network.",
        worst.node
    ));
    if !worst.persists {
        // A single stall is worth a warning in a verdict, but no alert.
        found = found.delay(Delay::TREND);
    }
    for complaint in &all {
        found = found.with_evidence(complaint.node, Family::Journal, &complaint.newest.message);
    }
    vec![found]
}

/// Returns the node's most serious complaint.
fn worst_complaint<'a>(node: &'a FreshNode<'_>) -> Option<Complaint<'a>> {
    let journal = node.journal()?;
    // `pmxcfs-failed` reports the cause.
    if journal.failure(&Meaning::PmxcfsFailed).is_some() {
        return None;
    }

    let lines = journal.distress();
    let mut current = Vec::new();
    for (meaning, once_ms, what) in &COMPLAINTS {
        let recent: Vec<&JournalEvent> = lines
            .iter()
            .copied()
            .filter(|line| line.meaning.as_ref() == Some(meaning))
            .filter(|line| is_recent(node, line, WINDOW_MS))
            .collect();
        let Some(&newest) = recent.last() else {
            continue;
        };

        let persists = recent.len() >= DISTRESS_MINUTES;
        if persists || is_recent(node, newest, *once_ms) {
            current.push(Complaint {
                node: node.name(),
                what,
                newest,
                persists,
            });
        }
    }
    current
        .into_iter()
        .min_by_key(|complaint| !complaint.persists)
}

fn is_recent(node: &FreshNode<'_>, line: &JournalEvent, window_ms: u64) -> bool {
    node.age_of_line_ms(line)
        .is_some_and(|age_ms| age_ms.unsigned_abs() < window_ms)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;
    use health::delay::Delay;

    const RETRY: &str = "[status] notice: cpg_send_message retry 10";

    #[test]
    fn only_a_repeated_complaint_is_alerted() {
        let mut fixture = ClusterFixture::with_nodes(3);
        for is_alerted in [false, false, true] {
            fixture.advance_s(100).log("pve-02", "pmxcfs", RETRY);
            let found = crate::rule::findings_of(RULE, &fixture.scene());
            assert_eq!(found[0].delay == Delay::CONFIRM, is_alerted);
        }
        expect!["warning pve-02: pmxcfs has to wait for corosync on pve-02: [status] notice: cpg_send_message retry 10"].assert_eq(&fixture.sentences(RULE));
        fixture.log("pve-01", "pmxcfs", RETRY);
        expect!["warning the cluster: pmxcfs has to wait for corosync on pve-02: also on pve-01; [status] notice: cpg_send_message retry 10"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(fixture.advance_s(300).found(RULE), ["warning pve-02"]);
        assert!(fixture.advance_s(100).found(RULE).is_empty());
    }
}
