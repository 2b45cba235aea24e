//! Finds nodes to which the same kind of mishap happened more than once in 30 days.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{Mishap, RECORD_DAYS, RecordEntry};
use facts::name::NodeName;
use facts::report::Family;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-unreliable",
    page: include_str!("../../../../../docs/rules/node-unreliable.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::NodeUnwell,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::NodeIsNeeded),
    },
    acceptable: true,
    recovery: "the node's record shows no repeat any more",
});

/// The number of the newest entries that are quoted.
const MAX_QUOTED: usize = 5;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let health = scene.health();
    let mut found = Vec::new();
    for node in scene.nodes() {
        found.extend(repeated_mishaps_finding(
            node.name(),
            &health.repeated_mishaps(&node),
        ));
    }
    found
}

fn repeated_mishaps_finding(name: &NodeName, entries: &[&RecordEntry]) -> Option<Finding> {
    let last = entries.last()?;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for entry in entries {
        *counts.entry(mishap_name(&entry.mishap)).or_default() += 1;
    }

    let mut parts = Vec::new();
    for (noun, count) in counts {
        parts.push(format!(
            "{count} {noun}{}",
            if count == 1 { "" } else { "s" }
        ));
    }
    let text = Text::new(
        format!(
            "{name} failed {} times in {RECORD_DAYS} days",
            entries.len()
        ),
        format!("{}; last on {}", parts.join(", "), format_entry_time(last)),
    );

    // An acceptance covers the past, and ends with the next mishap.
    let minute = u32::try_from(last.at.as_second() / 60).unwrap_or_default();
    let mut finding = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .identified_by([minute])
        .remedy("Find the cause before you rely on this node: `quorate why` shows what preceded each outage.");
    for entry in entries.iter().rev().take(MAX_QUOTED) {
        let words = match entry.quote.as_str() {
            "" => format!(
                "{}: {}",
                format_entry_time(entry),
                mishap_name(&entry.mishap)
            ),
            quote => format!("{}: {quote}", format_entry_time(entry)),
        };
        finding = finding.with_evidence(name, Family::Journal, words);
    }
    Some(finding)
}

fn mishap_name(mishap: &Mishap) -> String {
    match mishap {
        Mishap::Fenced => "watchdog reset".to_owned(),
        Mishap::KernelCrash => "kernel failure".to_owned(),
        Mishap::NoTrace => "abrupt end".to_owned(),
        Mishap::DropOut => "drop-out".to_owned(),
        Mishap::DaemonCrash(daemon) => format!("{daemon} failure"),
        Mishap::CardHang(port) => format!("{port} hang"),
        Mishap::Planned => "planned stop".to_owned(),
    }
}

fn format_entry_time(entry: &RecordEntry) -> String {
    entry.at.strftime("%Y-%m-%d %H:%M UTC").to_string()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, known};
    use expect_test::expect;
    use jiff::Timestamp;

    /// Gives each node a record, in which these mishaps happened both one and two days ago.
    pub(crate) fn twice(nodes: u32, mishaps: &[(&str, Mishap)]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        set_records(&mut fixture, &[2, 1], mishaps);
        fixture
    }

    pub(crate) fn set_records(
        fixture: &mut ClusterFixture,
        days_ago: &[i64],
        mishaps: &[(&str, Mishap)],
    ) {
        let now_s = fixture.now.unix_ms / 1_000;
        let ago = |seconds: i64| Timestamp::from_second(now_s - seconds).unwrap();

        fixture.edit_all(|name, report| {
            let mut journal = report.journal.known().cloned().unwrap_or_default();
            journal.record.since = Some(ago(40 * 86_400));
            journal.record.entries.clear();
            for days in days_ago {
                for (_, mishap) in mishaps.iter().filter(|(node, _)| name.as_str() == *node) {
                    journal.record.entries.push(RecordEntry {
                        mishap: mishap.clone(),
                        at: ago(days * 86_400),
                        until: Some(ago(days * 86_400 - 300)),
                        quote: String::new(),
                    });
                }
            }
            report.journal = known(journal);
        });
    }

    #[test]
    fn second_mishap_in_30_days_is_a_finding() {
        let mishaps = [("pve-02", Mishap::NoTrace)];
        let mut fixture = twice(3, &mishaps);
        expect!["warning pve-02: pve-02 failed 2 times in 30 days: 2 abrupt ends; last on 2027-01-14 08:00 UTC"].assert_eq(&fixture.sentences(RULE));

        set_records(&mut fixture, &[31, 1], &mishaps);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn node_is_blamed_only_for_its_own_mishaps() {
        use Mishap::{DropOut, Fenced, NoTrace, Planned};
        let blamed =
            |nodes, mishaps: &[(&str, Mishap)]| twice(nodes, mishaps).found(RULE).join(", ");

        assert_eq!(blamed(3, &[("pve-02", DropOut)]), "warning pve-02");
        assert_eq!(blamed(3, &[("pve-02", Planned)]), "");
        assert_eq!(blamed(2, &[("pve-01", DropOut), ("pve-02", Planned)]), "");
        assert_eq!(
            blamed(
                3,
                &[("pve-01", Fenced), ("pve-02", Fenced), ("pve-03", DropOut)]
            ),
            ""
        );

        let power_cut = [
            ("pve-01", NoTrace),
            ("pve-02", NoTrace),
            ("pve-03", NoTrace),
        ];
        assert_eq!(blamed(3, &power_cut), "");
        assert_eq!(
            blamed(2, &[("pve-01", DropOut), ("pve-02", NoTrace)]),
            "warning pve-02"
        );
    }

    #[test]
    fn drop_out_needs_peers_that_remember_the_time() {
        let mut fixture = twice(3, &[("pve-02", Mishap::DropOut)]);
        fixture.edit("pve-01", |report| {
            report.journal = known(facts::journal::Journal::default())
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
