//! Checks that other nodes can run the services that HA moves, and have memory for all of them.
//!
//! The largest service is placed first, on the node with the most free memory. HA's own placement
//! can be worse.

use std::collections::BTreeMap;

use super::case::Case;
use super::ha::is_migrated_first;
use super::verdict::{Reason, Weight};
use crate::cluster::FreshNode;
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::purpose::Purpose;
use crate::rule::ha_view::witnesses;
use crate::text::Text;
use crate::topology::{Effect, Failures, Graph, PathState, cards, storages};
use facts::guests::{Guest, GuestDisk};
use facts::ha::{HaNodeState, ServiceState};
use facts::ha_config::{HaRuleKind, NodePreference};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::storage::{ReplicationJob, Storage};

const MIB: u64 = 1 << 20;
const GIB: f64 = (1_u64 << 30) as f64;
/// The default memory of a guest whose configuration sets none (qm(1), pct(1)).
const USUAL_MIB: u64 = 512;

/// A service that HA moves to, or restarts on, another node.
#[derive(Clone, Copy)]
pub(super) struct MovingService<'a> {
    /// The guest's node. Only it reports the guest's configuration.
    node: &'a FreshNode<'a>,
    /// The node whose report of the HA rules is used.
    witness: &'a FreshNode<'a>,
    /// The storage configuration from the witness, or else from the guest's node.
    storage: Option<&'a Storage>,
    service: &'a str,
}

impl<'a> MovingService<'a> {
    pub(super) fn new(
        case: &Case<'_>,
        node: &'a FreshNode<'a>,
        witness: &'a FreshNode<'a>,
        service: &'a str,
    ) -> Self {
        let is_whole = case.is_whole(witness, Family::Storage);
        let storage = if is_whole { witness } else { node }.storage();
        Self {
            node,
            witness,
            storage,
            service,
        }
    }
}

