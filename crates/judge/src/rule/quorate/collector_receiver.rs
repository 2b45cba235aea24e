//! Reports the receivers that alerts do not reach.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use health::cluster::FailingReceiver;
use health::element::{CollectorPart, Element};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-receiver",
    page: include_str!("../../../../../docs/rules/collector-receiver.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "deliveries stopped failing",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(collector) = &scene.cluster.monitoring.collector else {
        return Vec::new();
    };

    let receivers = collector.failing_receivers.iter();
    Vec::from_iter(receivers.map(|(name, failure)| failing_receiver_finding(name, failure)))
}

fn failing_receiver_finding(name: &str, failure: &FailingReceiver) -> Finding {
    let severity = if failure.blocks_critical_alert {
        Severity::Critical
    } else {
        Severity::Warning
    };

    let (headline, remedy) = if failure.is_disabled {
        (
            format!("receiver {name} is disabled"),
            "Make the file readable for the user quorate, or fix the setting and reload. Alerts for this receiver wait.",
        )
    } else {
        (
            format!("alerts do not reach receiver {name}"),
            "`quorate alerts test` with the receiver's name shows its answer.",
        )
    };

    let subject = Element::Collector(CollectorPart::Receiver(name.to_owned()));
    Finding::new(severity, subject, Text::new(headline, &failure.why))
        .recovers_as(format!("deliveries to receiver {name} stopped failing"))
        .remedy(remedy)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rule::quorate::testing::collector;

    #[test]
    fn receiver_is_critical_if_it_blocks_a_critical_alert() {
        assert!(collector(|_| {}).found(RULE).is_empty());

        let failing = FailingReceiver {
            why: "answered 503".to_owned(),
            ..FailingReceiver::default()
        };
        let disabled = FailingReceiver {
            why: "no such file".to_owned(),
            is_disabled: true,
            blocks_critical_alert: true,
            needs_probe: false,
        };
        let fixture = collector(|record| {
            record.failing_receivers =
                [("chat".to_owned(), failing), ("mail".to_owned(), disabled)].into();
        });
        expect![[r#"
            warning receiver chat: alerts do not reach receiver chat: answered 503
            critical receiver mail: receiver mail is disabled: no such file"#]]
        .assert_eq(&fixture.sentences(RULE));
    }
}
