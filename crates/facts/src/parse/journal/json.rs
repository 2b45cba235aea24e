//! `journalctl -o json`: one object per line, with string values. A field longer than 4 kB is null,
//! a binary field is an array of bytes, and a repeated field is an array of its values (systemd:
//! src/shared/logs-show.c; man journalctl).

use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::journal::{JournalEvent, MAX_MESSAGE_CHARS};
use crate::parse::journal::entry::JournalFields;

/// The fields that the parser needs, for `journalctl --output-fields`.
pub const FIELDS: &str = "_TRANSPORT,_SYSTEMD_UNIT,_SYSTEMD_CGROUP,_UID,_PID,_KERNEL_DEVICE,\
    SYSLOG_IDENTIFIER,SYSLOG_PID,SYSLOG_FACILITY,PRIORITY,MESSAGE";

/// Parses one line of `journalctl -o json` into the fields that are used.
pub(super) fn parse_fields(text: &str) -> Result<JournalFields, serde_json::Error> {
    let mut fields: Map<String, Value> = serde_json::from_str(text)?;
    // An overlong unit or control group must not pass for a missing one.
    let [unit, cgroup] = ["_SYSTEMD_UNIT", "_SYSTEMD_CGROUP"]
        .map(|name| Some(text_of(fields.remove(name)?).unwrap_or_default()));

    let mut take = |name: &str| text_of(fields.remove(name)?);
    let cursor = take("__CURSOR");
    let stamp = take("__REALTIME_TIMESTAMP").and_then(|stamp| parse_microseconds(&stamp));
    let uptime_us = take("__MONOTONIC_TIMESTAMP").and_then(|stamp| stamp.parse::<u64>().ok());
    let priority = take("PRIORITY").and_then(|level| level.parse().ok());
    let message = take("MESSAGE").unwrap_or_default();
    Ok(JournalFields {
        plain: JournalEvent {
            uptime_ms: uptime_us.map(|microseconds| microseconds / 1_000),
            time: stamp.or_else(|| time_in_cursor(cursor.as_deref()?)),
            cursor,
            boot_id: take("_BOOT_ID"),
            identifier: take("SYSLOG_IDENTIFIER"),
            priority: priority.filter(|level| *level <= 7),
            message: message.trim().chars().take(MAX_MESSAGE_CHARS).collect(),
            ..JournalEvent::default()
        },
        transport: take("_TRANSPORT"),
        unit,
        cgroup,
        uid: take("_UID"),
        pid: take("_PID"),
        syslog_pid: take("SYSLOG_PID"),
        facility: take("SYSLOG_FACILITY"),
        device: take("_KERNEL_DEVICE"),
        message,
    })
}

/// Converts a field to text, or treats it as missing without failing the entry. A repeated field
/// gives its first value.
fn text_of(value: Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.to_string()),
        Value::Array(all) => {
            let byte = |value: &Value| u8::try_from(value.as_u64()?).ok();
            let bytes: Option<Vec<u8>> = all.iter().map(byte).collect();
            match bytes {
                Some(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
                None => all.into_iter().find_map(text_of),
            }
        }
        Value::Null | Value::Bool(_) | Value::Object(_) => None,
    }
}

/// Parses a time given in microseconds since 1970.
fn parse_microseconds(microseconds: &str) -> Option<Timestamp> {
    let microseconds = microseconds.trim().parse().ok()?;
    Timestamp::from_microsecond(microseconds).ok()
}

/// Extracts the time from the hexadecimal `t=` field of a journal cursor:
/// `s=…;i=…;b=…;m=…;t=643f8b3e6c1a0;x=…`.
fn time_in_cursor(cursor: &str) -> Option<Timestamp> {
    let stamp = cursor.split(';').find_map(|part| part.strip_prefix("t="))?;
    let microseconds = i64::from_str_radix(stamp, 16).ok()?;
    Timestamp::from_microsecond(microseconds).ok()
}
