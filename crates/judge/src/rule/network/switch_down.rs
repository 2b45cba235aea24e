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
use crate::rule::outage::{Resets, predicting};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::cluster::ConnectionState;
use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, RememberedValue, witness};
use health::element::Element;
use health::state::knet::between;
use health::state::membership::lacks_quorum;
use health::state::switch::{PortSignal, SwitchPort};
use health::state::{impact, lacp};
use health::topology::is_nic;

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

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let health = scene.health();
    if health.are_all_ports_up() {
        return Vec::new();
    }
    let mut switches = health.switches();
    let unknown = switches.remove(&None).unwrap_or_default();
    let is_dark = |port: &SwitchPort<'_>| matches!(port.standing, PortSignal::Dark(_));
    let dark: Vec<SwitchPort<'_>> = unknown.into_iter().filter(is_dark).collect();
    let mut strays = together(&dark);
    let mut found = Vec::new();
    for (switch, ports) in &switches {
        let Some(switch) = switch else {
            continue;
        };
        let fault = judged(scene, switch, ports, &mut strays);
        found.extend(fault.map(|fault| {
            if lacks_first_reports(scene, ports) {
                fault.delay(Delay::timer(CONNECT_MS))
            } else {
                fault
            }
        }));
    }
    let of_silence = |finding: &Finding| {
        finding
            .evidence
            .iter()
            .all(|seen| seen.family == Family::Agent)
    };
    if found.iter().filter(|finding| of_silence(finding)).count() > 1 {
        found.retain(|finding| !of_silence(finding));
    }
    if nodes(&strays) >= MANY {
        let what = format!(
            "{} lost link together",
            counted(strays.len() as u64, "port")
        );
        let details = format!("{}; their switch is unknown", places(&strays));
        let wording = (what, details);
        found.push(finding(
            scene,
            UNKNOWN,
            Severity::Critical,
            wording,
            &strays,
        ));
    }
    found
}

#[allow(
    clippy::too_many_lines,
    reason = "one branch per failure mode, most certain first"
)]
fn judged<'a>(
    scene: &Scene<'_>,
    switch: &str,
    ports: &[SwitchPort<'a>],
    strays: &mut Vec<SwitchPort<'a>>,
) -> Option<Finding> {
    let of = |is: fn(&PortSignal) -> bool| -> Vec<SwitchPort<'a>> {
        ports
            .iter()
            .filter(|port| is(&port.standing))
            .cloned()
            .collect()
    };
    let dark = of(|is| matches!(is, PortSignal::Dark(_)));
    let mute = of(|is| *is == PortSignal::Mute);
    let up = of(|is| *is == PortSignal::Up);
    let silent = of(|is| *is == PortSignal::Silent);
    if nodes(&dark) >= 2 && up.is_empty() && mute.is_empty() {
        let mut lost = dark.clone();
        let at = together(&dark);
        if at
            .iter()
            .chain(strays.iter())
            .all(|port| matches!(port.standing, PortSignal::Dark(Some(_))))
            && !strays.is_empty()
            && together(&at.iter().chain(strays.iter()).cloned().collect::<Vec<_>>()).len()
                == at.len() + strays.len()
        {
            lost.append(strays);
        }
        let what = format!("switch {switch} is down");
        let ports = counted(lost.len() as u64, "port");
        let details = format!(
            "all {ports} lost link ({}){}",
            places(&lost),
            also_silent(&silent)
        );
        let silent_nodes: BTreeSet<NodeName> =
            silent.iter().map(|port| port.node.clone()).collect();
        let lost: Vec<SwitchPort<'a>> = lost.into_iter().chain(silent).collect();
        let found = finding(scene, switch, Severity::Critical, (what, details), &lost);
        // Losing nodes goes beyond losing a switch, so a maintenance of the switch must not hide
        // this finding.
        let silent = silent_nodes.into_iter().map(Element::Node);
        let losses = silent.chain([Element::Switch(switch.to_owned())]);
        return Some(found.is_loss_of(losses).delay(Delay::AT_ONCE));
    }
    let with_link: Vec<SwitchPort<'a>> = up.iter().chain(&mute).cloned().collect();
    if is_one_event(&dark) && witness::is_fault(nodes(&dark), nodes(&with_link)) {
        let what = format!("switch {switch} seems to be down");
        let (lost, rest) = (places(&dark), places(&with_link));
        let details = format!("{lost} lost link; only {rest} reports one");
        return Some(finding(
            scene,
            switch,
            Severity::Critical,
            (what, details),
            &dark,
        ));
    }
    let (answered, up_without_lacp): (Vec<_>, Vec<_>) = up.iter().cloned().partition(speaks_lacp);
    let denying: Vec<SwitchPort<'a>> = answered.iter().chain(&dark).cloned().collect();
    if nodes(&mute) >= 2 && witness::is_fault(nodes(&mute), nodes(&denying)) {
        let what = format!("switch {switch} passes no traffic, though its links are up");
        let details = format!("it stopped answering LACP ({})", places(&mute));
        let lost: Vec<SwitchPort<'a>> = mute.into_iter().chain(up_without_lacp).collect();
        return Some(finding(
            scene,
            switch,
            Severity::Critical,
            (what, details),
            &lost,
        ));
    }
    if nodes(&silent) >= 2
        && dark.is_empty()
        && up.is_empty()
        && mute.is_empty()
        && are_the_silent(scene, &silent)
    {
        let names: BTreeSet<&NodeName> = silent.iter().map(|port| port.node).collect();
        let what = format!("switch {switch} or its rack is down");
        let details = format!("{} went silent together", listed(names));
        return Some(finding(
            scene,
            switch,
            Severity::Critical,
            (what, details),
            &silent,
        ));
    }
    let flapping: Vec<SwitchPort<'a>> = ports.iter().filter(|port| port.flaps).cloned().collect();
    if nodes(&flapping) >= MANY {
        let what = format!("switch {switch} loses its links again and again");
        let (some, all) = (flapping.len(), counted(ports.len() as u64, "port"));
        let details = format!("{some} of {all} ({})", places(&flapping));
        return Some(finding(
            scene,
            switch,
            Severity::Critical,
            (what, details),
            &flapping,
        ));
    }
    let at_once = together(&dark);
    if nodes(&at_once) >= MANY {
        let (some, all) = (at_once.len(), counted(ports.len() as u64, "port"));
        let what = format!("switch {switch} lost {some} of {all} at once");
        return Some(finding(
            scene,
            switch,
            Severity::Warning,
            (what, places(&at_once)),
            &at_once,
        ));
    }
    None
}

