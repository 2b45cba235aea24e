//! The words for a node's next boot, and for its last one.

use std::collections::BTreeSet;

use facts::name::enumerated;
use facts::name::list::listed;
use facts::proxmox::guests::GuestKind;
use facts::report::Family;
use facts::shell;

use super::Words;
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose;
use crate::fault::{Blockage, BootFault, BootProblem, Outlook, StartFault};

/// The number of problems that are spelt out.
const MAX_NAMED: usize = 4;

pub(super) fn describe(node: &Element, kind: &BootFault) -> Words {
    match kind {
        BootFault::Files { reasons, .. } => {
            let mut words = Words::new(
                format!("{node} would not come back from a reboot as it is"),
                "",
            );
            for (family, reason) in reasons {
                words = words.and(reason);
                if let Some(name) = node.node() {
                    words = words.seen_on(name, *family, reason);
                }
            }
            words
                .fix(format!(
                    "Fix this before you reboot {node}: `ifquery -a -c` and `ifreload -a -s` check the network \
                     configuration, `dpkg --configure -a` finishes an upgrade, `df -h` shows full disks."
                ))
        }
        BootFault::Setup {
            outlook, problems, ..
        } => describe_setup(node, *outlook, problems),
        BootFault::Mounts {
            mount_points,
            stranded,
        } => describe_mounts(node, mount_points, stranded),
        BootFault::Connections(all) => describe_connections(all),
    }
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

    Words::new(headline, format!("nothing mounts {places} at boot"))
        .seen(format!(
            "{places} is mounted, but not by /etc/fstab or an enabled unit"
        ))
        .fix(format!(
            "Add {places} to /etc/fstab on {node}. `findmnt --verify` checks that file."
        ))
}

fn describe_connections(all: &[Blockage]) -> Words {
    let Some(first) = all.first() else {
        return Words::default();
    };
    let clients = listed(BTreeSet::from_iter(
        all.iter().map(|blockage| &blockage.client),
    ));
    let purposes = purpose::listed(BTreeSet::from_iter(
        all.iter().map(|blockage| &blockage.purpose),
    ));

    let mut words = Words::new(
        format!("{clients} would lose {purposes} after a reboot"),
        format!(
            "old connections work, but {} cannot open a new one to {}",
            first.client, first.server
        ),
    );
    for Blockage { client, server, .. } in all.iter().take(MAX_NAMED) {
        words = words.seen_on(
            client,
            Family::Rehearsal,
            format!("no new connection to {server}"),
        );
    }
    words.fix("Allow new connections in the firewall of both ends. `pve-firewall compile` shows the rules of a node.")
}

fn describe_setup(node: &Element, outlook: Outlook, problems: &[BootProblem]) -> Words {
    let news = match outlook {
        Outlook::Fails => "would fail at its next boot",
        Outlook::MightFail => "might fail at its next boot",
        Outlook::WeakPoint => "has a weak point in its boot setup",
    };

    let mut words = Words::new(format!("{node} {news}"), "");
    for problem in problems.iter().take(MAX_NAMED) {
        words = words
            .and(&problem.text)
            .seen(&problem.text)
            .fix(&problem.remedy);
    }
    words.fix.dedup();

    match problems.len().saturating_sub(MAX_NAMED) {
        0 => words,
        more => words.and(&format!("and {more} more")),
    }
}

pub(super) fn describe_start(node: &Element, fault: &StartFault) -> Words {
    let with_error = fault.guests.iter().find(|(_, error)| error.is_some());
    let Some((first, error)) = with_error.or(fault.guests.first()) else {
        return Words::default();
    };

    let cause = match error {
        Some(error) => format!("the task for {} says \"{error}\"", first.id),
        None => "no task has tried it; see `systemctl status pve-guests`".to_owned(),
    };
    let start = match first.kind {
        GuestKind::Container => shell!("pct start {}", first.id),
        _ => shell!("qm start {}", first.id),
    };

    let mut words = Words::new(
        format!("{node} has booted, but \"Start at boot\" failed"),
        cause,
    );
    for (guest, error) in fault.guests.iter().take(MAX_NAMED) {
        words = words.seen(format!(
            "{guest}: {}",
            error.as_deref().unwrap_or("no start task")
        ));
    }
    words.fix(format!(
        "Remove the cause, and run `{start}` on {node}. If a guest should stay off, turn off its \"Start at boot\"."
    ))
}
