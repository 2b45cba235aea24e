//! Finds a Linux bridge that lacks a port which its configuration names. The usual cause is a NIC
//! that was renamed by a new kernel or a new card.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bridge::Bridge;
use facts::interfaces::ConfBridge;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::impact;
use health::state::vlan::uplinks;
use health::topology::is_nic;
use health::world::configured;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bridge-without-port",
    page: include_str!("../../../../../docs/rules/bridge-without-port.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the bridge has its ports again",
});

/// The maximum number of unused NICs listed in the advice on how to fix the bridge.
const MAX_SPARE: usize = 6;

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bridges = node.bridges().into_iter().flatten();
    bridges
        .filter_map(|bridge| missing_port_finding(node, bridge))
        .collect()
}

/// Returns the bridge's entry in the node's network configuration, if there is one.
fn bridge_config<'a>(node: &'a FreshNode<'_>, bridge: &IfaceName) -> Option<&'a ConfBridge> {
    let mut interfaces = configured::interfaces(node).iter();
    interfaces
        .find(|interface| interface.name == bridge.as_str() && !interface.is_ovs)?
        .bridge
        .as_ref()
}

/// Whether the bridge has a port with this name or alternative name.
fn has_port(bridge: &Bridge, links: &[Link], name: &str) -> bool {
    let link = configured::find_link(links, name);
    bridge
        .ports
        .iter()
        .any(|port| port.name.as_str() == name || link.is_some_and(|link| link.name == port.name))
}

fn missing_port_finding(node: &FreshNode<'_>, bridge: &Bridge) -> Option<Finding> {
    let (owner, name) = (node.name(), bridge.name.as_ref()?);
    let (conf, links) = (bridge_config(node, name)?, node.links()?);

    let mut missing = Vec::from_iter(conf.ports.iter().map(String::as_str));
    missing.retain(|port| !has_port(bridge, links, port));
    if missing.is_empty() {
        return None;
    }

    let has_uplink = !uplinks(links, bridge).is_empty();
    let (severity, state, result) = if has_uplink {
        (Severity::Warning, "a port is missing", "")
    } else {
        let result = ", so the bridge has no uplink";
        (Severity::Critical, "no uplink port", result)
    };

    let exists = missing
        .iter()
        .any(|port| configured::find_link(links, port).is_some());
    let why = if exists {
        "not in the bridge"
    } else {
        "not there"
    };
    let text = Text::new(
        format!("{name} of {owner} lacks a configured port"),
        format!("{} is {why}{result}", missing.join(", ")),
    );

    let subject = Element::Iface(owner.clone(), name.clone());
    let setting = format!("{name}: bridge-ports {}", conf.ports.join(" "));
    let mut found = Finding::new(severity, subject, text)
        .with_evidence(owner, Family::Bridges, format!("{name}: {state}"))
        .with_evidence(owner, Family::Links, "the interfaces that are there")
        .with_evidence(owner, Family::Interfaces, setting)
        .remedy(missing_port_remedy(node, links))
        .undo("Restore the old `bridge-ports` line.");
    if !has_uplink {
        found = found.impact(impact::of_interface(node, name));
    }
    Some(found)
}

fn missing_port_remedy(node: &FreshNode<'_>, links: &[Link]) -> String {
    let name = node.name();
    let unused: Vec<&str> = links
        .iter()
        .filter(|link| is_unused_nic(link))
        .take(MAX_SPARE)
        .map(|link| link.name.as_str())
        .collect();
    let hint = if unused.is_empty() {
        String::new()
    } else {
        let unused = unused.join(", ");
        format!(" {unused} on {name} is unused: is it the port under a new name?")
    };

    format!(
        "Run `ip -br link` and `dmesg | grep renamed` on {name}.{hint} Correct `bridge-ports` in \
         /etc/network/interfaces, or pin the name with `pve-network-interface-pinning`; check with `ifreload -a \
         -s`."
    )
}

/// Whether the link is a NIC that is in no bond or bridge and has no address.
fn is_unused_nic(link: &Link) -> bool {
    is_nic(link) && link.master.is_none() && link.addresses.as_ref().is_some_and(Vec::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, iface, known, value};
    use expect_test::expect;
    use facts::interfaces::{Configuration, Interface, Interfaces};
    use facts::report::NodeReport;

    fn configure(report: &mut NodeReport, ports: &[&str]) {
        let bridge = Interface {
            name: "vmbr0".to_owned(),
            auto: true,
            bridge: Some(ConfBridge {
                ports: ports.iter().map(|port| (*port).to_owned()).collect(),
            }),
            ..Interface::default()
        };
        report.interfaces = known(Interfaces {
            current: Some(Configuration {
                interfaces: vec![bridge],
                ..Configuration::default()
            }),
            pending: None,
        });
    }

    /// Simulates a boot after which eno3 is named enp3s0.
    fn rename(report: &mut NodeReport) {
        configure(report, &["eno3"]);
        value(&mut report.bridges)[0].ports.clear();
        let links = value(&mut report.links);
        links[2].name = iface("enp3s0");
        links[2].addresses = Some(Vec::new());
        links[3].master = None;
    }

    #[test]
    fn reports_renamed_port_and_suggests_the_unused_nic() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| configure(report, &["bond0"]));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", rename);
        expect!["critical pve-03/vmbr0: vmbr0 of pve-03 lacks a configured port: eno3 is not there, so the bridge has no uplink"].assert_eq(&fixture.sentences(RULE));
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        expect!["Run `ip -br link` and `dmesg | grep renamed` on pve-03. enp3s0 on pve-03 is unused: is it the port under a new name? Correct `bridge-ports` in /etc/network/interfaces, or pin the name with `pve-network-interface-pinning`; check with `ifreload -a -s`."].assert_eq(&found[0].remedy.concat());
        assert!(
            found[0]
                .impact
                .iter()
                .any(|thing| matches!(thing, Element::Knet { .. }))
        );
    }

    #[test]
    fn ignores_open_vswitch_and_port_patterns() {
        let stanzas = [
            "ovs_type OVSBridge\n ovs_ports eno9",
            "bridge-ports regex eno.*",
            "bridge-ports glob eno1-4",
            "bridge-ports all",
        ];
        for stanza in stanzas {
            let text = format!("auto vmbr0\niface vmbr0 inet manual\n {stanza}\n");
            let parsed = facts::parse::interfaces::parse("interfaces", &text).unwrap();
            let mut fixture = ClusterFixture::healthy();
            fixture.edit("pve-03", |report| {
                value(&mut report.bridges)[0].ports.clear();
                report.interfaces = known(Interfaces {
                    current: Some(parsed.value),
                    pending: None,
                });
            });
            assert!(fixture.found(RULE).is_empty(), "{stanza}");
        }
    }

    #[test]
    fn ignores_internal_bridge_without_ports() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            configure(report, &[]);
            value(&mut report.bridges)[0].ports.clear();
        });
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            report.interfaces = facts::reading::Reading::NeverHeard;
            value(&mut report.bridges)[0].ports.clear();
        });
        assert!(fixture.found(RULE).is_empty());
    }
}
