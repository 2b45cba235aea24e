//! Recognises errors of disks, their controllers and file systems, and finds the disk.

use super::phrase::{CRIT, DEV_ERR, DEV_INFO, DEV_WARN, ERR, KernelLine, Printk, WARN};
use crate::journal::{JournalEvent, Meaning};

/// The maximum length of a device's name.
pub(super) const MAX_NAME_BYTES: usize = 40;

/// The level, the pattern, and the text before the disk's name.
type Row = (Printk, &'static str, &'static str);

/// One such line means that data is lost, or that the storage has stopped.
const FAILURES: &[Row] = &[
    (ERR, "critical medium error, dev ", ", dev "),
    (ERR, "blk_update_request: critical medium", ", dev "),
    (ERR, "print_req_error: critical medium", ", dev "),
    (CRIT, "EXT4-fs error (device ", "(device "),
    (CRIT, "EXT4-fs (*): Remounting filesystem read-only", "("),
    (ERR, "Aborting journal on device ", " device "),
    (WARN, "XFS (*): Corruption", "("),
    (CRIT, "XFS (*): Metadata corruption", "("),
    (CRIT, "XFS (*): Metadata CRC error", "("),
    (CRIT, "XFS (*): …shut down due to", "("),
    (CRIT, "BTRFS critical (device ", "(device "),
    (CRIT, "BTRFS: error (device ", "(device "),
    (WARN, "WARNING: Pool '*…has been suspended", "'"),
    (CRIT, "md/raid…: Disk failure on ", " on "),
    (DEV_WARN, "nvme nvme…: controller is down", " "),
    (DEV_WARN, "nvme nvme… after reset failure", " "),
    (DEV_WARN, "nvme nvme… after probe failure", " "),
    (DEV_INFO, "sd …Unrecovered read error", "["),
    (DEV_INFO, "megaraid_sas …FAULT state", "["),
    (ERR, "mpt*: fault_state(0x*)", ""),
    (DEV_WARN, "hpsa …Controller lockup detected", "["),
];

#[rustfmt::skip]
const ERRORS: &[Row] = &[
    (ERR, "I/O error, dev *, sector ", ", dev "),
    (ERR, "device offline error, dev ", ", dev "),
    (ERR, "timeout error, dev ", ", dev "),
    (ERR, "blk_update_request: I/O error", ", dev "),
    (ERR, "print_req_error: I/O error", ", dev "),
    (ERR, "Buffer I/O error on dev ", " dev "),
    (ERR, "Buffer I/O error on device ", " device "),
    (WARN, "EXT4-fs warning (device *): * I/O error", "(device "),
    (ERR, "EXT4-fs (*): I/O error while writing", "("),
    (CRIT, "XFS (*):… I/O error", "("),
    (ERR, "BTRFS error (device … errs: wr ", "(device "),
    (ERR, "BTRFS error (device …transid verify failed", "(device "),
    (WARN, "BTRFS warning (device …): csum failed", "(device "),
    (WARN, "zio pool=* vdev=… error=5 type=", "pool="),
    // Other commands also fail on optical drives, and on disks that lack a feature.
    (ERR, "ata*: failed command: READ FPDMA", ""),
    (ERR, "ata*: failed command: READ DMA", ""),
    (ERR, "ata*: failed command: WRITE", ""),
    (ERR, "ata*: failed command: FLUSH", ""),
    (DEV_WARN, "nvme nvme… timeout, ", " "),
    (DEV_ERR, "nvme nvme…: Device not ready", " "),
    (DEV_ERR, "sd … timing out command", "["),
    (DEV_ERR, "sd … rejecting I/O to offline device", "["),
    (DEV_INFO, "sd … Device offlined", "["),
    (ERR, "aacraid: Host adapter ", "["),
];

/// Guests' volumes, images and optical drives.
const NOT_OF_HOST: [&str; 6] = ["loop", "rbd", "nbd", "zd", "drbd", "sr"];
/// The mapped devices that exist before any guest starts: the node's root and swap.
const MAPPED_AT_BOOT: [&str; 2] = ["dm-0", "dm-1"];

/// Proxmox VE formats the volumes of containers with ext4, so these file systems are the node's own.
const NEVER_OF_GUESTS: [&str; 2] = ["XFS ", "BTRFS"];
const EXT4: [&str; 2] = ["EXT4-fs ", "Aborting journal "];

