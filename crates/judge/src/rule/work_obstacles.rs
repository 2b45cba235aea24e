//! What hurts nobody and sends no alert, but stands in the way of work. As a finding it has a number,
//! by which an operator can accept it.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::name::list::listed;
use facts::proxmox::ceph::HealthStatus;
use facts::report::{Facts as _, Family};
use health::cluster::{RememberedValue, witness};
use health::element::Element;
use health::element::purpose::{self, Purpose};
use health::state::State;
use health::state::proof::Proof;
use health::world::ceph::is_usual;
use health::world::delay::Delay;

use super::maintenance::of_record;
use super::names::{CEPH_WARNING, NETWORK_UNPROVEN, NO_BACKUP_SEEN, UPDATE_FAILED};
use crate::finding::{ExplainedBy, Finding, Severity};
use crate::request::Action;
use crate::scene::Scene;

/// The age up to which a backup counts as recent. It is long enough for a weekly job.
pub(crate) const BACKUP_DAYS: i64 = 8;
const DAY_MS: i64 = 86_400_000;
/// Ceph warns during each recovery, which should not fill the list of problems.
const CEPH_RECOVERS_MS: u64 = 300_000;

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = failed_updates(scene);
    found.extend(ceph_warnings(scene));
    found.extend(missing_backups(scene));
    found.extend(unproven_networks(scene));
    found
}

/// Returns one finding for all places to which HA can move a guest, and which are not known to work.
fn unproven_networks(scene: &Scene<'_>) -> Option<Finding> {
    let (world, mut places) = (scene.world(), BTreeMap::new());
    for node in &world.nodes {
        let has_ha = node.ha().is_some_and(|ha| ha.has_services());
        for need in world.graph.needs_of(node.name()) {
            if (need.arriving_guest.is_some() || (has_ha && need.purpose == Purpose::Migration))
                && let Some(proof) = scene.health().proof(node, need)
                && !proof.is_proven()
                && scene.health().traced_need_status(node.name(), need).state != State::Broken
            {
                places.insert((node.name(), &need.purpose), proof);
            }
        }
    }

    let (&(witness, _), first) = places.first_key_value()?;
    let nodes = BTreeSet::from_iter(places.keys().map(|(node, _)| *node));
    let networks = purpose::listed(BTreeSet::from_iter(places.keys().map(|(_, it)| *it)));
    let cause = format!(
        "HA can move guests to unproven networks on {}",
        listed(nodes.clone())
    );

    // To accept what is unknown is not to accept what is then seen to fail.
    let failing = places
        .values()
        .filter(|proof| **proof >= Proof::GuestsUnanswered || **proof == Proof::FailedMove);
    let mut found = Finding::new(Severity::Info, Element::Cluster, cause)
        .remark(networks)
        .identified_by(u32::try_from(failing.count()).ok())
        .affects(nodes)
        .delay(Delay::LASTING)
        .look(
            "Migrate a guest that you can do without to such a node, and let it ping its gateway.",
        );
    found.other_inputs.push((witness.clone(), first.family()));
    let needs = places.into_keys();
    found.show_also_at(needs.map(|(node, it)| Element::Need(node.clone(), it.clone())));

    // Only the collector knows of a failed move, and must not forget it when it restarts.
    for node in &world.nodes {
        for network in node.node.past.failed_moves.iter().cloned() {
            let value = RememberedValue::FailedMove(network);
            found.remembered.insert((node.name().clone(), value));
        }
    }
    Some(found.named(NETWORK_UNPROVEN))
}

/// Returns the latest failed update of each node, while some node can still get it.
fn failed_updates(scene: &Scene<'_>) -> Vec<Finding> {
    let (world, mut latest) = (scene.world(), BTreeMap::new());
    for update in scene.regressions() {
        let mut nodes = world.enrolled();
        if !nodes.any(|node| update.would_reach(&world.last_report(node), Action::Upgrade)) {
            continue;
        }

        let found = Finding::new(
            Severity::Info,
            Element::Node(update.node.clone()),
            update.news(),
        )
        .identified_by([
            u32::try_from(update.maintenance).unwrap_or(u32::MAX),
            update.is_back.into(),
        ])
        .look("Find the cause before you update another node.");
        latest.insert(&update.node, of_record(UPDATE_FAILED, found));
    }
    latest.into_values().collect()
}

