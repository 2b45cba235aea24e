//! Compares a node before and after its maintenance: to show the differences, and to find the damage
//! that an update did.

use std::collections::{BTreeMap, BTreeSet};

use super::elements::Recovery;
use super::inventory::{altname_of, cards, inventory, last_versions, matched};
use super::{has_rebooted, is_member};
use crate::kind::ReasonKind;
use crate::lease::canary::{Damage, Regression};
use crate::lease::{CardState, Difference, Inventory, Lease, Leases};
use crate::request::Action;
use crate::rule::boot::boot_problems::is_configured;
use crate::scene::Scene;
use facts::name::NodeName;
use facts::packages::Packages;
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::state::{State, knet};

/// The maximum number of differences per node. Losses come first.
const MAX_DIFFERENCES: usize = 30;

/// Returns the differences of all nodes of the lease that report.
pub fn differences(scene: &Scene<'_>, lease: &Lease) -> Vec<Difference> {
    let names = lease.grant.before.keys();
    let comparisons = names.filter_map(|name| Comparison::new(scene, lease, name));
    let mut all = Vec::from_iter(comparisons.flat_map(|it| it.differences()));
    all.sort_by_key(|it| !it.is_loss);
    all
}

/// Returns the present damage to a node, if its maintenance has changed the kernel or a package.
pub(crate) fn regression(scene: &Scene<'_>, lease: &Lease, name: &NodeName) -> Option<Regression> {
    if scene.node(name).is_some() {
        let it = Comparison::new(scene, lease, name)?;
        return blame(scene, lease, name, &it.now, it.has_rebooted, || {
            it.damages()
        });
    }
    // After a shutdown the node is meant to stay down.
    if lease.grant.action == Action::Shutdown || is_member(scene, name) != Some(false) {
        return None;
    }
    let old = lease.grant.before.get(name)?.inventory.as_ref()?;
    let last = last_versions(scene.cluster.nodes.get(name)?, old);
    blame(scene, lease, name, &last, true, || {
        [Damage::StayedDown].into()
    })
}

/// Attributes the damages to the update that led to `now`, if there was one.
fn blame(
    scene: &Scene<'_>,
    lease: &Lease,
    name: &NodeName,
    now: &Inventory,
    has_rebooted: bool,
    damages: impl FnOnce() -> BTreeSet<Damage>,
) -> Option<Regression> {
    let old = lease.grant.before.get(name)?.inventory.as_ref()?;
    let kernel = changed_kernel(old, now).map(|(_, new)| new.clone());
    let upgraded = upgraded(old_versions(scene, lease, name, has_rebooted)?, now);
    let mut packages = BTreeMap::from_iter(upgraded.map(|(it, _, new)| (it.clone(), new.clone())));
    // The reboot also brings what was installed outside a maintenance.
    let versions = now.versions.iter();
    let earlier = versions.filter(|(it, _)| has_rebooted && old.unbooted.contains(*it));
    packages.extend(earlier.map(|(it, version)| (it.clone(), version.clone())));
    // The files of a network change are the admin's own work.
    let is_update =
        lease.grant.action != Action::Network && (kernel.is_some() || !packages.is_empty());
    let damages = is_update.then(damages)?;
    let cards = now.cards.iter().chain(&old.cards);
    let drivers = cards
        .clone()
        .map(|card| (card.name.clone(), card.driver.clone()));
    let found = matched(&old.cards, &now.cards);
    let needed = old.cards.iter().filter(|it| it.is_in_service());
    let needed = needed.flat_map(|it| [Some(it), found.get(&it.name).copied()]);
    let needed = BTreeSet::from_iter(needed.flatten().map(|it| &it.name));
    let spare = cards.map(|it| &it.name).filter(|it| !needed.contains(it));
    let rollout = scene.leases.and_then(|leases| leases.rollout());
    let rollout = rollout.filter(|it| it.is_open());
    let regression = Regression {
        lease: lease.number,
        node: name.clone(),
        since_unix_ms: rollout.map_or(scene.now.unix_ms, |it| it.began_unix_ms),
        kernel,
        packages,
        drivers: drivers.collect(),
        spare: spare.cloned().collect(),
        damages,
    };
    Some(regression).filter(|it| !it.damages.is_empty())
}

