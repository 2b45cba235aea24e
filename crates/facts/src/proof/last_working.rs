//! The network cards as they were when they last worked. The agent saves them, so that it can say
//! after a boot which card has changed.

use crate::name::hardware_address::HardwareAddress;
use crate::network::link::Link;
use crate::report::NodeReport;
use crate::report::reading::Reading;
use crate::system::agent::WorkingCard;
use crate::system::boot::Boot;

/// The maximum number of cards remembered.
const MAX_CARDS: usize = 64;

/// Updates `cards` with those that work now. A card that does not work keeps its entry.
///
/// A node without quorum changes nothing: cards that have swapped names still have a link.
pub fn remember(cards: &mut Vec<WorkingCard>, report: &NodeReport) {
    let Some(links) = report.links.known().filter(|_| has_quorum(report)) else {
        return;
    };

    for link in physical(links).filter(|link| link.carrier == Some(true)) {
        let Some(mac) = own_mac(link, links, report.boot.known()) else {
            continue;
        };
        let card = WorkingCard {
            name: link.name.clone(),
            mac: mac.clone(),
            driver: link.driver.clone(),
            speed_mbps: link.speed_mbps,
        };
        if let Some(known) = cards.iter_mut().find(|known| known.name == card.name) {
            *known = card;
        } else if cards.len() < MAX_CARDS {
            cards.push(card);
        }
    }
}

/// Whether the node has quorum, or needs none.
pub(crate) fn has_quorum(report: &NodeReport) -> bool {
    match &report.corosync {
        Reading::Known { value, .. } => value.quorate == Some(true),
        Reading::Absent => true,
        Reading::Failed(_) | Reading::NeverHeard => false,
    }
}

/// Returns the interfaces that are network cards.
pub fn physical(links: &[Link]) -> impl Iterator<Item = &Link> {
    let is_card = |link: &&Link| link.kind.is_none() && link.link_type.as_deref() == Some("ether");
    links.iter().filter(is_card)
}

/// Returns a card's own address. A bond gives all its ports the same one, so theirs is known only
/// from `boot`.
pub fn own_mac<'a>(
    link: &'a Link,
    links: &[Link],
    boot: Option<&'a Boot>,
) -> Option<&'a HardwareAddress> {
    if let Some(boot) = boot
        && let Some(kernels) = boot.kernels.as_deref()
        && let Some(card) = kernels.cards.iter().find(|card| card.name == link.name)
        && let Some(mac) = &card.mac
    {
        return Some(mac);
    }

    let is_in_bond = links.iter().any(|master| {
        Some(&master.name) == link.master.as_ref() && master.kind.as_deref() == Some("bond")
    });
    if is_in_bond { None } else { link.mac.as_ref() }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::corosync::Corosync;
    use crate::name::IfaceName;

    fn known<T>(value: T) -> Reading<T> {
        Reading::Known {
            value,
            at: Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        }
    }

    /// Reports cards as name, last byte of the address, and carrier. Returns the same of `cards`.
    fn after(cards: &mut Vec<WorkingCard>, quorate: bool, links: &[(&str, u8, bool)]) -> String {
        let link = |(name, byte, carrier): &(&str, u8, bool)| Link {
            link_type: Some("ether".to_owned()),
            mac: format!("02:00:00:00:00:{byte:02}").parse().ok(),
            carrier: Some(*carrier),
            ..Link::named(IfaceName::new(*name).unwrap())
        };
        let mut report = NodeReport::never_heard();
        report.links = known(links.iter().map(link).collect());
        report.corosync = known(Corosync {
            quorate: Some(quorate),
            ..Corosync::default()
        });
        remember(cards, &report);
        let word = |card: &WorkingCard| format!("{}={}", card.name, &card.mac.to_string()[15..]);
        cards.iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_working_cards_of_a_quorate_node_are_remembered() {
        let cards = &mut Vec::new();
        assert_eq!(
            after(cards, true, &[("a", 1, true), ("b", 2, false)]),
            "a=01"
        );
        assert_eq!(
            after(cards, false, &[("a", 2, true), ("b", 1, true)]),
            "a=01"
        );
        assert_eq!(after(cards, true, &[("c", 1, false)]), "a=01");
        assert_eq!(after(cards, true, &[("a", 3, true)]), "a=03");
    }
}
