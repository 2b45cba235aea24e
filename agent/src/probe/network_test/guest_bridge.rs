//! Decides on which bridges that only guests use the node takes part in echo tests.
//!
//! Such a bridge can lead to a modem that serves one MAC address, and the node must not take the guest's
//! place there. So it stays quiet until it has seen two guests share the network.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Delivery, Echo};
use facts::proof::endpoints;
use facts::proxmox::guests::GuestNet;
use facts::report::Facts;

use super::profile::{self, Profile, Profiles};
use super::returned::{running_cards, uplink_with};
use crate::host::netlink::routing::Kernel;

/// The number of cards that show a shared network.
const ENOUGH_CARDS: usize = 2;

pub(super) type Cards = BTreeSet<HardwareAddress>;

/// Adds the cards of the node's guests to its new profile, and one bridge to test on for each uplink.
pub(super) fn add_to(
    new: &mut Profile,
    facts: &impl Facts,
    own: &NodeName,
    known: &Profiles,
    echoes: &[Echo],
) {
    let cards = untagged_cards(&running_cards(facts));
    let failing = failing_bridges(echoes);
    let mut in_use = failing.clone();
    in_use.extend(cards.keys());
    for (_, peer) in profile::peers(known, own) {
        in_use.extend(peer.guest_cards.keys());
    }

    let mut tested_uplinks = BTreeSet::new();
    for (link_local, uplink) in endpoints::guest_bridges(facts, &in_use) {
        let bridge = link_local.bridge;
        let here = cards.get(&bridge).cloned().unwrap_or_default();

        let is_heard = |mac: &HardwareAddress| has_learnt(facts, &bridge, mac);
        if !tested_uplinks.contains(&uplink)
            && (failing.contains(&bridge) || is_shared(&bridge, &here, own, known, is_heard))
        {
            tested_uplinks.insert(uplink);
            new.bridges.insert(bridge.clone(), link_local.address);
        }

        if !here.is_empty() {
            new.guest_cards.insert(bridge, here);
        }
    }
}

/// Returns the bridges whose tests fail. These go on although the guests have fled from the fault.
fn failing_bridges(echoes: &[Echo]) -> BTreeSet<&IfaceName> {
    let mut bridges = BTreeSet::new();
    for echo in echoes {
        if echo
            .delivery
            .is_some_and(|delivery| delivery != Delivery::Passed)
        {
            bridges.extend(&echo.bridge);
        }
    }
    bridges
}

/// Returns one untagged card for each of the first guests on a bridge. More would change the profile
/// with every guest.
fn untagged_cards(running: &[(u32, &GuestNet)]) -> BTreeMap<IfaceName, Cards> {
    let mut by_bridge: BTreeMap<IfaceName, Cards> = BTreeMap::new();
    let mut counted = BTreeSet::new();
    for (guest, card) in running {
        let (Some(Ok(bridge)), None) = (card.bridge.clone().map(IfaceName::new), card.vlan) else {
            continue;
        };

        let cards = by_bridge.entry(bridge).or_default();
        if cards.len() < ENOUGH_CARDS && counted.insert((guest, &card.bridge)) {
            cards.extend(card.hardware_address.clone());
        }
    }
    by_bridge
}

/// Whether enough cards are on this node, or heard from others. Once tests run or have passed, the
/// cards need only exist: a fault must not end the tests that show it.
fn is_shared(
    bridge: &IfaceName,
    here: &Cards,
    own: &NodeName,
    known: &Profiles,
    is_heard: impl Fn(&HardwareAddress) -> bool,
) -> bool {
    let last = known.get(own);
    let is_tested = last.is_some_and(|last| last.bridges.contains_key(bridge));

    let mut cards = BTreeSet::from_iter(here);
    for (name, peer) in profile::peers(known, own) {
        let was_reached = last.is_some_and(|last| last.has_reached(bridge, name));
        for card in peer.guest_cards.get(bridge).into_iter().flatten() {
            if is_tested || was_reached || is_heard(card) {
                cards.insert(card);
            }
        }
    }
    cards.len() >= ENOUGH_CARDS
}

fn has_learnt(facts: &impl Facts, bridge: &IfaceName, mac: &HardwareAddress) -> bool {
    let (Some(links), Ok(mut kernel)) = (facts.links(), Kernel::open()) else {
        return false;
    };

    let uplink = uplink_with(mac, bridge.as_str(), None, links, &mut kernel);
    matches!(uplink, Ok(Some(_)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Decides for pve-01, from the numbers of its own cards and of those on pve-02.
    fn takes_part(here: &[u8], there: &[u8], is_heard: bool, is_tested: bool) -> bool {
        let last = match is_tested {
            true => json!({"bridges": {"vmbr1": "fe80::1"}}),
            false => json!({}),
        };
        takes_part_after(last, here, there, is_heard)
    }

    /// Like [`takes_part`], for the `last` profile of pve-01.
    fn takes_part_after(last: Value, here: &[u8], there: &[u8], is_heard: bool) -> bool {
        let cards = |numbers: &[u8]| {
            let texts = numbers.iter().map(|n| format!("02:00:00:00:00:0{n}"));
            Cards::from_iter(texts.map(|text| text.try_into().unwrap()))
        };
        let bridge = IfaceName::new("vmbr1".to_owned()).unwrap();
        let [own, peer] = ["pve-01", "pve-02"].map(|name| NodeName::new(name.to_owned()).unwrap());

        let mut known = Profiles::new();
        known.entry(peer).or_default().guest_cards = [(bridge.clone(), cards(there))].into();
        known.insert(own.clone(), serde_json::from_value(last).unwrap());
        is_shared(&bridge, &cards(here), &own, &known, |_| is_heard)
    }

    #[test]
    fn stays_quiet_where_a_firewall_can_be_alone_with_its_modem() {
        assert!(!takes_part(&[1], &[], true, false));
        assert!(!takes_part(&[], &[1], true, false));
        assert!(!takes_part(&[1], &[1], true, false), "it has just moved");
        assert!(
            !takes_part(&[1], &[2], false, false),
            "there are two modems"
        );
        assert!(!takes_part(&[1], &[], true, true), "the others are gone");
    }

    #[test]
    fn two_cards_of_one_guest_count_once() {
        let [first, second]: [GuestNet; 2] = [1, 2].map(|n| {
            let mac = format!("02:00:00:00:00:0{n}");
            let card = json!({"slot": "net0", "bridge": "vmbr1", "hardware_address": mac});
            serde_json::from_value(card).unwrap()
        });

        for (other_guest, expected) in [(100, 1), (101, 2)] {
            let cards = untagged_cards(&[(100, &first), (other_guest, &second)]);
            assert_eq!(cards.values().flatten().count(), expected);
        }
    }

    #[test]
    fn tests_a_shared_network_also_after_it_has_failed() {
        assert!(takes_part(&[1, 2], &[], false, false));
        assert!(takes_part(&[1], &[2], true, false));
        assert!(takes_part(&[], &[1, 2], true, false));
        assert!(takes_part(&[1], &[2], false, true));
    }

    #[test]
    fn resumes_tests_with_a_node_that_was_reached() {
        let last = json!({"reached": {"vmbr1": ["pve-02"]}});
        assert!(takes_part_after(last.clone(), &[1], &[2], false));
        assert!(!takes_part_after(last, &[1], &[], false));
    }
}
