//! The objections about the targets' guests, and about HA.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{NodeName, first_few};
use facts::proxmox::guests::GuestLock;
use facts::proxmox::ha::HaService;
use facts::proxmox::tasks::Task;
use facts::shell;
use health::words::{Loss, Words};

use crate::forecast::placement::{Fate, GuestOutcome, Impact, Obstacle, UnknownSetting};
use crate::rule::BACKUP_DAYS;

/// The number of guests or settings that one sentence names.
const MAX_NAMED: usize = 3;
const HANGS: &str = "the shutdown would hang";
const ARM_HA: &str = "ha-manager crm-command arm-ha";

pub(in crate::check) enum OnGuests<'a> {
    /// The first guest's obstacle, and the number of further guests that have one like it.
    Obstacle(&'a GuestOutcome, &'a Obstacle, usize),
    /// Each unknown setting, with the services that have it.
    UnknownSettings(&'a BTreeMap<UnknownSetting<'a>, Vec<&'a str>>),
    TaskRuns(&'a NodeName, &'a Task),
    Locked(&'a NodeName, u32, &'a GuestLock),
    /// A migration leaves the first node. The second is its destination, if that is known.
    Migration(&'a NodeName, Option<&'a NodeName>),
    HaMoves(&'a str, &'a HaService),
    HaCommand(&'a str),
    /// HA has frozen this service of the node.
    Disarmed(&'a NodeName, &'a str),
    Ignored(&'a NodeName),
    NoMaster,
    WatchdogArmed(&'a NodeName),
    /// The targets' guests without a backup, and the number of those on other nodes.
    NoBackup(&'a [u32], usize),
}

impl From<OnGuests<'_>> for Words {
    fn from(objection: OnGuests<'_>) -> Self {
        let until_done = "Wait until `ha-manager status` shows that it is done.";
        let cut_short = |cause| Self::new(cause).harm(Loss::Guests, "a migration would break off");
        match objection {
            OnGuests::Obstacle(outcome, obstacle, others) => {
                describe_obstacle(outcome, obstacle, others)
            }
            OnGuests::UnknownSettings(settings) => {
                let services = first_few(BTreeSet::from_iter(settings.values().flatten()), 1);
                let quotes = first_few(settings.keys(), MAX_NAMED);
                Self::new(format!("Quorate does not know {quotes}"))
                    .harm(Loss::Guests, format!("HA might not move {services}"))
                    .look("Move these guests by hand first.")
            }
            OnGuests::TaskRuns(node, task) => {
                let of = task.id.as_ref().map(|id| format!(" of {id}"));
                let what = format!("{}{}", task.kind, of.unwrap_or_default());
                Self::new(format!("{what} has been running on {node} since {}", task.started))
                    .harm(Loss::Guests, "a task would break off")
                    .wait("Wait until it has ended. Its task log shows how far it is.")
            }
            OnGuests::Locked(node, id, lock) => {
                Self::new(format!("it is locked ({lock}) on {node}"))
                    .harm(Loss::Later, format!("guest {id} could neither stop nor move"))
                    .wait(format!(
                        "Wait for its task. If none runs, use `{}` or `{}`.",
                        shell!("qm unlock {}", id),
                        shell!("pct unlock {}", id)
                    ))
            }
            OnGuests::Migration(from, Some(to)) => {
                cut_short(format!("a guest is moving from {from} to {to}"))
                    .wait("Wait until it has arrived.")
            }
            OnGuests::Migration(from, None) => {
                Self::new(format!("a guest is leaving {from}, and its task does not say where to"))
                    .harm(Loss::Guests, "a migration might break off")
                    .wait("Wait until it has arrived.")
            }
            OnGuests::HaMoves(id, service) => {
                let to = service.target.as_ref().map(|to| format!(" to {to}"));
                cut_short(format!("HA is moving {id}{}", to.unwrap_or_default())).wait(until_done)
            }
            OnGuests::HaCommand(command) => {
                Self::new(format!("HA was just asked to `{command}`, and has not begun"))
                    .harm(Loss::Later, "a command to HA would break off")
                    .wait(until_done)
            }
            OnGuests::Disarmed(node, id) => Self::new("HA is disarmed, and moves no guest")
                .harm(Loss::Guests, format!("{id} would go down with {node}"))
                .run(node, ARM_HA),
            OnGuests::Ignored(node) => Self::new("HA is disarmed, and ignores its services")
                .harm(Loss::Node, HANGS)
                .run(node, ARM_HA),
            OnGuests::NoMaster => Self::new("no HA manager leads the cluster")
                .harm(Loss::Node, HANGS)
                .wait("Wait 2 minutes for a new master. If `ha-manager status` shows none, restart pve-ha-crm."),
            OnGuests::WatchdogArmed(node) => {
                Self::new("its watchdog fires if the change cuts it off for a minute")
                    .harm(Loss::Reset, format!("a mistake could reset {node}"))
                    .run(node, shell!("ha-manager crm-command node-maintenance enable {}", node))
            }
            OnGuests::NoBackup(ids, elsewhere) => {
                let ids = first_few(ids, MAX_NAMED);
                let more = (elsewhere > 0).then(|| format!(", nor of {elsewhere} on other nodes"));
                let more = more.unwrap_or_default();
                Self::new(format!("no vzdump of {ids} was seen in {BACKUP_DAYS} days{more}"))
                    .harm(Loss::Later, "guests might have no backup to go back to")
                    .look("Back them up first. Quorate does not see backups by other tools.")
            }
        }
    }
}

fn describe_obstacle(outcome: &GuestOutcome, obstacle: &Obstacle, others: usize) -> Words {
    let (guest, to) = (&outcome.guest, &obstacle.node);
    let who = match others {
        0 => guest.to_string(),
        _ => format!("{guest} and {others} more"),
    };

    let harm = match outcome.fate {
        Fate::Stuck => format!("{who} cannot leave, so {HANGS}"),
        Fate::Fails(None) => format!("{who} would not start again"),
        Fate::Fails(_) if obstacle.cause.purpose().is_some() => {
            format!("{who} would fail on {}", outcome.destination_name())
        }
        Fate::Fails(_) => format!("{who} would not start on {}", outcome.destination_name()),
        Fate::Frozen if obstacle.impact == Impact::Refused => {
            format!("no other node can run {who}")
        }
        Fate::Moves(_) => format!("{who} might not work on {to}"),
        _ => format!("{who} might not start again"),
    };
    let words = Words::new(obstacle.to_string()).harm(Loss::Guests, harm);
    words.look(obstacle.remedy(guest))
}
