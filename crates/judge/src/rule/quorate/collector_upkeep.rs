//! Reminds of work on the collector that is due: an upgrade, and files, tokens or backups to renew.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::text::counted;
use health::cluster::Monitoring;
use health::element::{CollectorPart, Element};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-upkeep",
    page: include_str!("../../../../../docs/rules/collector-upkeep.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "nothing is due any more",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let monitoring = &scene.cluster.monitoring;
    Vec::from_iter(
        upgrade_finding(monitoring)
            .into_iter()
            .chain(renewals_finding(monitoring)),
    )
}

/// Reports that agents have a later version than the collector.
fn upgrade_finding(monitoring: &Monitoring) -> Option<Finding> {
    let newer = monitoring.newer_agents();
    if newer.is_empty() {
        return None;
    }

    let mut text = Text::from("upgrade the collector");
    for (version, nodes) in newer {
        text = text.and(&format!(
            "the agent on {} has the later version {version}",
            listed(nodes)
        ));
    }

    let found = Finding::new(
        Severity::Info,
        Element::Collector(CollectorPart::Version),
        text,
    )
    .with_symptoms([])
    .remedy("Upgrade the collector. Until then, it ignores data that it does not know.");
    Some(found)
}

/// Reports that renewals are due. The reminders go into the remedy, because a finding's text must
/// not name people.
fn renewals_finding(monitoring: &Monitoring) -> Option<Finding> {
    if monitoring.reminders.is_empty() {
        return None;
    }

    let count = counted(monitoring.reminders.len(), "reminder");
    let text = Text::new(
        "a file for `quorate`, a token or a backup needs renewal",
        format!("`quorate why --incidents` shows {count}"),
    );

    let found = Finding::new(
        Severity::Info,
        Element::Collector(CollectorPart::Renewals),
        text,
    )
    .with_symptoms([])
    .remedy_in_steps(monitoring.reminders.clone());
    Some(found)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{ClusterFixture, name};

    #[test]
    fn newer_agents_are_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());

        for node in ["pve-01", "pve-02"] {
            let agent = fixture.cluster.monitoring.agents.entry(name(node));
            agent.or_default().newer_version = Some("2.0.0".to_owned());
        }
        expect!["info the collector's version: upgrade the collector: the agent on pve-01, pve-02 has the later version 2.0.0"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn text_of_a_reminder_names_nobody() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.cluster.monitoring.reminders = vec!["anna's file expires".to_owned()];
        expect!["info renewals: a file for `quorate`, a token or a backup needs renewal: `quorate why --incidents` shows 1 reminder"].assert_eq(&fixture.sentences(RULE));
    }
}
