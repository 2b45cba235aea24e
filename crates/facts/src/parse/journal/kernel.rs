//! Classifies the kernel's lines, except those about network cards.
//!
//! Users and containers choose the names of processes, files and interfaces, and the kernel prints
//! them. So a phrase counts only at its own place in a line. A line can also begin with the name of a
//! process, so a phrase at the start must be longer than such a name.

use crate::journal::Meaning;
use crate::name::IfaceName;

/// The maximum length of a process name.
pub(super) const PROCESS_NAME_BYTES: usize = 15;

const BEGINNINGS: &[(&str, Meaning)] = &[
    ("softdog: Initiating ", Meaning::WatchdogRanOut),
    ("Kernel panic - not syncing", Meaning::KernelFault),
    ("BUG: unable to handle ", Meaning::KernelFault),
    ("BUG: kernel NULL pointer", Meaning::KernelFault),
    ("BUG: scheduling while atomic", Meaning::KernelFault),
    ("BUG: Bad page state", Meaning::KernelFault),
    ("watchdog: BUG: soft lockup", Meaning::KernelFault),
    ("general protection fault", Meaning::KernelFault),
    ("invalid opcode: 0000", Meaning::KernelFault),
    ("Oops: general protection fault", Meaning::KernelFault),
    ("Oops: invalid opcode", Meaning::KernelFault),
];

pub(super) fn classify(message: &str) -> Option<Meaning> {
    for (beginning, meaning) in BEGINNINGS {
        if message.starts_with(beginning) {
            return Some(meaning.clone());
        }
    }
    if is_banner(message) {
        return Some(Meaning::Started);
    }
    of_bond(message)
}

/// Matches `Linux version 6.`, which is one byte more than a process name can hold.
fn is_banner(message: &str) -> bool {
    let Some(release) = message.strip_prefix("Linux version ") else {
        return false;
    };
    release
        .split_once('.')
        .is_some_and(|(major, _)| major.parse::<u8>().is_ok())
}

/// Classifies `bond0: (slave eno1): interface is now down`, with or without the port.
fn of_bond(message: &str) -> Option<Meaning> {
    let message = message.strip_prefix("bonding: ").unwrap_or(message);
    let (bond, mut text) = message.split_once(": ")?;
    IfaceName::new(bond).ok()?;
    if let Some(rest) = text.strip_prefix("(slave ") {
        let (port, rest) = rest.split_once("): ")?;
        IfaceName::new(port).ok()?;
        text = rest;
    }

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
        for (beginning, _) in BEGINNINGS {
            assert!(beginning.len() > PROCESS_NAME_BYTES, "{beginning}");
        }
    }
}
