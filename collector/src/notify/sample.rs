//! Sample messages for testing a receiver. Each says that it is a test, in a cluster named `test`.

use alerts::alert::{Message, MessageKind};
use judge::finding::Severity;
use judge::finding::text::Text;
use judge::rule::{self, RuleId};

/// The start time of every sample problem: 2026-11-22 14:03:22 UTC.
#[cfg(test)]
pub(super) const BEGAN_UNIX_MS: i64 = 1_795_356_202_000;

/// The cluster of every sample problem. It does not exist.
pub(super) const CLUSTER_ID: &str = "00000000-0000-4000-8000-000000000000";

pub(crate) type Sample = (RuleId, fn() -> Message);

/// The message kinds that a sample can have. Omits `Weekly` and `Progress`, which are not about one
/// problem, and `Closed`, which is only for services that list open problems.
pub(crate) const KINDS: [MessageKind; 8] = [
    MessageKind::Opened,
    MessageKind::Changed,
    MessageKind::Worse,
    MessageKind::More,
    MessageKind::Again,
    MessageKind::Reminder,
    MessageKind::Over,
    MessageKind::Joined,
];

/// The sample problems, each named after the rule that would report it.
pub(crate) const SAMPLES: &[Sample] = &[
    (judge::rule::faults::SWITCH_DOWN, switch_down),
    (judge::rule::faults::NODE_LEFT, node_down),
    (judge::rule::faults::QUORUM_LOST, quorum_lost),
    (rule::faults::BOND_DEGRADED, bond_degraded),
];

pub(crate) fn switch_down() -> Message {
    Message {
        quorum: "8 of 8 votes, 5 needed, can lose 3 nodes".to_owned(),
        evidence: vec![
            "pve-01: eno2: no carrier, 4 s ago".to_owned(),
            "pve-02: eno2: no carrier, 4 s ago".to_owned(),
            "pve-03: eno2: no carrier, 3 s ago".to_owned(),
        ],
        others: vec!["corosync link 1 of pve-03 is down".to_owned()],
        ..sample_message(
            judge::rule::faults::SWITCH_DOWN,
            "switch sw-b",
            Severity::Critical,
            Text::new(
                "switch sw-b is down",
                "all 3 ports lost link (eno2 of pve-01..03)",
            ),
            "Look at switch sw-b: power, console, uplinks, log. Do not reboot or update any node before it is back.",
        )
    }
}

pub(crate) fn node_down() -> Message {
    Message {
        quorum: "7 of 8 votes, 5 needed, can lose 2 nodes".to_owned(),
        evidence: vec!["pve-01: pve-03 is not in the membership, 31 s ago".to_owned()],
        ..sample_message(
            judge::rule::faults::NODE_LEFT,
            "pve-03",
            Severity::Critical,
            Text::new(
                "pve-03 is down or cut off",
                "7 of 8 votes left, can lose 2 more",
            ),
            "Look at the console of pve-03.",
        )
    }
}

pub(crate) fn quorum_lost() -> Message {
    Message {
        quorum: "4 of 8 votes, 5 needed".to_owned(),
        evidence: vec!["pve-01: Activity blocked, 2 s ago".to_owned()],
        ..sample_message(
            judge::rule::faults::QUORUM_LOST,
            "the cluster",
            Severity::Critical,
            Text::new(
                "no quorum",
                "pve-01, pve-02 will reset themselves at about 14:04:22 UTC; 4 votes, 5 needed",
            ),
            "Bring back one of pve-05, pve-06, pve-07, pve-08.",
        )
    }
}

pub(crate) fn bond_degraded() -> Message {
    Message {
        quorum: "8 of 8 votes, 5 needed, can lose 3 nodes".to_owned(),
        evidence: vec!["pve-04: bond0: eno2 MII Status: down, 2 s ago".to_owned()],
        ..sample_message(
            rule::faults::BOND_DEGRADED,
            "bond0 of pve-04",
            Severity::Warning,
            Text::new("bond0 of pve-04 has 1 of 2 ports", "eno2 is down"),
            "Check the cable of eno2. `ip -br link` shows whether it is back.",
        )
    }
}

/// The message that tries a receiver. It must not alarm those who get it.
pub(super) fn test() -> Message {
    let text = Text::new("alerts from Quorate arrive here", "nothing is wrong");
    let message = sample_message(RuleId::UNKNOWN, "the collector", Severity::Info, text, "");
    Message {
        problem: 0,
        rule: "test".to_owned(),
        remedy: Vec::new(),
        link: String::new(),
        ..message
    }
}

fn sample_message(
    rule: RuleId,
    subject: &str,
    severity: Severity,
    text: Text,
    remedy: &str,
) -> Message {
    Message {
        kind: MessageKind::Opened,
        cluster: "test".to_owned(),
        cluster_id: CLUSTER_ID.to_owned(),
        problem: 7,
        severity,
        rule: rule.to_string(),
        subject: subject.to_owned(),
        text: Text {
            headline: format!("this is a test: {}", text.headline),
            ..text
        },
        began_unix_ms: 0,
        at_unix_ms: 0,
        quorum: String::new(),
        evidence: Vec::new(),
        changes: Vec::new(),
        alarms: std::collections::BTreeSet::new(),
        record: 0,
        cause: None,
        others: Vec::new(),
        remedy: vec![remedy.to_owned()],
        link: "https://quorate.example/problems/7".to_owned(),
    }
}
