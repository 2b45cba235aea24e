//! The words for the faults of switches, VLANs, MTUs, addresses and cards.

mod mtu;
mod switch;
mod vlan;

use core::net::IpAddr;
use std::collections::BTreeSet;

use facts::name::hardware_address::HardwareAddress;
use facts::name::list::listed;
use facts::name::{IfaceName, LinkNumber, NodeName, enumerated};
use facts::network::bond::BondMode;
use facts::report::Family;

use super::{Loss, Step, Words};
use crate::fault::NETWORK_FILE;
use crate::world::World;

use crate::fault::{ChangedCard, Fault, Intruder, MacConflict, NetworkFault};

pub(super) fn describe(world: &World<'_>, fault: &Fault, kind: &NetworkFault) -> Words {
    let at = &fault.at;
    match (kind, at.interface()) {
        (NetworkFault::Switch(switch), _) => switch::describe(at, switch),
        (NetworkFault::Mtu(mismatches), _) => mtu::describe(world, mismatches),
        (
            NetworkFault::SharedIp {
                address,
                macs,
                intruder,
            },
            _,
        ) => shared_ip(fault, *address, intruder.as_ref())
            .seen(format!("{address} alternates between {}", listed(macs))),
        (NetworkFault::SharedMac(conflict), _) => shared_mac(conflict),
        (NetworkFault::CardsChanged { cards, emptied, .. }, _) => {
            changed_cards(&enumerated(at.nodes()), cards, emptied.as_ref())
        }
        (NetworkFault::Vlans(vlans), Some((node, _))) => vlan::describe(world, node, vlans),
        (NetworkFault::LeftLacp { mode, link }, Some((node, bond))) => {
            left_lacp(node, bond, mode, *link)
        }
        (_, None) => Words::new(format!("{at} has a network fault")),
    }
}

fn shared_ip(fault: &Fault, address: IpAddr, intruder: Option<&Intruder>) -> Words {
    let at = &fault.at;
    let (Some(intruder), Some((node, _))) = (intruder, at.interface()) else {
        return Words::new(format!("{at} and another machine both use {address}"))
            .look(format!("Give {at} another address."));
    };

    let who = match (intruder.guest, intruder.is_node) {
        (Some(guest), _) => format!("guest {guest}"),
        (None, false) => "another machine".to_owned(),
        (None, true) => "another node".to_owned(),
    };
    Words::new(format!(
        "{who} with MAC {} uses {address}",
        listed(intruder.macs.first())
    ))
    .harm(
        Loss::Service,
        format!("another machine takes the traffic of {node}"),
    )
    .look("Give that machine another address, or disconnect it.")
}

fn shared_mac(conflict: &MacConflict) -> Words {
    let nodes = BTreeSet::from_iter(conflict.interfaces.iter().map(|(node, _)| node));
    let owners = match (conflict.guests.first(), nodes.len()) {
        (Some(guest), _) => format!("guest {} and {}", guest.id, listed(&nodes)),
        (None, 1) => format!("two interfaces of {}", listed(&nodes)),
        (None, _) => listed(&nodes),
    };
    let fix = match conflict.guests.first() {
        Some(guest) => format!(
            "Give the network card of guest {} another MAC address.",
            guest.id
        ),
        None => format!(
            "Look for a copied `hwaddress` or /etc/machine-id on {}.",
            listed(&nodes)
        ),
    };

    let macs = Vec::from_iter(conflict.macs.iter().map(HardwareAddress::to_string)).join(", ");
    let mut words = Words::new(format!("{owners} have the same MAC address"));
    for (node, name) in &conflict.interfaces {
        words = words.seen_on(
            node,
            Family::Links,
            format!("{name}: MAC address in use elsewhere"),
        );
    }
    for guest in &conflict.guests {
        words = words.seen_on(
            &guest.node,
            Family::Guests,
            format!("guest {}: {macs}", guest.id),
        );
    }
    words.look(fix)
}

fn changed_cards(node: &str, cards: &[ChangedCard], emptied: Option<&IfaceName>) -> Words {
    let names = listed(cards.iter().map(|change| &change.card.name));
    let mut words = match cards {
        [
            ChangedCard {
                card,
                new_name: Some(new),
            },
        ] => Words::new(format!("{names} of {node} is now called {new}")).step(Step::Rename {
            node: node.to_owned(),
            old: card.name.clone(),
            new: new.clone(),
        }),
        [ChangedCard { card, .. }] => {
            let driver = card.driver.as_deref().unwrap_or("unknown");
            Words::new(format!(
                "the card {names} of {node} (driver {driver}) is gone"
            ))
            .look("Check that the card is seated, and that this kernel has its driver.")
        }
        _ => Words::new(format!("the cards {names} of {node} are renamed or gone")).look(format!(
            "On the console of {node}, compare its cards with the names in {NETWORK_FILE}."
        )),
    };

    for ChangedCard { card, .. } in cards {
        words = words.seen(format!(
            "{} last worked with the address {}",
            card.name, card.mac
        ));
    }
    match emptied {
        Some(master) => words.harm(Loss::Service, format!("{master} of {node} has no port")),
        None => words,
    }
}

fn left_lacp(
    node: &NodeName,
    bond: &IfaceName,
    mode: &BondMode,
    link: Option<LinkNumber>,
) -> Words {
    let words = Words::new(format!("{bond} of {node} was changed from LACP to {mode}"))
        .seen_on(node, Family::Bonds, format!("{bond}: changed to {mode}"))
        .step(Step::Set {
            node: node.to_string(),
            interfaces: vec![bond.clone()],
            line: "bond-mode 802.3ad".to_owned(),
        });

    match link {
        Some(link) => words.seen_on(node, Family::Corosync, format!("link {link}: disconnected")),
        None => words,
    }
}
