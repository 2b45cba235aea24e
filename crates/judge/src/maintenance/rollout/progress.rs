//! The state and the order of the nodes, in an open rollout or in the plan for a new one.

use std::collections::BTreeSet;

use super::work::Work;
use crate::check::Verdict;
use crate::finding::{Finding, Severity};
use crate::maintenance::record::rollout::{Decision, Finish, Rollout, RolloutNode};
use crate::maintenance::record::{MaintenanceState, Maintenances};
use crate::maintenance::recovery::{Reboot, is_member, missing};
use crate::rule::names::NETWORK_UNPROVEN;
use crate::scene::{Scene, is_running};
use facts::name::NodeName;
use facts::name::identity::short_name;
use facts::name::list::listed;
use facts::proxmox::ha::Ha;
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::state::{Stake, State};
use health::topology::SharedService;
use health::world::service::claims;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The node is not part of the rollout.
    UpToDate,
    Waiting,
    InMaintenance,
    /// It does not report, or no work is left but it has not been healthy for long enough.
    Recovering,
    /// It is updated and healthy, and its guests are still away.
    Empty,
    Done,
    Skipped,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProgress {
    pub name: NodeName,
    pub status: Status,
    /// What the node needs or waits for. For a skipped node it names a person.
    pub detail: String,
    pub work: Work,
    /// Whether only a reboot can finish the node, as far as that is known before its upgrade.
    pub needs_reboot: bool,
    pub hosts_collector: bool,
}

/// All nodes of a cluster. Those that take part come first, in the order of work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress<'a> {
    /// `None` if this is the plan for a new rollout.
    pub rollout: Option<&'a Rollout>,
    pub nodes: Vec<NodeProgress>,
    /// Whether an operator has accepted the networks that are not known to work.
    pub accepts_unproven: bool,
}

impl<'a> Progress<'a> {
    pub fn new(scene: &Scene<'_>, found: &[Finding], maintenances: &'a Maintenances) -> Self {
        let rollout = maintenances.open_rollout();
        let members = rollout
            .map(|rollout| rollout.nodes.as_slice())
            .unwrap_or_default();
        let mut names = Vec::from_iter(members.iter().map(|member| member.name.clone()));
        for name in rollout_order(scene) {
            if !names.contains(&name) {
                names.push(name);
            }
        }

        let collector = claims(scene.world(), SharedService::Collector);
        let mut nodes = Vec::new();
        for name in names {
            let node = scene.node(&name);
            let work = node.as_ref().map(Work::of).unwrap_or_default();
            let member = members.iter().find(|member| member.name == name);
            let (status, detail) = match member {
                Some(member) => node_status(scene, found, maintenances, member),
                None if work.is_known() && !work.is_left() => (Status::UpToDate, String::new()),
                None if rollout.is_some() => (Status::UpToDate, "not in this rollout".to_owned()),
                None if node.is_none() => (Status::Waiting, SILENT.to_owned()),
                None if maintenances.maintenance_of(&name).is_some() => {
                    (Status::InMaintenance, work.sentence.clone())
                }
                None => (Status::Waiting, work.sentence.clone()),
            };
            let is_reboot_due = match (member, &node) {
                (Some(member), Some(node)) => owes_reboot(member, node, &work),
                _ => !work.is_known(),
            };
            nodes.push(NodeProgress {
                needs_reboot: is_reboot_due || work.needs_reboot == Some(true),
                hosts_collector: collector.contains(&name),
                name,
                status,
                detail,
                work,
            });
        }

        nodes.sort_by_key(|node| node.status == Status::UpToDate);
        let accepts_unproven = found.iter().any(|found| {
            found.rule == NETWORK_UNPROVEN && found.accepted_at(scene.now.unix_ms).is_some()
        });
        Self {
            rollout,
            nodes,
            accepts_unproven,
        }
    }

    /// The node to look at now. One that was begun comes before those that wait.
    pub fn next(&self) -> Option<&NodeProgress> {
        self.first_with(Status::InMaintenance)
            .or_else(|| self.first_with(Status::Recovering))
            .or_else(|| self.first_with(Status::Empty))
            .or_else(|| self.first_with(Status::Waiting))
    }