/// The versions before the lease. After a reboot, the earliest that are known from the last boot.
fn old_versions<'a>(
    scene: &Scene<'a>,
    lease: &'a Lease,
    name: &NodeName,
    has_rebooted: bool,
) -> Option<&'a BTreeMap<String, String>> {
    let before = lease.grant.before.get(name)?;
    // Upgrade and reboot can be two maintenances.
    let past = scene.leases.into_iter().flat_map(|leases| leases.over());
    let past = past.filter_map(|it| it.grant.before.get(name));
    let past = past.filter(|it| has_rebooted && it.boot_id == before.boot_id);
    let mut past = past.filter_map(|it| it.inventory.as_ref());
    let first = past.find(|it| !it.versions.is_empty());
    Some(&first.or(before.inventory.as_ref())?.versions)
}

/// Whether a package of the node has changed since the lease was taken.
pub(super) fn has_upgraded(lease: &Lease, node: &FreshNode<'_>) -> bool {
    let before = lease.grant.before.get(node.name());
    let old = before.and_then(|it| it.inventory.as_ref());
    let both = old.zip(inventory(node));
    both.is_some_and(|(old, now)| upgraded(&old.versions, &now).next().is_some())
}

/// The old and the new kernel, if they differ.
fn changed_kernel<'a>(old: &'a Inventory, now: &'a Inventory) -> Option<(&'a String, &'a String)> {
    let both = old.kernel.as_ref().zip(now.kernel.as_ref());
    both.filter(|(old, new)| old != new)
}

/// Each upgraded package, with its old and its new version.
fn upgraded<'a>(
    old_versions: &'a BTreeMap<String, String>,
    now: &'a Inventory,
) -> impl Iterator<Item = (&'a String, &'a String, &'a String)> {
    now.versions.iter().filter_map(move |(package, new)| {
        let old = old_versions.get(package)?;
        (old != new).then_some((package, old, new))
    })
}

struct Comparison<'a> {
    scene: &'a Scene<'a>,
    node: FreshNode<'a>,
    old: &'a Inventory,
    lease: &'a Lease,
    now: Inventory,
    has_rebooted: bool,
}

impl<'a> Comparison<'a> {
    fn new(scene: &'a Scene<'a>, lease: &'a Lease, name: &NodeName) -> Option<Self> {
        let (node, before) = (scene.node(name)?, lease.grant.before.get(name)?);
        let old = before.inventory.as_ref()?;
        let has_rebooted = has_rebooted(scene, lease, name);
        Some(Self {
            scene,
            old,
            lease,
            now: inventory(&node)?,
            has_rebooted,
            node,
        })
    }

    /// Returns the needs that were served before, and are known to be broken now.
    fn broken_needs(&self) -> BTreeSet<Purpose> {
        let mut broken = BTreeSet::new();
        let name = self.node.name();
        let Some(before) = self.lease.grant.before.get(name) else {
            return broken;
        };

        let recovery = Recovery::new(self.scene, &self.node, before, Action::Reboot);
        for element in recovery.lost() {
            let status = recovery.health.status(&element);
            match element {
                Element::Need(_, Purpose::Gateway) if status.is_absent => {
                    broken.insert(Purpose::Gateway);
                }
                _ if status.state != State::Broken => {}
                Element::Need(_, purpose) => {
                    broken.insert(purpose);
                }
                // The loss of only some peers can be their fault.
                Element::Knet { from, link, .. }
                    if from == *name
                        && knet::connected_peers(&self.node).all(|(on, _)| on != link) =>
                {
                    broken.insert(Purpose::Corosync(link));
                }
                _ => {}
            }
        }
        broken
    }

