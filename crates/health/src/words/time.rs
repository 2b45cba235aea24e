//! The times in sentences. They are in the machine's time zone, and name it.

use std::sync::OnceLock;

use jiff::Timestamp;
use jiff::tz::TimeZone;

static ZONE: OnceLock<TimeZone> = OnceLock::new();

/// Sets the time zone of all sentences, once at the start of a program. Until then it is UTC.
pub fn set_time_zone(zone: TimeZone) {
    ZONE.get_or_init(|| zone);
}

fn format(unix_ms: i64, pattern: &str) -> String {
    let Ok(at) = Timestamp::from_millisecond(unix_ms) else {
        return "an unknown time".to_owned();
    };
    let zone = ZONE.get().cloned().unwrap_or(TimeZone::UTC);
    at.to_zoned_datetime(zone).strftime(pattern).to_string()
}

/// Formats a Unix time in milliseconds as `2026-11-21 14:02 CET`.
pub fn clock(unix_ms: i64) -> String {
    format(unix_ms, "%F %R %Z")
}

/// Formats a Unix time in milliseconds as `2026-11-21 14:02:11 CET`.
pub fn exact_time(unix_ms: i64) -> String {
    format(unix_ms, "%F %T %Z")
}

/// Formats a Unix time in milliseconds as `21 Nov`.
pub fn day(unix_ms: i64) -> String {
    format(unix_ms, "%-d %b")
}

/// Formats a Unix time in milliseconds as `21 Nov at 14:02 CET`.
pub fn day_and_time(unix_ms: i64) -> String {
    format(unix_ms, "%-d %b at %R %Z")
}

/// Formats a Unix time in milliseconds as `03:13:05 CET`.
pub fn time_of_day(unix_ms: i64) -> String {
    format(unix_ms, "%T %Z")
}

/// Formats a period as `2026-11-21 14:02 to 15:02 CET`. The second date appears only if it differs.
pub fn period(from_unix_ms: i64, to_unix_ms: i64) -> String {
    let is_same_day = format(from_unix_ms, "%F") == format(to_unix_ms, "%F");
    let end = if is_same_day { "%R %Z" } else { "%F %R %Z" };
    format!(
        "{} to {}",
        format(from_unix_ms, "%F %R"),
        format(to_unix_ms, end)
    )
}

/// Formats a Unix time in milliseconds as `03:13 CET`.
pub fn hour_and_minute(unix_ms: i64) -> String {
    format(unix_ms, "%R %Z")
}

/// Formats milliseconds as `42 s`, `7 min`, `3 h 5 min` or `2 d 4 h`.
pub fn format_duration(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {} min", minutes % 60),
        (days, hours, _) => format!("{days} d {} h", hours % 24),
    }
}