    fn first_with(&self, status: Status) -> Option<&NodeProgress> {
        self.nodes.iter().find(|node| node.status == status)
    }

    /// The nodes that are finished or need nothing. A guest can always migrate to newer versions, but
    /// not always back.
    pub fn updated(&self) -> BTreeSet<NodeName> {
        self.nodes
            .iter()
            .filter(|node| matches!(node.status, Status::Done | Status::UpToDate))
            .map(|node| node.name.clone())
            .collect()
    }

    /// Describes the progress: `3 of 8 done, next pve-04: GO`. `verdict` is about the next node.
    pub fn summary(&self, verdict: Option<&Verdict>) -> String {
        let taking_part = self
            .nodes
            .iter()
            .filter(|node| node.status != Status::UpToDate);
        let count = match self.rollout {
            Some(rollout) => describe_count(rollout),
            None => format!("{} to update", counted(taking_part.count(), "node")),
        };
        let Some(NodeProgress { name, status, .. }) = self.next() else {
            return "all nodes are up to date".to_owned();
        };
        match (status, verdict) {
            (Status::InMaintenance, _) => format!("{count}, {name} is in maintenance"),
            (Status::Recovering, _) => format!("{count}, waiting for {name}"),
            (Status::Empty, _) => format!("{count}, waiting for the guests of {name}"),
            (_, Some(verdict)) if !verdict.lacks_only_ceph() => {
                format!("{count}, next {name}: {}", verdict.answer)
            }
            _ => format!("{count}, next {name}"),
        }
    }
}

const SILENT: &str = "its agent does not report";

/// Counts the finished nodes: `3 of 8 done, pve-02 skipped`.
fn describe_count(rollout: &Rollout) -> String {
    let (mut done, mut skipped) = (0_usize, BTreeSet::new());
    for node in &rollout.nodes {
        match node.finish {
            Some(Finish::Done) => done += 1,
            Some(Finish::Skipped(_)) => {
                skipped.insert(&node.name);
            }
            None => {}
        }
    }

    let count = format!("{done} of {} done", rollout.nodes.len());
    match skipped.is_empty() {
        true => count,
        false => format!("{count}, {} skipped", listed(skipped)),
    }
}

/// Describes a rollout that is no longer open: `finished, 8 of 8 done`.
pub fn ending(rollout: &Rollout) -> String {
    let how = rollout
        .cancelled
        .as_ref()
        .map_or("finished", |_| "cancelled");
    format!("{how}, {}", describe_count(rollout))
}

/// Orders all nodes for a new rollout. The first is the canary, so it has the fewest guests. The HA
/// master comes late, so that its role moves only once, and the hosts of shared services come last.
fn rollout_order(scene: &Scene<'_>) -> Vec<NodeName> {
    let collector = claims(scene.world(), SharedService::Collector);
    let qdevice = claims(scene.world(), SharedService::Qdevice);

    let mut names = Vec::from_iter(scene.cluster.nodes.keys().cloned());
    names.sort_by_cached_key(|name| {
        let node = scene.node(name);
        (
            collector.contains(name),
            qdevice.contains(name),
            node.is_none(),
            node.as_ref().is_some_and(is_ha_master),
            node.as_ref().map(count_running_guests),
        )
    });
    names
}

fn is_ha_master(node: &FreshNode<'_>) -> bool {
    node.ha().and_then(Ha::master) == Some(node.name())
}

fn count_running_guests(node: &FreshNode<'_>) -> usize {
    let guests = node.known_guests();
    guests.filter(|guest| guest.running != Some(false)).count()
}

