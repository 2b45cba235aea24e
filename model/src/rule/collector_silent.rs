//! The collector that decides does not answer. Only an observer can see it, and calls people in its place.

use super::Scene;
use crate::finding::{Finding, Severity, Thing};
use crate::fleet::Hearing;
use crate::rule_spec::*;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "collector-silent",
    page: include_str!("../../../docs/rules/collector-silent.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the collector answers again",
});

/// One that was restarted is back by then.
const LOST_S: u64 = 60;

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    if !scene.is_observer {
        return Vec::new();
    }
    let nodes = scene.cluster.nodes.values();
    let all = nodes.filter(|node| node.seen.hearing != Hearing::Revoked);
    let all = all.count();
    let lost = scene
        .nodes()
        .filter_map(|node| Some((node.name(), node.agent()?.collector_lost_s?)));
    let lost: Vec<_> = lost.filter(|(_, seconds)| *seconds >= LOST_S).collect();
    if lost.len() * 2 <= all {
        return Vec::new();
    }
    let sentence = "the collector does not answer; this observer sends its alerts".to_owned();
    let found = Finding::new(Severity::Critical, Thing::Cluster, sentence)
        .recovers_as("the collector answers again, and sends the alerts itself")
        .remedy(
            "On the collector's machine: `systemctl status quorate-collector`. Until it is back nobody can begin maintenance, \
             and `quorate check` says WARN at best.",
        );
    let evidence = |found: Finding, (node, seconds): &(&NodeName, u64)| {
        found.seen_in(node, Family::Agent, format!("not reached for {seconds} s"))
    };
    vec![lost.iter().fold(found, evidence)]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::RULE;
    use crate::cluster::testing::{World, known};
    use facts::agent::Agent;

    fn lost_by(nodes: &[&str], seconds: u64) -> World {
        let mut world = World::with_nodes(4);
        world.is_observer = true;
        for node in nodes {
            let agent = Agent {
                collector_lost_s: Some(seconds),
                ..Agent::default()
            };
            world.edit(node, |report| report.agent = known(agent));
        }
        world
    }

    #[test]
    fn an_observer_says_it_once_most_nodes_lost_the_collector() {
        let most = ["pve-01", "pve-02", "pve-03"];
        expect![
            "critical the cluster: the collector does not answer; this observer sends its alerts"
        ]
        .assert_eq(&lost_by(&most, 60).sentences(RULE));
        assert!(lost_by(&most, 59).found(RULE).is_empty());
        assert!(lost_by(&["pve-01", "pve-02"], 600).found(RULE).is_empty());
    }

    #[test]
    fn the_collector_itself_does_not_believe_it() {
        let mut world = lost_by(&["pve-01", "pve-02", "pve-03", "pve-04"], 600);
        world.is_observer = false;
        assert!(world.found(RULE).is_empty());
    }
}
