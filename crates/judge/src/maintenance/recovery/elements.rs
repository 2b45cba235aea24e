//! Compares the elements that served a node before its maintenance with their present health.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::list::listed;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Facts as _;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::element::purpose::Purpose;

use super::inventory::{cards, match_cards};
use super::{guests, is_member};
use crate::maintenance::record::HealthBefore;
use crate::request::Action;
use crate::scene::Scene;

/// One node's saved health, beside its present health.
pub(super) struct Recovery<'a> {
    scene: &'a Scene<'a>,
    node: &'a FreshNode<'a>,
    before: &'a HealthBefore,
    action: Action,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(
        scene: &'a Scene<'a>,
        node: &'a FreshNode<'a>,
        before: &'a HealthBefore,
        action: Action,
    ) -> Self {
        Self {
            scene,
            node,
            before,
            action,
        }
    }

    /// Returns the elements that served before, are still wanted, and do not serve now.
    pub(super) fn lost_elements(&self) -> Vec<Element> {
        let renamed = self.renamed_cards();

        let mut lost = Vec::new();
        for element in &self.before.serving {
            let element = with_present_name(element, &renamed);
            if !self.scene.health().serves(&element) && self.must_return(&element) {
                lost.push(element);
            }
        }
        lost
    }

    /// Maps each card's old name to its new one. Otherwise a node whose files were adapted to a new
    /// name would never count as healthy.
    fn renamed_cards(&self) -> BTreeMap<String, IfaceName> {
        let Some(inventory) = &self.before.inventory else {
            return BTreeMap::new();
        };

        let present = cards(self.node).unwrap_or_default();
        match_cards(&inventory.cards, &present)
            .into_iter()
            .map(|(old, new)| (old.to_string(), new.name.clone()))
            .collect()
    }

    /// Whether an element that does not serve has to return. It need not if it was removed on purpose,
    /// or if the fault is another node's.
    fn must_return(&self, element: &Element) -> bool {
        let name = self.node.name();
        match element {
            Element::Iface(..) => self.action != Action::Network,
            Element::Knet { from, to, .. } if from == name => {
                is_member(self.scene, to) == Some(true) && !self.is_absent(element)
            }
            Element::Knet { from, .. } => {
                let peer = self.scene.node(from);
                peer.is_some_and(|peer| peer.corosync().is_some())
                    && is_member(self.scene, from) == Some(true)
                    && !self.is_absent(element)
            }
            Element::Guest(id) => {
                self.action.stops_guests() && guests::should_be_running(self.scene, self.node, *id)
            }
            Element::Need(_, purpose) => self.must_need_return(element, purpose),
            Element::Clock(_) | Element::Lrm(_) => true,
            _ => !self.is_absent(element),
        }
    }

    /// Whether a network or storage that served the node before must work again before the maintenance
    /// can end.
    fn must_need_return(&self, need: &Element, purpose: &Purpose) -> bool {
        let name = self.node.name();
        match purpose {
            Purpose::Gateway => true,
            Purpose::Qdevice => {
                let conf = witness::running_conf(&self.scene.world().nodes);
                conf.is_none_or(|conf| conf.quorum.device.is_some())
            }
            // A server that no guest uses, such as one for backups, may be asleep.
            Purpose::Storage(id) => {
                guests::is_storage_wanted(self.scene, self.node, id)
                    || self.scene.health().lacks_path(name, purpose)
            }
            // A network change can remove a bridge or a VLAN that no guest here uses.
            Purpose::Guests { .. } if self.action == Action::Network => {
                self.scene.health().lacks_path(name, purpose)
            }
            Purpose::Guests { .. } => self.scene.health().is_guest_network(purpose),
            _ => !self.is_absent(need),
        }
    }

    fn is_absent(&self, element: &Element) -> bool {
        self.scene.health().status(element).is_absent
    }

    /// Returns a sentence for each lost element, but only one for each corosync link.
    pub(super) fn describe_lost(&self, lost: &[Element]) -> Vec<String> {
        let name = self.node.name();
        let mut sentences = Vec::new();
        let mut links: BTreeMap<LinkNumber, BTreeSet<&NodeName>> = BTreeMap::new();

        for element in lost {
            if let Element::Knet { from, to, link } = element {
                let peer = if from == name { to } else { from };
                links.entry(*link).or_default().insert(peer);
            } else {
                sentences.push(self.describe_lost_element(element));
            }
        }

        for (link, peers) in links {
            let peers = listed(peers);
            sentences.push(format!(
                "corosync link {link} of {name} is not reported connected to {peers} yet"
            ));
        }
        sentences
    }

    fn describe_lost_element(&self, element: &Element) -> String {
        let name = self.node.name();
        if let Element::Guest(id) = element {
            let guest = self.scene.health().guest(*id);
            let guest = guest.map_or_else(|| element.to_string(), |guest| guest.to_string());
            return format!("{guest} of {name} is not reported running yet");
        }
        if let Element::Need(_, Purpose::Qdevice) = element {
            return format!("{name} does not have the qdevice's vote yet");
        }

        match self.scene.health().status(element).problems().first() {
            Some(problem) if !self.is_absent(element) => {
                format!("{element} is not back yet: {problem}")
            }
            _ => format!("{element} is not back yet"),
        }
    }

    /// Describes the cards that have a link, but no longer belong to their bond.
    pub(super) fn describe_cards_outside_bonds(&self) -> Vec<String> {
        let inventory = self.before.inventory.as_ref();
        let Some(old) = inventory.filter(|_| self.action != Action::Network) else {
            return Vec::new();
        };

        let mut sentences = Vec::new();
        let present = cards(self.node).unwrap_or_default();
        let matched = match_cards(&old.cards, &present);
        for card in old.cards.iter().filter(|card| card.is_up) {
            if let (Some(bond), Some(now)) = (&card.master, matched.get(&card.name))
                && old.bond_modes.contains_key(bond)
                && now.is_up
                && now.master.as_ref() != Some(bond)
            {
                let name = self.node.name();
                sentences.push(format!("{name}/{} is not back in {bond} yet", now.name));
            }
        }
        sentences
    }

    /// Describes how Ceph's counters are worse than before.
    pub(super) fn describe_ceph_recovery(&self) -> Vec<String> {
        let name = self.node.name();
        let now = self.scene.health().ceph_counts(name);

        let mut sentences = Vec::new();
        match (self.before.ceph.osds_up, now.osds_up) {
            (Some(before), Some(up)) if up < before => {
                sentences.push(format!("{up} OSDs are up, of {before} before"));
            }
            (Some(_), None) => sentences.push(format!("{name} does not report Ceph's OSDs yet")),
            _ => {}
        }

        match (self.before.ceph.unclean_pgs, now.unclean_pgs) {
            (Some(before), Some(unclean)) if unclean > before => {
                let left = unclean.saturating_sub(before);
                sentences.push(format!("{left} placement groups are still recovering"));
            }
            (Some(_), None) => {
                sentences.push(format!(
                    "{name} does not report Ceph's placement groups yet"
                ));
            }
            _ => {}
        }
        sentences
    }
}

/// Whether the loss of a switch can take this element down.
pub(super) fn depends_on_network(element: &Element) -> bool {
    matches!(
        element,
        Element::Iface(..) | Element::Need(..) | Element::Knet { .. } | Element::Ceph(_)
    )
}

/// Returns the element with the new name of its interface, if the card was renamed.
fn with_present_name(element: &Element, renamed: &BTreeMap<String, IfaceName>) -> Element {
    let Element::Iface(node, interface) = element else {
        return element.clone();
    };

    // A VLAN interface is named after its card.
    let name = interface.as_str();
    let (card, tag) = name.split_at(name.find('.').unwrap_or(name.len()));
    if let Some(new_card) = renamed.get(card)
        && let Ok(new_name) = IfaceName::new(format!("{new_card}{tag}"))
    {
        return Element::Iface(node.clone(), new_name);
    }
    element.clone()
}
