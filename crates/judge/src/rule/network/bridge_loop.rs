//! Finds loops: a bridge keeps receiving the frames that its node sent, or a network is flooded.
//!
//! Every node on the looped network can see that, so several nodes make one finding.
//!
//! Neither sign is certain. A guest causes the same lines if it sends frames with a node's address, and
//! it can flood a network. So a loop is critical, and explains other faults, only while it does harm.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::corosync::{
    corosync_latency, corosync_link_down, corosync_link_flapping, corosync_network_down,
    corosync_one_way_link, corosync_packet_loss,
};
use crate::rule::network::path_test_failed;
use crate::rule_spec::*;
use crate::text::Text;
use facts::journal::{JournalEvent, ReturnedFrame};
use facts::link::Link;
use facts::name::{IfaceName, LinkNumber, NodeName, guest_of_interface, is_guest_interface};
use facts::name_list::listed;
use facts::network_tests::Delivery;
use facts::report::{Facts as _, Family};
use health::cluster::{ConnectionState, FreshNode, Node};
use health::element::Element;
use health::purpose::Purpose;
use health::state::switch::SwitchPort;
use health::state::{impact, port};
use health::topology::{Need, PortId};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bridge-loop",
    page: include_str!("../../../../../docs/rules/bridge-loop.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Warn(When::Always),
        // Which packets get through changes with every address that a switch learns or forgets.
        elsewhere: GatePolicy::BlockIfCritical(When::Always),
    },
    acceptable: true,
    recovery: "the loop is gone",
});

/// The longest time that an agent takes to report a journal line.
const JOURNAL_REPORTS_MS: u64 = 15_000;
/// A loop has ended if its newest line is this old.
const ENDED_MS: u64 = 2 * JOURNAL_REPORTS_MS;

/// A node that sees a loop.
struct Sighting<'a> {
    node: &'a Node,
    ports: Vec<IfaceName>,
    family: Family,
    evidence: String,
    /// The ports, their bridges, and what depends on these.
    flooded: BTreeSet<Element>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = Vec::from_iter(flood_finding(scene).or_else(|| uplink_loop_finding(scene)));
    for node in scene.nodes() {
        for (port, line) in current_loops(&node) {
            found.extend(guest_loop_finding(&node, &port, line));
        }
    }
    found
}

/// Whether a flood goes on. Its harm comes and goes with the addresses that bridges learn.
pub(crate) fn may_persist(scene: &Scene<'_>) -> bool {
    !port::floods(scene.cluster, scene.now).is_empty()
}

/// Returns the ports of the node's own bridges that show a loop now, each with its newest line.
fn current_loops(node: &FreshNode<'_>) -> Vec<(IfaceName, String)> {
    let (Some(journal), Some(links)) = (node.journal(), node.links()) else {
        return Vec::new();
    };

    let mut loops = Vec::new();
    for (port, lines) in journal.loops() {
        let newest = lines
            .into_iter()
            .rfind(|line| is_own_returned_frame(line, links));
        if let Some(line) = newest
            && node
                .age_of_line_ms(line)
                .is_some_and(|ms| ms.unsigned_abs() < ENDED_MS)
        {
            loops.push((port.clone(), line.message.clone()));
        }
    }
    loops
}

/// Whether the kernel's line says that a frame with one of the node's MAC addresses came back to
/// one of its bridges.
fn is_own_returned_frame(line: &JournalEvent, links: &[Link]) -> bool {
    ReturnedFrame::parse(&line.message).is_some_and(|frame| frame.belongs_to(links))
}

/// Reports a guest whose interface sends frames with the node's MAC address. `None` for other
/// ports.
fn guest_loop_finding(node: &FreshNode<'_>, port: &IfaceName, line: String) -> Option<Finding> {
    let guest = guest_of_interface(port.as_str())?;
    let name = node.name();
    let text = Text::new(
        format!("guest {guest} sends frames with the address of {name}"),
        format!("they arrive at {port}"),
    );
    let found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), port.clone()),
        text,
    )
    .with_evidence(name, Family::Journal, line)
    .remedy(format!(
        "Check whether guest {guest} bridges two of its interfaces. The MAC filter of its firewall \
             stops such frames."
    ));
    Some(found)
}

