//! Finds configured ports whose card has another name now, or is gone. It compares the cards with
//! those that the agent has remembered, so it also works on a node without a collector.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::agent::WorkingCard;
use facts::last_working::{own_mac, physical};
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::impact;
use health::state::port::Signal;
use health::world::configured;
use health::world::membership::lacks_quorum;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "port-changed",
    page: include_str!("../../../../../docs/rules/port-changed.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // This names a cause. The gate weighs the findings about the missing ports.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the configuration matches its cards again",
});

struct ChangedCard<'a> {
    card: &'a WorkingCard,
    /// `None` if the card is gone.
    new_name: Option<&'a IfaceName>,
}

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let (Some(agent), Some(links)) = (node.agent(), node.links()) else {
        return Vec::new();
    };

    let mut changed = Vec::new();
    for card in &agent.last_working {
        if configured::has_user(node, card.name.as_str()) {
            changed.extend(detect_card_change(node, links, card));
        }
    }

    if changed.is_empty() {
        return Vec::new();
    }
    vec![changed_cards_finding(node, links, &changed)]
}

/// Returns the change if a NIC that once worked, identified by its MAC address, was renamed or is
/// gone.
fn detect_card_change<'a>(
    node: &FreshNode<'_>,
    links: &'a [Link],
    card: &'a WorkingCard,
) -> Option<ChangedCard<'a>> {
    let new_name = physical(links)
        .find(|link| own_mac(link, links, node.boot()) == Some(&card.mac))
        .map(|link| &link.name);

    let is_changed = match configured::find_link(links, card.name.as_str()) {
        // Another card has the name. That is in order if it replaces this one, or if it works.
        Some(link) => {
            let is_cut_off = lacks_quorum(node);
            new_name.is_some_and(|name| *name != link.name)
                && (!Signal::of(link).is_up() || is_cut_off)
        }
        None if new_name.is_some() => true,
        // It is gone, unless it is one of the cards whose address is unknown.
        None => physical(links).all(|link| own_mac(link, links, node.boot()).is_some()),
    };
    is_changed.then_some(ChangedCard { card, new_name })
}

fn is_renamed_or_gone(changed: &[ChangedCard<'_>], name: &str) -> bool {
    changed
        .iter()
        .any(|change| change.card.name.as_str() == name)
}

/// Returns the bridges and bonds that have lost all their ports.
fn emptied_masters<'a>(
    node: &FreshNode<'_>,
    links: &'a [Link],
    changed: &[ChangedCard<'_>],
) -> Vec<&'a IfaceName> {
    let mut masters = Vec::new();
    for interface in configured::interfaces(node) {
        let Some(master) = configured::find_link(links, &interface.name) else {
            continue;
        };

        let ports = configured::member_ports(interface);
        let has_card = physical(links).any(|card| card.master.as_ref() == Some(&master.name));
        if !has_card
            && !ports.is_empty()
            && ports.iter().all(|port| is_renamed_or_gone(changed, port))
        {
            masters.push(&master.name);
        }
    }
    masters
}

