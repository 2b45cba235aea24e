//! Where a node's guests can go, and the commands with which a person updates the node.

use std::collections::BTreeSet;

use super::first_moves;
use super::progress::{NodeProgress, Progress, Status};
use crate::advice::COLLECTOR_INSIDE;
use crate::finding::Finding;
use crate::forecast::placement::{
    Cause, Destinations, Fate, GuestOutcome, Impact, Obstacle, Placement, Transfer, Unproven,
};
use crate::maintenance::record::canary::kernels;
use crate::maintenance::recovery::is_member;
use crate::request::{Action, Request};
use crate::scene::Scene;
use facts::name::NodeName;
use facts::name::list::listed;
use facts::proxmox::ceph::DaemonKind;
use facts::report::Facts as _;
use facts::shell;
use facts::text::shell_command::ShellCommand;
use health::cluster::FreshNode;

/// A running guest of a node that is about to be updated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedGuest {
    /// What a reboot does to it if nobody moves it.
    pub outcome: GuestOutcome,
    pub destinations: Destinations,
    /// What HA's node maintenance does to it. `None` without HA.
    pub drained: Option<GuestOutcome>,
    /// The nodes that it tries, in this order, before the other guests move.
    pub tries: Vec<NodeName>,
    /// Whether it tries its own node after the reboot, before the other guests return.
    pub returns_first: bool,
    /// The unproven paths of its move that no guest tries.
    pub(super) unproven: Vec<Unproven>,
    move_obstacle: Option<Obstacle>,
}

impl PlannedGuest {
    /// Whether a program can move it away unattended: by HA's node maintenance, or without HA to its
    /// first destination.
    pub fn can_move(&self) -> bool {
        let has_destination = match &self.drained {
            Some(drained) => matches!(drained.fate, Fate::Moves(_)),
            None => !self.outcome.has_ha && !self.destinations.nodes.is_empty(),
        };
        has_destination && self.move_obstacle.is_none()
    }

    /// Returns what speaks against such a move.
    pub fn move_obstacle(&self) -> Option<&Obstacle> {
        self.move_obstacle.as_ref()
    }

    /// Returns the nodes at which an evacuation can leave it.
    pub(super) fn possible_nodes(&self) -> &[NodeName] {
        match &self.drained {
            Some(drained) => &drained.candidates,
            None => self.destinations.nodes.get(..1).unwrap_or_default(),
        }
    }

    /// Finds what speaks against moving the guest unattended. An earlier failed migration does not
    /// count.
    fn find_move_obstacle(&self) -> Option<Obstacle> {
        let obstacle = match &self.drained {
            Some(drained) => &drained.obstacle,
            None => &self.destinations.obstacle,
        };
        if let Some(obstacle) = obstacle
            && !obstacle.is_earlier_failure()
            && !matches!(obstacle.cause, Cause::Unproven(_))
        {
            return Some(obstacle.clone());
        }

        let path = self.unproven.first()?;
        Some(Obstacle {
            node: path.node.clone(),
            cause: Cause::Unproven(path.purpose.clone()),
            impact: Impact::Possible,
        })
    }

    /// Describes the guest's fate and where it fits: `stops and starts again at boot; fits on
    /// pve-02..08`.
    pub fn sentence(&self) -> String {
        let to = self.outcome.destination_name();
        let mut fate = match &self.outcome.fate {
            Fate::Moves(Transfer::Live) => format!("moves by HA to {to}"),
            Fate::Moves(_) => format!("restarts on {to}"),
            Fate::Frozen => "stays down until its node is back".to_owned(),
            Fate::StartsAtBoot => "stops and starts again at boot".to_owned(),
            Fate::StaysOff => "stops and will not start again by itself".to_owned(),
            Fate::Unknown => "stops and might not start again".to_owned(),
            Fate::Stuck => "holds up the shutdown".to_owned(),
            Fate::Fails(_) => "would not work again".to_owned(),
        };
        if let Some(obstacle) = &self.outcome.obstacle {
            fate = format!("{fate} ({obstacle})");
        }

        let nodes = listed(BTreeSet::from_iter(&self.destinations.nodes));
        match (nodes.is_empty(), &self.destinations.obstacle) {
            // No other node runs, or HA has yet to start the guest.
            (true, None) => fate,
            (true, Some(why)) => format!("{fate}; fits nowhere else: {why}"),
            (false, Some(why)) => format!("{fate}; might fit on {nodes}: {why}"),
            (false, None) => format!("{fate}; fits on {nodes}"),
        }
    }
}

