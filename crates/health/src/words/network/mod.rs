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

use super::Words;
use crate::fault::{ChangedCard, Fault, Intruder, MacConflict, NetworkFault};

pub(super) fn describe(fault: &Fault, kind: &NetworkFault) -> Words {
    let at = &fault.at;
    match (kind, at.interface()) {
        (NetworkFault::Switch(switch), _) => switch::describe(at, switch),
        (NetworkFault::Mtu(mismatches), _) => mtu::describe(mismatches),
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
        (NetworkFault::Vlans(vlans), Some((node, _))) => vlan::describe(node, vlans),
        (NetworkFault::LeftLacp { mode, link }, Some((node, bond))) => {
            left_lacp(node, bond, mode, *link)
        }
        (_, None) => Words::new(format!("{at} has a network fault"), ""),
    }
}

fn shared_ip(fault: &Fault, address: IpAddr, intruder: Option<&Intruder>) -> Words {
    let at = &fault.at;
    let (Some(intruder), Some((node, interface))) = (intruder, at.interface()) else {
        let witnesses = listed(fault.witnesses.iter().map(|(node, _)| node));
        return Words::new(
            format!("{at} and another machine both use {address}"),
            format!("traffic from {witnesses} goes to either of them"),
        )
        .fix(format!(
            "Give {at} another address, or disconnect its network card."
        ));
    };

    let who = match (intruder.guest, intruder.is_node) {
        (Some(guest), _) => format!("guest {guest}"),
        (None, false) => "another machine".to_owned(),
        (None, true) => "another node".to_owned(),
    };
    Words::new(
        format!("{who} uses {address}, the address of {node}"),
        format!(
            "its MAC address is {}, and {node} loses traffic to it on {interface}",
            listed(&intruder.macs)
        ),
    )
    .fix(format!(
        "Find the machine with {} in the guests' configurations, or in the MAC tables of the switches.",
        listed(intruder.macs.first())
    ))
    .fix("Give it another IP address, or disconnect it.")
}

fn shared_mac(conflict: &MacConflict) -> Words {
    let nodes = BTreeSet::from_iter(conflict.interfaces.iter().map(|(node, _)| node));
    let owners = match (conflict.guests.first(), nodes.len()) {
        (Some(guest), _) => format!("guest {} and {}", guest.id, listed(&nodes)),
        (None, 1) => format!("two interfaces of {}", listed(&nodes)),
        (None, _) => listed(&nodes),
    };
    let fix = match conflict.guests.first() {
        Some(guest) => format!("Give the network card of guest {} another MAC address.", guest.id),
        None => "Give one of them another MAC address. Look for a copied `hwaddress` in /etc/network/interfaces, \
                 and for a copied /etc/machine-id."
            .to_owned(),
    };

    let places = conflict
        .interfaces
        .iter()
        .map(|(node, name)| format!("{node} {name}"));
    let places = Vec::from_iter(places).join(", ");
    let macs = Vec::from_iter(conflict.macs.iter().map(HardwareAddress::to_string)).join(", ");
    let mut words = Words::new(
        format!("{owners} have the same MAC address"),
        format!("traffic for {places} can reach the wrong one ({macs})"),
    );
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
    words.fix(fix)
}

fn changed_cards(node: &str, cards: &[ChangedCard], emptied: Option<&IfaceName>) -> Words {
    let headline = match emptied {
        Some(master) => format!("{master} of {node} has no port"),
        None => format!("the network configuration of {node} does not match its cards"),
    };

    let mut words = Words::new(headline, "");
    for ChangedCard { card, new_name } in cards {
        let old = &card.name;
        let change = match (new_name, &card.driver) {
            (Some(new), _) => format!("{old} is now called {new}"),
            (None, Some(driver)) => format!("the card {old} (driver {driver}) is gone"),
            (None, None) => format!("the card {old} is gone"),
        };
        let fix = match new_name {
            Some(new) => format!("In /etc/network/interfaces, replace {old} with {new}."),
            None => format!(
                "Look for the card of {old} with `lspci -k` and `journalctl -b -k`. If it has no \
                 driver, boot the previous kernel."
            ),
        };
        words = words
            .and(&change)
            .seen(format!("{old} last worked with the address {}", card.mac))
            .fix(fix);
    }

    words.fix(format!(
        "Check with `ifreload -a -s` on {node}, then run `ifreload -a`. \
             `pve-network-interface-pinning` keeps names from changing again."
    ))
}

fn left_lacp(
    node: &NodeName,
    bond: &IfaceName,
    mode: &BondMode,
    link: Option<LinkNumber>,
) -> Words {
    let effect = match link {
        Some(link) => format!("corosync link {link} lost its peers"),
        None => "its agent fell silent".to_owned(),
    };
    let words = Words::new(
        format!("{bond} of {node} was changed from LACP to {mode}"),
        format!("then {effect}, so the switch probably still expects LACP"),
    )
    .seen_on(node, Family::Bonds, format!("{bond}: changed to {mode}"))
    .fix(format!(
        "On the console of {node}, set `bond-mode 802.3ad` for {bond} in /etc/network/interfaces and run \
         `ifreload -a`. Or make the switch ports suit {mode}."
    ));

    match link {
        Some(link) => words.seen_on(node, Family::Corosync, format!("link {link}: disconnected")),
        None => words,
    }
}
