//! Finds nodes whose agent is silent while their peers still have them as members. A node that the
//! peers miss is down or cut off, which is another finding.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::report::Family;
use health::cluster::ConnectionState;
use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, Node};
use health::element::Element;
use health::purpose::Purpose;
use health::world::membership::{agreed_membership, id_of, reforming_ms};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-silent",
    page: include_str!("../../../../../docs/rules/node-silent.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::ExpectedOnTarget,
    // The pre-maintenance safety check (the gate) looks at every node's membership itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "its agent reports again",
});

/// The time that agents have to connect after the collector starts.
const START_MS: u64 = 120_000;

/// The minimum time assumed for corosync to drop a dead node, also if its timeouts are unknown.
const REFORMS_MS: u64 = 9_000;
/// The time that the peers get to report a dead node after corosync has dropped it.
const MISSED_MS: u64 = 5_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let fresh: Vec<FreshNode<'_>> = scene.nodes().collect();
    scene
        .cluster
        .nodes
        .values()
        .filter(|node| is_silent(scene, node))
        .filter_map(|node| silent_agent_finding(scene, node, &fresh))
        .collect()
}

/// Whether the agent has stopped reporting, or has not connected within [`START_MS`] of the
/// collector's start.
pub(crate) fn is_silent(scene: &Scene<'_>, node: &Node) -> bool {
    match node.seen.connection {
        ConnectionState::Silent => true,
        ConnectionState::NeverHeard => scene.now.mono_ms >= START_MS,
        ConnectionState::Connected | ConnectionState::Revoked => false,
    }
}

/// Reports a silent agent if its node is still a corosync member, or is the only node.
fn silent_agent_finding(
    scene: &Scene<'_>,
    node: &Node,
    fresh: &[FreshNode<'_>],
) -> Option<Finding> {
    let name = &node.name;
    let is_alone = scene.cluster.nodes.len() == 1;
    let (severity, text) = if is_alone {
        let text = Text::new(
            format!("{name} does not answer"),
            "the node, its network or its agent is down",
        );
        (Severity::Critical, text)
    } else if is_still_member(node, fresh) == Some(true) {
        let mut text = Text::new(
            format!("the agent on {name} stopped reporting"),
            "the node itself runs",
        );
        if let Some(card) = agent_card_without_corosync(scene, name) {
            text = text.and(&format!(
                "either the agent or its path over {card} has failed"
            ));
        }
        (Severity::Warning, text)
    } else {
        return None;
    };

    let record = scene.cluster.monitoring.agents.get(name);
    let text = match record.and_then(|record| record.earlier_report) {
        Some(at) => text.and(&format!("its last report was at about {at:.0}")),
        None => text,
    };

    let found = Finding::new(severity, Element::Node(name.clone()), text)
        .with_symptoms([Element::Need(name.clone(), Purpose::Collector)])
        .recovers_as(format!("{name} reports again"))
        .with_evidence(name, Family::Agent, "its agent stopped reporting")
        .remedy(format!(
            "`systemctl status quorate-agent` and `journalctl -u quorate-agent` on {name}; from there, does the \
             collector's port 7460 answer?"
        ));
    Some(found)
}

/// Whether the peers still have the silent node as a member.
fn is_still_member(node: &Node, fresh: &[FreshNode<'_>]) -> Option<bool> {
    let (_, conf) = nodelist(fresh)?;

    // A peer's report shows that the node is alive only if it was read after corosync would have
    // dropped a dead node.
    let missed_ms = reforming_ms(fresh).max(REFORMS_MS) + MISSED_MS;
    let heard_at_ms = node.seen.heard_at_ms;
    let missed_at_ms = heard_at_ms.map_or(0, |heard_ms| heard_ms.saturating_add(missed_ms));

    let mut peers = fresh.to_vec();
    peers.retain(|peer| has_reported_since(peer, missed_at_ms));
    agreed_membership(&peers, id_of(conf, &node.name)?)
}

/// Returns the card over which the agent last reported, if it carries no corosync link. Only the
/// peers' echo tests can then show its failure.
fn agent_card_without_corosync(scene: &Scene<'_>, name: &NodeName) -> Option<IfaceName> {
    let graph = scene.cluster.graph(scene.now);
    let node = graph.nodes.get(name)?;
    let agent = node.need(&Purpose::Collector)?.only_stack()?;

    for need in &node.needs {
        if matches!(need.purpose, Purpose::Corosync(_))
            && need.stacks().any(|stack| stack.shares_a_port_with(agent))
        {
            return None;
        }
    }
    agent.card().cloned()
}

/// Returns whether the peer's corosync state was read at or after `at_ms`.
fn has_reported_since(peer: &FreshNode<'_>, at_ms: u64) -> bool {
    let held = peer.node.held(Family::Corosync);
    held.and_then(|held| u64::try_from(held.read_at_ms).ok())
        .is_some_and(|read_ms| read_ms >= at_ms)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::ClusterFixture;
    use expect_test::expect;
    use health::cluster::ConnectionState;

    #[test]
    fn reports_silent_agent_once_peers_confirm_the_node() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.connection("pve-04", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
        // Corosync needs 15 s to drop a dead node of eight, and the peers 5 s to report that.
        assert!(fixture.advance_s(20).found(RULE).is_empty());
        fixture.advance_s(1);
        expect!["warning pve-04: the agent on pve-04 stopped reporting: the node itself runs"]
            .assert_eq(&fixture.sentences(RULE));
        fixture.leave(4);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn finds_nothing_if_all_agents_are_silent() {
        let mut fixture = ClusterFixture::healthy();
        fixture.connection("pve-04", ConnectionState::Silent);
        fixture.now.mono_ms += 21_000;
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn names_the_last_report_from_before_the_start() {
        let mut fixture = ClusterFixture::with_nodes(1);
        fixture.connection("pve-01", ConnectionState::NeverHeard);
        let record = fixture
            .cluster
            .monitoring
            .agents
            .entry(crate::testing::node_name(1));
        record.or_default().earlier_report = Some(jiff::Timestamp::UNIX_EPOCH);
        assert!(
            fixture
                .sentences(RULE)
                .ends_with("was at about 1970-01-01T00:00:00Z")
        );
    }

    #[test]
    fn ignores_a_revoked_node() {
        let mut fixture = ClusterFixture::healthy();
        fixture.connection("pve-04", ConnectionState::Revoked);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn silent_standalone_node_is_critical() {
        let mut fixture = ClusterFixture::with_nodes(1);
        fixture.connection("pve-01", ConnectionState::Silent);
        expect![
            "critical pve-01: pve-01 does not answer: the node, its network or its agent is down"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn names_the_card_that_corosync_does_not_watch() {
        use crate::network_testing::{SEPARATE, STOCK, layout};
        let sentences = |ring: &str| {
            let mut fixture = layout(3, &format!("{STOCK}{SEPARATE}"), &[ring], &[]);
            fixture
                .connection("pve-03", ConnectionState::Silent)
                .advance_s(60);
            fixture.sentences(RULE)
        };
        expect!["warning pve-03: the agent on pve-03 stopped reporting: the node itself runs; either the agent or its path over nic0 has failed"].assert_eq(&sentences("10.20.0"));
        expect!["warning pve-03: the agent on pve-03 stopped reporting: the node itself runs"]
            .assert_eq(&sentences("10.10.0"));
    }
}
