//! Finds bonds with fewer ports than configured, or than they had before. A port that never
//! appeared is not down, so no other rule reports it.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::network::configured;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::Bond;
use facts::interfaces::ConfBond;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, RememberedValue};
use health::element::Element;
use health::state::{impact, lacp};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-ports-missing",
    page: include_str!("../../../../../docs/rules/bond-ports-missing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the bond has all its ports again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for bond in node.bonds().into_iter().flatten() {
        found.extend(match configured_ports(node, bond) {
            Some(names) => fewer_ports_than_configured(node, bond, &names),
            None => fewer_ports_than_before(node, bond),
        });
    }
    found
}

/// Returns the bond's ports in the current configuration, if it lists them by name.
fn configured_ports<'a>(node: &'a FreshNode<'_>, bond: &Bond) -> Option<Vec<&'a str>> {
    let conf = node.interfaces()?.current.as_ref()?;
    let interface = conf.interface(bond.name.as_str())?;

    let mut names: Vec<&str> = Vec::new();
    let settings: Option<&ConfBond> = interface.bond.as_ref();
    if let Some(settings) = settings {
        if settings.has_patterns {
            return None;
        }
        names.extend(settings.slaves.iter().map(String::as_str));
    }
    for port in &conf.interfaces {
        if port.bond_master.as_deref() == Some(bond.name.as_str()) {
            names.push(port.name.as_str());
        }
    }

    names.sort_unstable();
    names.dedup();
    (!names.is_empty()).then_some(names)
}

fn fewer_ports_than_configured(
    node: &FreshNode<'_>,
    bond: &Bond,
    wanted: &[&str],
) -> Option<Finding> {
    let links = node.links()?;
    let mut missing = wanted.to_vec();
    missing.retain(|port| !has_port(bond, links, port));
    let first = *missing.first()?;
    let first_exists = configured::find_link(links, first).is_some();

    let name = node.name();
    let (count, left) = (wanted.len(), wanted.len() - missing.len());
    let headline = format!(
        "{} of {name} has {left} of the {count} configured ports",
        bond.name
    );
    let detail = match missing.len() {
        1 if first_exists => format!("{first} is missing"),
        1 => format!("{first} is missing; no interface is called {first}"),
        _ => format!("{} are missing", missing.join(", ")),
    };

    let listing = format!("{}: ports {}", bond.name, missing.join(" "));
    let presence = if first_exists { "there" } else { "not there" };
    let mut found = missing_ports_finding(node, bond, Text::new(headline, detail))
        .with_evidence(name, Family::Interfaces, listing)
        .with_evidence(name, Family::Links, format!("{first}: {presence}"));

    let mut symptoms = Vec::new();
    for port in missing {
        let iface = match configured::find_link(links, port) {
            Some(link) => Some(link.name.clone()),
            None => IfaceName::new(port).ok(),
        };
        symptoms.extend(iface.map(|iface| Element::Iface(name.clone(), iface)));
    }
    if !symptoms.is_empty() {
        found = found.with_symptoms(symptoms);
    }
    Some(found)
}

/// Whether the bond has a port with this name or alternative name.
fn has_port(bond: &Bond, links: &[Link], name: &str) -> bool {
    let link = configured::find_link(links, name);
    bond.slaves
        .iter()
        .any(|port| port.name.as_str() == name || link.is_some_and(|link| link.name == port.name))
}

/// Finds a bond with fewer ports than it once had. Used if the configuration lists no ports. A bond
/// with no ports left has its own rule.
fn fewer_ports_than_before(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let had = node.node.past.bonds.get(&bond.name)?.most_ports;
    let has = bond.slaves.len();
    if has >= had || has == 0 {
        return None;
    }

    let name = node.name();
    let text = Text::new(
        format!(
            "{} of {name} has {has} {}",
            bond.name,
            if has == 1 { "port" } else { "ports" }
        ),
        format!("it had {had} before"),
    );
    let recall = RememberedValue::Ports {
        bond: bond.name.clone(),
        most: had,
    };
    Some(missing_ports_finding(node, bond, text).recalls(name, recall))
}

fn missing_ports_finding(node: &FreshNode<'_>, bond: &Bond, text: Text) -> Finding {
    let name = node.name();
    let ports: Vec<_> = bond.slaves.iter().collect();
    let found = Finding::new(Severity::Warning, Element::Iface(name.clone(), bond.name.clone()), text)
        .with_evidence(name, Family::Bonds, format!("{}: ports {}", bond.name, lacp::names(&ports)))
        .remedy(format!(
            "Run `ip -br link` on {name}: was the port renamed? `journalctl -b -k` shows cards that did not start. \
             `ifquery -a -c` compares the running network with the configuration.",
        ));

    // If the bond has no port at all, this finding also explains the loss of everything on top of
    // the bond.
    if ports.is_empty() {
        found.impact(impact::of_interface(node, &bond.name))
    } else {
        found
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::interfaces::{ConfBond, Configuration, Interface, Interfaces};
    use facts::report::NodeReport;

    fn configure(report: &mut NodeReport, slaves: &[&str]) {
        let bond = Interface {
            name: "bond0".to_owned(),
            auto: true,
            bond: Some(ConfBond {
                slaves: slaves.iter().map(|name| (*name).to_owned()).collect(),
                ..ConfBond::default()
            }),
            ..Interface::default()
        };
        report.interfaces = known(Interfaces {
            current: Some(Configuration {
                interfaces: vec![bond],
                ..Configuration::default()
            }),
            pending: None,
        });
    }

    #[test]
    fn reports_missing_configured_port() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| configure(report, &["eno1", "eno2"]));
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves.pop();
            value(&mut report.links).remove(1);
        });
        expect!["warning pve-03/bond0: bond0 of pve-03 has 1 of the 2 configured ports: eno2 is missing; no interface is called eno2"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_intended_single_port_and_altnames() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            configure(report, &["eno1"]);
            value(&mut report.bonds)[0].slaves.pop();
        });
        fixture.edit("pve-04", |report| {
            configure(report, &["eno1", "enx001122334455"]);
            value(&mut report.links)[1].altnames = vec!["enx001122334455".to_owned()];
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn falls_back_to_history_without_configuration() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            report.interfaces = facts::reading::Reading::NeverHeard;
            value(&mut report.bonds)[0].slaves.pop();
        });
        expect!["warning pve-03/bond0: bond0 of pve-03 has 1 port: it had 2 before"]
            .assert_eq(&fixture.sentences(RULE));
    }
}
