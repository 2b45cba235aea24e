//! The fix for each obstacle.

use super::way::login_remedy;
use super::{Cause, Obstacle};
use facts::proxmox::guests::GuestKind;
use facts::shell;
use health::state::Guest;

impl Obstacle {
    #[expect(clippy::too_many_lines, reason = "one sentence for each cause")]
    pub(crate) fn remedy(&self, guest: &Guest) -> String {
        let Self { node, cause, .. } = self;
        let id = &guest.kind.service_id(guest.id);
        let elsewhere = format!("keep {id} off {node} with an HA rule");

        match cause {
            Cause::HostDevice(slot) | Cause::HostPath(slot) => {
                format!("Remove {slot} from the guest.")
            }
            Cause::BoundPath(path) => format!("Check that {node} has {path}, or {elsewhere}."),
            Cause::Pending(_) => {
                let list = match guest.kind {
                    GuestKind::Container => shell!("pct pending {}", guest.id),
                    _ => shell!("qm pending {}", guest.id),
                };
                format!("Correct or revert the pending changes. `{list}` lists them.")
            }
            Cause::Conflict(_) | Cause::PinnedCpus => {
                "Correct the guest's processor options.".to_owned()
            }
            Cause::ContentType { storage, content } => {
                format!("Add {content} to the content of storage {storage}.")
            }
            Cause::ForeignDisk { slot, .. } => {
                format!("Move {slot} to shared storage, or remove it.")
            }
            Cause::Clipboard => "Choose the default clipboard, and restart the guest.".to_owned(),
            Cause::NoKvm => {
                format!("Enable virtualisation in the firmware of {node}, or {elsewhere}.")
            }
            Cause::OldQemu { .. } | Cause::OldProxmox => format!("Upgrade {node} first."),
            Cause::LocalIso(slot) => format!("Eject the image from {slot}."),
            Cause::MissingFile { slot, name } => {
                format!("Restore {name}, or remove it from {slot}.")
            }
            Cause::NotThere(_) => format!(
                "If {node} has a folder of its own there, take `shared` off the storage. Otherwise mount it or copy the file, or {elsewhere}."
            ),
            Cause::LocalSnapshot(_) => "Delete the snapshot.".to_owned(),
            Cause::LinkedClone(slot) => format!("Move {slot} to shared storage."),
            Cause::LocalDisk(slot) => {
                format!("Move {slot} to shared storage, replicate it, or {elsewhere}.")
            }
            Cause::ReplicationOff => {
                "`pvesr list` shows the job; `pvesr enable JOB` turns it on.".to_owned()
            }
            Cause::Replication => {
                "`pvesr status` shows the job; `pvesr schedule-now JOB` runs it.".to_owned()
            }
            Cause::Absent(_) | Cause::Broken(_) if *node == guest.node => {
                "Enable or repair it, or remove the drive or card from the guest.".to_owned()
            }
            Cause::Unmapped(_)
            | Cause::Absent(_)
            | Cause::Broken(_)
            | Cause::LostAlready(_)
            | Cause::Mtu { .. } => {
                format!("Repair that on {node}, or {elsewhere}.")
            }
            Cause::Lossy(..) => {
                "Repair the port that `quorate status` names, and run `quorate network test`."
                    .to_owned()
            }
            Cause::Unproven(_) => "Run `quorate network test`.".to_owned(),
            Cause::Login(failure) => login_remedy(node, failure),
            Cause::LoginUntested => format!("Check that sshd and /etc/pve answer on {node}."),
            Cause::LoginRuns => format!("Find out why root's login at {node} is so slow."),
            Cause::MigrationFails(_) => format!(
                "Remove the cause, and migrate the guest first: `{}`.",
                shell!("ha-manager migrate {} NODE", id)
            ),
            Cause::Threads { .. } | Cause::Processor => {
                format!("Change the guest's processor, or {elsewhere}.")
            }
            Cause::Memory { .. } => format!(
                "Free memory on {node}, or migrate the guest first: `{}`.",
                shell!("ha-manager migrate {} NODE", id)
            ),
            Cause::NoNodeOnline => {
                "`ha-manager status` shows the state of the other nodes.".to_owned()
            }
            Cause::Pinned | Cause::KeptApart(_) => {
                "Disable the rule, or allow another node.".to_owned()
            }
            Cause::UnknownWord(_) => "Check what it does. A newer Quorate may know it.".to_owned(),
            Cause::Unknown(_) => {
                format!("`quorate-agent snapshot` on {node} shows what its agent reads.")
            }
        }
    }
}