/// Returns whether the ports were down before the collector started, and a node that may still have
/// a link has not reported yet.
fn lacks_first_reports(scene: &Scene<'_>, ports: &[SwitchPort<'_>]) -> bool {
    let losses = ports.iter().filter_map(|port| match port.standing {
        PortSignal::Dark(since) => Some(since),
        PortSignal::Mute | PortSignal::Up | PortSignal::Silent => None,
    });
    let mut nodes = scene.cluster.nodes.values();
    losses.max() == Some(None) && nodes.any(|node| node.held(Family::Links).is_none())
}

/// Returns whether several nodes lost these ports at once, unlike cables that fail over time. After
/// a restart of the collector the times are unknown.
fn is_one_event(dark: &[SwitchPort<'_>]) -> bool {
    let is_undated = dark
        .iter()
        .all(|port| port.standing == PortSignal::Dark(None));
    nodes(&together(dark)) >= 2 || (is_undated && nodes(dark) >= 2)
}

fn speaks_lacp(port: &SwitchPort<'_>) -> bool {
    let bonds = port
        .fresh
        .as_ref()
        .and_then(|node| node.bonds())
        .into_iter()
        .flatten();
    let mut slaves = bonds
        .filter(|bond| lacp::is_lacp(bond))
        .flat_map(|bond| &bond.slaves);
    slaves.any(|slave| slave.name == *port.iface)
}

/// Returns the ports that lost carrier at about the same time. Of several such groups, the one with
/// the most nodes wins.
fn together<'a>(ports: &[SwitchPort<'a>]) -> Vec<SwitchPort<'a>> {
    let since = |port: &SwitchPort<'_>| match port.standing {
        PortSignal::Dark(since) => since,
        PortSignal::Mute | PortSignal::Up | PortSignal::Silent => None,
    };
    let from = |first: u64| -> Vec<SwitchPort<'a>> {
        let is_with = |port: &&SwitchPort<'_>| {
            since(port).is_some_and(|at| at >= first && at <= first + TOGETHER_MS)
        };
        ports.iter().filter(is_with).cloned().collect()
    };
    let moments: BTreeSet<u64> = ports.iter().filter_map(since).collect();
    let groups = moments.into_iter().map(from);
    groups.max_by_key(|group| nodes(group)).unwrap_or_default()
}

