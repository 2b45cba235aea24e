//! Reports agents that are in contact with the collector, but not in order. A silent one has its own rule.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use health::element::Element;
use health::state::monitoring::AgentFaultKind;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "agent-problem",
    page: include_str!("../../../../../docs/rules/agent-problem.md"),
    input: RuleInput::Monitoring,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "it is in order again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let monitoring = &scene.cluster.monitoring;
    let nodes = BTreeSet::from_iter(monitoring.agents.keys().chain(&monitoring.departed));

    let mut found = Vec::new();
    for node in nodes {
        let mut text = Text::from(format!("the agent on {node} needs attention"));
        let mut steps = Vec::new();
        for fault in monitoring.faults_of(node) {
            text = text.and(&format!("it {}", fault.words));
            steps.push(agent_fault_remedy(node, fault.kind));
        }

        if !steps.is_empty() {
            let finding = Finding::new(Severity::Info, Element::Agent(node.clone()), text);
            found.push(finding.with_symptoms([]).remedy_in_steps(steps));
        }
    }
    found
}

fn agent_fault_remedy(node: &NodeName, kind: AgentFaultKind) -> String {
    match kind {
        AgentFaultKind::Departed => format!(
            "If {node} was removed, stop its agent. If not, put it back into /etc/pve/corosync.conf."
        ),
        AgentFaultKind::Rival => {
            format!("Make sure that only one collector runs, and check the agent on {node}.")
        }
        AgentFaultKind::SpoolWentBack => {
            format!("Remove the agent's spool on {node}: it was restored or copied.")
        }
        AgentFaultKind::Unanswered => {
            format!("Check the route and the firewall from the collector to {node}.")
        }
        AgentFaultKind::OtherClusterName => format!(
            "If the cluster was renamed, run `quorate-collector node rename-cluster`. If not, check the agent on {node}."
        ),
        AgentFaultKind::NotUnderstood => {
            format!("Install the same version of Quorate on {node} and on the collector.")
        }
        AgentFaultKind::LostEvents => {
            format!("`journalctl -u quorate-agent` on {node} shows why events were lost.")
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::testing::{ClusterFixture, name};
    use facts::report::Family;
    use health::cluster::{AgentRecord, RivalCollector};
    use health::state::State;

    fn with_agent(record: AgentRecord) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture
            .cluster
            .monitoring
            .agents
            .insert(name("pve-03"), record);
        fixture
    }

    fn state(fixture: &ClusterFixture, node: &str) -> State {
        fixture.scene().health().state(&Element::Agent(name(node)))
    }

    #[test]
    fn all_faults_of_an_agent_are_one_finding() {
        let fixture = with_agent(AgentRecord {
            reused_event: Some(5),
            lost_events: 12,
            is_unanswered: true,
            other_cluster_name: Some("lab".to_owned()),
            rival: Some(RivalCollector {
                id: "2222".to_owned(),
                epoch: 9,
                is_ignored: false,
            }),
            unreadable: [Family::Links].into(),
            unknown_families: 1,
            ..AgentRecord::default()
        });
        expect![[r#"info the agent on pve-03: the agent on pve-03 needs attention: it names collector 2222 (epoch 9) as the one in charge, which stops all verdicts; it reuses event number 5, so new events look like duplicates; it gets no answer from the collector; it calls its cluster "lab"; it sends data that the collector cannot read, on links and 1 unknown topic; it has lost 12 events since it started"#]].assert_eq(&fixture.sentences(RULE));
        assert_eq!(state(&fixture, "pve-03"), State::Degraded);
        assert_eq!(state(&fixture, "pve-02"), State::Working);
    }

    #[test]
    fn reports_the_agent_of_a_departed_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.cluster.forget(&name("pve-04"));
        fixture.cluster.monitoring.departed.insert(name("pve-04"));
        expect!["info the agent on pve-04: the agent on pve-04 needs attention: it still reports, but its node has left the nodelist"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(state(&fixture, "pve-04"), State::Degraded);
    }

    #[test]
    fn newer_agent_may_send_unknown_families() {
        let fixture = with_agent(AgentRecord {
            newer_version: Some("2.0.0".to_owned()),
            unknown_families: 1,
            ..AgentRecord::default()
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
