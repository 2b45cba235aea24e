//! Finds ports or whole bonds whose LACP frames get no answer. The switch port is not in a link
//! aggregation group, the group is static, or the port has stopped passing frames.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::outage::is_within;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondPort};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;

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

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter(|bond| lacp::is_lacp(bond))
        .flat_map(|bond| unanswered_lacp_findings(node, bond))
        .collect()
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
        past.lacp_partner.is_some() && !is_within(past.got_carrier_ms, new_link.ms(), node)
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
    use crate::testing::{ClusterFixture, mac, value};
    use expect_test::expect;
    use facts::bond::{BondMode, Churn, MiiStatus};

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
}
