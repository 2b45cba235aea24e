//! Finds switches that are down, pass no traffic with their links up, or are the only thing that
//! silent nodes have in common.
//!
//! The evidence comes from the node ports that are plugged into the switch. Each port's switch
//! (declared, LLDP or LACP) is remembered, because a port without carrier has no neighbour. If the
//! switch is unknown, ports of several nodes that lost carrier together are assumed to share one.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack;
use crate::rule::outage::{Resets, with_reset_prediction};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::ConnectionState;
use health::cluster::{FreshNode, RememberedValue, witness};
use health::element::Element;
use health::state::impact;
use health::state::knet::links_across;
use health::state::switch::{PortSignal, SwitchPort};
use health::topology::is_nic;
use health::world::Bond;
use health::world::membership::lacks_quorum;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "switch-down",
    page: include_str!("../../../../../docs/rules/switch-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::ExpectedOnTarget,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the links are back",
});

/// Ports that lose carrier within this time count as one event.
const TOGETHER_MS: u64 = 5_000;
/// Nodes whose last messages are this close count as going silent together.
const SILENT_TOGETHER_MS: u64 = 10_000;
/// The placeholder for an unknown switch's name.
const UNKNOWN: &str = "not known";
/// The number of nodes that must lose a port together for the switch to be blamed, even if other
/// ports of that switch are up.
const MANY: usize = 3;
/// The time in which all agents reach a collector that has just started.
const CONNECT_MS: u64 = 10_000;

/// Diagnoses each known switch, and then the ports of an unknown switch that lost carrier together.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let health = scene.health();
    if health.are_all_ports_up() {
        return Vec::new();
    }

    let mut switches = health.switches();
    let mut unassigned = largest_joint_loss(&switches.remove(&None).unwrap_or_default());

    let mut found = Vec::new();
    for (name, ports) in switches {
        let Some(name) = name else {
            continue;
        };
        let switch = Switch::new(name, ports);
        let Some(mut fault) = switch.diagnose(scene, &mut unassigned) else {
            continue;
        };
        if lacks_first_reports(scene, &switch.ports) {
            fault = fault.delay(Delay::timer(CONNECT_MS));
        }
        found.push(fault);
    }

    // Silence cannot tell which of several switches is at fault.
    if found
        .iter()
        .filter(|fault| has_only_silence_as_evidence(fault))
        .count()
        > 1
    {
        found.retain(|fault| !has_only_silence_as_evidence(fault));
    }

    if node_count(&unassigned) >= MANY {
        let text = Text::new(
            format!("{} lost link together", counted(unassigned.len(), "port")),
            format!("{}; their switch is unknown", list_ports(&unassigned)),
        );
        found.push(switch_finding(
            scene,
            UNKNOWN,
            Severity::Critical,
            text,
            &unassigned,
        ));
    }
    found
}

fn has_only_silence_as_evidence(finding: &Finding) -> bool {
    finding
        .evidence
        .iter()
        .all(|seen| seen.family == Family::Agent)
}

/// A switch with the nodes' ports that are plugged into it, also sorted by their state.
#[derive(Default)]
struct Switch<'a> {
    name: String,
    ports: Vec<SwitchPort<'a>>,
    up: Vec<SwitchPort<'a>>,
    without_carrier: Vec<SwitchPort<'a>>,
    without_lacp: Vec<SwitchPort<'a>>,
    /// The ports of silent nodes.
    silent: Vec<SwitchPort<'a>>,
}

impl<'a> Switch<'a> {
    fn new(name: String, ports: Vec<SwitchPort<'a>>) -> Self {
        let mut switch = Self {
            name,
            ..Self::default()
        };
        for port in ports {
            match port.signal {
                PortSignal::Up => switch.up.push(port.clone()),
                PortSignal::NoCarrier(_) => switch.without_carrier.push(port.clone()),
                PortSignal::NoLacp => switch.without_lacp.push(port.clone()),
                PortSignal::Silent => switch.silent.push(port.clone()),
            }
            switch.ports.push(port);
        }
        switch
    }

