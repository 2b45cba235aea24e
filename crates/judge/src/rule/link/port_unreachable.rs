//! Explains a silent agent by its last known path: the peers have lost the node on the agent's card,
//! by corosync or by echo tests, and still reach it on a corosync link elsewhere.

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::network_tests::{Delivery, Echo};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::cluster::witness::nodelist;
use health::element::Element;
use health::purpose::Purpose;
use health::state::impact;
use health::state::knet::is_connected;
use health::topology::{GraphNode, Need, Stack};
use health::world::membership::id_of;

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
    graph
        .nodes
        .iter()
        .filter(|(name, _)| scene.node(name).is_none())
        .filter_map(|(name, node)| unreachable_port_finding(name, node, &peers))
        .collect()
}

/// Blames the NIC of a silent agent if the peers have lost the node on that NIC, but still reach it
/// on another corosync link.
fn unreachable_port_finding(
    name: &NodeName,
    node: &GraphNode,
    peers: &[FreshNode<'_>],
) -> Option<Finding> {
    let id = id_of(nodelist(peers)?.1, name)?;
    let agent = node.need(&Purpose::Collector)?.only_stack()?;
    let card = agent.card()?;

    let mut on_card = Vec::new();
    let mut failed = Vec::new();
    let mut is_alive = false;
    for need in &node.needs {
        let contacts = peer_contacts(need, id, peers);
        let is_reached = contacts.iter().any(|contact| contact.is_reached);
        if !uses_only_ports_of(need, agent) {
            is_alive |= is_reached && matches!(need.purpose, Purpose::Corosync(_));
        } else if is_reached {
            // The card works, so the agent is silent for another reason.
            return None;
        } else {
            on_card.push(need);
            failed.extend(contacts);
        }
    }
    if !is_alive || failed.is_empty() {
        return None;
    }

    let mut impact = Vec::new();
    for need in &on_card {
        impact.extend(impact::of_need(peers.first()?, name, need));
    }
    on_card.retain(|need| need.purpose != Purpose::Collector);
    let damage = Damage(on_card);

    let headline = format!("{name} is unreachable over {card}");
    let text = Text::new(headline, damage.describe())
        .and("its agent is silent for the same reason; the node itself runs");
    let remedy = format!(
        "Check the cable and the switch port of {card} on {name}. The node answers on its other corosync address."
    );
    let subject = Element::Iface(name.clone(), card.clone());
    let mut found = Finding::new(damage.severity(), subject, text)
        .impact(impact)
        // The incident must outlast a restart of the collector, which forgets the last known paths.
        .with_evidence(
            name,
            Family::Links,
            format!("its agent last reported over {card}"),
        )
        // The links of a node that has lost power go down one after the other.
        .delay(PINGS_NOTICE)
        .remedy(remedy);

    for contact in failed {
        found = match contact.purpose {
            Purpose::Corosync(link) => {
                let words = format!("link {link} to {name}: disconnected");
                found.with_evidence(contact.peer, Family::Corosync, words)
            }
            _ => {
                let words = format!("test packets to {name} are lost");
                found.with_evidence(contact.peer, Family::Tests, words)
            }
        };
    }
    Some(found)
}

fn uses_only_ports_of(need: &Need, card: &Stack) -> bool {
    let mut stacks = need.stacks().peekable();
    stacks.peek().is_some() && stacks.all(|own| !own.ports.is_empty() && own.ports == card.ports)
}

/// Whether one peer reaches the silent node in one network.
struct Contact<'a> {
    peer: &'a NodeName,
    purpose: &'a Purpose,
    is_reached: bool,
}

/// Returns, for each peer that can tell, whether it reaches the node with this corosync id in the
/// network of `need`.
fn peer_contacts<'a>(need: &'a Need, id: u32, peers: &'a [FreshNode<'_>]) -> Vec<Contact<'a>> {
    let mut contacts = Vec::new();
    for peer in peers {
        let is_reached = match need.purpose {
            Purpose::Corosync(link) => is_connected(peer, id, link),
            _ => echo_test_to(peer, need).map(|echo| echo.delivery != Some(Delivery::Lost)),
        };
        contacts.extend(is_reached.map(|is_reached| Contact {
            peer: peer.name(),
            purpose: &need.purpose,
            is_reached,
        }));
    }

    // An echo test is lost only if TCP gets no answer either, so a dead agent does not explain that.
    // Any other result proves nothing, because it can be older than the fault.
    let is_tested = !matches!(need.purpose, Purpose::Corosync(_));
    if is_tested && contacts.iter().any(|contact| contact.is_reached) {
        return Vec::new();
    }
    contacts
}

fn echo_test_to<'a>(peer: &'a FreshNode<'_>, need: &Need) -> Option<&'a Echo> {
    let mut echoes = peer.tests()?.echoes.iter();
    echoes.find(|echo| Some(echo.destination) == need.address)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::network_testing::*;
    use expect_test::expect;
    use facts::network_tests::Delivery;
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{bad_end, set_echoes};

    #[test]
    fn needs_a_lost_link_on_the_card_and_a_working_one_elsewhere() {
        let mut fixture = separate();
        fixture
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        assert!(fixture.found(RULE).is_empty());
        disconnect(&mut fixture, 1, |one, other| one == 3 || other == 3);
        expect!["critical pve-03/nic0: pve-03 is unreachable over nic0: no path to storage pbs, the gateway and the management network, corosync link 1 is down; its agent is silent for the same reason; the node itself runs"].assert_eq(&alarms(&fixture));
        disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn echo_tests_show_a_dead_card_without_corosync() {
        let mut fixture = layout(3, &format!("{STOCK}{SEPARATE}"), &["10.20.0"], &[]);
        fixture
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        assert!(fixture.found(RULE).is_empty());

        set_echoes(&mut fixture, "10.40.0", bad_end(3, Delivery::Lost));
        assert!(fixture.found(RULE).is_empty(), "that is another card");

        set_echoes(&mut fixture, "10.10.0", bad_end(1, Delivery::Lost));
        assert!(fixture.found(RULE).is_empty(), "pve-02 still reaches it");

        set_echoes(&mut fixture, "10.10.0", bad_end(3, Delivery::Lost));
        assert_eq!(fixture.found(RULE), ["critical pve-03/nic0"]);
    }
}
