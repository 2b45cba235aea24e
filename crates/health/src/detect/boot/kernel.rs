//! Checks that the next kernel is complete.

use facts::shell;
use facts::system::boot::{Boot, FileSystem, Initrd};
use facts::system::kernel::{Kernels, Loader, LoaderKind, NextKernel};

use crate::fault::BootForecast::{self, Fails, MightFail};
use crate::fault::BootProblem;

pub(super) fn kernel_problems(boot: &Boot, kernels: &Kernels) -> Vec<BootProblem> {
    let Some(next) = &kernels.next else {
        return vec![no_kernel_problem(&kernels.loader)];
    };

    let version = &next.version;
    let mut problems = Vec::new();
    if let Some(pinned) = kernels.pinned.as_ref().filter(|pinned| *pinned != version) {
        problems.push(MightFail.problem(&["pin", pinned], 
            format!("kernel {pinned} is pinned, but {version} boots"),
            "Pin an installed kernel with `proxmox-boot-tool kernel pin`, or run `proxmox-boot-tool kernel unpin`.",
        ));
    }
    if kernels.loader.has_unapplied_pin {
        problems.push(MightFail.problem(&["unapplied-pin"], 
            "a kernel was pinned after the last refresh of the boot partitions, so another one can boot",
            "Run `proxmox-boot-tool refresh`.",
        ));
    }

    let mut file_systems = boot.file_systems.iter().flatten();
    let root = file_systems.find(|mounted| mounted.mount_point == "/");
    match describe_missing_part(next, root) {
        Some(lack) => problems.push(Fails.problem(
            &["kernel", version],
            format!("the next kernel, {version}, {lack}"),
            "Install that kernel again, or choose another with `proxmox-boot-tool kernel pin`.",
        )),
        None => problems.extend(initrd_problem(boot, kernels, next, root)),
    }
    problems
}

/// Reports a boot loader that has no kernel to start.
fn no_kernel_problem(loader: &Loader) -> BootProblem {
    let remedy = match loader.kind {
        LoaderKind::Grub => "Check the kernels in /boot, and run `update-grub`.",
        _ => "Install a kernel, and run `proxmox-boot-tool refresh`.",
    };

    if loader.is_menu_empty {
        Fails.problem(&["empty-menu"], "/boot/grub/grub.cfg is empty", remedy)
    } else {
        MightFail.problem(
            &["no-kernel"],
            "the boot loader starts no kernel from /boot",
            remedy,
        )
    }
}

/// Says what the kernel lacks to boot, apart from its initrd: `has no modules`.
fn describe_missing_part(next: &NextKernel, root: Option<&FileSystem>) -> Option<&'static str> {
    if next.image_bytes.is_none_or(|bytes| bytes == 0) {
        Some("is missing from /boot")
    } else if !next.has_modules {
        Some("has no modules")
    } else if !next.has_zfs && root.is_some_and(|root| root.kind == "zfs") {
        Some("has no ZFS for the root file system")
    } else {
        None
    }
}

fn initrd_problem(
    boot: &Boot,
    kernels: &Kernels,
    next: &NextKernel,
    root: Option<&FileSystem>,
) -> Option<BootProblem> {
    let running = kernels.running_initrd_bytes;
    let is_damaged = (boot.since_boot.as_ref()).is_some_and(|it| it.initrd == Initrd::Damaged);
    let is_root_plain =
        root.is_some_and(|root| root.kind != "zfs" && !root.device.contains("/mapper/"));

    let (forecast, lack) = match next.initrd_bytes {
        None if !next.loads_initrd && running.is_none() && is_root_plain => {
            return None;
        }
        // proxmox-boot-tool skips such a kernel, so an older copy or another kernel boots
        // (`copy_and_config_kernels` in zz-proxmox-boot, proxmox-kernel-helper 8.1.0).
        None => (
            BootForecast::fails_if(kernels.loader.kind != LoaderKind::BootTool),
            "has no initrd",
        ),
        Some(0) => (Fails, "has an empty initrd"),
        Some(_) if is_damaged => (Fails, "has a damaged initrd"),
        Some(_) => return None,
    };

    let version = &next.version;
    Some(forecast.problem(
        &["initrd", version],
        format!("the next kernel, {version}, {lack}"),
        format!(
            "Run `{} && update-grub`. It needs room in /boot.",
            shell!("update-initramfs -c -k {}", version)
        ),
    ))
}
