//! A journal cursor, which identifies an entry and its position: `s=…;i=…;b=…;m=…;t=…;x=…` (see
//! `sd_journal_get_cursor`). `s` is the journal and `i` the sequence number in it, `b` the boot,
//! `m` monotonic microseconds, `t` the wall clock and `x` a hash of the content.

use jiff::Timestamp;

use crate::spool::MAX_CURSOR_BYTES;

/// The position of one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cursor {
    text: String,
    journal: String,
    number: u64,
    boot: String,
    monotonic_us: u64,
    wall_us: u64,
    hash: String,
}

impl Cursor {
    /// Parses a cursor. Returns `None` if it is incomplete or longer than any that journald
    /// creates.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_CURSOR_BYTES {
            return None;
        }

        Some(Self {
            text: text.to_owned(),
            journal: cursor_field(text, "s")?.to_owned(),
            number: hex_field(text, "i")?,
            boot: cursor_field(text, "b")?.to_owned(),
            monotonic_us: hex_field(text, "m")?,
            wall_us: hex_field(text, "t")?,
            hash: cursor_field(text, "x")?.to_owned(),
        })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn time(&self) -> Option<Timestamp> {
        Timestamp::from_microsecond(i64::try_from(self.wall_us).ok()?).ok()
    }

    /// Returns whether both cursors refer to the same entry. The sequence numbers can differ,
    /// because they change when journald moves an entry from `/run` to `/var`.
    pub(crate) fn is_same_entry(&self, other: &Self) -> bool {
        if self.journal == other.journal {
            return self.number == other.number;
        }
        self.is_of_boot(&other.boot)
            && self.monotonic_us == other.monotonic_us
            && self.wall_us == other.wall_us
            && self.hash == other.hash
    }

    /// Returns whether this entry comes after `other`.
    pub(crate) fn is_after(&self, other: &Self) -> bool {
        if self.journal == other.journal {
            self.number > other.number
        } else if self.is_of_boot(&other.boot) {
            self.monotonic_us > other.monotonic_us
        } else {
            self.wall_us > other.wall_us
        }
    }

    /// Returns whether the entry is from the boot `id`, written with or without dashes.
    pub(crate) fn is_of_boot(&self, id: &str) -> bool {
        self.boot.replace('-', "") == id.replace('-', "")
    }

    pub(crate) fn boot(&self) -> &str {
        &self.boot
    }

    /// Microseconds from the boot to the entry.
    pub(crate) fn monotonic_us(&self) -> u64 {
        self.monotonic_us
    }
}

fn cursor_field<'a>(cursor: &'a str, key: &str) -> Option<&'a str> {
    cursor
        .split(';')
        .find_map(|part| part.strip_prefix(key)?.strip_prefix('='))
}

fn hex_field(cursor: &str, key: &str) -> Option<u64> {
    u64::from_str_radix(cursor_field(cursor, key)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(journal: &str, number: u64, monotonic: u64) -> Cursor {
        Cursor::parse(&format!(
            "s={journal};i={number:x};b=b0;m={monotonic:x};t=643f8b3e6c1a0;x=5"
        ))
        .unwrap()
    }

    #[test]
    fn cursor_still_matches_after_journald_moves_the_entry_to_disk() {
        let in_memory = cursor("aa", 10, 500);
        let on_disk = cursor("bb", 3, 500);
        assert!(in_memory.is_same_entry(&on_disk));
        assert!(!in_memory.is_same_entry(&cursor("aa", 11, 500)));
        assert!(cursor("aa", 11, 500).is_after(&in_memory));
        assert!(cursor("bb", 4, 501).is_after(&in_memory));
        assert!(!on_disk.is_after(&in_memory));
        assert_eq!(in_memory.time().unwrap().as_microsecond(), 0x643f8b3e6c1a0);
    }

    #[test]
    fn incomplete_cursor_is_rejected() {
        for text in ["", "s=1;i=2", "s=1;i=zz;b=1;m=1;t=1;x=1"] {
            assert_eq!(Cursor::parse(text), None);
        }
    }
}
