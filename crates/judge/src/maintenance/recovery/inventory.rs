//! Reads a node's versions and cards, and recognises a card under a new name.

use std::collections::{BTreeMap, BTreeSet};

use crate::maintenance::record::canary::{is_installed_since_boot, kernels};
use crate::maintenance::record::{CardState, Inventory};
use facts::name::IfaceName;
use facts::proof::last_working::own_mac;
use facts::report::Facts as _;
use facts::system::kernel::Naming;
use health::cluster::{FreshNode, Node};
use health::topology::PathState;

/// Returns the interface that has this alternative name.
pub(crate) fn altname_of<'a>(node: &'a FreshNode<'_>, name: &IfaceName) -> Option<&'a IfaceName> {
    let mut links = node.links()?.iter();
    let link = links.find(|link| link.altnames.iter().any(|altname| altname == name.as_str()))?;
    Some(&link.name)
}

/// Collects the node's kernel, package versions, cards and bond modes. `None` unless it reports its
/// interfaces.
pub(super) fn inventory(node: &FreshNode<'_>) -> Option<Inventory> {
    let mut inventory = Inventory {
        kernel: kernels(node).map(|kernels| kernels.running.clone()),
        cards: cards(node)?,
        ..Inventory::default()
    };

    if let Some(packages) = node.packages() {
        inventory.versions.clone_from(&packages.versions);
        for name in packages.versions.keys() {
            if is_installed_since_boot(node, name) == Some(true) {
                inventory.unbooted.insert(name.clone());
            }
        }
    }

    for bond in node.bonds().into_iter().flatten() {
        if let Some(mode) = &bond.mode {
            inventory.bond_modes.insert(bond.name.clone(), mode.clone());
        }
    }
    Some(inventory)
}

/// Returns the versions that a silent node was about to boot. Its cards are unknown.
pub(super) fn last_versions(node: &Node, old: &Inventory) -> Inventory {
    let facts = &node.seen;
    let kernels = facts.boot().and_then(|boot| boot.kernels.as_deref());
    let kernel = kernels.map(|kernels| match &kernels.next {
        Some(next) if old.kernel.as_ref() == Some(&kernels.running) => next.version.clone(),
        _ => kernels.running.clone(),
    });
    let versions = facts.packages().map(|packages| packages.versions.clone());
    Inventory {
        kernel,
        versions: versions.unwrap_or_default(),
        ..Inventory::default()
    }
}

/// Returns the state of each physical network card of the node. `None` if its interfaces are
/// unknown.
pub(crate) fn cards(node: &FreshNode<'_>) -> Option<Vec<CardState>> {
    let graph = node.cluster.graph(node.now);
    let own = graph.nodes.get(node.name())?;
    let links = node.links()?;

    let mut cards = Vec::new();
    for link in links.iter() {
        let Some(port) = own.ports.get(&link.name) else {
            continue;
        };

        let mut devices = kernels(node).into_iter().flat_map(|kernels| &kernels.cards);
        let device = devices.find(|device| device.name == link.name);
        let errors = link
            .statistics
            .iter()
            .flat_map(|counters| [counters.rx_errors, counters.tx_errors]);
        cards.push(CardState {
            name: link.name.clone(),
            mac: own_mac(link, links, node.boot()).cloned(),
            driver: link.driver.clone(),
            speed_mbps: link.speed_mbps,
            master: link.master.clone(),
            is_up: port.state == PathState::Up,
            is_used: link.master.is_some() || own.needs_on(&link.name).next().is_some(),
            is_pinned: device.is_some_and(|device| device.naming != Naming::Automatic),
            errors: errors.flatten().fold(0, u64::saturating_add),
        });
    }
    Some(cards)
}

/// Finds each card of `before` among those of `now`, by the old name. A card that is gone has no entry.
pub(super) fn match_cards<'a>(
    before: &'a [CardState],
    now: &'a [CardState],
) -> BTreeMap<&'a IfaceName, &'a CardState> {
    let tests: [fn(&CardState, &CardState) -> bool; 4] = [
        |old, new| old.name == new.name && old.mac == new.mac,
        |old, new| old.mac.is_some() && old.mac == new.mac,
        |old, new| old.name == new.name,
        // Without addresses, a new name with the same driver stands for one that has vanished.
        |old, new| old.driver == new.driver && (old.mac.is_none() || new.mac.is_none()),
    ];

    let mut found: BTreeMap<&IfaceName, &CardState> = BTreeMap::new();
    let mut taken: BTreeSet<IfaceName> = BTreeSet::new();
    for is_same in tests {
        for old in before {
            if found.contains_key(&old.name) {
                continue;
            }

            let mut free = now.iter().filter(|new| !taken.contains(&new.name));
            if let Some(new) = free.find(|new| is_same(old, new)) {
                taken.insert(new.name.clone());
                found.insert(&old.name, new);
            }
        }
    }
    found
}