/// Returns the running guests of a node. Empty if it does not report.
pub fn guests(scene: &Scene<'_>, progress: &Progress<'_>, name: &NodeName) -> Vec<PlannedGuest> {
    let nodes = Vec::from_iter(scene.nodes());
    let Some(node) = nodes.iter().find(|node| node.name() == name) else {
        return Vec::new();
    };

    let mut placement = Placement::new(scene, &nodes, node);
    let request = Request::of_nodes([name.clone()], Action::Upgrade);
    let outcomes = placement.evacuate(&request, |node| is_member(scene, node) == Some(false));
    let mut destinations = placement.destinations(node, &progress.updated());
    let drained = placement.drain(name, |node| is_member(scene, node) == Some(false));

    let mut planned = Vec::new();
    for outcome in outcomes {
        let mut guest = PlannedGuest {
            drained: drained.iter().find(|other| other.id == outcome.id).cloned(),
            destinations: destinations.remove(&outcome.id).unwrap_or_default(),
            outcome,
            tries: Vec::new(),
            returns_first: false,
            unproven: Vec::new(),
            move_obstacle: None,
        };
        let nodes = guest.possible_nodes().iter();
        let paths = nodes.flat_map(|to| placement.unproven_on(&guest.outcome.id, to));
        guest.unproven = paths.filter(|path| path.stack.card().is_some()).collect();
        planned.push(guest);
    }

    let booted = first_moves::newly_booted(&nodes, progress);
    first_moves::plan(&placement, node, &booted, &mut planned);
    for guest in &mut planned {
        if progress.accepts_unproven {
            guest.unproven.clear();
        }
        guest.move_obstacle = guest.find_move_obstacle();
    }
    planned
}

/// Whether the node is known to have OSDs of Ceph.
pub fn has_osds(node: &FreshNode<'_>) -> bool {
    let mut daemons = node
        .ceph()
        .into_iter()
        .flat_map(|ceph| ceph.daemons.iter().flatten());
    daemons.any(|daemon| daemon.kind == DaemonKind::Osd && daemon.is_on(node.name()))
}

/// A command for a person to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub purpose: String,
    /// The node on which it runs. `None` for the operator's own machine.
    pub node: Option<NodeName>,
    pub command: ShellCommand,
    /// The command that reverts it, on the same machine. Can be empty.
    pub undo: ShellCommand,
}

impl Command {
    fn new(purpose: &str, command: ShellCommand, undo: ShellCommand) -> Self {
        Self {
            purpose: purpose.to_owned(),
            node: None,
            command,
            undo,
        }
    }

    fn on_node(self, node: &NodeName) -> Self {
        let node = Some(node.clone());
        Self { node, ..self }
    }
}

/// Returns the commands that update the next node, in order.
pub fn commands(scene: &Scene<'_>, found: &[Finding], progress: &Progress<'_>) -> Vec<Command> {
    let Some(next) = progress
        .next()
        .filter(|next| !matches!(next.status, Status::Recovering | Status::Empty))
    else {
        return Vec::new();
    };
    let Some(node) = scene.node(&next.name) else {
        return Vec::new();
    };

    let name = &next.name;
    let mut all = Vec::new();
    if progress.rollout.is_none() {
        let undo = shell!("quorate rollout cancel --reason TEXT");
        all.push(Command::new(
            "Track the progress",
            shell!("quorate rollout start"),
            undo,
        ));
    }
    if next.status == Status::Waiting {
        all.extend(accept_collector_command(scene, found, next));
        all.push(Command::new(
            "Reserve the node",
            shell!(
                "quorate maintenance begin {} --action upgrade --reason updates",
                name
            ),
            shell!("quorate maintenance end {} --not-rebooted", name),
        ));
    }

    // These stay in the list after the guests have left, so that their ends are not forgotten.
    let settings = temporary_settings(&node);
    all.extend(settings.iter().map(|(command, _)| command.clone()));
    all.extend(
        guests(scene, progress, name)
            .iter()
            .filter_map(migration_command),
    );
    all.extend(upgrade_commands(next, &node));
    for (setting, purpose) in settings.into_iter().rev() {
        all.push(Command::new(purpose, setting.undo, setting.command).on_node(name));
    }
    all
}

