//! Finds mistakes in the collector's configuration: a failed reload, and routes that match no cluster.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use health::delay::Delay;
use health::element::{CollectorPart, Element};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-config",
    page: include_str!("../../../../../docs/rules/collector-config.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "it is in order again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(collector) = &scene.cluster.monitoring.collector else {
        return Vec::new();
    };

    let mut found = Vec::new();
    if collector.has_reload_failed {
        found.push(failed_reload_finding());
    }
    for pattern in &collector.unmatched_routes {
        found.push(unmatched_route(pattern));
    }
    found
}

/// Reports a failed reload. The error itself is left out, because it can quote a secret from the
/// file.
fn failed_reload_finding() -> Finding {
    let text = Text::new(
        "the collector could not reload its configuration",
        "the old settings stay in use, and a restart would fail",
    );
    Finding::new(
        Severity::Warning,
        Element::Collector(CollectorPart::Configuration),
        text,
    )
    .recovers_as("the configuration is loaded")
    .remedy("`quorate-collector check-config` shows the mistake. Fix it, and reload again.")
}

/// Returns the finding for a pattern in the `clusters` of a route. `check-config` prints it too.
pub fn unmatched_route(pattern: &str) -> Finding {
    let subject = Element::Collector(CollectorPart::Route(pattern.to_owned()));
    let text = format!("the route for {pattern:?} matches no known cluster");
    Finding::new(Severity::Warning, subject, text)
        .delay(Delay::LASTING)
        .recovers_as(format!("the route for {pattern:?} is in order"))
        .remedy("Fix `clusters` in that route, and reload. `quorate status` lists the clusters.")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rule::quorate::testing::collector;

    #[test]
    fn reports_failed_reload_and_unmatched_route() {
        assert!(collector(|_| {}).found(RULE).is_empty());

        let fixture = collector(|record| {
            record.has_reload_failed = true;
            record.unmatched_routes = ["pev".to_owned()].into();
        });
        expect![[r#"
            warning the configuration: the collector could not reload its configuration: the old settings stay in use, and a restart would fail
            warning route for pev: the route for "pev" matches no known cluster"#]].assert_eq(&fixture.sentences(RULE));
    }
}
