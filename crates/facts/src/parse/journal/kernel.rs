//! Selects and classifies the kernel's lines. All warnings and errors are kept, and phrases only add
//! a meaning.
//!
//! Users and containers choose the names of processes, files and interfaces, and the kernel prints
//! them. So a phrase counts only at its own place in a line. A line can also begin with the name of a
//! process, so a phrase must reach beyond such a name.

use super::{card, storage};
use crate::journal::{Daemon, JournalEvent, Meaning, WARNING};
use crate::name::IfaceName;

/// The maximum length of a process name.
pub(super) const PROCESS_NAME_BYTES: usize = 15;

/// The beginning of a line, a phrase anywhere after it, and the meaning. The first match counts.
const PHRASES: &[(&str, &str, Meaning)] = &[
    ("softdog: Initiating ", "", Meaning::WatchdogRanOut),
    ("Kernel panic - not syncing", "", Meaning::KernelFault),
    ("BUG: unable to handle ", "", Meaning::KernelFault),
    ("BUG: kernel NULL pointer", "", Meaning::KernelFault),
    ("BUG: scheduling while atomic", "", Meaning::KernelFault),
    ("BUG: Bad page state", "", Meaning::KernelFault),
    ("BUG: Bad page map", "", Meaning::KernelFault),
    ("BUG: Bad rss-counter", "", Meaning::KernelFault),
    ("kernel BUG at ", "!", Meaning::KernelFault),
    ("watchdog: BUG: soft lockup", "", Meaning::KernelFault),
    ("watchdog: ", "hard LOCKUP", Meaning::KernelFault),
    ("NMI watchdog: ", "hard LOCKUP", Meaning::KernelFault),
    ("rcu: INFO: ", "detected stall", Meaning::KernelFault),
    ("rcu: INFO: ", "self-detected", Meaning::KernelFault),
    ("general protection fault", "", Meaning::KernelFault),
    ("invalid opcode: 0000", "", Meaning::KernelFault),
    ("Oops: general protection fault", "", Meaning::KernelFault),
    ("Oops: invalid opcode", "", Meaning::KernelFault),
    ("VERIFY", ") failed", Meaning::KernelFault),
    ("PANIC at ", ".c:", Meaning::KernelFault),
    ("BERT: Error records from previous", "", Meaning::CrashDump),
    ("INFO: task ", " blocked for more than ", Meaning::HungTask),
    ("Out of memory: Killed process ", "", Meaning::OutOfMemory),
    ("mce: ", "Machine Check Exception", Meaning::MachineCheck),
    ("mce: Uncorrected hardware", "", Meaning::MachineCheck),
    ("Memory failure: 0x", "", Meaning::MachineCheck),
    ("[Hardware Error]: Uncorrected", "", Meaning::MachineCheck),
    ("[Hardware Error]: System Fatal", "", Meaning::MachineCheck),
    ("{", "event severity: fatal", Meaning::MachineCheck),
    ("{", "event severity: recoverable", Meaning::MachineCheck),
    ("thermal ", "critical temperature", Meaning::MachineCheck),
    (
        "pcieport ",
        "severity=Uncorrectable (Fatal)",
        Meaning::MachineCheck,
    ),
    (
        "pcieport ",
        "severity=Uncorrected (Fatal)",
        Meaning::MachineCheck,
    ),
    ("mce: [Hardware Error]: ", "", Meaning::CorrectedError),
    ("[Hardware Error]: ", "", Meaning::CorrectedError),
];

/// The beginnings of warnings that guests, users, file servers, firmware tables and peripherals
/// cause.
const NOT_OF_HOST: &[&str] = &[
    "Memory cgroup out of memory",
    "audit",
    "kauditd",
    "kvm",
    "KVM",
    "SVM: ",
    "x86/split lock",
    "vfio",
    "overlayfs: ",
    "fuse: ",
    "cgroup",
    "proc: ",
    "SQUASHFS",
    "CIFS: ",
    "nfs",
    "NFS",
    "libceph: ",
    "ceph: ",
    "rbd: ",
    "ACPI",
    "ipmi",
    "usb ",
    "hub ",
    "hid",
    "Bluetooth",
    "iwlwifi",
    "snd_",
    "[drm",
    "i915",
    "amdgpu",
    "nouveau",
    "NVRM",
    "blk_update_request: operation not supported",
    "operation not supported error",
    "critical target error",
];

/// Sets the event's meaning, card, device and daemon from a kernel message, and returns whether to
/// keep it. `hardware` is the device that the kernel attributes the line to, which a process cannot
/// forge.
pub(super) fn classify(event: &mut JournalEvent, text: &str, hardware: Option<&str>) -> bool {
    let is_warning = event.priority.is_some_and(|level| level <= WARNING);

    if text.trim().is_empty() {
        return false;
    }
    if is_about_process(text) {
        event.daemon = crashed_process(text).and_then(daemon_of_process);
        event.meaning = Some(
            event
                .daemon
                .map_or(Meaning::NotOfHost, |_| Meaning::ProcessCrashed),
        );
        return is_warning || event.daemon.is_some();
    }

    event.device = hardware.and_then(bus_address);
    if let Some(line) = card::classify(text, hardware.is_some(), event.is_error()) {
        (event.meaning, event.card) = (line.meaning, line.port);
        event.device = line.bus_address.or(event.device.take());
    } else if let Some((port, text)) = split_bond_message(text) {
        event.meaning = bond_meaning(text);
        // A bond reports its ports' changes as information.
        return is_warning || event.meaning.is_some() || port.is_some();
    } else if let Some(meaning) = classify_host_message(text) {
        event.meaning = Some(meaning);
    } else if let Some((meaning, disk)) = storage::classify(text) {
        event.meaning = Some(meaning);
        event.device = disk.or(event.device.take());
    }
    is_warning || (event.meaning.is_some() && !event.means(&Meaning::NotOfHost))
}