/// Returns the meaning of a line about storage, and the disk that it names.
pub(super) fn classify(line: KernelLine<'_>) -> Option<(Meaning, Option<String>)> {
    let text = line.text;
    if line.matches(DEV_INFO, "sd …] Attached SCSI removable disk")
        || line.matches(DEV_INFO, "sd …Medium not present")
    {
        return Some((Meaning::RemovableDisk, disk_after(text, "[")));
    }

    if let Some((meaning, disk)) = find_storage_fault(line) {
        let is_foreign = disk
            .as_deref()
            .is_some_and(|name| !is_host_disk(name, text));
        let meaning = if is_foreign {
            Meaning::NotOfHost
        } else {
            meaning
        };
        return Some((meaning, disk));
    }

    let mut words = text.split([' ', '(', ')', '[', ']', ',', ':']);
    words
        .any(|word| !is_host_disk(word, text))
        .then_some((Meaning::NotOfHost, None))
}

/// Lets an error of ext4 on a mapped device count against the node, unless the device is a guest's
/// volume. The line does not tell: `name_of` must look up the name of a device such as `dm-5`.
pub fn attribute_volume(event: &mut JournalEvent, name_of: impl FnOnce(&str) -> Option<String>) {
    let Some(device) = event
        .device
        .as_deref()
        .filter(|name| name.starts_with("dm-"))
    else {
        return;
    };
    // Only a mounted device has such lines. A guest's own volume group can be active on the node.
    let is_mounted = EXT4.iter().any(|name| event.message.starts_with(name));
    if !is_mounted || !event.means(&Meaning::NotOfHost) {
        return;
    }

    let line = KernelLine {
        text: &event.message,
        level: event.priority,
        has_device: false,
    };
    if let Some((meaning, _)) = find_storage_fault(line)
        && name_of(device).is_some_and(|name| !is_volume_of_guest(&name))
    {
        event.meaning = Some(meaning);
    }
}

/// Matches `pve-vm--101--disk--0`, `pve-base--100--disk--0` and `pve-snap_vm--101--disk--0_vzdump`.
fn is_volume_of_guest(name: &str) -> bool {
    ["-vm--", "-base--", "_vm--", "_base--"]
        .iter()
        .any(|prefix| {
            let id = name
                .rsplit_once(prefix)
                .and_then(|(_, rest)| rest.split_once("--"));
            id.is_some_and(|(id, _)| id.parse::<u32>().is_ok())
        })
}

/// Returns the fault that a line reports, and the disk that it names.
fn find_storage_fault(line: KernelLine<'_>) -> Option<(Meaning, Option<String>)> {
    for (rows, meaning) in [
        (FAILURES, Meaning::StorageFailure),
        (ERRORS, Meaning::StorageError),
    ] {
        for (printk, pattern, before_name) in rows {
            if line.matches(*printk, pattern) {
                return Some((meaning, disk_after(line.text, before_name)));
            }
        }
    }
    None
}

/// Returns the disk whose name, or whose partition's name, follows `before`.
fn disk_after(text: &str, before: &str) -> Option<String> {
    let (_, rest) = text.split_once(before)?;
    let name = rest.split([' ', ',', ':', '.', ')', ']', '\'']).next()?;

    let disk = if name.starts_with("sd") {
        name.split(|letter: char| letter.is_ascii_digit())
            .next()?
            .to_owned()
    } else if let Some(numbers) = name.strip_prefix("nvme") {
        format!("nvme{}", numbers.split(['n', 'c']).next()?)
    } else if name.starts_with("dm-") {
        // The journal of a file system is called `dm-1-8`.
        format!("dm-{}", name.split('-').nth(1)?)
    } else {
        name.to_owned()
    };
    Some(disk).filter(|disk| (1..=MAX_NAME_BYTES).contains(&disk.len()))
}

/// Whether the disk that `line` names belongs to the node, and is not a guest's volume, an image or
/// an optical drive.
fn is_host_disk(disk: &str, line: &str) -> bool {
    let Some(number) = disk.find(|letter: char| letter.is_ascii_digit()) else {
        return true;
    };

    match disk.get(..number).unwrap_or_default() {
        "dm-" => {
            MAPPED_AT_BOOT.contains(&disk)
                || NEVER_OF_GUESTS.iter().any(|name| line.starts_with(name))
        }
        kind => !NOT_OF_HOST.contains(&kind),
    }
}
