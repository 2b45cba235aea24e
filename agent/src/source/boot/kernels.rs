//! Finds the next kernel, and reads the state of the boot loader. It never mounts an EFI system
//! partition (ESP), and looks into one only if it is mounted already.
//!
//! GRUB's own menu is in `/boot`, and tells the next kernel. The menus of proxmox-boot-tool are on
//! the ESPs, so its choice has to be worked out from the files that it reads. That follows
//! src/proxmox-boot/functions and zz-proxmox-boot in proxmox-kernel-helper 8.1.0. The version of
//! Proxmox VE 9 was not compared.

use std::io::Read as _;

use facts::parse::grub;
use facts::parse::modules::Modules;
use facts::system::kernel::{Esp, Kernels, Loader, LoaderKind, NextKernel, version_numbers};

use super::cards;
use super::files::Files;
use crate::host::{Host, HostError};
use crate::source::reading_builder::NotRead;

const MODULES: &str = "usr/lib/modules";
const GRUB_MENU: &str = "boot/grub/grub.cfg";
/// Exists if proxmox-boot-tool manages the boot.
const ESP_LIST: &str = "etc/kernel/proxmox-boot-uuids";
const PIN: &str = "etc/kernel/proxmox-boot-pin";
const NEXT_BOOT_PIN: &str = "etc/kernel/next-boot-pin";
/// Each `proxmox-boot-tool refresh` and each new kernel writes this file again, before the ESPs
/// (proxmox-auto-removal).
const REFRESHED: &str = "etc/apt/apt.conf.d/76pveconf";
/// The vendor id of the firmware's own variables.
const EFI_GLOBAL: &str = "8be4df61-93ca-11d2-aa0d-00e098032b8c";
const MAX_VARIABLE_BYTES: u64 = 4 << 10;
const MAX_KERNELS: usize = 100;

/// Reads the running, the installed and the next kernel, with the boot loader and the cards'
/// drivers, and the next command line. Returns `None` on a machine that does not boot from `/boot`.
pub(super) fn read(
    files: &mut Files<'_>,
    has_esp: bool,
) -> Result<Option<(Kernels, String)>, NotRead> {
    let Some(running) = files.first_line("proc/sys/kernel/osrelease")? else {
        return Ok(None);
    };
    let installed = installed_versions(files)?;
    let loader = read_boot_loader(files, has_esp)?;
    if installed.is_empty() && loader.kind == LoaderKind::Other {
        return Ok(None);
    }

    let once = files.first_line(NEXT_BOOT_PIN)?;
    let mut kernels = Kernels {
        running_initrd_bytes: files.size(&format!("boot/initrd.img-{running}"))?,
        pinned: once.or(files.first_line(PIN)?),
        running,
        installed,
        loader,
        ..Kernels::default()
    };
    let (mut next, arguments) = match kernels.loader.kind {
        LoaderKind::Grub => next_kernel_from_grub(files, &mut kernels.loader)?,
        LoaderKind::BootTool | LoaderKind::Other => (
            pinned_or_newest(files, &kernels)?,
            configured_arguments(files, &kernels.loader)?,
        ),
    };

    let mut index = None;
    if let Some(next) = &next {
        index = module_index(files, &next.version)?;
    }
    let modules = index.as_ref().map(|[dep, builtin, alias]| Modules {
        dep,
        builtin,
        alias,
    });
    if let (Some(next), Some(modules)) = (&mut next, modules) {
        next.has_modules = true;
        next.has_zfs = modules.path("zfs").is_some() || modules.is_builtin("zfs");
    }

    let dir = next
        .as_ref()
        .map(|kernel| format!("{MODULES}/{}", kernel.version));
    kernels.cards = cards::read(files, modules.zip(dir.as_deref()), &arguments)?;
    kernels.next = next;
    Ok(Some((kernels, arguments)))
}

/// Returns the versions of the kernels in `/boot`, newest first.
fn installed_versions(files: &mut Files<'_>) -> Result<Vec<String>, NotRead> {
    let mut versions: Vec<String> = Vec::new();
    for name in files.list_dir("boot")? {
        if let Some(version) = name.strip_prefix("vmlinuz-")
            && !is_backup_or_signature(version)
        {
            versions.push(version.to_owned());
        }
    }

    versions.sort_by(|left, right| version_numbers(right).cmp(version_numbers(left)));
    versions.truncate(MAX_KERNELS);
    Ok(versions)
}