/// Returns the status of a node in the open rollout, and what it waits for.
fn node_status(
    scene: &Scene<'_>,
    found: &[Finding],
    maintenances: &Maintenances,
    member: &RolloutNode,
) -> (Status, String) {
    match &member.finish {
        Some(Finish::Done) => return (Status::Done, String::new()),
        Some(Finish::Skipped(Decision { by, reason })) => {
            return (Status::Skipped, format!("by {}: {reason}", short_name(by)));
        }
        None => {}
    }

    let unfinished = why_unfinished(scene, found, maintenances, member);
    if maintenances.maintenance_of(&member.name).is_some() {
        let detail = unfinished.map(|(_, detail)| detail);
        return (Status::InMaintenance, detail.unwrap_or_default());
    }
    let settling = "it must stay healthy for a moment";
    unfinished.unwrap_or_else(|| (Status::Recovering, settling.to_owned()))
}

/// Returns why a node is not healthy on the new versions with its guests, or `None` if it is.
pub(super) fn why_unfinished(
    scene: &Scene<'_>,
    found: &[Finding],
    maintenances: &Maintenances,
    member: &RolloutNode,
) -> Option<(Status, String)> {
    let recovering = |detail: &str| Some((Status::Recovering, detail.to_owned()));
    let Some(node) = scene.node(&member.name) else {
        return recovering(SILENT);
    };

    let work = Work::of(&node);
    if work.is_left() {
        return Some((Status::Waiting, work.sentence));
    }

    if owes_reboot(member, &node, &work) {
        let detail = "has not rebooted since the rollout began";
        return Some((Status::Waiting, detail.to_owned()));
    }

    // The next node would get the upgrade that did this.
    let has_rebooted = node.node.seen.boot_id != member.boot_id;
    for finding in found {
        if finding.subject.nodes() == [&member.name] && endangers_boot(scene, finding, has_rebooted)
        {
            return Some((Status::Waiting, finding.news.to_string()));
        }
    }

    let lacks_updates = member.lists_updates && work.updates.is_none();
    if node.packages().is_none() || node.boot().is_none() || lacks_updates {
        return recovering("it does not report its versions");
    }
    if let Some(problem) = health_problem(scene, found, maintenances, &node) {
        return recovering(&problem);
    }

    let detail = "`quorate rollout run` brings its guests back";
    member
        .is_evacuated
        .then(|| (Status::Empty, detail.to_owned()))
}

/// Whether the node has yet to reboot although it shows no new kernel: a reboot was asked for, or its
/// facts cannot show the work.
fn owes_reboot(member: &RolloutNode, node: &FreshNode<'_>, work: &Work) -> bool {
    (member.must_reboot || !work.is_known()) && node.node.seen.boot_id == member.boot_id
}

/// Whether the finding says that the node would not come back, or names a boot risk that neither a
/// reboot nor an operator has cleared.
fn endangers_boot(scene: &Scene<'_>, finding: &Finding, has_rebooted: bool) -> bool {
    let is_cleared = has_rebooted || finding.accepted_at(scene.now.unix_ms).is_some();
    finding.stakes.iter().any(|(stake, state)| {
        matches!(stake, Stake::Files(_) | Stake::Boot(_))
            && (*state == State::Broken || !is_cleared)
    })
}

/// Returns the first reason why an updated node does not count as healthy yet.
fn health_problem(
    scene: &Scene<'_>,
    found: &[Finding],
    maintenances: &Maintenances,
    node: &FreshNode<'_>,
) -> Option<String> {
    let name = node.name();
    if !is_running(node) {
        return Some("it is booting or shutting down".to_owned());
    }
    if is_member(scene, name) != Some(true) {
        return Some("it has not rejoined the cluster".to_owned());
    }

    // A maintenance ends in the normal way only when its nodes are healthy. An end by force proves nothing.
    for maintenance in maintenances.in_rollout(name) {
        if maintenance.state == MaintenanceState::Broken
            && let Some(pending) = missing(scene, maintenance, Reboot::NotDone)
                .into_iter()
                .next()
        {
            return Some(pending.sentence);
        }
    }

    let critical = found.iter().find(|finding| {
        finding.severity == Severity::Critical && finding.subject.nodes() == [name]
    })?;
    Some(critical.news.headline().to_owned())
}