    /// Returns the causes only, so that a node that is prepared for them is not held back by effects.
    fn damages(&self) -> BTreeSet<Damage> {
        let found = matched(&self.old.cards, &self.now.cards);
        let spare = self.old.cards.iter().filter(|it| !it.is_in_service());
        let spare =
            spare.filter_map(|old| self.damage_to_spare(old, found.get(&old.name).copied()));
        let (mut damages, mut impaired) = (BTreeSet::from_iter(spare), BTreeSet::new());
        // A card that is gone, or that fails under its new name, explains all other losses.
        let mut is_explained = false;
        for old in self.old.cards.iter().filter(|it| it.is_in_service()) {
            let card = old.name.clone();
            match found.get(&old.name) {
                None => {
                    is_explained = true;
                    damages.insert(Damage::CardLost(card));
                }
                // A rename counts even if all works: the files may have been repaired at the console.
                Some(new) if new.name != old.name => {
                    is_explained |= !serves(old, new);
                    let to = new.name.clone();
                    let rename = Damage::Renamed { card, to };
                    let is_expected =
                        self.uses_altname(old, new) || is_accepted(self.scene, &rename);
                    let is_harmless = new.is_pinned || (is_expected && serves(old, new));
                    damages.extend((!is_harmless).then_some(rename));
                }
                Some(new) => impaired.extend((!serves(old, new)).then_some(Damage::CardLost(card))),
            }
        }
        if is_explained {
            return damages;
        }
        if !impaired.is_empty() {
            damages.extend(impaired);
            return damages;
        }
        damages.extend(self.broken_needs().into_iter().map(Damage::Broken));
        damages
    }

    /// Returns the damage to a card that this node does not need, if another node needs one like it.
    fn damage_to_spare(&self, old: &CardState, new: Option<&CardState>) -> Option<Damage> {
        let card = old.name.clone();
        let damage = match new {
            None => self
                .has_lost_driver(old)
                .then_some(Damage::CardLost(card))?,
            Some(new) => {
                let resolves = self.node.packages().and_then(Packages::resolves_altnames);
                let has_old_name = new.name == card
                    || (resolves == Some(true) && altname_of(&self.node, &card) == Some(&new.name));
                let to = new.name.clone();
                (!has_old_name && !new.is_pinned).then_some(Damage::Renamed { card, to })?
            }
        };
        let is_other_slot = |card: &CardState| {
            let mut own = self.old.cards.iter().chain(&self.now.cards);
            own.all(|it| it.name != card.name)
        };
        let others = self
            .scene
            .nodes()
            .filter(|it| it.name() != self.node.name());
        let is_needed = others.filter_map(|it| cards(&it)).flatten().any(|it| {
            it.is_used && it.driver == old.driver && (it.name == old.name || is_other_slot(&it))
        });
        (is_needed && !is_accepted(self.scene, &damage)).then_some(damage)
    }

    /// Whether a spare card is gone for lack of a driver. It can also have been removed, or be passed
    /// through to a guest now.
    fn has_lost_driver(&self, old: &CardState) -> bool {
        let guests = self.node.guests().into_iter().flat_map(|it| &it.here);
        let running = guests.filter(|it| it.running != Some(false));
        let mut configs = running.filter_map(|it| it.config.as_ref());
        self.now.cards.iter().all(|it| it.driver != old.driver)
            && configs.all(|it| it.passthrough.is_empty())
    }

    /// Whether files with the card's old name work. If ifupdown2 does not resolve alternative names,
    /// files that have the new name can be a repair.
    fn uses_altname(&self, old: &CardState, new: &CardState) -> bool {
        let resolves = self.node.packages().and_then(Packages::resolves_altnames);
        altname_of(&self.node, &old.name) == Some(&new.name)
            && (resolves == Some(true) || !is_configured(&self.node, new.name.as_str()))
    }

