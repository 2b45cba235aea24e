//! Finds hung NICs: the link stays up, but nothing is sent.
//!
//! Only the kernel log shows this on the node, as e1000e's `Detected Hardware Unit Hang` or a
//! transmit queue timeout.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::IfaceName;
use facts::report::Family;
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::{impact, port};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-hung",
    page: include_str!("../../../../../docs/rules/link-hung.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the card has stopped hanging",
});

/// The time that everything on top of a card needs to recover after its reset.
const RETURNS_MS: i64 = 60_000;

pub(crate) fn evaluate(node: &FreshNode<'_>, thresholds: &NodeThresholds<'_>) -> Vec<Finding> {
    port::hangs(node, thresholds)
        .into_iter()
        .map(|(iface, hang)| hung_nic_finding(node, iface, &hang, thresholds))
        .collect()
}

fn hung_nic_finding(
    node: &FreshNode<'_>,
    iface: &IfaceName,
    hang: &port::Hang<'_>,
    thresholds: &NodeThresholds<'_>,
) -> Finding {
    let name = node.name();
    let times = if hang.times == 1 {
        "once".to_owned()
    } else {
        format!("{} times", hang.times)
    };
    let minutes = thresholds.nic_hang_window_s() / 60;
    let sentence = format!("{iface} of {name} hung {times} within {minutes} minutes");

    let (severity, text) = if hang.recovered_ago_ms.is_some() {
        (Severity::Warning, Text::new(sentence, "it was reset since"))
    } else {
        (
            Severity::Critical,
            Text::new(sentence, "its link stays up, but it sends nothing"),
        )
    };

    let found = Finding::new(severity, Element::Iface(name.clone(), iface.clone()), text)
        .with_evidence(name, Family::Journal, hang.last.message.clone())
        .remedy(format!(
            "Only if the node is reachable without {iface}: `{}`, then `up`. For e1000e, `{}` keeps it \
             from coming back.",
            shell!("ip link set {} down", iface),
            shell!("ethtool -K {} tso off gso off", iface)
        ))
        .undo(format!(
            "`{}`; `{}`.",
            shell!("ethtool -K {} tso on gso on", iface),
            shell!("ip link set {} up", iface)
        ));

    if hang.recovered_ago_ms >= Some(RETURNS_MS) {
        found
    } else {
        found.impact(impact::of_interface(node, iface))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use jiff::Timestamp;

    use super::*;
    use crate::testing::{ClusterFixture, iface, known};
    use facts::journal::Journal;
    use facts::journal::{JournalEvent, Meaning};

    fn event(fixture: &ClusterFixture, seconds_ago: i64, meaning: Meaning) -> JournalEvent {
        let at = fixture.now.unix_ms - seconds_ago * 1_000;
        JournalEvent {
            time: Some(Timestamp::from_millisecond(at).unwrap()),
            identifier: Some("kernel".to_owned()),
            message: "e1000e 0000:00:1f.6 eno3: Detected Hardware Unit Hang:".to_owned(),
            meaning: Some(meaning),
            card: Some(iface("eno3")),
            ..JournalEvent::default()
        }
    }

    fn report_events(fixture: &mut ClusterFixture, events: Vec<JournalEvent>) {
        fixture
            .cluster
            .nodes
            .values_mut()
            .for_each(|node| std::sync::Arc::make_mut(node).seen.skew_ms = Some(0));
        fixture.edit("pve-03", |report| {
            report.journal = known(Journal {
                events,
                ..Journal::default()
            });
        });
    }

    #[test]
    fn reports_hung_card_while_its_link_is_up() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        let events = vec![
            event(&fixture, 20, Meaning::CardHung),
            event(&fixture, 5, Meaning::CardHung),
        ];
        report_events(&mut fixture, events);
        expect!["critical pve-03/eno3: eno3 of pve-03 hung 2 times within 30 minutes: its link stays up, but it sends nothing"].assert_eq(&fixture.sentences(RULE));
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        assert!(
            found[0]
                .impact
                .iter()
                .any(|thing| matches!(thing, Element::Knet { .. }))
        );
        let events = vec![
            event(&fixture, 20, Meaning::CardHung),
            event(&fixture, 5, Meaning::CardIsBack),
        ];
        report_events(&mut fixture, events);
        expect![
            "warning pve-03/eno3: eno3 of pve-03 hung once within 30 minutes: it was reset since"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_an_old_hang() {
        let mut fixture = ClusterFixture::healthy();
        let events = vec![event(&fixture, 4_000, Meaning::CardHung)];
        report_events(&mut fixture, events);
        assert!(fixture.found(RULE).is_empty());
    }
}
