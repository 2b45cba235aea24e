//! Compares a node before and after its maintenance: to show the differences, and to find the damage
//! that an update did.

use std::collections::{BTreeMap, BTreeSet};

use super::elements::Recovery;
use super::inventory::{altname_of, inventory, last_versions, match_cards};
use super::{has_rebooted, is_member};
use crate::maintenance::record::canary::Regression;
use crate::maintenance::record::{
    CardState, Difference, HealthBefore, Inventory, Maintenance, Maintenances,
};
use crate::request::Action;
use crate::scene::Scene;
use facts::name::NodeName;
use facts::proxmox::packages::Packages;
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::State;
use health::world::configured::is_used_at_boot;
use health::world::knet;

/// The maximum number of differences per node. Losses come first.
const MAX_DIFFERENCES: usize = 30;

/// Returns the differences of all nodes of the maintenance that report.
pub fn differences(scene: &Scene<'_>, maintenance: &Maintenance) -> Vec<Difference> {
    let mut all = Vec::new();
    for name in maintenance.grant.before.keys() {
        if let Some(comparison) = Comparison::new(scene, maintenance, name) {
            all.append(&mut comparison.differences());
        }
    }
    all.sort_by_key(|difference| !difference.is_loss);
    all
}

/// Returns the present damage to a node, if its maintenance has changed the kernel or a package.
pub(crate) fn regression(
    scene: &Scene<'_>,
    maintenance: &Maintenance,
    name: &NodeName,
) -> Option<Regression> {
    let old = maintenance.grant.before.get(name)?.inventory.as_ref()?;
    let comparison = match scene.node(name) {
        Some(_) => Some(Comparison::new(scene, maintenance, name)?),
        // After a shutdown the node is meant to stay down.
        None if maintenance.grant.action == Action::Shutdown => return None,
        None if is_member(scene, name) == Some(false) => None,
        None => return None,
    };
    let (now, has_rebooted) = match &comparison {
        Some(comparison) => (&comparison.now, comparison.has_rebooted),
        None => (&last_versions(scene.cluster.nodes.get(name)?, old), true),
    };
    let kernel = changed_kernel(old, now).map(|(_, new)| new.clone());

    let versions = old_versions(scene, maintenance, name, has_rebooted)?;
    let mut packages = BTreeMap::new();
    for (package, _, new) in upgraded_packages(versions, now) {
        packages.insert(package.clone(), new.clone());
    }
    // The reboot also brings what was installed outside a maintenance.
    for (package, version) in &now.versions {
        if has_rebooted && old.unbooted.contains(package) {
            packages.insert(package.clone(), version.clone());
        }
    }

    // The files of a network change are the admin's own work.
    if maintenance.grant.action == Action::Network || (kernel.is_none() && packages.is_empty()) {
        return None;
    }

    let rollout = scene.maintenances.and_then(Maintenances::open_rollout);
    Some(Regression {
        maintenance: maintenance.number,
        node: name.clone(),
        since_unix_ms: rollout.map_or(scene.now.unix_ms, |rollout| rollout.began_unix_ms),
        kernel,
        packages,
        damage: match &comparison {
            Some(comparison) => comparison.damage()?,
            None => "it did not come back from its reboot".to_owned(),
        },
        is_back: comparison.is_some(),
    })
}

/// The versions before the maintenance. After a reboot, the earliest that are known from the last boot.
fn old_versions<'a>(
    scene: &Scene<'a>,
    maintenance: &'a Maintenance,
    name: &NodeName,
    has_rebooted: bool,
) -> Option<&'a BTreeMap<String, String>> {
    let before = maintenance.grant.before.get(name)?;

    // Upgrade and reboot can be two maintenances.
    for past in scene
        .maintenances
        .into_iter()
        .flat_map(|maintenances| maintenances.over())
    {
        if has_rebooted
            && let Some(earlier) = past.grant.before.get(name)
            && earlier.boot_id == before.boot_id
            && let Some(inventory) = &earlier.inventory
            && !inventory.versions.is_empty()
        {
            return Some(&inventory.versions);
        }
    }
    Some(&before.inventory.as_ref()?.versions)
}

/// Whether a package of the node has changed since the maintenance was taken.
pub(super) fn has_upgraded(maintenance: &Maintenance, node: &FreshNode<'_>) -> bool {
    let before = maintenance.grant.before.get(node.name());
    let Some(old) = before.and_then(|before| before.inventory.as_ref()) else {
        return false;
    };

    inventory(node).is_some_and(|now| upgraded_packages(&old.versions, &now).next().is_some())
}

/// The old and the new kernel, if they differ.
fn changed_kernel<'a>(old: &'a Inventory, now: &'a Inventory) -> Option<(&'a String, &'a String)> {
    let both = old.kernel.as_ref().zip(now.kernel.as_ref());
    both.filter(|(old, new)| old != new)
}

/// Each upgraded package, with its old and its new version.
fn upgraded_packages<'a>(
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
    before: &'a HealthBefore,
    old: &'a Inventory,
    maintenance: &'a Maintenance,
    now: Inventory,
    has_rebooted: bool,
}