/// Places the services of all targets together, because they compete for the same nodes.
pub(super) fn evaluate(case: &Case<'_>, leaving: &[MovingService<'_>], reasons: &mut Vec<Reason>) {
    if leaving.is_empty() {
        return;
    }
    stranded(case, leaving, reasons);
    let mut wanting: Vec<(u64, MovingService<'_>)> = Vec::new();
    for one in leaving {
        let MovingService { node, service, .. } = *one;
        match tied(case, *one).or_else(|| beside_others(one.witness, service)) {
            Some(why) => {
                let text = Text::new(format!("no other node can run {service}"), why);
                reasons.push(nowhere(service, text));
            }
            None => wanting.extend(needs(node, service).map(|bytes| (bytes, *one))),
        }
    }
    wanting.sort_by_key(|(bytes, one)| (std::cmp::Reverse(*bytes), one.service));
    let mut free = free(case);
    for (bytes, one) in wanting {
        let mut may: Vec<(&NodeName, &mut u64)> = free
            .iter_mut()
            .filter(|(name, _)| may_run(one, name))
            .map(|(name, free)| (*name, free))
            .collect();
        may.sort_by_key(|(_, free)| **free);
        match may.pop() {
            Some((_, free)) if *free >= bytes => *free -= bytes,
            largest => reasons.push(too_large(
                one.service,
                bytes,
                largest.map(|(name, free)| (name, *free)),
            )),
        }
    }
}

/// Finds the services that HA could move to a node without their network or storage.
///
/// HA knows nothing of networks. It takes the node with the highest priority, then the one with the
/// fewest services, then the first by name. That node blocks; any other one warns.
fn stranded(case: &Case<'_>, leaving: &[MovingService<'_>], reasons: &mut Vec<Reason>) {
    let graph = case.scene.cluster.graph(case.scene.now);
    let failures = Failures {
        nodes: case.request.nodes.clone(),
        ..Failures::default()
    };
    let mut lost = graph.evaluate(&failures);
    lost.retain(|effect| {
        let hosts = effect.need.paths.iter().flat_map(|path| &path.hosts);
        let mut guests = hosts.filter_map(|host| host.guest.as_ref());
        effect.after == PathState::Down && !guests.any(|(id, _)| is_migrated_first(case, *id))
    });
    let mut arrived: BTreeMap<&NodeName, usize> = BTreeMap::new();
    let mut reported = Vec::new();
    for one in leaving {
        let guest = id_of(one.service).and_then(|id| guest(one.node, id));
        let Some((guest, ha)) = guest.zip(one.witness.ha()) else {
            continue;
        };
        let preferences = Vec::from_iter(ha.config.node_preferences(one.service));
        let priority = |name: &NodeName| {
            let mut nodes = preferences.iter().flat_map(|it| it.nodes);
            nodes
                .find(|(it, _)| it == name)
                .map(|(_, priority)| priority.unwrap_or(0))
        };
        let online = |name: &NodeName| {
            let manager = ha.manager.as_ref();
            manager.is_some_and(|it| it.node_status.get(name) == Some(&HaNodeState::Online))
        };
        let is_allowed =
            |name| priority(name).is_some() || preferences.iter().all(|it| !it.is_strict);
        let mut nodes = Vec::from_iter(
            case.others()
                .filter(|it| online(it.name()) && is_allowed(it.name())),
        );
        let highest = nodes.iter().map(|node| priority(node.name())).max();
        nodes.retain(|node| Some(priority(node.name())) == highest);
        let load = |name: &NodeName| {
            let services = ha
                .services()
                .filter(|(_, it)| it.node.as_ref() == Some(name));
            let active = services.filter(|(_, it)| it.state != Some(ServiceState::Stopped));
            active.count() + arrived.get(name).copied().unwrap_or(0)
        };
        nodes.sort_by_cached_key(|node| load(node.name()));
        for (rank, node) in nodes.iter().enumerate() {
            let (name, is_chosen) = (node.name(), rank == 0);
            if let Some(purpose) = lacking(&graph, &lost, node, guest)
                && !reported.contains(&(name, is_chosen))
            {
                reported.push((name, is_chosen));
                reasons.push(strands(one.service, name, purpose, is_chosen));
            }
        }
        if let Some(chosen) = nodes.first() {
            *arrived.entry(chosen.name()).or_default() += 1;
        }
    }
}

/// Returns a network or storage of the guest that is broken on this node, or `lost` with the targets.
fn lacking(
    graph: &Graph,
    lost: &[Effect<'_>],
    node: &FreshNode<'_>,
    guest: &Guest,
) -> Option<Purpose> {
    let is_down = |purpose: &Purpose| {
        let need = graph.need(node.name(), purpose);
        need.is_some_and(|need| graph.state(node.name(), need) == PathState::Down)
            || lost
                .iter()
                .any(|it| it.node == node.name() && it.need.purpose == *purpose)
    };
    let inactive = node.storage().and_then(|storage| storage.inactive.as_ref());
    let is_inactive = |id: &&str| inactive.is_some_and(|all| all.iter().any(|it| it == id));
    let storage = |id: &str| Purpose::Storage(id.to_owned());
    let needs = cards(guest).map(|(_, network)| network);
    let mut needs = needs.chain(storages(guest).map(storage));
    needs
        .find(is_down)
        .or_else(|| storages(guest).find(is_inactive).map(storage))
}

fn strands(service: &str, node: &NodeName, purpose: Purpose, is_chosen: bool) -> Reason {
    let (weight, verb) = match is_chosen {
        true => (Weight::Blocker, "would"),
        false => (Weight::Warning, "might"),
    };
    let text = Text::new(
        format!("HA {verb} move {service} to {node}"),
        format!("{purpose} would not work there"),
    );
    Reason::new(weight, ReasonKind::GuestStranded, Thing::Need(node.clone(), purpose), text).remedy(format!(
        "Repair that on {node} first, or migrate the guest to another node: `ha-manager migrate {service} NODE`."
    ))
}

fn too_large(service: &str, bytes: u64, largest: Option<(&NodeName, u64)>) -> Reason {
    let least = match largest {
        Some((name, free)) => format!("{name} has the most, {}", gib(free)),
        None => "no node that can run it reports its memory".to_owned(),
    };
    let text = Text::new(
        format!(
            "no other node has enough free memory for {service} ({})",
            gib(bytes)
        ),
        least,
    );
    nowhere(service, text)
}

fn nowhere(service: &str, text: Text) -> Reason {
    Reason::warning(ReasonKind::FitsNowhere, Thing::Service(service.to_owned()), text)
        .remedy(format!(
            "Free memory or remove the restriction first, or stop it meanwhile: `ha-manager set {service} --state stopped`."
        ))
        .undo(format!("`ha-manager set {service} --state started`"))
}

fn gib(bytes: u64) -> String {
    // The lost precision does not matter, because only one decimal is shown.
    #[allow(
        clippy::cast_precision_loss,
        reason = "the output is rounded to a tenth of a GiB"
    )]
    let gib = bytes as f64 / GIB;
    format!("{gib:.1} GiB")
}