fn is_backup_or_signature(name: &str) -> bool {
    let endings = [".bak", ".old", ".sig"];
    name.contains(".dpkg-") || endings.iter().any(|ending| name.ends_with(ending))
}

/// Describes the kernel of this version, with the sizes of its image and initrd in `/boot`.
fn next_kernel(
    files: &mut Files<'_>,
    version: &str,
    initrd: Option<&str>,
) -> Result<Option<NextKernel>, NotRead> {
    let initrd_bytes = initrd.map(|name| files.size(&format!("boot/{name}")));
    Ok(Some(NextKernel {
        version: version.to_owned(),
        image_bytes: files.size(&format!("boot/vmlinuz-{version}"))?,
        loads_initrd: initrd.is_some(),
        initrd_bytes: initrd_bytes.transpose()?.flatten(),
        ..NextKernel::default()
    }))
}

/// Returns the kernel and its command line from GRUB's menu. A pin has an effect only through it.
fn next_kernel_from_grub(
    files: &mut Files<'_>,
    loader: &mut Loader,
) -> Result<(Option<NextKernel>, String), NotRead> {
    let menu = files.text(GRUB_MENU)?;
    loader.is_menu_empty = menu.as_ref().is_some_and(|menu| menu.trim().is_empty());

    let environment = files.text("boot/grub/grubenv")?.unwrap_or_default();
    let entry = grub::default_entry(&menu.unwrap_or_default(), &environment).unwrap_or_default();
    let next = match (entry.linux.as_ref()).and_then(|name| name.strip_prefix("vmlinuz-")) {
        Some(version) => next_kernel(files, version, entry.initrd.as_deref())?,
        None => None,
    };
    Ok((next, entry.arguments))
}

/// Returns the command line that proxmox-boot-tool writes into its menus.
fn configured_arguments(files: &mut Files<'_>, loader: &Loader) -> Result<String, NotRead> {
    if !loader.booted_by_grub {
        return Ok(files.first_line("etc/kernel/cmdline")?.unwrap_or_default());
    }
    let mut texts = Vec::from_iter(files.text("etc/default/grub")?);
    texts.extend(files.merged_texts(&["etc/default/grub.d"], ".cfg")?);
    Ok(grub::default_arguments(&texts.join("\n")))
}

/// Returns the kernel that boots next: the pinned one if it is installed, or else the newest that
/// the loader offers (`kernel_keep_versions` and `update_esp_func`).
fn pinned_or_newest(
    files: &mut Files<'_>,
    kernels: &Kernels,
) -> Result<Option<NextKernel>, NotRead> {
    let added = files.text("etc/kernel/proxmox-boot-manual-kernels")?;
    let added = added.unwrap_or_default();
    // proxmox-boot-tool copies other kernels than Proxmox's only on request.
    let is_offered = |version: &&String| {
        kernels.loader.kind == LoaderKind::Other
            || version.contains("-pve")
            || added.lines().any(|line| line == version.as_str())
    };

    let all = &kernels.installed;
    let pinned = kernels
        .pinned
        .as_ref()
        .filter(|version| all.contains(version));
    match pinned.or(all.iter().find(is_offered)).or(all.first()) {
        Some(version) => next_kernel(files, version, Some(&format!("initrd.img-{version}"))),
        None => Ok(None),
    }
}

/// Returns the texts of [`Modules`], or `None` if the kernel has no `modules.dep`.
fn module_index(files: &mut Files<'_>, version: &str) -> Result<Option<[String; 3]>, NotRead> {
    let mut text = |name: &str| files.text(&format!("{MODULES}/{version}/modules.{name}"));
    let Some(dep) = text("dep")? else {
        // A sandbox hides a directory by mounting an empty one over it.
        if files.list_dir(MODULES)?.is_empty() {
            files
                .builder
                .record_problem(MODULES, "it is empty or hidden");
            return Err(NotRead);
        }
        return Ok(None);
    };
    let [builtin, alias] = [text("builtin")?, text("alias")?].map(Option::unwrap_or_default);
    Ok(Some([dep, builtin, alias]))
}

