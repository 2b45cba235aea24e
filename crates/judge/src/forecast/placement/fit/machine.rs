//! Checks what a VM needs of a node's processor, memory and QEMU.
//!
//! The refusals are those of `config_to_command` in PVE/QemuServer.pm, qemu-server 9.2.26. Those
//! about the processor type and added memory are our own: Proxmox VE just tries.

use super::{Fit, Found, worst_obstacle};
use crate::forecast::placement::Impact::{NoStart, Possible, Refused};
use crate::forecast::placement::{Cause, Transfer};
use facts::proxmox::guests::{GuestConfig, GuestKind, QemuVersion};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;

/// The first machine version that migrates with the VNC clipboard (`prepare` in
/// PVE/QemuMigrate.pm).
const CLIPBOARD_MIGRATES: QemuVersion = QemuVersion(10, 1);

fn installed_qemu(node: &FreshNode<'_>) -> Option<QemuVersion> {
    QemuVersion::find(node.packages()?.versions.get("pve-qemu-kvm")?)
}

impl Fit<'_> {
    pub(super) fn check_machine(&self, config: &GuestConfig) -> Found {
        if self.guest.kind == GuestKind::Container {
            return None;
        }
        if let Some(conflict) = config.conflict {
            return Some((Cause::Conflict(conflict), NoStart));
        }

        worst_obstacle([
            self.check_threads(config),
            self.check_processor(config),
            self.check_kvm(config),
            self.check_qemu(config),
            self.check_added_memory(config),
        ])
    }

    /// Checks that the destination has enough CPU threads for the VM, and one of the CPUs that it
    /// is pinned to.
    fn check_threads(&self, config: &GuestConfig) -> Found {
        let (wanted, pinned) = (config.total_cores(), config.first_pinned_cpu);
        let there = self.destination.and_then(|node| node.host());
        let Some(available) = there.and_then(|host| host.cpu_threads) else {
            let (proven, proven_cpu) = if self.stays_on_own_node() {
                (self.current.total_cores(), self.current.first_pinned_cpu)
            } else {
                (1, Some(0))
            };
            let is_unproven = wanted > proven || pinned > proven_cpu;
            return is_unproven.then_some((Cause::Unknown(Family::Host), Possible));
        };

        if wanted > available {
            return Some((Cause::Threads { wanted, available }, NoStart));
        }
        // One CPU of the list is enough.
        (pinned? >= available).then_some((Cause::PinnedCpus, NoStart))
    }

    /// Checks that a VM with CPU type `host` migrates live only to the same processor generation.
    fn check_processor(&self, config: &GuestConfig) -> Found {
        if !config.has_host_cpu || self.transfer != Transfer::Live {
            return None;
        }
        let there = self.destination.and_then(|node| node.host());
        let Some(there) = there.filter(|host| host.cpu_threads.is_some()) else {
            return Some((Cause::Unknown(Family::Host), Possible));
        };

        let here = self.from.host();
        let is_same = here.is_some_and(|here| here.cpu_generation == there.cpu_generation);
        (!is_same).then_some((Cause::Processor, Possible))
    }

    fn check_kvm(&self, config: &GuestConfig) -> Found {
        if config.is_emulated || self.destination?.host()?.has_kvm {
            return None;
        }

        // If the VM uses KVM on a node that reports none, the agents cannot see it.
        let is_reliable = self.current.is_emulated || self.from.host()?.has_kvm;
        is_reliable.then_some((Cause::NoKvm, NoStart))
    }

    /// Checks that the destination's QEMU supports the VM's pinned machine version. Without a pin,
    /// the version is that of the QEMU which first started the VM, and is unknown.
    fn check_qemu(&self, config: &GuestConfig) -> Found {
        let wanted = config.machine_version?;
        let node = self.destination?;
        if node.packages().is_none() && !self.stays_on_own_node() {
            return Some((Cause::Unknown(Family::Packages), Possible));
        }

        let installed = installed_qemu(node)?;
        (installed < wanted).then_some((Cause::OldQemu { wanted, installed }, NoStart))
    }

    /// Checks memory that a pending change adds. Memory can be overcommitted, so this is never certain.
    fn check_added_memory(&self, config: &GuestConfig) -> Found {
        let wanted_mib = config.memory_mib?;
        let current_mib = self.current.memory_mib.unwrap_or(0);

        let memory = self.destination?.host()?.memory.as_ref()?;
        let mut free_mib = memory.available_bytes >> 20;
        if self.stays_on_own_node() {
            free_mib = free_mib
                .saturating_add(current_mib)
                .min(memory.total_bytes >> 20);
        }

        let is_short = wanted_mib > current_mib.max(free_mib);
        is_short.then_some((
            Cause::Memory {
                wanted_mib,
                free_mib,
            },
            Possible,
        ))
    }

    /// Checks that a VM with the VNC clipboard has a machine version that can migrate live.
    pub(super) fn check_clipboard(&self) -> Found {
        if !self.current.has_vnc_clipboard || self.transfer != Transfer::Live {
            return None;
        }

        let pinned = self.current.machine_version;
        match pinned.or_else(|| installed_qemu(self.from)) {
            Some(at_most) if at_most < CLIPBOARD_MIGRATES => Some((Cause::Clipboard, Refused)),
            // Without a pinned version, the VM can have started before QEMU was upgraded.
            _ => pinned.is_none().then_some((Cause::Clipboard, Possible)),
        }
    }
}
