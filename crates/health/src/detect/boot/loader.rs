//! Checks the boot loader, for the problems that `pve8to9` and `proxmox-boot-tool status` know.
//!
//! The first has them in `check_bootloader` (PVE/CLI/pve8to9.pm, pve-manager 9.3.1). It asks about
//! an upgrade that is to come, and we about the next boot. So a GRUB that has booted since its last
//! upgrade is only a weak point here.

use facts::name::enumerated;
use facts::report::Facts as _;
use facts::system::kernel::{Kernels, Loader, LoaderKind, version_numbers};

use crate::cluster::FreshNode;
use crate::fault::BootForecast::{Fails, MightFail, WeakPoint};
use crate::fault::BootProblem;

/// From this version on, in Proxmox VE 9, the package systemd-boot installs itself as the loader.
const SELF_INSTALLING: u64 = 257;

pub(super) fn loader_problems(node: &FreshNode<'_>, kernels: &Kernels) -> Vec<BootProblem> {
    let loader = &kernels.loader;
    let mut problems = Vec::from_iter(missing_esp_problem(loader));
    if !loader.is_uefi || loader.kind == LoaderKind::Other {
        return problems;
    }

    if loader.starts_empty_systemd_boot {
        problems.push(Fails.problem(&["systemd-boot-first"], 
            "the firmware starts systemd-boot, which has no kernel",
            "Run `bootctl remove` and `apt install --reinstall grub-efi-amd64`. Check that `efibootmgr` lists GRUB first.",
        ));
    }

    // The node has booted with this GRUB, unless it was upgraded since.
    let booted_at = node.power().and_then(|power| power.booted_at);
    let grub_forecast = match (loader.grub_installed_at, booted_at) {
        (Some(installed_at), Some(booted_at)) if installed_at < booted_at => WeakPoint,
        _ => MightFail,
    };
    if loader.has_stale_fallback {
        problems.push(grub_forecast.problem(&["removable-path"], 
            "upgrades of GRUB do not replace /boot/efi/EFI/BOOT/BOOTX64.EFI",
            "Run `echo 'grub-efi-amd64 grub2/force_efi_extra_removable boolean true' | debconf-set-selections` \
             and `apt install --reinstall grub-efi-amd64`.",
        ));
    }

    let Some(packages) = node.packages() else {
        problems.push(MightFail.problem(
            &["loader-packages"],
            "the boot loader's packages are unknown",
            "`quorate-agent snapshot` shows what the agent cannot read, and why.",
        ));
        return problems;
    };

    let has_efi_grub = ["grub-efi-amd64", "grub-efi-arm64"]
        .into_iter()
        .any(|name| packages.versions.contains_key(name));
    if loader.kind == LoaderKind::Grub && !has_efi_grub {
        problems.push(grub_forecast.problem(&["grub-efi"], 
            "it boots by UEFI without grub-efi-amd64, so upgrades of GRUB do not reach the EFI partition",
            "Run `apt install grub-efi-amd64`.",
        ));
    }

    if let Some(version) = packages.versions.get("systemd-boot") {
        let remedy = "See https://pve.proxmox.com/wiki/Upgrade_from_8_to_9#sd-boot-warning, then run `apt remove systemd-boot`.";
        if version_numbers(version).next() >= Some(SELF_INSTALLING) {
            let text = "the package systemd-boot is installed, and can replace the boot loader";
            problems.push(MightFail.problem(&["systemd-boot"], text, remedy));
        } else if loader.booted_by_grub {
            let text =
                "the unused package systemd-boot can replace GRUB in the upgrade to Proxmox VE 9";
            problems.push(WeakPoint.problem(&["unused-systemd-boot"], text, remedy));
        }
    }
    problems
}

/// Reports the EFI system partitions that proxmox-boot-tool lists but cannot find.
fn missing_esp_problem(loader: &Loader) -> Option<BootProblem> {
    let mut missing = Vec::new();
    for esp in &loader.esps {
        if esp.exists == Some(false) {
            missing.push(&esp.uuid);
        }
    }

    let remedy = "Run `proxmox-boot-tool status`. Set up new disks with its `format` and `init`, then run its `clean`.";
    if loader.kind == LoaderKind::BootTool && missing.len() == loader.esps.len() {
        let text = "none of the boot partitions of proxmox-boot-tool exists";
        return Some(MightFail.problem(&["no-esp"], text, remedy));
    }
    if missing.is_empty() {
        return None;
    }

    let text = format!("proxmox-boot-tool cannot find {}", enumerated(&missing));
    Some(WeakPoint.problem(&["missing-esp"], text, remedy))
}
