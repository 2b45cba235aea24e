//! The words for HA and pmxcfs.

use std::fmt;

use facts::name::enumerated;
use facts::report::Family;

use super::{Loss, Words};
use crate::element::Element;
use crate::element::guest::Guest;
use crate::fault::{HaFault, MigrationFault, Stuck};

pub(super) fn describe(at: &Element, kind: &HaFault) -> Words {
    match kind {
        HaFault::NoMaster => Words::new("no HA manager leads the cluster")
            .harm(Loss::Service, "HA would recover no guest")
            .in_short("no master")
            .seen("manager_status is no longer updated")
            .read("any node", "journalctl -u pve-ha-crm -n 30"),
        HaFault::Disarmed => Words::new("HA is disarmed")
            .harm(Loss::Service, "HA would recover no guest")
            .in_short("disarmed")
            .seen("manager_status: disarm")
            .look("Arm HA again when the work is done."),
        HaFault::SeenStalled { has_lost_lock } => {
            let what = if *has_lost_lock {
                "has lost its lock"
            } else {
                "has stopped, or its clock is wrong"
            };
            Words::new(format!("the HA manager on {at} {what}"))
                .seen(format!("lrm_status of {at}"))
                .read(at, "journalctl -u pve-ha-lrm -n 30")
        }
        HaFault::LongMaintenance { minutes } => {
            Words::new(format!("{at} has been in HA maintenance for {minutes} min"))
                .seen(format!("manager_status: {at} maintenance"))
                .look("End that mode when the work is done. A reboot does not end it.")
        }
        HaFault::Migration(fault) => describe_migration(fault).unwrap_or_default(),
        HaFault::Service {
            state: Stuck::InError,
            node,
        } => {
            let place = node
                .as_ref()
                .map(|node| format!(" on {node}"))
                .unwrap_or_default();
            Words::new(format!("HA has given up on {at}{place}"))
                .seen(format!("manager_status: {at} error"))
                .look(format!(
                    "Look at the task log of {at}. After the repair, disable and start it in HA."
                ))
        }
        HaFault::Service { state, .. } => Words::new(format!("{at} is {state}")),
        HaFault::PmxcfsFailed { line } => {
            Words::new(format!("{at} has failed, and accepts no changes"))
                .seen(line)
                .look(format!(
                    "Check the disk under /var/lib/pve-cluster on {}, then restart pve-cluster.",
                    enumerated(at.nodes())
                ))
        }
    }
}

fn describe_migration(fault: &MigrationFault) -> Option<Words> {
    Some(match fault {
        MigrationFault::Fails {
            guests,
            is_shutting_down,
        } => {
            let (first, error) = guests.first()?;
            let node = &first.node;
            let names = Guest::name_some(guests.iter().map(|(guest, _)| guest));

            let mut words = Words::new(format!("{names} cannot migrate from {node}"));
            if *is_shutting_down {
                words = words.harm(
                    Loss::Service,
                    format!("the shutdown of {node} cannot finish"),
                );
            }
            words
                .seen(format!("the migration log of {first}: {error}"))
                .recovers_as(format!("no migration from {node} fails any more"))
                .look(format!(
                    "Look at the failed migration in the task history of {node}."
                ))
        }
        MigrationFault::NotStarted(guests) => {
            let first = guests.first()?;
            let node = &first.node;
            let names = Guest::name_some(guests);

            Words::new(format!("{names} cannot migrate from {node}"))
                .seen_on(
                    node,
                    Family::Ha,
                    format!("manager_status: {first} is moving"),
                )
                .seen_on(node, Family::Tasks, "no migration task")
                .read(node, "journalctl -u pve-ha-lrm -n 30")
        }
    })
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Frozen => "frozen",
            Self::InError => "in error",
            Self::AwaitsFence => "waiting for a fence",
            Self::AwaitsNode => "waiting for a node",
        })
    }
}
