//! Finds ports or whole bonds whose LACP frames get no answer. The switch port is not in a link
//! aggregation group, the group is static, or the port has stopped passing frames.
//!
//! Also finds the reverse: a bond that has left LACP, and has lost its network with that.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::corosync_link_down::PINGS_NOTICE;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondMode, BondPort};
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::{ConnectionState, FreshNode, Node};
use health::element::Element;
use health::purpose::Purpose;
use health::state::{impact, knet, lacp};
use health::topology::{Graph, Need};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-no-lacp-partner",
    page: include_str!("../../../../../docs/rules/bond-no-lacp-partner.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "LACP is answered again",
});

/// The interval of LACP's frames at the slow rate. A restarted switch answers no sooner.
const SLOW_RATE_MS: u64 = 30_000;
/// A new link shows a timeout until it has a partner, which LACP gives three frames.
const FINDS_PARTNER_MS: u64 = 3 * SLOW_RATE_MS;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    // In a maintenance, a bond can leave LACP before its switch does.
    for node in scene.nodes() {
        for bond in node.bonds().into_iter().flatten() {
            if lacp::is_lacp(bond) {
                found.extend(unanswered_lacp_findings(&node, bond));
            } else if !scene.expects_downtime_of(node.name()) {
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
    lacp::up(bond).next()?;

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
    (earliest_ms..=left_ms.saturating_add(FINDS_PARTNER_MS)).contains(&lost_ms)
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
        .recovers_as(format!("{bond} of {name} carries traffic again"))
        .remedy(format!(
            "On the console of {name}, set `bond-mode 802.3ad` for {bond} in /etc/network/interfaces and run \
             `ifreload -a`. Or make the switch ports suit {mode}."
        ))
        .undo(format!("Set `bond-mode {mode}` again."))
}

/// Returns one finding for the bond if no port that is up has an LACP partner, or else one for each
/// port without a partner.
fn unanswered_lacp_findings(node: &FreshNode<'_>, bond: &Bond) -> Vec<Finding> {
    let up: Vec<&BondPort> = lacp::up(bond).collect();
    let alone = lacp::unanswered(bond);

    if alone.len() == up.len() {
        let Some(longest) = up.iter().map(|port| partner_wait_delay(node, port)).max() else {
            return Vec::new();
        };
        return vec![unanswered_bond_finding(node, bond, &up).delay(longest)];
    }

    alone
        .into_iter()
        .map(|port| unanswered_port_finding(node, bond, port).delay(partner_wait_delay(node, port)))
        .collect()
}

/// Returns how long the port may lack an LACP partner before that is reported.
fn partner_wait_delay(node: &FreshNode<'_>, port: &BondPort) -> Delay {
    if !lacp::is_state_known(port) {
        return Delay::CONFIRM.after_timer(SLOW_RATE_MS);
    }

    let new_link = Delay::CONFIRM.after_timer(FINDS_PARTNER_MS);
    let has_booted = node.node.past.boots.within(new_link.ms(), node.now) > 0;
    let has_lost_partner = node.node.past.ports.get(&port.name).is_some_and(|past| {
        past.lacp_partner.is_some() && !node.now.is_within(past.got_carrier_ms, new_link.ms())
    });

    // On a link that stayed up, LACP has already waited for its three frames.
    if has_lost_partner && !has_booted {
        Delay::SPREAD
    } else {
        new_link
    }
}

fn unanswered_bond_finding(node: &FreshNode<'_>, bond: &Bond, up: &[&BondPort]) -> Finding {
    let name = node.name();
    let headline = format!("the switch does not answer LACP on {} of {name}", bond.name);
    let detail = match up.len() {
        1 => "its one working port is not aggregated".to_owned(),
        count => format!("of its {count} ports that are up only one carries traffic"),
    };
    let text = Text::new(headline, detail);

    let ports = lacp::elements(name, up);
    let found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), bond.name.clone()),
        text,
    )
    .with_symptoms(ports.clone())
    .impact(ports)
    .remedy(format!(
        "On the switch, put the ports of {} into one LACP group; a static group does not answer. `{}` \
         shows the partner as soon as the switch answers.",
        lacp::names(up),
        shell!("cat /proc/net/bonding/{}", bond.name)
    ))
    .undo("Take the switch ports out of the group again.");
    found.with_evidence(
        name,
        Family::Bonds,
        format!("{}: no LACP partner answers", bond.name),
    )
}

