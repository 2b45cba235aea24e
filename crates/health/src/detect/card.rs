//! Configured cards that have another name now, or are gone.
//!
//! The agent remembers the cards that have worked, so this also works on a node without a collector.

use std::collections::BTreeSet;

use facts::name::IfaceName;
use facts::network::link::Link;
use facts::network::signal::Signal;
use facts::proof::last_working::{own_mac, physical};
use facts::report::{Facts as _, Family};
use facts::system::agent::WorkingCard;

use crate::cluster::FreshNode;
use crate::fault::{ChangedCard, Fault, Kind, NetworkFault};
use crate::world::membership::lacks_quorum;
use crate::world::{World, configured};

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let (Some(agent), Some(links)) = (node.agent(), node.links()) else {
            continue;
        };

        let mut cards = Vec::new();
        for card in &agent.last_working {
            if configured::has_user(node, card.name.as_str()) {
                cards.extend(change_of(node, links, card));
            }
        }
        if cards.is_empty() {
            continue;
        }

        let stranded = stranded_interfaces(node, links, &cards);
        let emptied = stranded
            .iter()
            .filter_map(|name| configured::find_link(links, name.as_str()))
            .find(|link| link.vlan.is_none())
            .map(|link| link.name.clone());
        let kind = Kind::Network(NetworkFault::CardsChanged {
            cards,
            stranded,
            emptied,
        });
        faults.push(Fault::on_node(node.name(), kind, Family::Links));
    }
}

/// Finds the card by its MAC address, and returns the change if it was renamed or is gone.
fn change_of(node: &FreshNode<'_>, links: &[Link], card: &WorkingCard) -> Option<ChangedCard> {
    let new_name = physical(links)
        .find(|link| own_mac(link, links, node.boot()) == Some(&card.mac))
        .map(|link| &link.name);

    let is_changed = match configured::find_link(links, card.name.as_str()) {
        // Another card has the name. That is in order if it replaces this one, or if it works.
        Some(link) => {
            new_name.is_some_and(|name| *name != link.name)
                && (!Signal::of(link).is_up() || lacks_quorum(node))
        }
        None if new_name.is_some() => true,
        // It is gone, unless it is one of the cards whose address is unknown.
        None => physical(links).all(|link| own_mac(link, links, node.boot()).is_some()),
    };
    is_changed.then(|| ChangedCard {
        card: card.clone(),
        new_name: new_name.cloned(),
    })
}

/// Returns the configured interfaces that rest only on these cards, from the lowest.
fn stranded_interfaces(
    node: &FreshNode<'_>,
    links: &[Link],
    cards: &[ChangedCard],
) -> Vec<IfaceName> {
    let mut lost = BTreeSet::from_iter(cards.iter().map(|change| change.card.name.as_str()));

    // Somebody may have added a card to a bridge or bond by hand.
    let mut standing = Vec::from_iter(configured::interfaces(node));
    standing.retain(|interface| {
        let mut masters = physical(links).filter_map(|card| card.master.as_ref());
        !lost.contains(interface.name.as_str())
            && masters.all(|master| master.as_str() != interface.name)
    });

    let mut stranded = Vec::new();
    while let Some(index) = standing
        .iter()
        .position(|interface| configured::rests_only_on(interface, &lost))
    {
        let name = &standing.remove(index).name;
        lost.insert(name);
        stranded.extend(IfaceName::new(name).ok());
    }
    stranded
}