    fn differences(&self) -> Vec<Difference> {
        let (mut losses, mut notes) = (Vec::new(), Vec::new());
        notes.extend(
            changed_kernel(self.old, &self.now)
                .map(|(old, new)| format!("kernel {old} is now {new}")),
        );
        let found = matched(&self.old.cards, &self.now.cards);
        for old in &self.old.cards {
            let new = found.get(&old.name).copied();
            let list = match old.is_in_service() && new.is_none_or(|new| !serves(old, new)) {
                true => &mut losses,
                false => &mut notes,
            };
            list.extend(self.of_card(old, new));
        }
        let cards = self.now.cards.iter();
        let added = cards.filter(|new| found.values().all(|it| it.name != new.name));
        notes.extend(added.map(|new| format!("{} is new", new.name)));
        for (bond, old) in &self.old.bond_modes {
            let new = self.now.bond_modes.get(bond).filter(|new| *new != old);
            notes.extend(new.map(|new| format!("{bond} has mode {new} instead of {old}")));
        }
        losses.extend(self.broken_needs().iter().map(loss));
        let old = old_versions(self.scene, self.lease, self.node.name(), self.has_rebooted);
        let upgraded = Vec::from_iter(old.into_iter().flat_map(|old| upgraded(old, &self.now)));
        let named = upgraded.iter().find(|(it, ..)| *it == "pve-manager");
        notes.extend(named.or(upgraded.first()).map(|(package, old, new)| {
            let more = match upgraded.len().saturating_sub(1) {
                0 => String::new(),
                more => format!(", with {}", counted(more, "more upgraded package")),
            };
            format!("{package} {old} is now {new}{more}")
        }));
        let losses = losses.into_iter().map(|it| (it, true));
        let all = losses.chain(notes.into_iter().map(|it| (it, false)));
        let difference = |(sentence, is_loss)| Difference {
            node: self.node.name().clone(),
            sentence,
            is_loss,
        };
        all.take(MAX_DIFFERENCES).map(difference).collect()
    }

    /// Describes all changes of one card in one sentence.
    fn of_card(&self, old: &CardState, new: Option<&CardState>) -> Option<String> {
        let Some(new) = new else {
            return Some(format!("{} is gone", old.name));
        };
        let mut parts = Vec::new();
        if new.name != old.name {
            parts.push(format!("is now called {}", new.name));
        }
        if let (Some(old), Some(new)) = (&old.driver, &new.driver)
            && old != new
        {
            parts.push(format!("has the driver {new} instead of {old}"));
        }
        match (old.is_up, new.is_up, old.speed_mbps.zip(new.speed_mbps)) {
            (true, false, _) => parts.push("is down".to_owned()),
            (false, true, _) => parts.push("is up".to_owned()),
            (true, true, Some((old, new))) if old != new => {
                parts.push(format!("runs at {new} instead of {old} Mbit/s"));
            }
            _ => {}
        }
        if new.master != old.master {
            parts.extend(old.master.iter().map(|it| format!("has left {it}")));
            parts.extend(new.master.iter().map(|it| format!("has joined {it}")));
        }
        // A boot resets the counters.
        let earlier = if self.has_rebooted { 0 } else { old.errors };
        if new.errors > earlier {
            parts.push(format!(
                "has {}",
                counted(new.errors - earlier, "new error")
            ));
        }
        (!parts.is_empty()).then(|| format!("{} {}", old.name, parts.join(", ")))
    }
}

/// Whether a canary had this damage, and an operator has accepted that.
pub(crate) fn is_accepted(scene: &Scene<'_>, damage: &Damage) -> bool {
    let canaries = scene.leases.into_iter().flat_map(Leases::regressions);
    let mut canaries = canaries.filter(|it| it.damages.contains(damage));
    canaries.any(|it| scene.is_accepted(ReasonKind::CanaryFailed, Element::Node(it.node.clone())))
}

/// Whether a card still does its old job.
fn serves(old: &CardState, new: &CardState) -> bool {
    new.is_up && (old.master.is_none() || new.master.is_some())
}

fn loss(purpose: &Purpose) -> String {
    match purpose {
        Purpose::Storage(id) => format!("storage {id} is not active"),
        purpose => format!("{purpose} has no path"),
    }
}