/// The free memory of the other nodes that HA can use and that report it.
fn free<'a>(case: &'a Case<'_>) -> BTreeMap<&'a NodeName, u64> {
    let witnesses = witnesses(&case.fresh_nodes);
    let takes = |name: &NodeName| {
        let mut reports = witnesses.iter().filter_map(|(_, ha)| ha.manager.as_ref());
        let online = Some(&HaNodeState::Online);

        reports.all(|manager| manager.node_status.get(name) == online)
    };
    let members = case.others().filter(|node| !case.is_out(node.name()));
    let reports = members
        .filter(|node| takes(node.name()))
        .filter_map(|node| {
            let memory = node.host()?.memory.as_ref()?;
            Some((node.name(), memory.available_bytes))
        });
    reports.collect()
}

/// The service's memory in bytes. `None` if the node reports no configuration for that guest.
fn needs(node: &FreshNode<'_>, service: &str) -> Option<u64> {
    let config = guest(node, id_of(service)?)?.config.as_ref()?;
    Some(config.memory_mib.unwrap_or(USUAL_MIB).saturating_mul(MIB))
}

fn id_of(service: &str) -> Option<u32> {
    service.split_once(':')?.1.parse().ok()
}

fn guest<'a>(node: &'a FreshNode<'_>, id: u32) -> Option<&'a Guest> {
    node.guests()?.here.iter().find(|guest| guest.id == id)
}

/// Whether `other` has the service's disks, and no rule or group excludes it.
fn may_run(one: MovingService<'_>, other: &NodeName) -> bool {
    let MovingService { node, service, .. } = one;
    let guest = id_of(service).and_then(|id| guest(node, id));
    let has_disks = guest.is_none_or(|guest| {
        let disks = guest.config.iter().flat_map(|config| &config.disks);
        let mut kept = disks.filter(|disk| !disk.cdrom && !disk.slot.starts_with("unused"));
        kept.all(|disk| has_disk(one, guest, disk, other))
    });
    has_disks
        && kept_to(one.witness, service)
            .iter()
            .all(|set| set.nodes.iter().any(|(name, _)| name == other))
}