    /// Tries each way to fail, the most certain first. `unassigned` has ports of an unknown switch
    /// that lost carrier together. A switch that went down at the same time takes them.
    fn diagnose(&self, scene: &Scene<'_>, unassigned: &mut Vec<SwitchPort<'a>>) -> Option<Finding> {
        self.all_links_lost(scene, unassigned)
            .or_else(|| self.nearly_all_links_lost(scene))
            .or_else(|| self.lacp_unanswered(scene))
            .or_else(|| self.all_nodes_silent(scene))
            .or_else(|| self.links_flapping(scene))
            .or_else(|| self.some_links_lost(scene))
    }

    fn has_a_link(&self) -> bool {
        !self.up.is_empty() || !self.without_lacp.is_empty()
    }

    /// Reports the switch as down if at least two nodes lost carrier to it and none has a link.
    /// Takes the `unassigned` ports too if they lost carrier at the same time.
    fn all_links_lost(
        &self,
        scene: &Scene<'_>,
        unassigned: &mut Vec<SwitchPort<'a>>,
    ) -> Option<Finding> {
        if node_count(&self.without_carrier) < 2 || self.has_a_link() {
            return None;
        }

        let mut lost = self.without_carrier.clone();
        let mut combined = largest_joint_loss(&lost);
        combined.extend_from_slice(unassigned);
        if largest_joint_loss(&combined).len() == combined.len() {
            lost.append(unassigned);
        }

        let all = counted(lost.len(), "port");
        let mut text = Text::new(
            format!("switch {} is down", self.name),
            format!("all {all} lost link ({})", list_ports(&lost)),
        );
        if !self.silent.is_empty() {
            let names = listed(node_names(&self.silent));
            text = text.and(&format!("also connected to it, and silent: {names}"));
        }

        // Losing nodes goes beyond losing a switch, so a maintenance of the switch must not hide
        // this finding.
        let mut symptoms = vec![Element::Switch(self.name.clone())];
        for port in &self.silent {
            symptoms.push(Element::Node(port.node.clone()));
            lost.push(port.clone());
        }

        let found = switch_finding(scene, &self.name, Severity::Critical, text, &lost);
        Some(found.with_symptoms(symptoms).delay(Delay::AT_ONCE))
    }

    /// Reports the switch as probably down if several nodes lost carrier at once, and too few still
    /// report a link to rule that out.
    fn nearly_all_links_lost(&self, scene: &Scene<'_>) -> Option<Finding> {
        let lost = &self.without_carrier;
        let with_link = [self.up.as_slice(), self.without_lacp.as_slice()].concat();
        if !were_lost_together(lost) || !witness::is_fault(node_count(lost), node_count(&with_link))
        {
            return None;
        }

        let rest = list_ports(&with_link);
        let text = Text::new(
            format!("switch {} seems to be down", self.name),
            format!("{} lost link; only {rest} reports one", list_ports(lost)),
        );
        Some(switch_finding(
            scene,
            &self.name,
            Severity::Critical,
            text,
            lost,
        ))
    }

    /// Reports the switch as hung if its links are up but several nodes get no LACP answer from it.
    fn lacp_unanswered(&self, scene: &Scene<'_>) -> Option<Finding> {
        let mut lost = self.without_lacp.clone();
        let mut denying = self.without_carrier.clone();
        for port in &self.up {
            if speaks_lacp(port) {
                denying.push(port.clone());
            } else {
                lost.push(port.clone());
            }
        }

        let reporting = node_count(&self.without_lacp);
        if reporting < 2 || !witness::is_fault(reporting, node_count(&denying)) {
            return None;
        }

        let name = &self.name;
        let text = Text::new(
            format!("switch {name} passes no traffic, though its links are up"),
            format!(
                "it stopped answering LACP ({})",
                list_ports(&self.without_lacp)
            ),
        );
        Some(switch_finding(scene, name, Severity::Critical, text, &lost))
    }

    /// Reports the switch or its rack as down if exactly the nodes on it went silent together.
    fn all_nodes_silent(&self, scene: &Scene<'_>) -> Option<Finding> {
        let names = node_names(&self.silent);
        if names.len() < 2
            || self.silent.len() < self.ports.len()
            || !went_silent_together(scene, &names)
        {
            return None;
        }

        let text = Text::new(
            format!("switch {} or its rack is down", self.name),
            format!("{} went silent together", listed(names)),
        );
        Some(switch_finding(
            scene,
            &self.name,
            Severity::Critical,
            text,
            &self.silent,
        ))
    }

