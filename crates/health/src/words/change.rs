//! Tells a change of a node's network files as a change: the line, what it breaks, and the edit that
//! mends it.

use facts::name::{IfaceName, NodeName, enumerated, first_few};
use facts::network::interfaces::{ChangedLine, ConfOption};
use facts::report::Facts as _;

use super::{Loss, Words};
use crate::cluster::FreshNode;
use crate::element::purpose;
use crate::fault::NETWORK_FILE;
use crate::topology::{Change, HarmKind};
use crate::world::World;

/// Describes the worst that the `change` does. `None` if it does no harm.
pub fn describe(world: &World<'_>, node: &FreshNode<'_>, change: &Change) -> Option<Words> {
    let (name, files) = (node.name(), node.interfaces()?);
    let current = files.current.as_ref()?;
    let (next, what, file) = match &files.pending {
        Some(pending) => (pending, "its pending change", format!("{NETWORK_FILE}.new")),
        None => (current, "its network file", NETWORK_FILE.to_owned()),
    };

    let all = next.changed_lines(current.applied());
    let worst = change.harms.iter().min_by_key(|harm| !harm.is_fatal);
    let lost = worst.map_or("a network".to_owned(), |worst| {
        let same = change.harms.iter().filter(|it| it.kind == worst.kind);
        first_few(purpose::names(same.map(|harm| &harm.purpose)), 1)
    });
    let verb = if change.is_fatal() { "would" } else { "might" };
    let harm = format!("{name} {verb} lose {lost} by a reboot or reload");

    let (lines, effect) = if let Some((address, owner)) = change.conflicts.first() {
        let lines = suspects(&all, |line| line.key == "address");
        (lines, format!("but {address} belongs to {owner}"))
    } else if let Some((owner, port)) = change.missing_ports.first()
        && worst.is_none_or(|it| matches!(it.kind, HarmKind::Defect(_) | HarmKind::FewerPorts(_)))
    {
        (
            suspects(&all, |line| line.interface == owner),
            format!("but {port} does not exist"),
        )
    } else if let Some(worst) = worst {
        let need = world.graph.need(name, &worst.purpose);
        let is_on_path = |line: &ChangedLine<'_>| {
            let interface = IfaceName::new(line.interface).ok();
            need.zip(interface).is_some_and(|(need, it)| need.uses(&it))
        };
        (suspects(&all, is_on_path), format!("so {}", worst.kind))
    } else {
        // A risky option quotes its line itself.
        let risky = change.risky_options.first()?;
        let lines = suspects(&all, |it| {
            it.interface == risky.interface && it.key == risky.option.key
        });
        let words = Words::new(format!("in {what}, {risky}")).look(undo(&lines, name, &file));
        return Some(words.harm(Loss::Later, harm));
    };

    let line = lines.iter().find(|it| it.new.is_some()).or(lines.first());
    let edit = match line.map(|line| (&line.old, &line.new, line.interface)) {
        Some((_, Some(new), interface)) => format!("has {}", quote(new, interface)),
        Some((Some(old), _, interface)) => format!("lacks {}", quote(old, interface)),
        _ => "would be applied".to_owned(),
    };
    let words = Words::new(format!("{what} {edit}, {effect}")).look(undo(&lines, name, &file));
    Some(words.harm(Loss::Later, harm))
}

/// Returns the lines that fit, or else all. One that has moved to another interface counts at both.
fn suspects<'a>(
    all: &'a [ChangedLine<'a>],
    fits: impl Fn(&ChangedLine<'_>) -> bool,
) -> Vec<&'a ChangedLine<'a>> {
    let has_moved = |line: &ChangedLine<'_>| {
        let mut removed = all.iter().filter(|it| fits(it) && it.new.is_none());
        line.old.is_none() && removed.any(|it| it.key == line.key)
    };
    let has_none = !all.iter().any(&fits);
    all.iter()
        .filter(|line| has_none || fits(line) || has_moved(line))
        .collect()
}

fn quote(line: &ConfOption, interfaces: &str) -> String {
    match line.value == interfaces {
        true => format!("`{line}`"),
        false => format!("`{line}` for {interfaces}"),
    }
}

/// Names the edit if one mends it all, as for the MTU of a bond and its ports.
fn undo(lines: &[&ChangedLine<'_>], node: &NodeName, file: &str) -> String {
    let mut interfaces = Vec::from_iter(lines.iter().map(|line| line.interface));
    interfaces.dedup();
    let interfaces = enumerated(interfaces);

    let only = lines.first().filter(|first| {
        let mut all = lines.iter();
        all.all(|line| (&line.old, &line.new) == (&first.old, &first.new))
    });
    let edit = match only.map(|line| (&line.old, &line.new)) {
        Some((Some(old), _)) => format!("restore {}", quote(old, &interfaces)),
        Some((None, Some(new))) => format!("remove {}", quote(new, &interfaces)),
        _ if lines.is_empty() => "correct that".to_owned(),
        _ => format!("undo the edits of {interfaces}"),
    };
    format!("On {node}, {edit} in {file}.")
}
