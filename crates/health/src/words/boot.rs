//! The words for a node's next boot, and for its last one.

use std::collections::BTreeSet;

use facts::name::enumerated;
use facts::name::list::listed;
use facts::report::Family;
use facts::shell;
use facts::system::boot::{ChangedFile, FileChange, FileSystem};
use facts::text::counted;

use super::{Loss, Words, day_and_time};
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose;
use crate::fault::NETWORK_FILE;
use crate::fault::{BlockedServer, BootChange, BootFault, BootForecast, BootProblem, StartFault};
use crate::world::World;

/// The number of problems that are spelt out.
const MAX_NAMED: usize = 4;
/// The further changes are counted, and listed in the evidence.
const MAX_CHANGES: usize = 2;

pub(super) fn describe(world: &World<'_>, node: &Element, kind: &BootFault) -> Words {
    match kind {
        BootFault::Files { reasons, .. } => describe_files(world, node, reasons),
        BootFault::Setup {
            forecast, problems, ..
        } => describe_setup(node, *forecast, problems),
        BootFault::Changed(changes) => describe_changes(node, changes),
        BootFault::Disk(disk) => describe_disk(node, disk),
        BootFault::Mounts {
            mount_points,
            stranded,
        } => describe_mounts(node, mount_points, stranded),
        BootFault::Connections(all) => describe_connections(all),
    }
}

fn describe_files(world: &World<'_>, node: &Element, reasons: &[(Family, String)]) -> Words {
    let Some((family, first)) = reasons.first() else {
        return Words::default();
    };
    let step = match family {
        Family::Packages => format!("Finish the upgrade on {node} before you reboot it."),
        _ => format!("Correct {NETWORK_FILE} or its pending change on {node}."),
    };

    let change = world.owner(node).and_then(|owner| {
        let change = world.graph.nodes.get(owner.name())?.change.as_ref()?;
        let is_cause = *family == Family::Interfaces && change.is_fatal();
        super::describe_change(world, owner, change).filter(|_| is_cause)
    });
    let mut words = change.unwrap_or_else(|| {
        let harm = format!("{node} would not come back from a reboot as it is");
        Words::new(first).harm(Loss::Later, harm).look(step)
    });
    for (family, reason) in reasons {
        if let Some(name) = node.node() {
            words = words.seen_on(name, *family, reason);
        }
    }
    words
}

fn describe_changes(node: &Element, changes: &[BootChange]) -> Words {
    let mut all = Vec::new();
    for change in changes {
        all.push(match change {
            BootChange::File(file) => describe_file(file),
            BootChange::Argument(name) => format!("`{name}` changes on the kernel's command line"),
            BootChange::Card { owner, name } => format!("{owner} names {name}, which is gone"),
            BootChange::Initrd => "its new initrd could not be tested".to_owned(),
        });
    }

    let mut cause = enumerated(all.iter().take(MAX_CHANGES));
    if all.len() > MAX_CHANGES {
        cause += &format!(", and {}", counted(all.len() - MAX_CHANGES, "more change"));
    }
    let step = match changes.first() {
        Some(BootChange::Card { name, .. }) => {
            format!("Put the card back, or remove {name} from {NETWORK_FILE}.")
        }
        _ => "Check that, and have the console at hand. A good boot settles it.".to_owned(),
    };
    let harm = format!("{node} might not come back from a reboot");
    let words = Words::new(cause).harm(Loss::Later, harm).look(step);
    all.into_iter().fold(words, Words::seen)
}

fn describe_file(file: &ChangedFile) -> String {
    let path = &file.path;
    let when = file
        .at
        .map(|at| format!(" on {}", day_and_time(at.as_millisecond())));
    let when = when.unwrap_or_default();
    match file.change {
        FileChange::Edited => format!("{path} changed{when}"),
        FileChange::Removed => format!("{path} is gone since its boot"),
        FileChange::NewInInitrd => {
            format!("its new initrd is the first with the edit of {path}{when}")
        }
    }
}

fn describe_disk(node: &Element, disk: &FileSystem) -> Words {
    let place = &disk.mount_point;
    if !disk.is_full() {
        // Such a node can often start no program, so neither ssh nor `dmesg` would work.
        return Words::new(format!(
            "{place} is read-only, as after an error of the disk"
        ))
        .harm(Loss::Part, format!("{node} cannot write to its root disk"))
        .look(format!(
            "Read the kernel's errors on the console of {node}."
        ));
    }

    let name = match place.as_str() {
        "/" => "the root disk",
        other => other,
    };
    let used = disk.used_percent.unwrap_or_default();
    Words::new(format!("{used} % of its space or inodes are used"))
        .harm(Loss::Part, format!("{name} of {node} is full"))
        .read(node, shell!("du -xh --threshold=1G {}", place))
}

fn describe_mounts(
    node: &Element,
    mount_points: &BTreeSet<String>,
    stranded: &BTreeSet<Guest>,
) -> Words {
    let places = enumerated(mount_points);
    let headline = match stranded.len() {
        0 => format!("guests would lack their files after a reboot of {node}"),
        1 => format!(
            "{} would not start after a reboot of {node}",
            enumerated(stranded)
        ),
        count => format!("{count} guests would not start after a reboot of {node}"),
    };

    Words::new(format!("nothing mounts {places} at boot"))
        .harm(Loss::Later, headline)
        .seen(format!(
            "{places} is mounted, but not by /etc/fstab or an enabled unit"
        ))
        .look(format!("Add {places} to /etc/fstab on {node}."))
}

fn describe_connections(all: &[BlockedServer]) -> Words {
    let Some(first) = all.first() else {
        return Words::default();
    };
    let clients = listed(BTreeSet::from_iter(
        all.iter().map(|blocked_server| &blocked_server.client),
    ));
    let purposes = purpose::listed(BTreeSet::from_iter(
        all.iter().map(|blocked_server| &blocked_server.purpose),
    ));

    let mut words = Words::new(format!(
        "{} cannot open a new connection to {}, though old ones work",
        first.client, first.server
    ))
    .harm(
        Loss::Later,
        format!("{clients} would lose {purposes} after a reboot"),
    );
    for BlockedServer { client, server, .. } in all.iter().take(MAX_NAMED) {
        words = words.seen_on(
            client,
            Family::Rehearsal,
            format!("no new connection to {server}"),
        );
    }
    words.look(format!(
        "Check the firewalls between {} and {}.",
        first.client, first.server
    ))
}

fn describe_setup(node: &Element, forecast: BootForecast, problems: &[BootProblem]) -> Words {
    let news = match forecast {
        BootForecast::Fails => "would not work after its next boot",
        BootForecast::MightFail => "might not work after its next boot",
        BootForecast::WeakPoint => "has a weak point in its boot setup",
    };

    let Some(first) = problems.first() else {
        return Words::default();
    };

    let mut words = Words::new(&first.text).harm(Loss::Later, format!("{node} {news}"));
    for problem in problems {
        words = words.seen(&problem.text);
    }
    words.step(first.step.clone())
}

pub(super) fn describe_start(node: &Element, fault: &StartFault) -> Words {
    let with_error = fault.guests.iter().find(|(_, error)| error.is_some());
    let Some((first, _)) = with_error.or(fault.guests.first()) else {
        return Words::default();
    };

    let mut words = Words::new(format!("{node} has booted, but \"Start at boot\" failed"));
    for (guest, error) in fault.guests.iter().take(MAX_NAMED) {
        words = words.seen(format!(
            "{guest}: {}",
            error.as_deref().unwrap_or("no start task")
        ));
    }
    words.look(format!("Look at the task log of {first}, then start it."))
}
