//! Finds a bond that has left LACP, and has lost its network with that.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule::faults::REDUNDANCY;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondMode};
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use health::cluster::{ConnectionState, FreshNode, Node};
use health::element::Element;
use health::fault::LacpWait;
use health::purpose::Purpose;
use health::state::{impact, knet};
use health::topology::{Graph, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-left-lacp",
    page: include_str!("../../../../../docs/rules/bond-left-lacp.md"),
    recovery: "the bond carries traffic again",
    ..REDUNDANCY
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    // In a maintenance, a bond can leave LACP before its switch does.
    for node in scene.nodes() {
        for bond in node.bonds().into_iter().flatten() {
            if bond.mode != Some(BondMode::Ieee8023ad) && !scene.expects_downtime_of(node.name()) {
                found.extend(lost_peers_finding(scene, &node, bond));
            }
        }
    }

    for node in scene.cluster.nodes.values() {
        if node.seen.connection == ConnectionState::Silent
            && node.past.going_down.is_none()
            && !scene.expects_downtime_of(&node.name)
        {
            for bond in node.past.bonds.keys() {
                found.extend(lost_agent_finding(scene, node, bond));
            }
        }
    }
    found
}

/// Blames the bond if a corosync link over it lost its last peer when it left LACP.
fn lost_peers_finding(scene: &Scene<'_>, node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let left_ms = node.node.past.bonds.get(&bond.name)?.left_lacp_ms?;
    // Without a port that is up, the mode does not matter.
    bond.slaves.iter().find(|port| port.is_up())?;

    let name = node.name();
    let graph = scene.cluster.graph(scene.now);
    let link = link_lost_with_lacp(&graph, node, &bond.name, left_ms)?;

    let lost = impact::of_interface(node, &bond.name);
    let to_peer = lost
        .iter()
        .find(|element| matches!(element, Element::Knet { link: own, .. } if *own == link))?;

    let effect = format!("corosync link {link} lost its peers");
    let mut found = left_lacp_finding(name, &bond.name, bond.mode.as_ref()?, &effect)
        .with_evidence(name, Family::Corosync, format!("link {link}: disconnected"))
        .ends_with(to_peer.clone());

    let mut broken = Vec::from_iter(graph.needs_of(name));
    broken.retain(|need| depends_on(need, &bond.name));
    found.severity = Damage(broken).severity();
    Some(found.impact(lost))
}

/// Returns a corosync link over the bond that has had no peer since the bond left LACP at `left_ms`.
fn link_lost_with_lacp(
    graph: &Graph,
    node: &FreshNode<'_>,
    bond: &IfaceName,
    left_ms: u64,
) -> Option<LinkNumber> {
    let peer_counts = knet::peer_counts(node.corosync()?);
    for (_, link, times) in knet::all_transitions(node) {
        if let Some(need) = graph.need(node.name(), &Purpose::Corosync(link))
            && depends_on(need, bond)
            && let Some(changed_ms) = times.latest_ms()
            && follows(changed_ms, left_ms)
            && matches!(peer_counts.get(&link), Some((0, _)))
        {
            return Some(link);
        }
    }
    None
}

/// Blames the bond if an agent that reports over it fell silent when it left LACP.
fn lost_agent_finding(scene: &Scene<'_>, node: &Node, bond: &IfaceName) -> Option<Finding> {
    let left_ms = node.past.bonds.get(bond)?.left_lacp_ms?;
    let graph = scene.cluster.graph(scene.now);
    let agent = graph.need(&node.name, &Purpose::Collector)?;
    if !follows(node.seen.heard_at_ms?, left_ms) || !depends_on(agent, bond) {
        return None;
    }

    let modes = [
        node.seen.running_bond_mode(bond),
        node.seen.configured_bond_mode(bond),
    ];
    let mode = modes
        .into_iter()
        .flatten()
        .find(|mode| **mode != BondMode::Ieee8023ad)?;

    let witness = scene.nodes().next()?;
    let mut lost = Vec::new();
    let mut has_other_link = false;
    for need in graph.needs_of(&node.name) {
        if depends_on(need, bond) {
            lost.extend(impact::of_need(&witness, &node.name, need));
        } else if matches!(need.purpose, Purpose::Corosync(_)) {
            has_other_link = true;
        }
    }
    if !has_other_link {
        lost.push(Element::Node(node.name.clone()));
    }

    Some(left_lacp_finding(&node.name, bond, mode, "its agent fell silent").impact(lost))
}

