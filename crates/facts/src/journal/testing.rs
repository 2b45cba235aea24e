//! Builds journal events for tests, through the parser.

use super::JournalEvent;

/// The time of the boot, in seconds since 1970.
pub(super) const BOOTED: i64 = 1_800_000_000;

/// Returns the device that the kernel attributes such a line to.
fn device_of(message: &str) -> Option<&'static str> {
    match message.split(' ').next()? {
        "nvme" => Some("c241:2"),
        "sd" => Some("+scsi:6:0:0:0"),
        "usb" => Some("c189:130"),
        _ => message.contains(" 0000:").then_some("+pci:0000:02:00.0"),
    }
}

fn parsed(second: i64, sender: &str, priority: u8, message: &str) -> JournalEvent {
    let entry = serde_json::json!({
        "__REALTIME_TIMESTAMP": ((BOOTED + second) * 1_000_000).to_string(),
        "__MONOTONIC_TIMESTAMP": (second * 1_000_000).to_string(),
        "_TRANSPORT": if sender == "kernel" { "kernel" } else { "syslog" },
        "_UID": "0",
        "_PID": "1",
        "_KERNEL_DEVICE": device_of(message),
        "SYSLOG_FACILITY": "0",
        "SYSLOG_IDENTIFIER": sender,
        "PRIORITY": priority.to_string(),
        "MESSAGE": message,
    });
    let entry = crate::parse::journal::parse_line(&entry.to_string()).unwrap();
    entry.event.unwrap_or_else(|| panic!("not kept: {message}"))
}

pub(super) fn kernel(second: i64, priority: u8, message: &str) -> JournalEvent {
    parsed(second, "kernel", priority, message)
}

/// Parses lines given as the second since the boot, the sender and the text.
pub(super) fn lines(lines: &[(i64, &str, &str)]) -> Vec<JournalEvent> {
    let events = lines.iter().map(|(second, sender, message)| {
        let priority = if message.starts_with("Kernel panic") {
            0
        } else {
            5
        };
        parsed(*second, sender, priority, message)
    });
    events.collect()
}