fn nodes(ports: &[SwitchPort<'_>]) -> usize {
    let nodes: BTreeSet<&NodeName> = ports.iter().map(|port| port.node).collect();
    nodes.len()
}

/// Lists the ports, grouped by node: `eno2, eno3 of pve-01, pve-02; eno1 of pve-03`.
fn places(ports: &[SwitchPort<'_>]) -> String {
    let mut of_nodes: BTreeMap<&NodeName, BTreeSet<&IfaceName>> = BTreeMap::new();
    for port in ports {
        of_nodes.entry(port.node).or_default().insert(port.iface);
    }
    let mut alike: Vec<(BTreeSet<&IfaceName>, Vec<&NodeName>)> = Vec::new();
    for (node, ifaces) in of_nodes {
        match alike.iter_mut().find(|(of, _)| *of == ifaces) {
            Some((_, nodes)) => nodes.push(node),
            None => alike.push((ifaces, vec![node])),
        }
    }
    let part = |(ifaces, nodes): &(BTreeSet<&IfaceName>, Vec<&NodeName>)| {
        format!("{} of {}", listed(ifaces), listed(nodes))
    };
    alike.iter().map(part).collect::<Vec<_>>().join("; ")
}

fn also_silent(silent: &[SwitchPort<'_>]) -> String {
    let names: BTreeSet<&NodeName> = silent.iter().map(|port| port.node).collect();
    match names.len() {
        0 => String::new(),
        _ => format!("; also connected to it, and silent: {}", listed(names)),
    }
}

/// Returns whether exactly these nodes are silent, they went silent together, and others still
/// report.
fn are_the_silent(scene: &Scene<'_>, silent: &[SwitchPort<'_>]) -> bool {
    let attached: BTreeSet<&NodeName> = silent.iter().map(|port| port.node).collect();
    let expected = || {
        scene
            .cluster
            .nodes
            .values()
            .filter(|node| node.seen.hearing != ConnectionState::Revoked)
    };
    let quiet = || expected().filter(|node| !node.is_speaking(scene.now));
    let reporting: BTreeSet<u64> = quiet().filter_map(|node| node.seen.heard_at_ms).collect();
    let span = reporting
        .last()
        .zip(reporting.first())
        .map(|(last, first)| last - first);
    quiet().all(|node| attached.contains(&node.name))
        && expected().count() > attached.len()
        && quiet().all(|node| node.seen.heard_at_ms.is_some())
        && span.is_some_and(|span| span <= SILENT_TOGETHER_MS)
}

fn finding(
    scene: &Scene<'_>,
    switch: &str,
    severity: Severity,
    (what, mut details): (String, String),
    lost: &[SwitchPort<'_>],
) -> Finding {
    let takes = hidden_things(lost);
    let networks = networks(scene, &takes);
    if !networks.is_empty() {
        let (links, are) = if networks.len() == 1 {
            ("link", "is")
        } else {
            ("links", "are")
        };
        details.push_str(&format!(
            "; corosync {links} {} {are} down",
            listed(networks)
        ));
    }
    let graph = scene.cluster.graph(scene.now);
    let needs = takes.iter().filter_map(|thing| match thing {
        Element::Need(node, purpose) => graph.need(node, purpose).filter(|need| need.is_vital()),
        _ => None,
    });
    let mut damage = stack::Damage(needs.collect());
    damage.0.sort_by_key(|need| &need.purpose);
    if !damage.0.is_empty() {
        details = format!("{}; {details}", damage.describe());
    }
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    // A loss of quorum decides the remedy and its urgency.
    let has_no_quorum =
        reporting.iter().any(lacks_quorum) && witness::quorate(&reporting).is_empty();
    let what = if has_no_quorum {
        format!("no quorum: {what}")
    } else {
        what
    };
    let resets = Resets::among(scene, &reporting);
    let text = match &resets {
        Some(resets) => Text::new(what, resets.clause()).and(&details),
        None => Text::new(what, details),
    };
    let recovery = if switch == UNKNOWN {
        "the links are back".to_owned()
    } else {
        format!("switch {switch} is back")
    };
    let remedy = if has_no_quorum {
        format!(
            "Restore switch {switch} (power, uplinks), and touch nothing else: no reboots, no `pvecm expected`."
        )
    } else {
        format!(
            "Check switch {switch}: power, console, uplinks, log. Postpone reboots that are not urgent: one more network fault could cut nodes off."
        )
    };
    let mut found = Finding::new(severity, Element::Switch(switch.to_owned()), text);
    if switch == UNKNOWN {
        // No element stands for these ports. Each has a finding of its own.
        found = found.ends_with(Element::Cluster);
    }
    let found = predicting(found, resets)
        .takes([Element::Switch(switch.to_owned())])
        .takes(takes)
        .identified_by(u32::try_from(lost.len()))
        .recovers_as(recovery)
        .remedy(remedy);
    with_evidence(found, lost)
}

fn with_evidence(found: Finding, lost: &[SwitchPort<'_>]) -> Finding {
    let words = |found: Finding, port: &SwitchPort<'_>| {
        let (family, what) = match port.standing {
            PortSignal::Dark(_) => (Family::Links, "no carrier"),
            PortSignal::Mute => (Family::Bonds, "LACP is not answered"),
            PortSignal::Up => (Family::Links, "carrier, at the same switch"),
            PortSignal::Silent => return found,
        };
        let past = port
            .fresh
            .as_ref()
            .and_then(|fresh| fresh.node.past.ports.get(port.iface));
        let found = match past {
            Some(past) => found.recalls(
                port.node,
                RememberedValue::Switch {
                    port: port.iface.clone(),
                    chassis: past.chassis.clone(),
                    lacp_partner: past.lacp_partner.clone(),
                },
            ),
            None => found,
        };
        found.seen_in(port.node, family, format!("{}: {what}", port.iface))
    };
    let found = lost.iter().fold(found, words);
    if found.evidence.is_empty() {
        let silent = |found: Finding, port: &SwitchPort<'_>| {
            found.seen_in(port.node, Family::Agent, "its agent stopped reporting")
        };
        return lost.iter().fold(found, silent);
    }
    found
}

/// Returns the ports, everything that depends only on them, and the silent nodes behind them.
fn hidden_things(lost: &[SwitchPort<'_>]) -> BTreeSet<Element> {
    let mut things = BTreeSet::new();
    let mut of_nodes: BTreeMap<&NodeName, Vec<&SwitchPort<'_>>> = BTreeMap::new();
    for port in lost {
        of_nodes.entry(port.node).or_default().push(port);
    }
    for (node, ports) in of_nodes {
        let Some(fresh) = ports.first().and_then(|port| port.fresh.as_ref()) else {
            things.insert(Element::Node(node.clone()));
            continue;
        };
        things.extend(taken_at(fresh, ports.iter().map(|port| port.iface)));
    }
    things
}

/// Returns everything that a node loses with these ports.
pub(crate) fn taken_at<'a>(
    node: &'a FreshNode<'_>,
    ports: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Element> {
    let mut taken = impact::of_interfaces(node, ports);
    let thing = |iface: &IfaceName| Element::Iface(node.name().clone(), iface.clone());
    let is_taken = |iface: &IfaceName| taken.contains(&thing(iface));
    let links = node.links().into_iter().flatten();
    let ports = links.filter(|link| link.master.as_ref().is_some_and(is_taken) && is_nic(link));
    let ports: Vec<Element> = ports.map(|link| thing(&link.name)).collect();
    taken.extend(ports);
    taken
}

/// Returns the corosync networks that lose every path of the reporting nodes.
fn networks(scene: &Scene<'_>, takes: &BTreeSet<Element>) -> BTreeSet<facts::name::LinkNumber> {
    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some((_, conf)) = nodelist(&reporting) else {
        return BTreeSet::new();
    };
    let mut left = BTreeSet::new();
    let mut all = BTreeSet::new();
    for node in &reporting {
        for path in between(conf, &BTreeSet::from([node.name().clone()])) {
            let Element::Knet { link, .. } = &path else {
                continue;
            };
            all.insert(*link);
            if !takes.contains(&path) {
                left.insert(*link);
            }
        }
    }
    &all - &left
}

#[cfg(test)]
mod tests {
    use super::{CONNECT_MS, RULE};
    use crate::delay::Delay;
    use crate::testing::declared;
    use crate::testing::{ClusterFixture, iface, name, value};
    use expect_test::expect;
    use facts::report::NodeReport;
    use health::cluster::ConnectionState;
    use health::cluster::{Cluster, NodeFacts};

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
            .hearing("pve-05", ConnectionState::Silent)
            .hearing("pve-06", ConnectionState::Silent);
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
