//! The words for the faults at the cards of guests.

use std::collections::BTreeSet;

use facts::name::list::listed;
use facts::network::guest_ports::Attachment;
use facts::proxmox::guests::GuestKind;
use facts::report::Family;
use facts::shell;

use super::Words;
use super::path::{list_ports, name_plug};
use crate::element::Element;
use crate::element::purpose;
use crate::fault::{CardFault, CardTrouble, GuestCard};
use crate::world::traffic::network_of_port;

/// The number of cards in the evidence.
const MAX_SHOWN: usize = 8;

pub(super) fn describe(at: &Element, fault: &CardFault) -> Words {
    let Some(first) = fault.cards.first() else {
        return Words::default();
    };
    let mut words = match fault.trouble {
        CardTrouble::Detached => detached(first, fault.cards.len()),
        _ => unanswered(at, fault, first),
    };

    for card in fault.cards.iter().take(MAX_SHOWN) {
        words = words.seen_on(&card.guest.node, Family::GuestPorts, reading(card));
    }
    words
}

fn detached(first: &GuestCard, count: usize) -> Words {
    let (guest, node, bridge) = (&first.guest, &first.guest.node, &first.port.bridge);
    let headline = match count {
        1 => format!("the network card of {guest} is not attached to {bridge} on {node}"),
        _ => format!("{count} network cards of guests are not attached to {bridge} on {node}"),
    };
    let command = match guest.kind {
        GuestKind::Container => shell!("pct reboot {}", guest.id),
        _ => shell!("qm reboot {}", guest.id),
    };

    Words::new(headline, reading(first))
        .fix(format!("Migrate each guest, or restart it from {node}, as with `{command}`. Both plug its cards in again."))
        .fix("In future, apply network changes with `ifreload -a`. A restart of networking detaches all guests.")
}

fn unanswered(at: &Element, fault: &CardFault, first: &GuestCard) -> Words {
    let guests = BTreeSet::from_iter(fault.cards.iter().map(|card| &card.guest));
    let nodes = listed(BTreeSet::from_iter(guests.iter().map(|guest| &guest.node)));
    let networks = BTreeSet::from_iter(fault.cards.iter().map(|card| network_of_port(&card.port)));
    let who = match guests.len() {
        _ if fault.breaks_networks() => format!("guests on {nodes} get"),
        1 => format!("{} on {nodes} gets", first.guest),
        count => format!("{count} guests on {nodes} get"),
    };
    let headline = format!("{who} no answers in {}", purpose::listed(&networks));

    let words = match &fault.trouble {
        CardTrouble::NetworkUnanswered { uplinks } => match uplinks.as_slice() {
            [plug] => Words::new(headline, format!("the cause can be a filter on {nodes}, {}, or the network behind it", name_plug(plug)))
                .fix(format!(
                    "On {nodes}, run `iptables -S FORWARD` and `nft list ruleset`. A rule that drops forwarded \
                     packets also hits guests; Docker adds one."))
                .fix(format!(
                    "Check that {} carries the guests' VLANs, and accepts their MAC addresses.", name_plug(plug))),
            _ => {
                let ports = list_ports(&uplinks.iter().map(|plug| plug.id.clone()).collect());
                let switches = match at {
                    Element::Switch(_) => at.to_string(),
                    _ => "the switches".to_owned(),
                };
                Words::new(headline, format!("the fault is probably at {switches} or at the guests' router"))
                    .fix(format!("Check the guests' router and the VLANs of its port, then {switches} at {ports}."))
            }
        },
        _ => Words::new(headline, "other guests there do")
            .fix("Check that the guest's peers run, that nobody else has its MAC or IP address, and that no switch or firewall filters it."),
    };
    words.fix(format!(
        "`{}` on {} shows what goes unanswered.",
        shell!("tcpdump -eni {}", first.port.name),
        first.guest.node
    ))
}

fn reading(card: &GuestCard) -> String {
    let name = &card.port.name;
    match &card.port.attachment {
        Attachment::Attached => {
            format!("{name} sends packets, and gets no answer from beyond the node")
        }
        Attachment::Loose(part) => format!("{part} is plugged into no bridge"),
        Attachment::Disabled(part) => format!("{part} is down"),
        Attachment::NoVlan(part) => format!("{part} has lost its VLAN"),
        Attachment::Elsewhere { bridge, vlan: None } => {
            format!("{name} is on {bridge} without a VLAN, unlike its configuration")
        }
        Attachment::Elsewhere {
            bridge,
            vlan: Some(vlan),
        } => format!("{name} is on {bridge} in VLAN {vlan}, unlike its configuration"),
        Attachment::Gone => format!("{name} no longer exists"),
    }
}
