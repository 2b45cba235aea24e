//! Parses and classifies the output of `journalctl -o json`, one entry per line. The journal's
//! fields identify the sender first, and only then is the text examined.

mod card;
mod entry;
mod json;
mod kernel;
mod meaning;
mod phrase;
mod storage;
mod systemd;

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use crate::journal::{Journal, JournalEvent, LastEntries, MAX_EVENTS};
use crate::text::{BadLine, BadLines, Parsed, Unreadable, lines};
pub use entry::programs;
pub use json::FIELDS;
pub use storage::attribute_volume;

/// The longest line that is read. `journalctl` itself leaves out fields of more than 4 kB unless
/// told otherwise.
pub const MAX_LINE_BYTES: usize = 256 << 10;
/// The output of `journalctl` when no entry matches.
const NO_ENTRIES: &str = "-- No entries --";

/// One entry from any program.
#[derive(Debug, Clone, PartialEq)]
pub struct JournalEntry {
    /// The journal's unique id and position of the entry.
    pub cursor: Option<String>,
    pub time: Option<Timestamp>,
    pub is_from_kernel: bool,
    /// The entry as an event. `None` if its sender or its message is irrelevant.
    pub event: Option<JournalEvent>,
}

/// Reads one line, which is one entry.
pub fn parse_line(line: &str) -> Result<JournalEntry, Unreadable> {
    if line.len() > MAX_LINE_BYTES {
        return Err(Unreadable::foreign(line));
    }
    let entry = json::parse_fields(line).map_err(|error| Unreadable::from_json(line, &error))?;
    Ok(JournalEntry {
        cursor: entry.plain.cursor.clone(),
        time: entry.plain.time,
        is_from_kernel: entry.is_from_kernel(),
        event: entry.into_event(),
    })
}

/// Reads one line like [`parse_line`], but also keeps the warnings of root's other programs. These
/// are not classified, and can only be quoted.
pub(super) fn parse_event_or_warning(line: &str) -> Option<JournalEvent> {
    let entry = json::parse_fields(line).ok()?;
    let warning = entry.is_other_root_warning().then(|| entry.plain.clone());
    entry.into_event().or(warning)
}

/// Parses the complete output. If there are too many events, the newest are kept.
pub fn parse(text: &str) -> Result<Parsed<Journal>, Unreadable> {
    let mut journal = Journal::default();
    let mut bad_lines = BadLines::default();
    for line in lines(text).filter(|line| !line.is_blank() && line.text != NO_ENTRIES) {
        match parse_line(line.text) {
            Ok(entry) => {
                journal.count(entry.time, entry.event.is_some());
                journal.events.extend(entry.event);
            }
            Err(error) => {
                journal.entries_unreadable += 1;
                bad_lines.push(BadLine::new(line, error.to_string()));
            }
        }
    }
    if journal.entries_read == 0 && !text.contains(NO_ENTRIES) {
        return Err(Unreadable::complaint(text));
    }
    let too_many = journal.events.len().saturating_sub(MAX_EVENTS);
    journal.events.drain(..too_many);
    journal.events_dropped = too_many as u64;
    Ok(bad_lines.with(journal))
}

/// An item of `journalctl --list-boots --output=json`. The times are in microseconds.
#[derive(serde::Deserialize)]
pub(super) struct ListedBoot {
    pub(super) boot_id: String,
    pub(super) first_entry: Option<i64>,
    pub(super) last_entry: i64,
}

/// Parses the output of `journalctl --list-boots --output=json`.
pub(super) fn listed_boots(text: &str) -> Result<Vec<ListedBoot>, Unreadable> {
    serde_json::from_str(text).map_err(|error| Unreadable::from_json(text, &error))
}

/// Returns the end of each boot in `journalctl --list-boots --output=json`.
pub fn last_entries(text: &str) -> Result<Parsed<LastEntries>, Unreadable> {
    let mut ends = LastEntries::new();
    for boot in listed_boots(text)? {
        if let Ok(time) = Timestamp::from_microsecond(boot.last_entry) {
            ends.insert(boot.boot_id, time);
        }
    }
    Ok(Parsed::whole(ends))
}
