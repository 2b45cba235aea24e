//! Selects and classifies the kernel's lines. All warnings and errors are kept, and phrases only add
//! a meaning.

use super::phrase::{CRIT, DEV_ERR, DEV_INFO, ERR, INFO, KernelLine, NOTICE, Printk, WARN};
use super::{card, storage};
use crate::journal::{Daemon, JournalEvent, Meaning};
use crate::name::IfaceName;

/// The phrases about the machine as a whole. The first match counts.
#[rustfmt::skip]
const PHRASES: &[(Printk, &str, Meaning)] = &[
    (NOTICE, "Linux version *.", Meaning::Started),
    (CRIT, "softdog: Initiating ", Meaning::WatchdogRanOut),
    (CRIT, "Kernel panic - not syncing", Meaning::KernelFault),
    (CRIT, "BUG: unable to handle ", Meaning::KernelFault),
    (CRIT, "BUG: kernel NULL pointer", Meaning::KernelFault),
    (ERR, "BUG: scheduling while atomic", Meaning::KernelFault),
    (CRIT, "BUG: Bad page state", Meaning::KernelFault),
    (CRIT, "BUG: Bad page map", Meaning::KernelFault),
    (CRIT, "BUG: Bad rss-counter", Meaning::KernelFault),
    (CRIT, "kernel BUG at …!", Meaning::KernelFault),
    (CRIT, "watchdog: BUG: soft lockup", Meaning::KernelFault),
    (CRIT, "watchdog: …hard LOCKUP", Meaning::KernelFault),
    (CRIT, "NMI watchdog: …hard LOCKUP", Meaning::KernelFault),
    (ERR, "rcu: INFO: * detected stall", Meaning::KernelFault),
    (ERR, "rcu: INFO: * self-detected", Meaning::KernelFault),
    (WARN, "general protection fault", Meaning::KernelFault),
    (WARN, "invalid opcode: 0000", Meaning::KernelFault),
    (WARN, "Oops: general protection fault", Meaning::KernelFault),
    (WARN, "Oops: invalid opcode", Meaning::KernelFault),
    (CRIT, "VERIFY…) failed", Meaning::KernelFault),
    (CRIT, "PANIC at ….c:", Meaning::KernelFault),
    (INFO, "BERT: Error records from previous", Meaning::CrashDump),
    (ERR, "INFO: task … blocked for more than ", Meaning::HungTask),
    (ERR, "INFO: task … blocked in I/O wait for more than ", Meaning::HungTask),
    (ERR, "Out of memory: Killed process ", Meaning::OutOfMemory),
    (ERR, "Memory cgroup out of memory", Meaning::NotOfHost),
    (CRIT, "mce: …Machine Check Exception", Meaning::MachineCheck),
    (ERR, "mce: Uncorrected hardware", Meaning::MachineCheck),
    (ERR, "Memory failure: 0x", Meaning::MachineCheck),
    (ERR, "[Hardware Error]: Uncorrected", Meaning::MachineCheck),
    (ERR, "[Hardware Error]: System Fatal", Meaning::MachineCheck),
    (WARN, "{*}[Hardware Error]: event severity: fatal", Meaning::MachineCheck),
    (WARN, "{*}[Hardware Error]: event severity: recoverable", Meaning::MachineCheck),
    (DEV_ERR, "thermal …critical temperature", Meaning::MachineCheck),
    (DEV_ERR, "pcieport …severity=Uncorrectable (Fatal)", Meaning::MachineCheck),
    (DEV_ERR, "pcieport …severity=Uncorrected (Fatal)", Meaning::MachineCheck),
    (WARN, "EDAC MC*: * UE *… page:0x", Meaning::MachineCheck),
    (WARN, "EDAC MC*: * CE *… page:0x", Meaning::CorrectedError),
    (INFO, "mce: [Hardware Error]: ", Meaning::CorrectedError),
    (INFO, "[Hardware Error]: ", Meaning::CorrectedError),
    (DEV_INFO, "usb *: USB disconnect, device", Meaning::UsbRemoved),
];

/// Sets the event's meaning, card, device and daemon from a kernel message, and returns whether to
/// keep it. `hardware` is the device that the kernel attributes the line to, which a process cannot
/// forge.
pub(super) fn classify(event: &mut JournalEvent, text: &str, hardware: Option<&str>) -> bool {
    let line = KernelLine {
        text,
        level: event.priority,
        // `n7` is a network interface, which a container can create.
        has_device: hardware.is_some_and(|device| !device.starts_with('n')),
    };
    let is_warning = line.is(WARN);

    if text.trim().is_empty() {
        return false;
    }
    // A firewall rule chooses the beginning and the level of its line.
    if text.contains("IN=") && text.contains(" OUT=") {
        return is_warning;
    }

    event.device = hardware.and_then(bus_address);
    if let Some(daemon) = crashed_process(text).and_then(daemon_of_process) {
        (event.meaning, event.daemon) = (Some(Meaning::ProcessCrashed), Some(daemon));
    } else if let Some(card) = card::classify(line) {
        (event.meaning, event.card) = (card.meaning, card.port);
        event.device = card.bus_address.or(event.device.take());
    } else if let Some((port, text)) = split_bond_message(text) {
        event.meaning = bond_meaning(text);
        // A bond reports its ports' changes as information.
        return is_warning || event.meaning.is_some() || port.is_some();
    } else if let Some(meaning) = classify_host_message(line) {
        event.meaning = Some(meaning);
    } else if let Some((meaning, disk)) = storage::classify(line) {
        event.meaning = Some(meaning);
        event.device = disk.or(event.device.take());
    }
    is_warning || (event.meaning.is_some() && !event.means(&Meaning::NotOfHost))
}

/// Classifies a kernel message about the machine as a whole, such as a boot, a panic or a memory
/// error.
fn classify_host_message(line: KernelLine<'_>) -> Option<Meaning> {
    let row = PHRASES
        .iter()
        .find(|(printk, pattern, _)| line.matches(*printk, pattern));
    row.map(|(_, _, meaning)| meaning.clone())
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