fn read_boot_loader(files: &mut Files<'_>, has_esp: bool) -> Result<Loader, NotRead> {
    let booted_by_grub = match files.text("proc/cmdline")? {
        Some(arguments) => arguments.contains("BOOT_IMAGE="),
        None => files.size(GRUB_MENU)?.is_some(),
    };
    let mut loader = Loader {
        is_uefi: files.size("sys/firmware/efi")?.is_some(),
        booted_by_grub,
        grub_installed_at: files.host.written_at("var/lib/dpkg/info/grub-common.list"),
        ..Loader::default()
    };

    if let Some(uuids) = files.text(ESP_LIST)? {
        loader.kind = LoaderKind::BootTool;
        loader.has_unapplied_pin = has_unapplied_pin(files.host);
        for uuid in uuids.split_whitespace().map(str::to_owned) {
            let exists = files.has_device(&format!("disk/by-uuid/{uuid}"))?;
            loader.esps.push(Esp { uuid, exists });
        }
    } else if booted_by_grub {
        loader.kind = LoaderKind::Grub;
        if loader.is_uefi && has_esp {
            loader.has_stale_fallback = has_stale_fallback(files)?;
            loader.starts_empty_systemd_boot = starts_empty_systemd_boot(files)?;
        }
    }
    Ok(loader)
}

/// Whether a kernel was pinned after the last `proxmox-boot-tool refresh`.
fn has_unapplied_pin(host: &Host) -> bool {
    let pinned_at = host.written_at(NEXT_BOOT_PIN).or(host.written_at(PIN));
    match (pinned_at, host.written_at(REFRESHED)) {
        (Some(pinned_at), Some(refreshed_at)) => pinned_at > refreshed_at,
        _ => false,
    }
}

/// Returns whether the ESP has a fallback loader (`BOOTX64.EFI`) that GRUB's updates leave out
/// (`check_bootloader` in PVE/CLI/pve8to9.pm, pve-manager 9.3.1).
fn has_stale_fallback(files: &mut Files<'_>) -> Result<bool, NotRead> {
    let names = files.list_dir("boot/efi/EFI/BOOT")?;
    if !names
        .iter()
        .any(|name| name.eq_ignore_ascii_case("BOOTX64.EFI"))
    {
        return Ok(false);
    }
    let debconf = files.text("var/cache/debconf/config.dat")?;
    Ok(!grub::updates_fallback(&debconf.unwrap_or_default()))
}

/// Returns whether the firmware will start a systemd-boot that has no boot entries.
fn starts_empty_systemd_boot(files: &mut Files<'_>) -> Result<bool, NotRead> {
    // Reading a variable calls the firmware, so that comes last.
    if files.list_dir("boot/efi/EFI/systemd")?.is_empty()
        || !files.list_dir("boot/efi/loader/entries")?.is_empty()
        || !files.list_dir("boot/efi/EFI/Linux")?.is_empty()
    {
        return Ok(false);
    }

    let order = [
        efi_variable(files, "BootNext")?,
        efi_variable(files, "BootOrder")?,
    ]
    .concat();
    let Some(first) = order.first_chunk::<2>().copied().map(u16::from_le_bytes) else {
        return Ok(false);
    };

    // The entry has the loader's path in UTF-16.
    let mut entry = efi_variable(files, &format!("Boot{first:04X}"))?;
    entry.retain(u8::is_ascii_graphic);
    let entry = String::from_utf8_lossy(&entry).to_ascii_lowercase();
    Ok(entry.contains("systemd-boot"))
}

/// Returns the value of a firmware variable, which is empty if there is none.
fn efi_variable(files: &mut Files<'_>, name: &str) -> Result<Vec<u8>, NotRead> {
    let path = format!("sys/firmware/efi/efivars/{name}-{EFI_GLOBAL}");
    let mut bytes = Vec::new();
    if let Some(file) = files.builder.or_not_read(&path, files.host.open(&path))? {
        let read = file.lines.take(MAX_VARIABLE_BYTES).read_to_end(&mut bytes);
        let read = read.map_err(|source| HostError::Read {
            path: (&path).into(),
            source,
        });
        files.builder.or_not_read(&path, read)?;
    }
    // The file starts with four bytes of attributes.
    Ok(bytes.get(4..).unwrap_or_default().to_vec())
}
