//! Finds switch declarations (`[[switch]]`) that LLDP contradicts. Either a cable is in the wrong
//! switch, or the declaration is wrong and so are the forecasts for that switch.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::element::Element;
use health::topology::{Contradiction, contradictions};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "switch-contradicted",
    page: include_str!("../../../../../docs/rules/switch-contradicted.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // Predictions of what a switch outage does are only as good as the known cabling.
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::PathGoesDown),
    },
    acceptable: false,
    recovery: "the cabling matches collector.toml again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    // Build one finding per switch, so that it has a single identity.
    let mut by_switch: BTreeMap<String, Vec<Contradiction>> = BTreeMap::new();
    for conflict in contradictions(scene.cluster, scene.now, scene.site) {
        let switch = conflict.switch.clone();
        by_switch.entry(switch).or_default().push(conflict);
    }

    by_switch
        .iter()
        .map(|(switch, conflicts)| cabling_conflict_finding(switch, conflicts))
        .collect()
}

fn cabling_conflict_finding(switch: &str, conflicts: &[Contradiction]) -> Finding {
    let headline = format!("the cabling of switch {switch} contradicts collector.toml");
    let sentences = Vec::from_iter(conflicts.iter().map(|conflict| conflict.sentence.as_str()));
    let text = Text::new(headline, sentences.join("; "));

    let remedy = if conflicts.iter().all(|conflict| conflict.seen.is_empty()) {
        "Correct [[switch]] in collector.toml, and restart the collector."
    } else {
        "Follow the cable of the port that sees a different switch than the others. If it is where it belongs, \
         correct [[switch]] in collector.toml, and restart the collector."
    };

    let mut found = Finding::new(Severity::Warning, Element::Switch(switch.to_owned()), text)
        .remedy(remedy)
        .undo("Put the former [[switch]] back.");
    for ((node, iface), chassis) in conflicts.iter().flat_map(|conflict| &conflict.seen) {
        found = found.with_evidence(node, Family::Lldp, format!("{iface}: chassis {chassis}"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;
    use health::topology::{DeclaredSwitch, PortPattern};

    fn declare(fixture: &mut ClusterFixture, rows: &[(&str, &str)]) {
        fixture.site.switches = rows
            .iter()
            .map(|(name, ports)| DeclaredSwitch {
                name: (*name).to_owned(),
                ports: vec![PortPattern::new(ports).unwrap()],
                servers: Vec::new(),
            })
            .collect();
    }

    #[test]
    fn ignores_matching_or_absent_declarations() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        declare(&mut fixture, &[("left", "*/eno1"), ("right", "*/eno[23]")]);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn switch_contradicted_by_lldp_is_one_finding() {
        let mut fixture = ClusterFixture::healthy();
        declare(&mut fixture, &[("left", "*/eno[12]"), ("right", "*/eno3")]);
        expect!["warning switch left: the cabling of switch left contradicts collector.toml: switch left is declared as one, but LLDP shows 2 chassis behind its ports: 00:1c:73:aa:01:10 at pve-01/eno1 and 7 more, 00:1c:73:aa:01:11 at pve-01/eno2 and 7 more"].assert_eq(&fixture.sentences(RULE));
    }
}