fn changed_cards_finding(
    node: &FreshNode<'_>,
    links: &[Link],
    changed: &[ChangedCard<'_>],
) -> Finding {
    let name = node.name();
    let lost = Vec::from_iter(changed.iter().map(|change| &change.card.name));
    let emptied = emptied_masters(node, links, changed);
    let impact = impact::of_interfaces(node, lost.iter().chain(&emptied).copied());

    let loses_need = impact
        .iter()
        .any(|element| matches!(element, Element::Need(..)));
    let loses_address = configured::interfaces(node).iter().any(|interface| {
        is_renamed_or_gone(changed, &interface.name) && !interface.addresses.is_empty()
    });
    let severity = if loses_need || loses_address || !emptied.is_empty() {
        Severity::Critical
    } else {
        Severity::Warning
    };

    let mut text = Text::from(match emptied.first() {
        Some(master) => format!("{master} of {name} has no port"),
        None => format!("the network configuration of {name} does not match its cards"),
    });
    for change in changed {
        text = text.and(&change.describe());
    }

    let mut steps = Vec::from_iter(changed.iter().map(ChangedCard::remedy));
    steps.push(format!(
        "Check with `ifreload -a -s` on {name}, then run `ifreload -a`. \
         `pve-network-interface-pinning` keeps names from changing again."
    ));

    let symptoms = lost
        .iter()
        .map(|card| Element::Iface(name.clone(), (*card).clone()));
    let mut found = Finding::new(severity, Element::Node(name.clone()), text)
        .with_symptoms(symptoms)
        .impact(impact)
        .remedy_in_steps(steps)
        .undo("Restore the old names in /etc/network/interfaces.");
    for ChangedCard { card, .. } in changed {
        let words = format!("{} last worked with the address {}", card.name, card.mac);
        found = found.with_evidence(name, Family::Links, words);
    }
    found
}

impl ChangedCard<'_> {
    fn describe(&self) -> String {
        let old = &self.card.name;
        match (self.new_name, &self.card.driver) {
            (Some(new), _) => format!("{old} is now called {new}"),
            (None, Some(driver)) => format!("the card {old} (driver {driver}) is gone"),
            (None, None) => format!("the card {old} is gone"),
        }
    }

    fn remedy(&self) -> String {
        let old = &self.card.name;
        match self.new_name {
            Some(new) => format!("In /etc/network/interfaces, replace {old} with {new}."),
            None => format!(
                "Look for the card of {old} with `lspci -k` and `journalctl -b -k`. If it has no \
                 driver, boot the previous kernel."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::agent::Agent;
    use facts::interfaces::Interfaces;
    use facts::report::NodeReport;

    use super::*;
    use crate::rule::findings_of;
    use crate::testing::{ClusterFixture, iface, known, mac, value};

    const BRIDGED: &str = "auto vmbr0\niface vmbr0 inet manual\n bridge-ports enp2s0\n";

    /// A node whose only cards are these, by name and last digit of the address. enp2s0 last worked
    /// with the digit 1.
    fn node(conf: &str, cards: &[(&str, u8)]) -> ClusterFixture {
        let address = |digit: u8| mac(&format!("02:00:00:00:00:0{digit}"));
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report: &mut NodeReport| {
            let conf = facts::parse::interfaces::parse("interfaces", conf).unwrap();
            report.interfaces = known(Interfaces {
                current: Some(conf.value),
                pending: None,
            });
            value(&mut report.bridges)[0].ports.clear();
            value(&mut report.bonds).clear();
            let links = value(&mut report.links);
            links.retain(|link| link.name.as_str() == "vmbr0");
            links.extend(cards.iter().map(|(name, digit)| Link {
                link_type: Some("ether".to_owned()),
                mac: Some(address(*digit)),
                ..Link::named(iface(name))
            }));
            report.agent = known(Agent {
                last_working: vec![WorkingCard {
                    name: iface("enp2s0"),
                    mac: address(1),
                    driver: Some("igb".to_owned()),
                    speed_mbps: None,
                }],
                ..Agent::default()
            });
        });
        fixture
    }

    #[test]
    fn renamed_card_explains_the_empty_bridge() {
        let fixture = node(BRIDGED, &[("enp3s0", 1)]);
        expect!["critical pve-03: vmbr0 of pve-03 has no port: enp2s0 is now called enp3s0"]
            .assert_eq(&fixture.sentences(RULE));
        let [cause, effect] = [RULE, crate::rule::faults::BRIDGE_WITHOUT_PORT]
            .map(|rule| findings_of(rule, &fixture.scene()));
        assert!(cause[0].explains(&effect[0]));
    }

    #[test]
    fn reports_a_missing_card_and_one_whose_name_was_taken() {
        expect![
            "critical pve-03: vmbr0 of pve-03 has no port: the card enp2s0 (driver igb) is gone"
        ]
        .assert_eq(&node(BRIDGED, &[]).sentences(RULE));
        let addressed = "auto enp2s0\niface enp2s0 inet static\n address 10.1.0.3/24\n";
        expect!["critical pve-03: the network configuration of pve-03 does not match its cards: enp2s0 is now called enp3s0"]
            .assert_eq(&node(addressed, &[("enp2s0", 2), ("enp3s0", 1)]).sentences(RULE));
    }

    #[test]
    fn ignores_unchanged_replaced_and_unused_cards() {
        assert!(node(BRIDGED, &[("enp2s0", 1)]).found(RULE).is_empty());
        assert!(node(BRIDGED, &[("enp2s0", 2)]).found(RULE).is_empty());
        let leftover = "auto enp2s0\niface enp2s0 inet manual\n";
        assert!(node(leftover, &[("enp3s0", 1)]).found(RULE).is_empty());
    }
}
