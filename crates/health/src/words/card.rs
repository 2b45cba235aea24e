//! The words for the faults at the cards of guests.

use std::collections::BTreeSet;

use facts::name::list::listed;
use facts::network::filters::FilterTool;
use facts::network::guest_ports::Attachment;
use facts::report::Family;
use facts::shell;

use super::{Loss, Step, Words};
use crate::element::Element;
use crate::element::purpose;
use crate::fault::{CardFault, CardTrouble, GuestCard};

/// The number of cards in the evidence.
const MAX_SHOWN: usize = 8;

pub(super) fn describe(at: &Element, fault: &CardFault) -> Words {
    let node = listed(at.node());
    let bridge = at
        .interface()
        .map(|(_, name)| name.to_string())
        .unwrap_or_default();

    let mut words = match (&fault.trouble, fault.cards.first()) {
        (CardTrouble::Filtered(tool), _) => filtered(*tool, &node, &bridge),
        (CardTrouble::NotForwarded { .. }, _) => {
            Words::new(format!("{node} does not forward the packets of {bridge}"))
                .seen("forwarding is 0")
                .run(&node, "sysctl -w net.ipv4.ip_forward=1")
        }
        (CardTrouble::PeerMissing { omitted, on }, _) => Words::new(format!(
            "{omitted} is no peer of {bridge} on {}",
            listed(on)
        ))
        .harm(
            Loss::Service,
            format!("guests on {} cannot find those on {omitted}", listed(on)),
        )
        .seen(format!("{bridge} sends no broadcasts to {omitted}"))
        .look(format!(
            "Add {omitted} to the peers of the VXLAN zone, and apply the SDN configuration."
        )),
        (_, None) => Words::default(),
        (CardTrouble::Detached, Some(first)) => detached(first, fault.cards.len()),
        (CardTrouble::Unheard, Some(first)) => Words::new(format!(
            "no other node hears {} on {node}",
            guests(fault, first)
        ))
        .look(format!(
            "Check the switch port of {bridge} on {node} for a limit on MAC addresses."
        )),
        (CardTrouble::Unanswered { asks, is_doubtful }, Some(first)) => {
            unanswered(fault, first, *asks, *is_doubtful)
        }
    };

    for card in fault.cards.iter().take(MAX_SHOWN) {
        words = words.seen_on(&card.guest.node, Family::GuestPorts, reading(card));
    }
    words
}

fn detached(first: &GuestCard, count: usize) -> Words {
    let (guest, node, bridge) = (&first.guest, &first.guest.node, &first.port.bridge);
    let headline = match count {
        1 => format!("the card of {guest} is not attached to {bridge} on {node}"),
        _ => format!("{count} network cards of guests are not attached to {bridge} on {node}"),
    };

    let step = match count {
        1 => format!("Restart or migrate {guest}, which plugs its card in again."),
        _ => "Restart or migrate these guests, which plugs their cards in again.".to_owned(),
    };
    Words::new(headline).look(step)
}

/// A rule that accepts the guests' traffic could come before those of their own firewalls, so the step
/// only shows what drops it.
pub fn filter_step(tool: FilterTool, node: &str) -> Step {
    let command = match tool {
        FilterTool::IptablesLegacy => "iptables-legacy -S FORWARD",
        FilterTool::IptablesNft => "iptables-nft -S FORWARD",
        FilterTool::Nftables => "nft list ruleset",
    };
    Step::read(node, command)
}

fn filtered(tool: FilterTool, node: &str, bridge: &str) -> Words {
    let (name, hint) = match tool {
        FilterTool::IptablesLegacy | FilterTool::IptablesNft => {
            ("iptables", "Docker sets its policy to DROP.")
        }
        FilterTool::Nftables => ("nftables", ""),
    };
    Words::new(format!("{name} on {node} drops the traffic of {bridge}"))
        .step(filter_step(tool, node))
        .caution(hint)
}

fn unanswered(fault: &CardFault, first: &GuestCard, asks: bool, is_doubtful: bool) -> Words {
    let networks = purpose::listed(fault.networks.iter().map(|(_, purpose)| purpose));
    let (who, node) = (guests(fault, first), &first.guest.node);
    let headline = match asks {
        true => format!("{networks} has no answers for {who} on {node}"),
        false => format!("{who} on {node} fell silent together in {networks}"),
    };
    let command = shell!("tcpdump -enc 20 -i {}", first.port.name);
    let hint = (!is_doubtful).then_some("The network works, so the other end may be off.");
    let words = Words::new(headline).read(node, command);
    words.caution(hint.unwrap_or_default())
}

fn guests(fault: &CardFault, first: &GuestCard) -> String {
    match BTreeSet::from_iter(fault.cards.iter().map(|card| card.guest.id)).len() {
        1 => first.guest.to_string(),
        count => format!("{count} guests"),
    }
}

fn reading(card: &GuestCard) -> String {
    let name = &card.port.name;
    match &card.port.attachment {
        Attachment::Attached => format!("{name} gets no answer from beyond the node"),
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