/// Whether corosync has a fault on something that the loop floods.
fn hurts_corosync(scene: &Scene<'_>, seen: &[Sighting<'_>], flooded: &Finding) -> bool {
    for sighting in seen {
        if sighting.node.past.lost_quorum_ms.is_some() && !sighting.corosync_links().is_empty() {
            return true;
        }
    }

    let faults = corosync_faults(scene);
    let mut symptoms = faults.iter().flat_map(|fault| &fault.symptoms);
    symptoms.any(|symptom| flooded.is_taken(symptom))
}

fn corosync_faults(scene: &Scene<'_>) -> Vec<Finding> {
    [
        corosync_latency::evaluate(scene),
        corosync_link_down::evaluate(scene),
        corosync_link_flapping::evaluate(scene),
        corosync_network_down::evaluate(scene),
        corosync_one_way_link::evaluate(scene),
        corosync_packet_loss::evaluate(scene),
    ]
    .concat()
}

/// Whether packets get lost between flooded nodes that report. Other faults do not count: a switch
/// also floods the frames for a machine that has just died.
fn loses_packets(scene: &Scene<'_>, flood: &Finding) -> bool {
    let mut faults = corosync_faults(scene);
    faults.extend(path_test_failed::evaluate(scene));

    for symptom in faults.iter().flat_map(|fault| &fault.symptoms) {
        if !flood.is_taken(symptom) {
            continue;
        }

        let is_between_witnesses = symptom
            .nodes()
            .into_iter()
            .all(|node| flood.nodes.contains(node) && scene.node(node).is_some());
        if is_between_witnesses {
            return true;
        }
    }
    false
}

/// Reports a probable loop if nodes receive a flood of frames that does harm: it brings back the frames
/// of their guests, or they lose packets between them or their connections to the collector.
fn flood_finding(scene: &Scene<'_>) -> Option<Finding> {
    let floods = port::floods(scene.cluster, scene.now);
    let frames_per_s = floods.values().min()?;

    let mut seen = Vec::new();
    for node in scene.cluster.nodes.values() {
        seen.extend(Sighting::from_flood(scene, node, &floods));
    }

    let verb = if seen.len() == 1 {
        "receives"
    } else {
        "each receive"
    };
    let symptom = format!("{verb} a flood of {frames_per_s} small frames a second");
    let found = shared_loop_finding(scene, &seen, "probable network loop", &symptom);
    let mut found = with_sightings(found, &seen).impact(impact_on_silent_nodes(scene, &seen));
    found.severity = Severity::Critical;

    let mut hurts_guests = false;
    for sighting in &seen {
        if let Some((guest, port)) = sighting.returned_guest(scene) {
            let words = format!("the frames of guest {guest} come back at {port}");
            found = found.with_evidence(&sighting.node.name, Family::Tests, words);
            hurts_guests = true;
        }
    }

    // A single node may have failed for a reason of its own.
    let cut_off = agents_cut_off(scene, &seen, &found);
    if cut_off.len() < 2 {
        let does_harm = hurts_guests || (seen.len() > 1 && loses_packets(scene, &found));
        return does_harm.then_some(found);
    }

    // The silence came after the flood, so it must not count as its cause.
    found.symptoms.clear();
    let silence = format!("{} no longer reach the collector", listed(&cut_off));
    found.text = found.text.and(&silence);
    Some(found)
}

/// Returns the nodes whose agents the flood has silenced. Each must have reported the flood itself, or
/// still answer some tests. Otherwise it may have died, and the flood is the frames for it.
fn agents_cut_off<'a>(
    scene: &Scene<'a>,
    seen: &[Sighting<'_>],
    flood: &Finding,
) -> Vec<&'a NodeName> {
    let mut cut_off = Vec::new();
    for (name, node) in &scene.cluster.nodes {
        let is_planned = node.going_down().is_some() || scene.expects_downtime_of(name);
        if node.seen.connection != ConnectionState::Silent || is_planned {
            continue;
        }

        let is_flooded = flood.nodes.contains(name)
            || seen
                .iter()
                .any(|sighting| sighting.has_partial_loss_to(name));
        if is_flooded && flood.is_taken(&Element::Need(name.clone(), Purpose::Collector)) {
            cut_off.push(name);
        }
    }
    cut_off
}