    fn links_flapping(&self, scene: &Scene<'_>) -> Option<Finding> {
        let flapping = Vec::from_iter(self.ports.iter().filter(|port| port.flaps).cloned());
        if node_count(&flapping) < MANY {
            return None;
        }

        let all = counted(self.ports.len(), "port");
        let text = Text::new(
            format!("switch {} loses its links again and again", self.name),
            format!("{} of {all} ({})", flapping.len(), list_ports(&flapping)),
        );
        Some(switch_finding(
            scene,
            &self.name,
            Severity::Critical,
            text,
            &flapping,
        ))
    }

    fn some_links_lost(&self, scene: &Scene<'_>) -> Option<Finding> {
        let lost = largest_joint_loss(&self.without_carrier);
        if node_count(&lost) < MANY {
            return None;
        }

        let all = counted(self.ports.len(), "port");
        let text = Text::new(
            format!("switch {} lost {} of {all} at once", self.name, lost.len()),
            list_ports(&lost),
        );
        Some(switch_finding(
            scene,
            &self.name,
            Severity::Warning,
            text,
            &lost,
        ))
    }
}

/// Returns whether the ports were down before the collector started, and a node that may still have
/// a link has not reported yet.
fn lacks_first_reports(scene: &Scene<'_>, ports: &[SwitchPort<'_>]) -> bool {
    let has_undated_loss = ports
        .iter()
        .any(|port| port.signal == PortSignal::NoCarrier(None));
    let has_dated_loss = ports.iter().any(|port| lost_carrier_ms(port).is_some());

    let mut nodes = scene.cluster.nodes.values();
    has_undated_loss && !has_dated_loss && nodes.any(|node| node.held(Family::Links).is_none())
}

/// Returns whether several nodes lost these ports at once, unlike cables that fail over time. After
/// a restart of the collector the times are unknown.
fn were_lost_together(lost: &[SwitchPort<'_>]) -> bool {
    let is_undated = lost
        .iter()
        .all(|port| port.signal == PortSignal::NoCarrier(None));
    node_count(&largest_joint_loss(lost)) >= 2 || (is_undated && node_count(lost) >= 2)
}

fn speaks_lacp(port: &SwitchPort<'_>) -> bool {
    let Some(node) = &port.fresh else {
        return false;
    };

    Bond::with_port(node, port.iface).is_some_and(|bond| bond.is_lacp)
}

fn lost_carrier_ms(port: &SwitchPort<'_>) -> Option<u64> {
    match port.signal {
        PortSignal::NoCarrier(since) => since,
        PortSignal::NoLacp | PortSignal::Up | PortSignal::Silent => None,
    }
}

/// Returns the ports that lost carrier at about the same time. Of several such groups, the one with
/// the most nodes wins, and then the latest.
fn largest_joint_loss<'a>(ports: &[SwitchPort<'a>]) -> Vec<SwitchPort<'a>> {
    let times: BTreeSet<u64> = ports.iter().filter_map(lost_carrier_ms).collect();

    let mut largest = Vec::new();
    for first_ms in times {
        let window = first_ms..=first_ms + TOGETHER_MS;
        let group: Vec<SwitchPort<'a>> = ports
            .iter()
            .filter(|port| lost_carrier_ms(port).is_some_and(|at_ms| window.contains(&at_ms)))
            .cloned()
            .collect();
        if node_count(&group) >= node_count(&largest) {
            largest = group;
        }
    }
    largest
}

fn node_names<'a>(ports: &[SwitchPort<'a>]) -> BTreeSet<&'a NodeName> {
    ports.iter().map(|port| port.node).collect()
}