impl<'a> Comparison<'a> {
    fn new(scene: &'a Scene<'a>, maintenance: &'a Maintenance, name: &NodeName) -> Option<Self> {
        let (node, before) = (scene.node(name)?, maintenance.grant.before.get(name)?);
        Some(Self {
            scene,
            before,
            old: before.inventory.as_ref()?,
            maintenance,
            now: inventory(&node)?,
            has_rebooted: has_rebooted(scene, maintenance, name),
            node,
        })
    }

    /// Returns the needs that were served before, and are known to be broken now.
    fn broken_needs(&self) -> BTreeSet<Purpose> {
        let mut broken = BTreeSet::new();
        let name = self.node.name();
        let recovery = Recovery::new(self.scene, &self.node, self.before, Action::Reboot);
        for element in recovery.lost_elements() {
            let status = self.scene.health().status(&element);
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

    /// Describes the first thing that worked before, and does not now.
    fn damage(&self) -> Option<String> {
        let mut differences = self.differences().into_iter();
        let loss = differences.find(|difference| difference.is_loss);
        loss.map(|loss| loss.sentence)
            .or_else(|| self.repaired_rename())
    }

    /// Describes a card in use that works under a new name. Somebody has then repaired the files at the
    /// console, unless an earlier node has shown them what to prepare.
    fn repaired_rename(&self) -> Option<String> {
        let mut known = self.scene.maintenances?.regressions();
        if known
            .any(|known| known.is_back && known.kernel.is_some() && known.kernel == self.now.kernel)
        {
            return None;
        }

        let found = match_cards(&self.old.cards, &self.now.cards);
        for old in self.old.cards.iter().filter(|card| card.is_in_service()) {
            if let Some(new) = found.get(&old.name)
                && new.name != old.name
                && !new.is_pinned
                && !self.uses_altname(old, new)
            {
                return self.card_changes(old, Some(new));
            }
        }
        None
    }

    /// Whether files with the card's old name work. If ifupdown2 does not resolve alternative names,
    /// files that have the new name can be a repair.
    fn uses_altname(&self, old: &CardState, new: &CardState) -> bool {
        let resolves = self.node.packages().and_then(Packages::resolves_altnames);
        altname_of(&self.node, &old.name) == Some(&new.name)
            && (resolves == Some(true) || !is_used_at_boot(&self.node, new.name.as_str()))
    }

    /// Describes what has changed on the node during its maintenance, losses first.
    fn differences(&self) -> Vec<Difference> {
        let (mut losses, mut notes): (Vec<String>, Vec<String>) = (Vec::new(), Vec::new());
        if let Some((old, new)) = changed_kernel(self.old, &self.now) {
            notes.push(format!("kernel {old} is now {new}"));
        }

        let found = match_cards(&self.old.cards, &self.now.cards);
        for old in &self.old.cards {
            let new = found.get(&old.name).copied();
            if old.is_in_service() && new.is_none_or(|new| !card_still_serves(old, new)) {
                losses.extend(self.card_changes(old, new));
            } else {
                notes.extend(self.card_changes(old, new));
            }
        }
        for new in &self.now.cards {
            if found.values().all(|known| known.name != new.name) {
                notes.push(format!("{} is new", new.name));
            }
        }

        for (bond, old) in &self.old.bond_modes {
            if let Some(new) = self.now.bond_modes.get(bond)
                && new != old
            {
                notes.push(format!("{bond} has mode {new} instead of {old}"));
            }
        }
        losses.extend(self.broken_needs().iter().map(describe_loss));
        notes.extend(self.upgrade_note());

        let mut differences = Vec::new();
        for (sentences, is_loss) in [(losses, true), (notes, false)] {
            differences.extend(sentences.into_iter().map(|sentence| Difference {
                node: self.node.name().clone(),
                sentence,
                is_loss,
            }));
        }
        differences.truncate(MAX_DIFFERENCES);
        differences
    }

    /// Names one upgraded package, if possible `pve-manager`, and counts the others.
    fn upgrade_note(&self) -> Option<String> {
        let versions = old_versions(
            self.scene,
            self.maintenance,
            self.node.name(),
            self.has_rebooted,
        )?;
        let upgraded = Vec::from_iter(upgraded_packages(versions, &self.now));
        let manager = upgraded
            .iter()
            .find(|(package, ..)| *package == "pve-manager");
        let (package, old, new) = manager.or(upgraded.first())?;

        let more = match upgraded.len().saturating_sub(1) {
            0 => String::new(),
            more => format!(", with {}", counted(more, "more upgraded package")),
        };
        Some(format!("{package} {old} is now {new}{more}"))
    }

    /// Describes all changes of one card in one sentence.
    fn card_changes(&self, old: &CardState, new: Option<&CardState>) -> Option<String> {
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
            if let Some(master) = &old.master {
                parts.push(format!("has left {master}"));
            }
            if let Some(master) = &new.master {
                parts.push(format!("has joined {master}"));
            }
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

/// Whether a card still does its old job.
fn card_still_serves(old: &CardState, new: &CardState) -> bool {
    new.is_up && (old.master.is_none() || new.master.is_some())
}

fn describe_loss(purpose: &Purpose) -> String {
    match purpose {
        Purpose::Storage(id) => format!("storage {id} is not active"),
        purpose => format!("{purpose} has no path"),
    }
}