/// Returns what the silent nodes have in the flooded networks. A loop can cut an agent off before it
/// reports the flood.
fn impact_on_silent_nodes(scene: &Scene<'_>, seen: &[Sighting<'_>]) -> Vec<Element> {
    let graph = scene.cluster.graph(scene.now);

    let mut elements = Vec::new();
    for (name, node) in graph.nodes.iter().filter(|(_, node)| !node.is_current) {
        for need in &node.needs {
            if seen.iter().all(|sighting| sighting.floods(&need.purpose)) {
                elements.extend(need_and_cards(name, need));
            }
        }
    }
    elements
}

fn need_and_cards(node: &NodeName, need: &Need) -> Vec<Element> {
    let mut elements = vec![Element::Need(node.clone(), need.purpose.clone())];
    for stack in need.stacks() {
        let ports = stack.ports.iter().map(|port| &port.name);
        for card in ports.chain(stack.card()) {
            elements.push(Element::Iface(node.clone(), card.clone()));
        }
    }
    elements
}

/// Reports a loop if nodes receive their own frames on an uplink. It is critical if corosync
/// suffers.
fn uplink_loop_finding(scene: &Scene<'_>) -> Option<Finding> {
    let seen: Vec<Sighting<'_>> = scene.nodes().filter_map(Sighting::from_journal).collect();
    let found = match seen.as_slice() {
        [] => return None,
        [only] => one_node_loop_finding(only)?,
        several => shared_loop_finding(
            scene,
            several,
            "network loop",
            "keep receiving their own frames",
        ),
    };

    let mut found = with_sightings(found, &seen);
    if hurts_corosync(scene, &seen, &found) {
        found.severity = Severity::Critical;
    } else {
        found.impact.clear();
    }
    Some(found)
}