/// Returns the commands whose effect must end after the update, each with the purpose of its end.
fn temporary_settings(node: &FreshNode<'_>) -> Vec<(Command, &'static str)> {
    let name = node.name();
    let mut settings = Vec::new();
    if node.ha().is_some_and(|ha| ha.has_services()) {
        let ha = |verb: &str| shell!("ha-manager crm-command node-maintenance {} {}", verb, name);
        let command = Command::new("Move the HA guests away", ha("enable"), ha("disable"));
        settings.push((command.on_node(name), "Let the HA guests return"));
    }
    if has_osds(node) {
        let (set, unset) = (shell!("ceph osd set noout"), shell!("ceph osd unset noout"));
        let command = Command::new("Keep Ceph from moving data", set, unset);
        settings.push((
            command.on_node(name),
            "When the OSDs are up, let Ceph repair again",
        ));
    }
    settings
}

/// Returns the command that accepts the collector's downtime, if the next node hosts it and that is
/// not accepted yet.
fn accept_collector_command(
    scene: &Scene<'_>,
    found: &[Finding],
    next: &NodeProgress,
) -> Option<Command> {
    let inside = found.iter().find(|found| found.rule == COLLECTOR_INSIDE)?;
    if !next.hosts_collector || inside.accepted_at(scene.now.unix_ms).is_some() {
        return None;
    }

    let accept = shell!("quorate mute {}", inside.problem?);
    Some(Command::new(
        "Unless you move the collector, do without alerts during the reboot",
        accept.clone().words("--accept --for 1d --reason updates"),
        accept.words("--end"),
    ))
}

/// Returns the command that moves a guest without HA to a node where it certainly fits.
fn migration_command(guest: &PlannedGuest) -> Option<Command> {
    let Destinations { nodes, obstacle } = &guest.destinations;
    if guest.outcome.has_ha || obstacle.is_some() {
        return None;
    }

    let to = nodes.first()?;
    let (id, from) = (&guest.outcome.id, &guest.outcome.guest.node);
    let (kind, number) = id.split_once(':')?;
    // The undo passes through two shells, so one level of quotes would not be enough.
    let number: u32 = number.parse().ok()?;

    let (purpose, program, options) = match kind {
        "ct" => (
            format!("Migrate CT {number} to {to}, which restarts it"),
            shell!("pct migrate {}", number),
            "--restart",
        ),
        _ => (
            format!("Migrate VM {number} to {to}"),
            shell!("qm migrate {}", number),
            "--online --with-local-disks",
        ),
    };

    let command = Command::new(
        &purpose,
        program.clone().arg(to).words(options),
        shell!("ssh {}", to)
            .append(&program)
            .arg(from)
            .words(options),
    );
    Some(command.on_node(from))
}

fn upgrade_commands(next: &NodeProgress, node: &FreshNode<'_>) -> Vec<Command> {
    let name = &next.name;
    let mut all = Vec::new();
    if next.work.updates != Some(0) {
        let command = Command::new(
            "Install the updates",
            shell!("apt update && apt dist-upgrade"),
            ShellCommand::default(),
        );
        all.push(command.on_node(name));
    }

    let undo = kernels(node)
        .map(|kernels| shell!("proxmox-boot-tool kernel pin {} && reboot", kernels.running));
    let check = shell!("quorate check {} --action upgrade", name);
    all.push(Command::new("Check again", check, ShellCommand::default()));
    all.push(Command::new("Reboot", shell!("reboot"), undo.unwrap_or_default()).on_node(name));
    all
}
