//! Reports that the collector cannot read or write its ledger, on SQLite or on PostgreSQL.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use health::delay::Delay;
use health::element::{CollectorPart, Element};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-store",
    page: include_str!("../../../../../docs/rules/collector-store.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "it works again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(collector) = &scene.cluster.monitoring.collector else {
        return Vec::new();
    };
    let Some(why) = &collector.store_error else {
        return Vec::new();
    };

    let text = Text::new("the collector cannot use its store", why);
    let found = Finding::new(Severity::Critical, Element::Collector(CollectorPart::Store), text)
        .delay(Delay::SPREAD)
        .recovers_as("the store works again")
        .remedy(
            "Check the disk or the database: `journalctl -u quorate-collector` has the details. Until then, \
             the agents keep their events, and maintenance cannot begin.",
        );
    vec![found]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rule::quorate::testing::collector;

    #[test]
    fn reports_the_error_of_the_store() {
        assert!(collector(|_| {}).found(RULE).is_empty());

        let fixture = collector(|record| record.store_error = Some("the disk is full".to_owned()));
        expect!["critical the store: the collector cannot use its store: the disk is full"]
            .assert_eq(&fixture.sentences(RULE));
    }
}