/// Adds the remedy for a loop, and the looped ports and evidence of each node that sees it.
fn with_sightings(found: Finding, seen: &[Sighting<'_>]) -> Finding {
    let mut found = found
        .with_symptoms(seen.iter().flat_map(Sighting::port_elements))
        .remedy(
            "Undo the last change of cables, switch ports or bridges. Look for two cables between the same switches, \
             a bridge with two uplinks, a guest that bridges two interfaces, or a bond mode that the switch does not match.",
        );
    for sighting in seen {
        found = found
            .impact(sighting.flooded.iter().cloned())
            .with_evidence(&sighting.node.name, sighting.family, &sighting.evidence);
    }
    found
}

fn one_node_loop_finding(sighting: &Sighting<'_>) -> Option<Finding> {
    let ports = listed(&sighting.ports);
    let text = Text::new(
        format!("network loop at {ports} of {}", sighting.node.name),
        "the node keeps receiving its own frames",
    );

    let found = Finding::new(Severity::Warning, sighting.port_elements().next()?, text);
    // The other nodes may be about to report the same loop.
    Some(found.delay(Delay::timer(JOURNAL_REPORTS_MS)))
}

/// Reports a loop that several nodes see, at the switch or corosync network that they share.
fn shared_loop_finding(
    scene: &Scene<'_>,
    seen: &[Sighting<'_>],
    diagnosis: &str,
    symptom: &str,
) -> Finding {
    let shared_links = seen
        .iter()
        .map(Sighting::corosync_links)
        .reduce(|shared, own| &shared & &own)
        .unwrap_or_default();
    let switch = shared_switch(scene, seen);
    let (subject, headline) = match (&switch, shared_links.first()) {
        (Some(switch), _) => (
            Element::Switch(switch.clone()),
            format!("{diagnosis} at switch {switch}"),
        ),
        (None, Some(link)) => (
            Element::Network(*link),
            format!("{diagnosis} on corosync network {link}"),
        ),
        (None, None) => (Element::Cluster, diagnosis.to_owned()),
    };

    let nodes = Vec::from_iter(seen.iter().map(|sighting| &sighting.node.name));
    let ports = BTreeSet::from_iter(seen.iter().flat_map(|sighting| &sighting.ports));
    let detail = format!("{} {symptom} on {}", listed(&nodes), listed(ports));

    Finding::new(Severity::Warning, subject, Text::new(headline, detail))
        .affects(nodes)
        .impact(switch.map(Element::Switch))
        .impact(shared_links.into_iter().map(Element::Network))
}

/// Returns the switch that all these nodes reach through a looped port, if there is exactly one.
fn shared_switch(scene: &Scene<'_>, seen: &[Sighting<'_>]) -> Option<String> {
    let mut shared = Vec::new();
    for (name, ports) in scene.health().switches() {
        if seen
            .iter()
            .all(|sighting| ports.iter().any(|port| sighting.is_on_nic(port)))
        {
            shared.extend(name);
        }
    }

    if shared.len() == 1 {
        shared.pop()
    } else {
        None
    }
}

impl<'a> Sighting<'a> {
    /// Returns the loop that the node's kernel log shows on ports other than those of guests.
    fn from_journal(node: FreshNode<'a>) -> Option<Self> {
        let mut loops = current_loops(&node);
        loops.retain(|(port, _)| !is_guest_interface(port.as_str()));
        let (ports, lines): (Vec<IfaceName>, Vec<String>) = loops.into_iter().unzip();
        let line = lines.into_iter().next()?;

        let links = node.links().into_iter().flatten();
        let bridges = links
            .filter(|link| ports.contains(&link.name))
            .filter_map(|link| link.master.as_ref());
        let flooded = impact::of_interfaces(&node, ports.iter().chain(bridges));
        Some(Self {
            node: node.node,
            ports,
            family: Family::Journal,
            evidence: line,
            flooded,
        })
    }

    /// Returns the node's flooded ports, if any. `floods` has the frames per second of each port.
    fn from_flood(
        scene: &Scene<'_>,
        node: &'a Node,
        floods: &BTreeMap<PortId, u64>,
    ) -> Option<Self> {
        let graph = scene.cluster.graph(scene.now);
        let traced = graph.nodes.get(&node.name)?;

        let (mut ports, mut rates, mut flooded) = (Vec::new(), Vec::new(), BTreeSet::new());
        for ((owner, port), frames_per_s) in floods {
            if *owner != node.name {
                continue;
            }

            ports.push(port.clone());
            rates.push(format!("{port}: {frames_per_s} small frames a second"));

            let Some(fresh) = scene.node(owner) else {
                for need in traced.needs_on(port) {
                    flooded.extend(need_and_cards(owner, need));
                }
                continue;
            };

            // A flood fills the other ports of a bond too.
            for stack in traced.needs_on(port).flat_map(Need::stacks) {
                let cards = stack.ports.iter().map(|card| &card.name);
                flooded.extend(impact::of_interfaces(&fresh, cards.chain(&stack.tunnel)));
            }
        }

        ports.first()?;
        Some(Self {
            node,
            ports,
            family: Family::Host,
            evidence: rates.join(", "),
            flooded,
        })
    }

    fn floods(&self, purpose: &Purpose) -> bool {
        let need = Element::Need(self.node.name.clone(), purpose.clone());
        self.flooded.contains(&need)
    }

    /// Returns a guest whose own frames come back through a flooded port, and their bridge port.
    fn returned_guest(&self, scene: &Scene<'_>) -> Option<&'a (u32, IfaceName)> {
        let graph = scene.cluster.graph(scene.now);
        let traced = graph.nodes.get(&self.node.name)?;

        let mut flooded = BTreeSet::from_iter(&self.ports);
        for port in &self.ports {
            for stack in traced.needs_on(port).flat_map(Need::stacks) {
                flooded.extend(&stack.through);
            }
        }

        let returned = &self.node.seen.tests()?.returned_guests;
        returned.iter().find(|(_, port)| flooded.contains(port))
    }

    /// Whether the node's echo tests with `peer` lose some packets, but not all. A loop can block one
    /// network completely while the others work.
    fn has_partial_loss_to(&self, peer: &NodeName) -> bool {
        let Some(tests) = self.node.seen.tests() else {
            return false;
        };

        let (mut loses, mut answers) = (false, false);
        for echo in &tests.echoes {
            if echo.peer.as_ref() == Some(peer)
                && let Some(delivery) = echo.delivery
            {
                loses |= matches!(delivery, Delivery::Lost | Delivery::Lossy);
                answers |= delivery != Delivery::Lost;
            }
        }
        loses && answers
    }

    fn port_elements(&self) -> impl Iterator<Item = Element> {
        let ports = self.ports.iter();
        ports.map(|port| Element::Iface(self.node.name.clone(), port.clone()))
    }

    fn corosync_links(&self) -> BTreeSet<LinkNumber> {
        let links = self.flooded.iter().filter_map(|element| match element {
            Element::Need(_, Purpose::Corosync(link)) => Some(*link),
            _ => None,
        });
        links.collect()
    }

    /// Returns whether this NIC is flooded, or a looped port is its bond, or a VLAN on one of the two.
    fn is_on_nic(&self, nic: &SwitchPort<'_>) -> bool {
        if *nic.node != self.node.name {
            return false;
        }

        // The switches choose the member of a bond at which a flood arrives, so that says nothing.
        if self
            .flooded
            .contains(&Element::Iface(nic.node.clone(), nic.iface.clone()))
        {
            return true;
        }

        let mut carriers = vec![nic.iface];
        if let Some(link) = self.link(nic.iface) {
            carriers.extend(link.master.as_ref());
        }

        for port in &self.ports {
            if carriers.contains(&port) {
                return true;
            }
            if let Some(link) = self.link(port)
                && link.vlan.is_some()
                && let Some(parent) = &link.link
                && carriers.contains(&parent)
            {
                return true;
            }
        }
        false
    }

    /// Returns the node's interface of this name, as last reported.
    fn link(&self, name: &IfaceName) -> Option<&Link> {
        let links = self.node.seen.links()?;
        links.iter().find(|link| link.name == *name)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::journal::{Journal, Meaning};
    use jiff::Timestamp;

    use super::*;
    use crate::cause::Causes;
    use crate::network_testing::link;
    use crate::rule::findings_of;
    use crate::rule::node::cluster_out_of_sight;
    use crate::testing::{ClusterFixture, iface, known, mac, value};

    const BRIDGE_MAC: &str = "02:00:00:00:99:01";

    /// Logs lines at the kernel's limit: ten every five seconds, up to now.
    fn log(fixture: &mut ClusterFixture, node: &str, port: &str, lines: i64) {
        let now_ms = fixture.now.unix_ms;
        let line = |age: i64| JournalEvent {
            time: Timestamp::from_millisecond(now_ms - age / 10 * 5_000).ok(),
            message: format!(
                "vmbr0: received packet on {port} with own address as source address (addr:{BRIDGE_MAC}, vlan:0)"
            ),
            meaning: Some(Meaning::OwnFrameReturned),
            card: Some(iface(port)),
            ..JournalEvent::default()
        };
        let events = (0..lines).rev().map(line).collect();
        let journal = Journal {
            events,
            ..Journal::default()
        };
        fixture.edit(node, |report| {
            report.journal = known(journal.only_standing());
            link(report, "vmbr0").mac = Some(mac(BRIDGE_MAC));
            if !is_guest_interface(port) {
                link(report, port).master = Some(iface("vmbr0"));
            }
        });
    }

    /// Takes a corosync link between pve-01 and pve-03 down.
    fn cut(fixture: &mut ClusterFixture, link: usize) {
        for (node, peer) in [("pve-01", 3), ("pve-03", 1)] {
            fixture.edit(node, |report| {
                let links = value(&mut report.corosync).links.as_mut().unwrap();
                let mut peers = links[link].peers.iter_mut().flatten();
                peers.find(|other| other.node_id == peer).unwrap().connected = Some(false);
            });
        }
    }

    /// Lets a minute pass, in which eno3 of these nodes receives a flood.
    fn flood(fixture: &mut ClusterFixture, nodes: &[&str]) {
        flood_port(fixture, nodes, "eno3");
    }

    fn flood_port(fixture: &mut ClusterFixture, nodes: &[&str], name: &str) {
        fixture.advance_s(60).edit_all(|node, report| {
            let host = value(&mut report.host);
            host.uptime_s += 60;
            for port in &mut host.traffic {
                if port.name == iface(name) && nodes.contains(&node.as_str()) {
                    port.rx_packets += 60 * 5_000;
                    port.rx_bytes += 60 * 5_000 * 64;
                }
            }
        });
    }

    #[test]
    fn flood_counts_only_on_all_nodes_and_with_loss_between_them() {
        let all = ["pve-01", "pve-02", "pve-03"];
        let sentences = |flooded: &[&str], lossy_link: usize| {
            let mut fixture = ClusterFixture::with_nodes(3);
            flood(&mut fixture, &[]);
            flood(&mut fixture, flooded);
            cut(&mut fixture, lossy_link);
            fixture.sentences(RULE)
        };

        expect!["critical switch sw-b: probable network loop at switch sw-b: pve-01..03 each receive a flood of 5000 small frames a second on eno3"].assert_eq(&sentences(&all, 1));
        assert_eq!(sentences(&all, 0), "");
        assert_eq!(sentences(&["pve-01", "pve-03"], 1), "");
    }

    #[test]
    fn flood_that_brings_back_the_frames_of_a_guest_is_a_loop_until_it_ends() {
        let all = ["pve-01", "pve-02", "pve-03"];
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            value(&mut report.tests).returned_guests = vec![(102, iface("bond0"))];
        });
        flood(&mut fixture, &[]);
        assert!(fixture.found(RULE).is_empty());

        flood_port(&mut fixture, &all, "eno3");
        assert!(fixture.found(RULE).is_empty(), "that is another network");
        flood_port(&mut fixture, &all, "eno1");
        assert_eq!(fixture.found(RULE), ["critical corosync network 0"]);

        fixture.edit("pve-02", |report| {
            value(&mut report.tests).returned_guests.clear();
        });
        assert!(fixture.found(RULE).is_empty() && may_persist(&fixture.scene()));
        flood(&mut fixture, &[]);
        assert!(!may_persist(&fixture.scene()));
    }

    #[test]
    fn first_reading_is_a_flood_only_far_above_the_mean_since_boot() {
        for (mean_per_s, expected) in [(500, vec!["critical switch sw-b"]), (5_000, vec![])] {
            let mut fixture = ClusterFixture::with_nodes(3);
            fixture.edit_all(|_, report| {
                let host = value(&mut report.host);
                for port in &mut host.traffic {
                    port.rx_packets = host.uptime_s * mean_per_s;
                    port.tx_packets = 2 * port.rx_packets;
                }
            });

            flood(&mut fixture, &["pve-01", "pve-02", "pve-03"]);
            cut(&mut fixture, 1);
            assert_eq!(fixture.found(RULE), expected);
        }
    }

    #[test]
    fn node_that_started_during_a_flood_does_not_hide_it() {
        let all = ["pve-01", "pve-02", "pve-03"];
        for (started, expected) in [(1, vec!["critical switch sw-b"]), (2, vec![])] {
            let mut fixture = ClusterFixture::with_nodes(3);
            for (index, node) in all.iter().enumerate() {
                let mean_per_s = if index < started { 5_000 } else { 500 };
                fixture.edit(node, |report| {
                    let host = value(&mut report.host);
                    for port in &mut host.traffic {
                        port.rx_packets = host.uptime_s * mean_per_s;
                    }
                });
            }

            flood(&mut fixture, &all);
            cut(&mut fixture, 1);
            assert_eq!(fixture.found(RULE), expected);
        }
    }

    #[test]
    fn node_that_dies_during_a_flood_is_no_loop() {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood(&mut fixture, &["pve-01", "pve-02"]);
        cut(&mut fixture, 1);
        fixture.connection("pve-03", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn one_silent_node_does_not_make_a_flood_harmful() {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood_port(&mut fixture, &["pve-01", "pve-02", "pve-03"], "eno1");
        cut(&mut fixture, 0);
        fixture.connection("pve-03", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn flood_explains_silence_only_on_the_path_to_the_collector() {
        for (port, expected) in [("eno1", Some(RULE)), ("eno3", None)] {
            let mut fixture = ClusterFixture::with_nodes(3);
            flood(&mut fixture, &[]);
            flood_port(&mut fixture, &["pve-01", "pve-02"], port);
            for node in ["pve-01", "pve-02", "pve-03"] {
                fixture.connection(node, ConnectionState::Silent);
            }

            let loops = findings_of(RULE, &fixture.scene());
            let silence = findings_of(cluster_out_of_sight::RULE, &fixture.scene());
            let cause = Causes::among(loops.iter().chain(&silence)).cause_of(&silence[0]);
            assert_eq!(cause.map(|cause| cause.rule), expected, "{port}");
        }
    }

    #[test]
    fn last_reporting_node_shows_a_loop_only_if_its_peers_answer_some_tests() {
        let sentences = |delivery: Delivery| {
            let mut fixture = ClusterFixture::with_nodes(3);
            flood(&mut fixture, &[]);
            flood_port(&mut fixture, &["pve-01"], "eno1");
            fixture.edit("pve-01", |report| {
                for echo in &mut value(&mut report.tests).echoes {
                    echo.delivery = Some(delivery);
                }
            });

            fixture.connection("pve-02", ConnectionState::Silent);
            fixture.connection("pve-03", ConnectionState::Silent);
            fixture.sentences(RULE)
        };

        expect!["critical corosync network 0: probable network loop on corosync network 0: pve-01 receives a flood of 5000 small frames a second on eno1; pve-02, pve-03 no longer reach the collector"].assert_eq(&sentences(Delivery::Lossy));
        assert_eq!(sentences(Delivery::Lost), "");
        assert_eq!(sentences(Delivery::Passed), "");
    }

    #[test]
    fn silent_node_that_answers_in_another_network_is_cut_off_by_the_flood() {
        let mut fixture = ClusterFixture::with_nodes(3);
        flood(&mut fixture, &[]);
        flood_port(&mut fixture, &["pve-01", "pve-02"], "eno1");
        fixture.connection("pve-02", ConnectionState::Silent);
        fixture.connection("pve-03", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());

        fixture.edit("pve-01", |report| {
            let peer = Some(crate::testing::name("pve-03"));
            let mut echoes = value(&mut report.tests).echoes.iter_mut();
            echoes.find(|echo| echo.peer == peer).unwrap().delivery = Some(Delivery::Lost);
        });
        assert_eq!(fixture.found(RULE), ["critical corosync network 0"]);
    }

    #[test]
    fn critical_only_while_corosync_suffers() {
        for (link, expected) in [(0, "critical pve-03/bond0"), (1, "warning pve-03/bond0")] {
            let mut fixture = ClusterFixture::with_nodes(3);
            log(&mut fixture, "pve-03", "bond0", 60);
            cut(&mut fixture, link);
            assert_eq!(fixture.found(RULE), [expected]);
        }
    }

    #[test]
    fn guest_ports_are_never_critical() {
        for port in ["tap100i0", "veth100i0", "fwpr100p0"] {
            let mut fixture = ClusterFixture::with_nodes(3);
            log(&mut fixture, "pve-01", port, 60);
            log(&mut fixture, "pve-03", port, 60);
            cut(&mut fixture, 0);
            let expected = ["pve-01", "pve-03"].map(|node| format!("warning {node}/{port}"));
            assert_eq!(fixture.found(RULE), expected);
        }
    }

    #[test]
    fn ignores_bridge_of_a_container() {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", "bond0", 60);
        fixture.edit("pve-03", |report| {
            link(report, "vmbr0").mac = Some(mac("02:00:00:00:99:02"));
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reports_sustained_lines_until_they_stop() {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", "bond0", 60);
        expect!["warning pve-03/bond0: network loop at bond0 of pve-03: the node keeps receiving its own frames"].assert_eq(&fixture.sentences(RULE));
        assert!(fixture.advance_s(30).found(RULE).is_empty());
    }

    #[test]
    fn ignores_single_lines_and_bursts() {
        for lines in [1, 10, 30] {
            let mut fixture = ClusterFixture::with_nodes(3);
            log(&mut fixture, "pve-03", "bond0", lines);
            assert!(fixture.found(RULE).is_empty());
        }
    }

    #[test]
    fn several_nodes_are_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-01", "bond0", 60);
        log(&mut fixture, "pve-02", "bond0", 60);
        expect!["warning corosync network 0: network loop on corosync network 0: pve-01, pve-02 keep receiving their own frames on bond0"].assert_eq(&fixture.sentences(RULE));
        // Unlike the bond, this port leads to a single switch.
        log(&mut fixture, "pve-01", "eno3", 60);
        log(&mut fixture, "pve-02", "eno3", 60);
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);
    }

    #[test]
    fn explains_only_the_corosync_links_on_its_bridge() {
        let mut fixture = ClusterFixture::with_nodes(3);
        log(&mut fixture, "pve-03", "bond0", 60);
        cut(&mut fixture, 0);
        let found = findings_of(RULE, &fixture.scene());
        let explains = |link: u8| {
            let [from, to] = ["pve-01", "pve-03"].map(crate::testing::name);
            let link = link.to_string().parse().unwrap();
            found[0].explains(&Finding::new(
                Severity::Warning,
                Element::Knet { from, to, link },
                String::new(),
            ))
        };
        assert!(explains(0) && !explains(1));
    }
}
