//! Explains a silent agent by its last known path: the peers have lost the node on the corosync
//! links that share the agent's card, and still reach it on another one.

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::report::Family;
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::purpose::Purpose;
use health::state::impact;
use health::state::knet::is_connected;
use health::state::membership::id_of;
use health::topology::{GraphNode, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "port-unreachable",
    page: include_str!("../../../../../docs/rules/port-unreachable.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the node is reachable over it again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let peers: Vec<FreshNode<'_>> = scene.nodes().collect();
    let silent = graph
        .nodes
        .iter()
        .filter(|(name, _)| scene.node(name).is_none());
    silent
        .filter_map(|(name, node)| finding(name, node, &peers))
        .collect()
}

fn finding(name: &NodeName, node: &GraphNode, peers: &[FreshNode<'_>]) -> Option<Finding> {
    let id = id_of(nodelist(peers)?.1, name)?;
    let agent = node.need(&Purpose::Collector)?.only_stack()?;
    let is_on_card = |need: &Need| {
        let mut stacks = need.stacks().peekable();
        stacks.peek().is_some() && stacks.all(|it| !it.ports.is_empty() && it.ports == agent.ports)
    };
    let (mut lost, mut is_alive) = (Vec::new(), false);
    for need in &node.needs {
        let Purpose::Corosync(link) = need.purpose else {
            continue;
        };
        let reports = Vec::from_iter(peers.iter().filter_map(|peer| is_connected(peer, id, link)));
        match (is_on_card(need), reports.contains(&true)) {
            // The card works, so the agent is silent for another reason.
            (true, true) => return None,
            (true, false) if !reports.is_empty() => lost.push(link),
            (_, is_up) => is_alive |= is_up,
        }
    }
    let card = agent.card().filter(|_| is_alive && !lost.is_empty())?;
    let mut damage = Damage(node.needs.iter().filter(|need| is_on_card(need)).collect());
    let takes = damage
        .0
        .iter()
        .flat_map(|need| Some(impact::of_need(peers.first()?, name, need)));
    let takes = Vec::from_iter(takes.flatten());
    damage.0.retain(|need| need.purpose != Purpose::Collector);
    let text = Text::new(
        format!("{name} is unreachable over {card}"),
        damage.describe(),
    )
    .and("its agent is silent for the same reason; the node itself runs");
    let remedy = format!(
        "Check the cable and the switch port of {card} on {name}. The node answers on its other corosync address."
    );
    let subject = Element::Iface(name.clone(), card.clone());
    let mut found = Finding::new(damage.severity(), subject, text)
        .takes(takes)
        // The incident must outlast a restart of the collector, which forgets the last known paths.
        .seen_in(
            name,
            Family::Links,
            format!("its agent last reported over {card}"),
        )
        // The links of a node that has lost power go down one after the other.
        .delay(PINGS_NOTICE)
        .remedy(remedy);
    for peer in peers.iter().filter(|it| {
        lost.iter()
            .any(|link| is_connected(*it, id, *link).is_some())
    }) {
        let words = format!("link {} to {name}: disconnected", listed(&lost));
        found = found.seen_in(peer.name(), Family::Corosync, words);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::network_testing::*;
    use expect_test::expect;
    use health::cluster::ConnectionState;

    #[test]
    fn needs_a_lost_link_on_the_card_and_a_working_one_elsewhere() {
        let mut fixture = separate();
        fixture
            .hearing("pve-03", ConnectionState::Silent)
            .advance_s(60);
        assert!(fixture.found(RULE).is_empty());
        disconnect(&mut fixture, 1, |one, other| one == 3 || other == 3);
        expect!["critical pve-03/nic0: pve-03 is unreachable over nic0: no path to storage pbs, the gateway and the management network, corosync link 1 is down; its agent is silent for the same reason; the node itself runs"].assert_eq(&alarms(&fixture));
        disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
        assert!(fixture.found(RULE).is_empty());
    }
}
