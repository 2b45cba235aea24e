//! The times in sentences. They are in the machine's time zone, and name it.

use std::sync::OnceLock;

use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

static ZONE: OnceLock<TimeZone> = OnceLock::new();

/// Sets the time zone of all sentences, once at the start of a program. Until then it is UTC.
pub fn set_time_zone(zone: TimeZone) {
    ZONE.get_or_init(|| zone);
}

fn local(unix_ms: i64) -> Zoned {
    let at = Timestamp::from_millisecond(unix_ms).unwrap_or_default();
    at.to_zoned(ZONE.get().cloned().unwrap_or(TimeZone::UTC))
}

/// Formats a Unix time in milliseconds as `2026-11-21 14:02 CET`.
pub fn clock(unix_ms: i64) -> String {
    local(unix_ms).strftime("%F %R %Z").to_string()
}

/// Formats a Unix time in milliseconds as `2026-11-21 14:02:11 CET`.
pub fn exact_time(unix_ms: i64) -> String {
    local(unix_ms).strftime("%F %T %Z").to_string()
}

/// Formats a Unix time in milliseconds as `03:13:05 CET`.
pub fn time_of_day(unix_ms: i64) -> String {
    local(unix_ms).strftime("%T %Z").to_string()
}

/// Formats a period as `2026-11-21 14:02 to 15:02 CET`. The second date appears only if it differs.
pub fn period(from_unix_ms: i64, to_unix_ms: i64) -> String {
    let (from, to) = (local(from_unix_ms), local(to_unix_ms));
    let end = if from.date() == to.date() {
        "%R %Z"
    } else {
        "%F %R %Z"
    };
    format!("{} to {}", from.strftime("%F %R"), to.strftime(end))
}