/// Returns Ceph's unusual health checks, unless a witness reports one as worse than a warning.
fn ceph_warnings(scene: &Scene<'_>) -> Vec<Finding> {
    let (mut warnings, mut errors) = (BTreeMap::new(), BTreeSet::new());
    for node in witness::of_ceph(&scene.world().nodes, |ceph| ceph.health.is_some()) {
        let health = node.ceph().and_then(|ceph| ceph.health.as_ref());
        for (name, check) in health.into_iter().flat_map(|health| &health.checks) {
            if check.severity != HealthStatus::Warn {
                errors.insert(name);
            } else if !is_usual(name, check) {
                warnings.entry(name).or_insert((node.name(), check));
            }
        }
    }
    warnings.retain(|name, _| !errors.contains(name));

    let mut found = Vec::new();
    for (name, (witness, check)) in warnings {
        let cause = format!("Ceph warns of {name}");
        // With twice as many daemons or pools, it is not the warning that was accepted.
        let warning = Finding::new(Severity::Info, Element::Ceph(name.clone()), cause)
            .remark(&check.summary.message)
            .identified_by(check.summary.count.and_then(i64::checked_ilog2))
            .affects(scene.cluster.nodes.keys())
            .with_evidence(witness, Family::Ceph, name)
            .delay(Delay::timer(CEPH_RECOVERS_MS))
            .look("Run `ceph health detail`.");
        found.push(warning.named(CEPH_WARNING));
    }
    found
}

/// Backups made by other tools are invisible, so this never proves that there is none.
fn missing_backups(scene: &Scene<'_>) -> Option<Finding> {
    let guests = guests_without_backup(scene);
    let witness = *guests.values().next()?;
    let guests_named = listed(guests.keys());

    let mut found = Finding::new(
        Severity::Info,
        Element::Cluster,
        "some guests have no recent backup",
    )
    .remark(format!(
        "no vzdump of {guests_named} was seen in the last {BACKUP_DAYS} days"
    ))
    .affects(scene.cluster.nodes.keys())
    .look("Add them to a backup job. Quorate does not see backups made by other tools.");
    found.other_inputs.push((witness.clone(), Family::Tasks));
    found.explained_by = ExplainedBy::loss_of(guests.into_keys().map(Element::Guest));
    Some(found.named(NO_BACKUP_SEEN))
}

/// Returns the guests that no node has lately backed up, each with its node. A backup does not count
/// if a guest with that id was destroyed since.
pub(crate) fn guests_without_backup<'a>(scene: &Scene<'a>) -> BTreeMap<u32, &'a NodeName> {
    let (world, mut newest) = (scene.world(), BTreeMap::new());
    for node in world.enrolled() {
        let Some(backups) = node.seen.tasks().and_then(|tasks| tasks.backups.as_ref()) else {
            continue;
        };
        for (id, started) in &backups.newest_of_guest {
            if (-DAY_MS..=BACKUP_DAYS * DAY_MS).contains(&world.last_report(node).age_ms(*started))
            {
                let (backup, _) = newest.entry(id).or_insert((None, None));
                *backup = Some(started).max(*backup);
            }
        }
        for (id, at) in &backups.destroyed {
            let (_, destroyed) = newest.entry(id).or_default();
            *destroyed = Some(at).max(*destroyed);
        }
    }

    let mut guests = BTreeMap::new();
    for node in world.enrolled() {
        for guest in node.seen.known_guests() {
            let is_template = guest.config.as_ref().is_some_and(|config| config.template);
            let times = newest.get(&guest.id);
            if !is_template && times.is_none_or(|(backup, destroyed)| backup <= destroyed) {
                guests.insert(guest.id, &node.name);
            }
        }
    }
    guests
}
