//! Finds the running guests through the kernel, not through Proxmox VE's statistics.

use std::collections::{BTreeMap, BTreeSet};

use facts::guests::GuestKind;
use facts::parse::guests;

use super::GuestFile;
use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

/// The directory of the virtual machines' pid files.
const PID_FILES: &str = "run/qemu-server";
/// The list of Unix sockets, which shows each running container's command socket.
const SOCKETS: &str = "proc/net/unix";

/// The running guests. A missing entry or `None` means unknown.
#[derive(Debug, Default)]
pub(super) struct RunningGuests {
    machines: BTreeMap<u32, bool>,
    containers: Option<BTreeSet<u32>>,
}

impl RunningGuests {
    pub(super) fn read(host: &Host, files: &[GuestFile], builder: &mut ReadingBuilder) -> Self {
        let mut running = Self::default();
        // A captured tree holds no processes.
        if host.is_captured() {
            return running;
        }
        let machines = files.iter().filter(|file| file.kind == GuestKind::Machine);
        for file in machines {
            if let Some(runs) = machine(host, file.id, builder) {
                running.machines.insert(file.id, runs);
            }
        }
        if files.iter().any(|file| file.kind == GuestKind::Container) {
            let sockets = builder.found(SOCKETS, host.read(SOCKETS));
            running.containers = sockets.map(|text| guests::running_containers(&text.text));
        }
        running
    }

    pub(super) fn is_running(&self, id: u32, kind: &GuestKind) -> Option<bool> {
        match kind {
            GuestKind::Machine => self.machines.get(&id).copied(),
            GuestKind::Container => Some(self.containers.as_ref()?.contains(&id)),
            GuestKind::Other(_) => None,
        }
    }
}

/// Returns whether the pid file exists and its process is this virtual machine.
fn machine(host: &Host, id: u32, builder: &mut ReadingBuilder) -> Option<bool> {
    let path = format!("{PID_FILES}/{id}.pid");
    let text = match host.read(&path) {
        Ok(None) => return Some(false),
        found => builder.found(&path, found)?,
    };
    let pid: u32 = text.text.trim().parse().ok()?;
    let path = format!("proc/{pid}/cmdline");
    match host.read(&path) {
        Ok(None) => Some(false),
        found => Some(guests::is_machine(&builder.found(&path, found)?.text, id)),
    }
}