fn node_count(ports: &[SwitchPort<'_>]) -> usize {
    node_names(ports).len()
}

/// Lists the ports, grouped by node: `eno2, eno3 of pve-01, pve-02; eno1 of pve-03`.
fn list_ports(ports: &[SwitchPort<'_>]) -> String {
    let mut by_node: BTreeMap<&NodeName, BTreeSet<&IfaceName>> = BTreeMap::new();
    for port in ports {
        by_node.entry(port.node).or_default().insert(port.iface);
    }

    let mut groups: Vec<(BTreeSet<&IfaceName>, Vec<&NodeName>)> = Vec::new();
    for (node, ifaces) in by_node {
        match groups.iter_mut().find(|(shared, _)| *shared == ifaces) {
            Some((_, nodes)) => nodes.push(node),
            None => groups.push((ifaces, vec![node])),
        }
    }

    let clauses: Vec<String> = groups
        .iter()
        .map(|(ifaces, nodes)| format!("{} of {}", listed(ifaces), listed(nodes)))
        .collect();
    clauses.join("; ")
}

/// Returns whether exactly these nodes are silent, they went silent together, and others still
/// report.
fn went_silent_together(scene: &Scene<'_>, names: &BTreeSet<&NodeName>) -> bool {
    let mut enrolled = 0;
    let mut heard_ms = BTreeSet::new();
    for node in scene.cluster.nodes.values() {
        if node.seen.connection == ConnectionState::Revoked {
            continue;
        }
        enrolled += 1;
        if node.is_reporting(scene.now) {
            continue;
        }

        match node.seen.heard_at_ms {
            Some(at_ms) if names.contains(&node.name) => heard_ms.insert(at_ms),
            _ => return false,
        };
    }

    let (Some(first_ms), Some(last_ms)) = (heard_ms.first(), heard_ms.last()) else {
        return false;
    };
    enrolled > names.len() && last_ms - first_ms <= SILENT_TOGETHER_MS
}

/// Builds the finding for a switch whose `lost` ports fail, with the effects on quorum and fencing.
fn switch_finding(
    scene: &Scene<'_>,
    switch: &str,
    severity: Severity,
    text: Text,
    lost: &[SwitchPort<'_>],
) -> Finding {
    let mut impact = lost_elements(lost);
    impact.extend(scene.health().storages_silenced_with(lost));
    let mut text = with_consequences(text, scene, &impact);

    // A loss of quorum decides the remedy and its urgency.
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    let has_no_quorum =
        reporting.iter().any(lacks_quorum) && witness::quorate(&reporting).is_empty();
    if has_no_quorum {
        text.headline = format!("no quorum: {}", text.headline);
    }

    let name = match switch {
        UNKNOWN => "the switch of these ports".to_owned(),
        known => format!("switch {known}"),
    };
    let remedy = if has_no_quorum {
        format!(
            "Restore {name} (power, uplinks), and touch nothing else: no reboots, no `pvecm expected`."
        )
    } else {
        format!(
            "Check {name}: power, console, uplinks, log. Postpone reboots that are not urgent: one more network fault could cut nodes off."
        )
    };

    let resets = Resets::among(scene, &reporting);
    if let Some(resets) = &resets {
        text = Text::new(&text.headline, resets.clause()).and(&text.detail);
    }

    let subject = Element::Switch(switch.to_owned());
    let mut found = with_reset_prediction(Finding::new(severity, subject.clone(), text), resets)
        .impact([subject])
        .impact(impact)
        .identified_by(u32::try_from(lost.len()))
        .remedy(remedy);
    found = if switch == UNKNOWN {
        // No element stands for these ports. Each has a finding of its own.
        found
            .ends_with(Element::Cluster)
            .recovers_as("the links are back")
    } else {
        found.recovers_as(format!("switch {switch} is back"))
    };
    with_port_evidence(found, lost)
}

/// Adds the vital needs and the corosync links that are lost to the text's detail.
fn with_consequences(mut text: Text, scene: &Scene<'_>, impact: &BTreeSet<Element>) -> Text {
    let graph = scene.cluster.graph(scene.now);
    let mut needs = Vec::new();
    for element in impact {
        if let Element::Need(node, purpose) = element {
            needs.extend(graph.need(node, purpose).filter(|need| need.is_vital()));
        }
    }
    let mut damage = stack::Damage(needs);
    damage.0.sort_by_key(|need| &need.purpose);
    if !damage.0.is_empty() {
        text.detail = format!("{}; {}", damage.describe(), text.detail);
    }

    let links = lost_corosync_links(scene, impact);
    match links.len() {
        0 => text,
        1 => text.and(&format!("corosync link {} is down", listed(links))),
        _ => text.and(&format!("corosync links {} are down", listed(links))),
    }
}

fn with_port_evidence(mut found: Finding, lost: &[SwitchPort<'_>]) -> Finding {
    for port in lost {
        let (family, state) = match port.signal {
            PortSignal::NoCarrier(_) => (Family::Links, "no carrier"),
            PortSignal::NoLacp => (Family::Bonds, "LACP is not answered"),
            PortSignal::Up => (Family::Links, "carrier, at the same switch"),
            PortSignal::Silent => continue,
        };
        found = found.with_evidence(port.node, family, format!("{}: {state}", port.iface));

        if let Some(fresh) = &port.fresh
            && let Some(past) = fresh.node.past.ports.get(port.iface)
        {
            let switch = RememberedValue::Switch {
                port: port.iface.clone(),
                chassis: past.chassis.clone(),
                lacp_partner: past.lacp_partner.clone(),
            };
            found = found.recalls(port.node, switch);
        }
    }

    if found.evidence.is_empty() {
        for port in lost {
            found = found.with_evidence(port.node, Family::Agent, "its agent stopped reporting");
        }
    }
    found
}

/// Returns the ports, everything that depends only on them, and the silent nodes behind them.
fn lost_elements(lost: &[SwitchPort<'_>]) -> BTreeSet<Element> {
    let mut by_node: BTreeMap<&NodeName, Vec<&SwitchPort<'_>>> = BTreeMap::new();
    for port in lost {
        by_node.entry(port.node).or_default().push(port);
    }

    let mut elements = BTreeSet::new();
    for (node, ports) in by_node {
        let Some(fresh) = ports.first().and_then(|port| port.fresh.as_ref()) else {
            elements.insert(Element::Node(node.clone()));
            continue;
        };
        elements.extend(lost_with_ports(fresh, ports.iter().map(|port| port.iface)));
    }
    elements
}

/// Returns everything that a node loses with these ports.
pub(crate) fn lost_with_ports<'a>(
    node: &'a FreshNode<'_>,
    ports: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Element> {
    let mut taken = impact::of_interfaces(node, ports);

    // A bond or bridge that is lost takes its other cards with it.
    let mut cards = Vec::new();
    for link in node.links().into_iter().flatten() {
        if let Some(master) = &link.master
            && is_nic(link)
            && taken.contains(&Element::Iface(node.name().clone(), master.clone()))
        {
            cards.push(Element::Iface(node.name().clone(), link.name.clone()));
        }
    }

    taken.extend(cards);
    taken
}

/// Returns the corosync networks that lose every path of the reporting nodes.
fn lost_corosync_links(scene: &Scene<'_>, impact: &BTreeSet<Element>) -> BTreeSet<LinkNumber> {
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some(conf) = scene.world().nodelist() else {
        return BTreeSet::new();
    };

    let mut left = BTreeSet::new();
    let mut all = BTreeSet::new();
    for node in &reporting {
        for path in links_across(conf, &BTreeSet::from([node.name().clone()])) {
            let Element::Knet { link, .. } = &path else {
                continue;
            };
            all.insert(*link);
            if !impact.contains(&path) {
                left.insert(*link);
            }
        }
    }
    &all - &left
}

#[cfg(test)]
mod tests {
    use super::{CONNECT_MS, RULE};
    use crate::testing::declared;
    use crate::testing::{ClusterFixture, iface, name, value};
    use expect_test::expect;
    use facts::report::NodeReport;
    use health::cluster::ConnectionState;
    use health::cluster::{Cluster, NodeFacts};
    use health::delay::Delay;

    fn dark(report: &mut NodeReport, places: &[usize]) {
        for place in places {
            value(&mut report.links)[*place].carrier = Some(false);
            let neighbours = value(&mut report.lldp);
            let gone = ["eno1", "eno2", "eno3"][*place];
            neighbours.retain(|neighbour| {
                neighbour
                    .interface
                    .as_ref()
                    .is_none_or(|on| on.as_str() != gone)
            });
        }
    }

    #[test]
    fn names_dead_switch_from_remembered_lldp() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| dark(report, &[1, 2]));
        expect!["critical switch sw-b: switch sw-b is down: all 16 ports lost link (eno2, eno3 of pve-01..08); corosync link 1 is down"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn one_node_cannot_deny_a_dead_switch() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let mut far_apart = fixture.clone();
        for node in ["pve-02", "pve-03"] {
            fixture.edit(node, |report| dark(report, &[0]));
            far_apart
                .advance_s(60)
                .edit(node, |report| dark(report, &[0]));
        }
        expect!["critical switch sw-a: switch sw-a seems to be down: eno1 of pve-02, pve-03 lost link; only eno1 of pve-01 reports one"].assert_eq(&fixture.sentences(RULE));
        assert!(far_apart.found(RULE).is_empty());
    }

    #[test]
    fn ignores_single_cables_and_dead_nodes() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| dark(report, &[1, 2]));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-04", |report| dark(report, &[1]));
        assert!(fixture.found(RULE).is_empty());
        fixture
            .connection("pve-05", ConnectionState::Silent)
            .connection("pve-06", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn simultaneous_carrier_losses_imply_an_unknown_switch() {
        let mut fixture = ClusterFixture::healthy();
        let forget = |fixture: &mut ClusterFixture| {
            for node in fixture.cluster.nodes.values_mut() {
                for port in std::sync::Arc::make_mut(&mut std::sync::Arc::make_mut(node).past)
                    .ports
                    .values_mut()
                {
                    (port.chassis, port.lacp_partner) = (None, None);
                }
            }
        };
        forget(&mut fixture);
        for node in ["pve-01", "pve-02", "pve-03"] {
            fixture.edit(node, |report| dark(report, &[2]));
        }
        forget(&mut fixture);
        expect!["critical switch not known: 3 ports lost link together: eno3 of pve-01..03; their switch is unknown"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_switch_that_stopped_answering_lacp() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            let port = &mut value(&mut report.bonds)[0].slaves[0];
            port.partner_mac = Some("00:00:00:00:00:00".parse().unwrap());
        });
        expect!["critical switch sw-a: switch sw-a passes no traffic, though its links are up: it stopped answering LACP (eno1 of pve-01..08)"].assert_eq(&fixture.sentences(RULE));
    }

    /// Three nodes whose eno3 was down before the collector started.
    fn started_without_carrier(edit: impl Fn(&mut facts::link::Link)) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.site = declared(&[("sw-c", &["*/eno3"])]);
        fixture.cluster = Cluster::default();
        fixture.edit_all(|_, report| {
            // Only the port's own settings say whether it is in use.
            report.interfaces = facts::reading::Reading::NeverHeard;
            dark(report, &[2]);
            edit(&mut value(&mut report.links)[2]);
        });
        fixture
    }

    #[test]
    fn names_declared_switch_that_failed_before_the_start() {
        let mut fixture = started_without_carrier(|_| {});
        expect!["critical switch sw-c: switch sw-c is down: all 3 ports lost link (eno3 of pve-01..03); corosync link 1 is down"].assert_eq(&fixture.sentences(RULE));
        let delay =
            |fixture: &ClusterFixture| crate::rule::findings_of(RULE, &fixture.scene())[0].delay;
        assert_eq!(delay(&fixture), Delay::AT_ONCE);
        let (late, now) = (name("pve-04"), fixture.now);
        fixture.cluster.apply(&late, NodeFacts::never_heard(), now);
        assert_eq!(delay(&fixture), Delay::timer(CONNECT_MS));
    }

    #[test]
    fn ignores_unused_ports_that_never_had_a_link() {
        let with_link_local = started_without_carrier(|port| {
            port.addresses.as_mut().unwrap()[0].scope = Some("link".to_owned());
        });
        assert!(with_link_local.found(RULE).is_empty());
        let unused = started_without_carrier(|port| port.addresses = None);
        assert!(unused.found(RULE).is_empty());
        let in_bond = started_without_carrier(|port| {
            (port.addresses, port.master) = (None, Some(iface("bond0")));
        });
        assert_eq!(in_bond.found(RULE), ["critical switch sw-c"]);
    }
}
