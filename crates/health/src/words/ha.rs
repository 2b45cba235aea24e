//! The words for HA and pmxcfs.

use std::fmt;

use facts::name::enumerated;
use facts::report::Family;
use facts::shell;

use super::Words;
use crate::element::Element;
use crate::element::guest::Guest;
use crate::fault::{HaFault, MigrationFault, Stuck};

pub(super) fn describe(at: &Element, kind: &HaFault) -> Words {
    match kind {
        HaFault::NoMaster => Words::new("no HA manager leads the cluster", "guests are not recovered when a node fails")
            .in_short("no master")
            .seen("manager_status is no longer updated")
            .fix("`systemctl restart pve-ha-crm` on one node after the other, until `ha-manager status` shows an active master."),
        HaFault::Disarmed => Words::new("HA is disarmed", "no guest is recovered when a node fails")
            .in_short("disarmed")
            .seen("manager_status: disarm")
            .fix("`ha-manager crm-command arm-ha`"),
        HaFault::SeenStalled { has_lost_lock } => {
            let what = if *has_lost_lock { "has lost its lock" } else { "has stopped, or its clock is wrong" };
            Words::new(format!("the HA manager on {at} {what}"), "")
                .seen(format!("lrm_status of {at}"))
                .fix(format!("Run `ha-manager status`, and `systemctl status pve-ha-lrm` on {at}."))
        }
        HaFault::LongMaintenance { minutes } => {
            let disable = shell!("ha-manager crm-command node-maintenance disable {}", at);
            Words::new(format!("{at} has been in HA maintenance for {minutes} min"), "it takes no HA services")
                .seen(format!("manager_status: {at} maintenance"))
                .fix(format!("When the work is done, run `{disable}`. A reboot does not end it."))
        }
        HaFault::Migration(fault) => describe_migration(fault).unwrap_or_default(),
        HaFault::Service { state: Stuck::InError, node } => {
            let place = node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
            let disable = shell!("ha-manager set {} --state disabled", at);
            Words::new(format!("HA has given up on {at}{place}"), "it is in state error, and is not restarted or moved any more")
                .seen(format!("manager_status: {at} error"))
                .fix(format!(
                    "Find out why it did not start (`journalctl -u pve-ha-lrm`, the task log), fix that, then \
                     `{disable}` and `{}`.",
                    shell!("ha-manager set {} --state started", at)
                ))
        }
        HaFault::Service { state, .. } => Words::new(format!("{at} is {state}"), ""),
        HaFault::PmxcfsFailed { line } => Words::new(format!("{at} has failed, and accepts no changes"), line)
            .seen(line)
            .fix(format!(
                "On {}, check the disk: `df /var/lib/pve-cluster` and `journalctl -k -p err`. Free space if it is full.",
                enumerated(at.nodes())
            ))
            .fix("Run `systemctl restart pve-cluster`. Guests and corosync keep running."),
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

            let mut words = Words::new(format!("{names} cannot migrate from {node}"), error);
            if guests.iter().any(|(_, other)| other != error) {
                words = words.and(&format!("that is the error of {first}"));
            }
            if *is_shutting_down {
                words = words.and("this holds up the shutdown");
            }
            words
                .seen(format!("the migration log of {first}"))
                .recovers_as(format!("no migration from {node} fails any more"))
                .fix(format!(
                    "Remove the cause. The task history of {node} has the whole log."
                ))
                .fix("Or stop an HA guest: `ha-manager set SERVICE --state stopped`.")
        }
        MigrationFault::NotStarted(guests) => {
            let first = guests.first()?;
            let node = &first.node;
            let names = Guest::name_some(guests);

            Words::new(
                format!("{names} cannot migrate from {node}"),
                "HA keeps trying, but no migration begins",
            )
            .seen_on(
                node,
                Family::Ha,
                format!("manager_status: {first} is moving"),
            )
            .seen_on(node, Family::Tasks, "no migration task")
            .fix(format!(
                "`journalctl -u pve-ha-lrm` on {node} shows the reason."
            ))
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