/// Whether the disk is usable on `other`. The storage must be active there according to pvestatd,
/// and either shared or replicated to that node. Unknown counts as unavailable.
fn has_disk(one: MovingService<'_>, guest: &Guest, disk: &GuestDisk, other: &NodeName) -> bool {
    let Some(storage) = &disk.storage else {
        // The drive is empty or declared shared. Otherwise `tied` has already rejected the guest.
        return true;
    };
    let Some((known, own)) = one.storage.zip(one.node.storage()) else {
        return false;
    };
    let mut configured = known.configured.iter().flatten();
    let Some(config) = configured.find(|config| config.id == *storage) else {
        return false;
    };
    let mut seen = own.seen.iter().flatten();
    let is_active = seen.any(|seen| seen.node == *other && seen.storage == *storage);
    let is_there = config.is_shared() == Some(true)
        || disk.shared
        || copies(known, guest).any(|job| job.target.as_ref() == Some(other));
    config.is_for(other) && is_active && is_there
}

fn copies<'a>(known: &'a Storage, guest: &Guest) -> impl Iterator<Item = &'a ReplicationJob> {
    let id = guest.id;
    let jobs = known.replication.iter().flatten();
    jobs.filter(move |job| job.guest == Some(id) && !job.disabled && !job.removed)
}

/// The reason why no other node can take the service. An unknown configuration is such a reason.
pub(super) fn tied(case: &Case<'_>, one: MovingService<'_>) -> Option<String> {
    let MovingService { node, service, .. } = one;
    let Some(id) = id_of(service).filter(|_| node.guests().is_some()) else {
        return strictly_here(case, one);
    };
    let Some(guest) = guest(node, id) else {
        return Some("its configuration is unknown".to_owned());
    };
    let Some(config) = &guest.config else {
        return Some("its configuration cannot be read".to_owned());
    };
    if let Some(device) = config
        .passthrough
        .iter()
        .find(|device| device.mapping.is_none())
    {
        return Some(format!("it uses {} of the host", device.slot));
    }
    let tied = config
        .disks
        .iter()
        .find(|disk| !disk.cdrom && is_local(one.storage, guest, disk));
    if let Some(disk) = tied {
        return Some(format!("its disk {} is on local storage", disk.slot));
    }
    strictly_here(case, one)
}

/// Whether the disk is neither shared nor replicated. A migration can copy local disks, but HA does
/// not do that.
fn is_local(storage: Option<&Storage>, guest: &Guest, disk: &GuestDisk) -> bool {
    if disk.shared || disk.slot.starts_with("unused") {
        return false;
    }
    let Some(storage) = storage else {
        return true;
    };
    let configured = storage.configured.iter().flatten();
    let of_disk = configured
        .filter(|known| Some(&known.id) == disk.storage.as_ref())
        .find_map(|known| known.is_shared());
    of_disk != Some(true) && copies(storage, guest).next().is_none()
}

/// A reason if a rule or a group allows the service no other node.
fn strictly_here(case: &Case<'_>, one: MovingService<'_>) -> Option<String> {
    let is_other = |name: &NodeName| name != one.node.name() && !case.is_target(name);
    let mut sets = kept_to(one.witness, one.service).into_iter();
    let here = sets.find(|set| !set.nodes.iter().any(|(name, _)| is_other(name)))?;
    Some(match here.group {
        Some(group) => format!("group {group} keeps it there"),
        None => "a strict rule keeps it there".to_owned(),
    })
}

/// Returns an explanation if an affinity rule keeps the service with or apart from other services.
/// The placement of such services is not simulated.
fn beside_others(node: &FreshNode<'_>, service: &str) -> Option<String> {
    let mut rules = node.ha()?.config.rules.iter().flatten();
    let rule = rules.find(|rule| {
        let is_about = rule.resources.iter().any(|of| of == service);
        !rule.disabled && rule.kind == HaRuleKind::ResourceAffinity && is_about
    })?;
    Some(format!("the HA rule {} might forbid it", rule.id))
}

/// Returns the rules and groups that allow a service only on some nodes.
fn kept_to<'a>(node: &'a FreshNode<'_>, service: &str) -> Vec<NodePreference<'a>> {
    let all = node
        .ha()
        .into_iter()
        .flat_map(|ha| ha.config.node_preferences(service));
    all.filter(|preference| preference.is_strict).collect()
}