fn unanswered_port_finding(node: &FreshNode<'_>, bond: &Bond, port: &BondPort) -> Finding {
    let (name, port) = (node.name(), &port.name);
    let text = Text::new(
        format!("the switch does not answer LACP on {port} of {name}"),
        format!(
            "its link is up, and other ports of {} are answered, so {port} carries nothing",
            bond.name
        ),
    );

    let subject = Element::Iface(name.clone(), port.clone());
    Finding::new(Severity::Warning, subject.clone(), text)
        .impact([subject])
        .with_evidence(name, Family::Bonds, format!("{port}: no LACP partner answers"))
        .remedy(format!(
            "Check the switch port of {port}: it must pass frames and be in the same LACP group as the other ports of {}, and the cable must be in the right port.",
            bond.name
        ))
        .undo("Take the switch port out of the group again.")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::delay::Delay;
    use crate::lease::testing::take;
    use crate::network_testing::{LACP, TRUNK, configuration, disconnect, trunk};
    use crate::rule::corosync::{corosync_node_left, corosync_quorum_lost};
    use crate::rule::node::node_silent;
    use crate::rule::storage::ceph_testing::causes;
    use crate::testing::{ClusterFixture, mac, set_cmap, value};
    use expect_test::expect;
    use facts::bond::{BondMode, Churn, MiiStatus};
    use facts::cmap::CmapValue;
    use health::cluster::ConnectionState;

    const NOBODY: &str = "00:00:00:00:00:00";

    #[test]
    fn reports_single_port_without_lacp_partner() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].partner_mac = Some(mac(NOBODY));
        });
        expect!["warning pve-03/eno2: the switch does not answer LACP on eno2 of pve-03: its link is up, and other ports of bond0 are answered, so eno2 carries nothing"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn bond_without_any_lacp_partner_is_one_finding() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            for port in &mut value(&mut report.bonds)[0].slaves {
                port.partner_mac = Some(mac(NOBODY));
            }
        });
        expect!["warning pve-03/bond0: the switch does not answer LACP on bond0 of pve-03: of its 2 ports that are up only one carries traffic"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.partner_mac = Some(mac(NOBODY));
            for port in &mut bond.slaves {
                port.partner_mac = None;
            }
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/bond0"]);
    }

    #[test]
    fn ignores_down_settling_and_non_lacp_ports() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.partner_mac = Some(mac(NOBODY));
            port.actor_churn = Some(Churn::Monitoring);
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.actor_churn = Some(Churn::Churned);
            port.mii_status = Some(MiiStatus::Down);
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.mode = Some(BondMode::ActiveBackup);
            bond.slaves[1].mii_status = Some(MiiStatus::Up);
        });
        assert!(fixture.found(RULE).is_empty());
    }

    fn first_delay(fixture: &ClusterFixture) -> Delay {
        crate::rule::findings_of(RULE, &fixture.scene())[0].delay
    }

    #[test]
    fn reports_mute_port_as_soon_as_its_state_shows_it() {
        // Expired and defaulted as the kernel shows them, and a switch that does not hear the port.
        for (actor, partner) in [(143, 55), (71, 0), (15, 135)] {
            let mut fixture = ClusterFixture::healthy();
            fixture.edit("pve-03", |report| {
                let port = &mut value(&mut report.bonds)[0].slaves[1];
                port.actor_churn = Some(Churn::Monitoring);
                (port.actor_port_state, port.partner_port_state) = (Some(actor), Some(partner));
            });
            assert_eq!(fixture.found(RULE), ["warning pve-03/eno2"]);
            assert_eq!(first_delay(&fixture), Delay::SPREAD);
        }
    }

    #[test]
    fn new_link_gets_time_to_find_its_partner() {
        let mut fixture = ClusterFixture::healthy();
        for carrier in [false, true] {
            fixture.edit("pve-03", |report| {
                value(&mut report.links)[1].carrier = Some(carrier);
                value(&mut report.bonds)[0].slaves[1].actor_port_state = Some(199);
            });
        }
        assert_eq!(first_delay(&fixture).ms(), 93_000);
    }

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
