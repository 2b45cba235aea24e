//! Finds the running guests through the kernel, not through Proxmox VE's statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use facts::parse::guests;
use facts::proxmox::guests::GuestKind;

use super::GuestFile;
use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

/// The directory of the virtual machines' pid files.
const PID_FILES: &str = "run/qemu-server";
/// The list of Unix sockets, which shows each running container's command socket.
const SOCKETS: &str = "proc/net/unix";

/// How long a process counts as the same virtual machine while it and its pid file exist. The limit
/// guards against a reused pid.
const VERIFIED_FOR: Duration = Duration::from_secs(60);

/// The pid of each running virtual machine, and when its command line was last read. Every task
/// makes the agent check all machines, and reading 300 command lines takes 20 ms.
pub(super) type VerifiedPids = BTreeMap<u32, (u32, Instant)>;

/// The running guests. A missing entry or `None` means unknown.
#[derive(Debug, Default)]
pub(super) struct RunningGuests {
    machines: BTreeMap<u32, bool>,
    containers: Option<BTreeSet<u32>>,
}

impl RunningGuests {
    pub(super) fn read(
        host: &Host,
        files: &[GuestFile],
        verified: &mut VerifiedPids,
        builder: &mut ReadingBuilder,
    ) -> Self {
        let mut running = Self::default();
        // A captured tree holds no processes.
        if host.is_captured() {
            return running;
        }

        let machines = files.iter().filter(|file| file.kind == GuestKind::Machine);
        // One listing is cheaper than a question for each machine. The names are sorted.
        let pid_files = host.list(PID_FILES).ok().flatten().unwrap_or_default();
        verified.retain(|id, (pid, at)| {
            at.elapsed() < VERIFIED_FOR
                && pid_files.binary_search(&format!("{id}.pid")).is_ok()
                && host.exists(&format!("proc/{pid}"))
        });
        for file in machines {
            if let Some(runs) = is_machine_running(host, file.id, verified, builder) {
                running.machines.insert(file.id, runs);
            }
        }

        if files.iter().any(|file| file.kind == GuestKind::Container) {
            let sockets = builder.or_record_error(SOCKETS, host.read(SOCKETS));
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
fn is_machine_running(
    host: &Host,
    id: u32,
    verified: &mut VerifiedPids,
    builder: &mut ReadingBuilder,
) -> Option<bool> {
    if verified.contains_key(&id) {
        return Some(true);
    }

    let path = format!("{PID_FILES}/{id}.pid");
    let text = match host.read(&path) {
        Ok(None) => return Some(false),
        found => builder.or_record_error(&path, found)?,
    };
    let pid: u32 = text.text.trim().parse().ok()?;

    let path = format!("proc/{pid}/cmdline");
    let runs = match host.read(&path) {
        Ok(None) => false,
        found => guests::is_machine(&builder.or_record_error(&path, found)?.text, id),
    };
    if runs {
        verified.insert(id, (pid, Instant::now()));
    }
    Some(runs)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::host::Timeouts;

    #[test]
    fn machine_stops_with_its_process_or_its_pid_file() {
        for gone in ["proc/7", PID_FILES] {
            let root = tempfile::tempdir().unwrap();
            for (path, text) in [
                ("run/qemu-server/100.pid", "7\n"),
                (
                    "proc/7/cmdline",
                    "kvm\0-pidfile\0/run/qemu-server/100.pid\0",
                ),
            ] {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let host = Host::live_below(root.path(), &Timeouts::new(Timeouts::FOR_REPORT));
            let files = [GuestFile {
                id: 100,
                kind: GuestKind::Machine,
                path: String::new(),
            }];
            let (mut verified, mut builder) = (VerifiedPids::new(), ReadingBuilder::default());
            let mut runs = || {
                let running = RunningGuests::read(&host, &files, &mut verified, &mut builder);
                running.is_running(100, &GuestKind::Machine)
            };
            assert_eq!([runs(), runs()], [Some(true); 2]);
            fs::remove_dir_all(root.path().join(gone)).unwrap();
            assert_eq!(runs(), Some(false), "{gone}");
        }
    }
}