/// Classifies a kernel message about the machine as a whole, such as a boot, a panic or a memory
/// error.
fn classify_host_message(text: &str) -> Option<Meaning> {
    if is_boot_banner(text) {
        return Some(Meaning::Started);
    }
    if matches_phrase(text, "usb ", ": USB disconnect, device") {
        return Some(Meaning::UsbRemoved);
    }
    if NOT_OF_HOST.iter().any(|source| text.starts_with(source)) {
        return Some(Meaning::NotOfHost);
    }

    // `EDAC MC0: 1 CE memory read error on DIMM_A1`
    if matches_phrase(text, "EDAC ", " on ") {
        match text.split(' ').nth(3) {
            Some("UE") => return Some(Meaning::MachineCheck),
            Some("CE") => return Some(Meaning::CorrectedError),
            _ => {}
        }
    }

    let row = PHRASES
        .iter()
        .find(|(beginning, phrase, _)| matches_phrase(text, beginning, phrase));
    row.map(|(_, _, meaning)| meaning.clone())
}

/// Whether the text starts with `beginning` and then contains `phrase`. The match must be longer
/// than a process name, so that no process can forge it.
pub(super) fn matches_phrase(text: &str, beginning: &str, phrase: &str) -> bool {
    let Some(rest) = text.strip_prefix(beginning) else {
        return false;
    };
    if phrase.is_empty() {
        return beginning.len() > PROCESS_NAME_BYTES;
    }
    rest.rfind(phrase)
        .is_some_and(|start| beginning.len() + start + phrase.len() > PROCESS_NAME_BYTES)
}

/// Whether the line begins with a process, as in `perl[1234]`. Such lines quote the name of a file,
/// which can hold any phrase.
fn is_about_process(text: &str) -> bool {
    let phrases = [" invoked oom-killer: ", ": page allocation failure: "];
    if text.starts_with("traps: ") || phrases.iter().any(|phrase| text.contains(phrase)) {
        return true;
    }

    for (start, _) in text.match_indices('[') {
        if start > PROCESS_NAME_BYTES {
            break;
        }
        if let Some(rest) = text.get(start + 1..)
            && let Some((pid, _)) = rest.split_once(']')
            && pid.parse::<u32>().is_ok()
        {
            return true;
        }
    }
    false
}

/// Returns the process of `pvestatd[1234]: segfault at …` or `traps: pvestatd[1234] trap …`.
fn crashed_process(text: &str) -> Option<&str> {
    let head = match text.strip_prefix("traps: ") {
        Some(rest) => rest,
        None => text.split_once("]: segfault at ")?.0,
    };
    head.split('[').next()
}

/// Workers have names such as `pveproxy worker` and `pvedaemon worke`.
fn daemon_of_process(process: &str) -> Option<Daemon> {
    let name = process.split(' ').next()?;
    Daemon::ALL.into_iter().find(|daemon| daemon.name() == name)
}

/// Returns `0000:02:00.0` for `+pci:0000:02:00.0`.
fn bus_address(hardware: &str) -> Option<String> {
    let (_, address) = hardware.strip_prefix('+')?.split_once(':')?;
    Some(address.chars().take(storage::MAX_NAME_BYTES).collect())
}

/// Matches `Linux version 6.`, which is one byte more than a process name can hold.
fn is_boot_banner(message: &str) -> bool {
    let Some(release) = message.strip_prefix("Linux version ") else {
        return false;
    };
    release
        .split_once('.')
        .is_some_and(|(major, _)| major.parse::<u8>().is_ok())
}

/// Splits `bond0: (slave eno1): interface is now down` into the port, if there is one, and the text.
fn split_bond_message(message: &str) -> Option<(Option<&str>, &str)> {
    let message = message.strip_prefix("bonding: ").unwrap_or(message);
    let (bond, text) = message.split_once(": ")?;
    IfaceName::new(bond).ok()?;

    let Some(rest) = text.strip_prefix("(slave ") else {
        return bond_meaning(text).map(|_| (None, text));
    };
    let (port, text) = rest.split_once("): ")?;
    IfaceName::new(port).ok()?;
    Some((Some(port), text))
}

/// Classifies a message of the bonding driver, given without the names of bond and port.
fn bond_meaning(text: &str) -> Option<Meaning> {
    match text {
        "now running without any active interface!" => Some(Meaning::NoActivePort),
        // A bond with ARP monitoring.
        "interface is now down" | "backup interface is now down" => Some(Meaning::PortLost),
        _ if text.starts_with("link status definitely down") => Some(Meaning::PortLost),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_phrase_fits_into_a_process_name() {
        for (beginning, phrase, _) in PHRASES {
            let is_long = beginning.len() > PROCESS_NAME_BYTES;
            assert!(is_long || !phrase.is_empty(), "{beginning}");

            let name: String = beginning
                .chars()
                .chain(phrase.chars())
                .take(PROCESS_NAME_BYTES)
                .collect();
            let text = format!("{name}: page allocation failure: order:4, mode:0x40cc0");
            assert!(!matches_phrase(&text, beginning, phrase), "{text}");
        }
    }
}