/// Whether a loss at `lost_ms` can come from leaving LACP at `left_ms`. The ports go down just before
/// the mode changes, and the switch gives up on them after three frames at the latest.
fn follows(lost_ms: u64, left_ms: u64) -> bool {
    let earliest_ms = left_ms.saturating_sub(Delay::SPREAD.ms());
    (earliest_ms..=left_ms.saturating_add(LacpWait::ThreeFrames.ms())).contains(&lost_ms)
}

fn depends_on(need: &Need, bond: &IfaceName) -> bool {
    need.only_stack().is_some_and(|stack| stack.uses(bond))
}

/// Reports a change of mode that was followed by `effect`.
fn left_lacp_finding(name: &NodeName, bond: &IfaceName, mode: &BondMode, effect: &str) -> Finding {
    let text = Text::new(
        format!("{bond} of {name} was changed from LACP to {mode}"),
        format!("then {effect}, so the switch probably still expects LACP"),
    );

    let subject = Element::Iface(name.clone(), bond.clone());
    Finding::new(Severity::Warning, subject, text)
        // The loss of the node must not count as the cause of the change.
        .with_symptoms([])
        .delay(PINGS_NOTICE)
        .with_evidence(name, Family::Bonds, format!("{bond}: changed to {mode}"))
        .remedy(format!(
            "On the console of {name}, set `bond-mode 802.3ad` for {bond} in /etc/network/interfaces and run \
             `ifreload -a`. Or make the switch ports suit {mode}."
        ))
        .undo(format!("Set `bond-mode {mode}` again."))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::testing::take;
    use crate::network_testing::{LACP, TRUNK, configuration, disconnect, trunk};
    use crate::rule::corosync::{corosync_node_left, corosync_quorum_lost};
    use crate::rule::node::node_silent;
    use crate::rule::storage::ceph_testing::causes;
    use crate::testing::{ClusterFixture, set_cmap, value};
    use expect_test::expect;
    use facts::bond::BondMode;
    use facts::cmap::CmapValue;
    use health::cluster::ConnectionState;

    /// Sets whether pve-03 reaches its peers, in corosync's statistics of link 0.
    fn count_as_connected(fixture: &mut ClusterFixture, is_connected: bool) {
        let keys = [1, 2].map(|peer| {
            let key = format!("stats.knet.node{peer}.link0.connected");
            (key, CmapValue::U64(is_connected.into()))
        });
        fixture.edit("pve-03", |report| set_cmap(report, keys));
    }

    fn running_xor() -> ClusterFixture {
        let mut fixture = trunk(LACP);
        count_as_connected(&mut fixture, true);
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].mode = Some(BondMode::BalanceXor);
        });
        fixture
    }

    fn configured_xor() -> ClusterFixture {
        let mut fixture = trunk(LACP);
        let text = TRUNK.replace("{mode}", "bond-mode balance-xor");
        fixture.edit("pve-03", |report| {
            value(&mut report.interfaces).current = Some(configuration(&text, 3));
        });
        fixture
    }

    fn cut_off(fixture: &mut ClusterFixture) {
        disconnect(fixture, 0, |one, other| one == 3 || other == 3);
        count_as_connected(fixture, false);
        fixture.leave(3);
    }

    #[test]
    fn leaving_lacp_explains_lost_quorum() {
        let mut fixture = running_xor();
        assert!(fixture.advance_s(5).found(RULE).is_empty());

        cut_off(&mut fixture);
        expect!["critical pve-03/bond0: bond0 of pve-03 was changed from LACP to balance-xor: then corosync link 0 lost its peers, so the switch probably still expects LACP"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(causes(&fixture, corosync_quorum_lost::RULE), [RULE.name]);
    }

    #[test]
    fn changed_file_explains_a_silent_node() {
        let mut fixture = configured_xor();
        assert!(fixture.found(RULE).is_empty());

        fixture
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        expect!["warning pve-03/bond0: bond0 of pve-03 was changed from LACP to balance-xor: then its agent fell silent, so the switch probably still expects LACP"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(causes(&fixture, node_silent::RULE), [RULE.name]);

        fixture.leave(3);
        assert_eq!(causes(&fixture, corosync_node_left::RULE), [RULE.name]);
    }

    #[test]
    fn change_of_mode_in_a_maintenance_is_not_blamed() {
        let mut fixture = configured_xor();
        take(&mut fixture, "pve-03");
        fixture
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn old_change_of_mode_is_not_blamed() {
        let mut fixture = running_xor();
        cut_off(fixture.advance_s(120));
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = configured_xor();
        fixture
            .advance_s(120)
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        assert!(fixture.found(RULE).is_empty());
    }
}
