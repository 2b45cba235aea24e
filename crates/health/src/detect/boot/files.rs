//! Finds files that would break or change a node at its next boot: a pending network change, a
//! configured port that does not exist, half-installed packages, or a disk that takes no writes.

use facts::name::IfaceName;
use facts::name::list::listed;
use facts::report::{Facts as _, Family};
use facts::text::counted;

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::fault::{BootFault, Fault, Kind};
use crate::topology::{Change, Defect, GraphNode, Harm, HarmKind, Need};
use crate::world::World;

type Reason = (Family, String);

pub(super) fn fault(world: &World<'_>, node: &FreshNode<'_>) -> Option<Fault> {
    let name = node.name();
    let change = world.graph.node(name).change.as_ref();
    let missing = harmful_missing_ports(world.graph.node(name));

    let mut reasons = Vec::from_iter(network_problem(node, change, missing));
    reasons.extend(package_problem(node));
    if reasons.is_empty() {
        return None;
    }

    let mut incomplete = Vec::new();
    if reasons.len() == 1 && !has_pending_network_change(node) {
        incomplete.extend(
            missing
                .iter()
                .filter_map(|(owner, _)| IfaceName::new(owner).ok()),
        );
    }

    let witnesses = reasons.iter().map(|(family, _)| (name.clone(), *family));
    Some(Fault {
        witnesses: witnesses.collect(),
        ..Fault::new(
            Element::Node(name.clone()),
            Kind::Boot(BootFault::Files {
                reasons,
                incomplete,
            }),
        )
    })
}

fn has_pending_network_change(node: &FreshNode<'_>) -> bool {
    node.interfaces()
        .is_some_and(|files| files.pending.is_some())
}

/// Returns the configured ports that do not exist, as (bond or bridge, port). Empty unless the
/// node's network is broken now or would be after a boot.
fn harmful_missing_ports(node: &GraphNode) -> &[(String, String)] {
    let Some(change) = &node.change else {
        return &[];
    };

    let is_broken = node
        .needs
        .iter()
        .filter(|need| need.is_vital() || need.purpose.is_between_nodes())
        .flat_map(Need::stacks)
        .any(|stack| matches!(stack.defect, Some(Defect::NoUplink(_))));
    let would_break = change
        .harms
        .iter()
        .any(|harm| matches!(harm.kind, HarmKind::Defect(_) | HarmKind::NoLink(_)));

    if is_broken || would_break {
        &change.missing_ports
    } else {
        &[]
    }
}

/// Returns what the node's network files would break, or a pending change that cannot be read.
fn network_problem(
    node: &FreshNode<'_>,
    change: Option<&Change>,
    missing: &[(String, String)],
) -> Option<Reason> {
    let is_read = has_pending_network_change(node);
    // The boot fact is read more slowly, and can still list a file that was just applied.
    let is_whole = node.is_fully_read(Family::Interfaces);
    if !is_read && !is_whole && node.boot().and_then(|boot| boot.network_pending) == Some(true) {
        let description = "a pending network change cannot be read (interfaces.new)";
        return Some((Family::Boot, description.to_owned()));
    }

    let change = change?;
    let file = match is_read {
        true => "a pending network change",
        false => "/etc/network/interfaces",
    };
    let description = if !missing.is_empty() {
        let ports = listed(missing.iter().map(|(_, port)| port));
        format!("{file} names ports that do not exist ({ports})")
    } else if let Some((address, owner)) = change.conflicts.first() {
        format!("{file} has {address}, which is the address of {owner}")
    } else {
        let Harm { purpose, kind, .. } = change.harms.iter().find(|harm| harm.is_fatal)?;
        format!("{file} breaks {purpose}: {kind}")
    };
    Some((Family::Interfaces, description))
}

pub(super) fn package_problem(node: &FreshNode<'_>) -> Option<Reason> {
    let unsettled = node
        .packages()?
        .unsettled
        .as_ref()
        .filter(|all| !all.is_empty())?;
    let names = listed(unsettled.iter().take(3).map(|entry| &entry.package));
    Some((
        Family::Packages,
        format!(
            "dpkg has not finished {} ({names})",
            counted(unsettled.len(), "package")
        ),
    ))
}

pub(super) fn unwritable_disk(node: &FreshNode<'_>) -> Option<Fault> {
    // Some mount /boot read-only on purpose.
    let mut all = node.boot()?.file_systems.iter().flatten();
    let disk = all.find(|it| it.is_full() || (it.read_only && it.mount_point == "/"))?;
    let kind = Kind::Boot(BootFault::Disk(disk.clone()));
    Some(Fault::on_node(node.name(), kind, Family::Boot))
}
