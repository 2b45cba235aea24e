//! Finds hung NICs: the link stays up, but nothing is sent.
//!
//! Only the kernel log shows this on the node, as e1000e's `Detected Hardware Unit Hang` or a
//! transmit queue timeout.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::network::stack;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{JournalEvent, Meaning};
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;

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

#[derive(Default)]
struct CardHang<'a> {
    times: u32,
    last: Option<&'a JournalEvent>,
    /// The link came back, or the card was reset, after the last hang.
    is_past: bool,
    /// The card has only just recovered, so what depends on it is not back yet.
    is_just_past: bool,
}

pub(crate) fn evaluate(node: &FreshNode<'_>, tuned: &NodeThresholds<'_>) -> Vec<Finding> {
    let Some(journal) = node.journal() else {
        return Vec::new();
    };
    // Journal entries use the node's clock. The newest entry is a lower bound for the node's
    // current time.
    let newest = journal.events.iter().filter_map(at_ms).max();
    let skew = node.node.seen.skew_ms;
    let node_time = skew.map(|ahead| node.now.unix_ms.saturating_add(ahead));
    let Some(now_ms) = newest.max(node_time) else {
        return Vec::new();
    };
    let since = now_ms.saturating_sub(i64::from(tuned.nic_hang_window_s()) * 1_000);
    let mut hangs: BTreeMap<&IfaceName, CardHang<'_>> = BTreeMap::new();
    for event in journal
        .events
        .iter()
        .filter(|event| at_ms(event).is_some_and(|at| at >= since))
    {
        let Some(card) = event.of_hanging_card() else {
            continue;
        };
        if event.meaning == Some(Meaning::CardHung) {
            let hang = hangs.entry(card).or_default();
            hang.times = hang.times.saturating_add(1);
            hang.last = Some(event);
            hang.is_past = false;
        } else if let Some(hang) = hangs.get_mut(card) {
            hang.is_past = true;
            hang.is_just_past =
                at_ms(event).is_some_and(|at| at.saturating_add(RETURNS_MS) > now_ms);
        }
    }
    hangs
        .into_iter()
        .filter_map(|(iface, hang)| finding_for(node, iface, &hang, tuned))
        .collect()
}

fn at_ms(event: &JournalEvent) -> Option<i64> {
    Some(event.time?.as_millisecond())
}

fn finding_for(
    node: &FreshNode<'_>,
    iface: &IfaceName,
    hang: &CardHang<'_>,
    tuned: &NodeThresholds<'_>,
) -> Option<Finding> {
    let last = hang.last?;
    let name = node.name();
    let times = if hang.times == 1 {
        "once".to_owned()
    } else {
        format!("{} times", hang.times)
    };
    let minutes = tuned.nic_hang_window_s() / 60;
    let sentence = format!("{iface} of {name} hung {times} within {minutes} minutes");
    let (severity, text) = if hang.is_past {
        (Severity::Warning, Text::new(sentence, "it was reset since"))
    } else {
        (
            Severity::Critical,
            Text::new(sentence, "its link stays up, but it sends nothing"),
        )
    };
    let found = Finding::new(severity, Element::Iface(name.clone(), iface.clone()), text)
        .seen_in(name, Family::Journal, last.message.clone())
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
    Some(if hang.is_past && !hang.is_just_past {
        found
    } else {
        found.takes(stack::taken_with(node, iface))
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use jiff::Timestamp;

    use super::*;
    use crate::testing::{ClusterFixture, iface, known};
    use facts::journal::Journal;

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
                .takes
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
