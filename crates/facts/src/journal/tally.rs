//! Folds repeated lines into counts, within fixed limits.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::JournalEvent;

/// The maximum number of different lines in a tally.
pub const MAX_SHAPES: usize = 64;
/// The number of minutes that a [`Repeat`] remembers.
pub const RECENT_MINUTES: usize = 5;

/// All lines of one shape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Repeat {
    /// The newest of the lines.
    pub line: JournalEvent,
    pub count: u64,
    pub first: Option<Timestamp>,
    /// The number of lines in each of the last [`RECENT_MINUTES`] minutes that had any, oldest first,
    /// with the time of that minute's first line.
    pub minutes: Vec<(Timestamp, u32)>,
}

impl Repeat {
    /// Counts one more line, and keeps it as the newest.
    fn add(&mut self, line: &JournalEvent) {
        self.count = self.count.saturating_add(1);
        self.line = JournalEvent {
            boot_id: None,
            cursor: None,
            ..line.clone()
        };

        let Some(time) = line.time else {
            return;
        };
        if let Some((began, count)) = self.minutes.last_mut()
            && time.as_second().abs_diff(began.as_second()) < 60
        {
            *count = count.saturating_add(1);
            return;
        }
        if self.minutes.len() >= RECENT_MINUTES {
            self.minutes.remove(0);
        }
        self.minutes.push((time, 1));
    }

    /// Returns how many lines came in the minute of the newest one.
    pub fn in_last_minute(&self) -> u32 {
        self.minutes.last().map_or(0, |(_, count)| *count)
    }

    /// Returns the first line of the text, and the count if there is more than one.
    pub fn quote(&self) -> String {
        let text = self.line.message.lines().next().unwrap_or_default();
        match self.count {
            0 | 1 => text.to_owned(),
            count => format!("{text} ({count} times)"),
        }
    }
}

/// Lines, counted by their shape. When it is full, a new shape replaces the least telling one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Tally {
    repeats: Vec<Repeat>,
}

impl Tally {
    /// Counts a line, and returns the lines of its shape.
    pub fn add(&mut self, line: &JournalEvent) -> Option<&Repeat> {
        let known = self
            .repeats
            .iter()
            .position(|repeat| repeat.line.is_like(line));
        let index = known.unwrap_or_else(|| self.insert_repeat(line));

        let repeat = self.repeats.get_mut(index)?;
        repeat.add(line);
        Some(repeat)
    }

    /// Appends an empty group for this line's shape and returns its index, evicting another group
    /// if the tally is full.
    fn insert_repeat(&mut self, line: &JournalEvent) -> usize {
        if self.repeats.len() >= MAX_SHAPES
            && let Some(index) = self.eviction_candidate()
        {
            self.repeats.remove(index);
        }

        self.repeats.push(Repeat {
            line: JournalEvent::default(),
            count: 0,
            first: line.time,
            minutes: Vec::new(),
        });
        self.repeats.len() - 1
    }

    /// Returns the index of the least important group, because users can cause warnings in endless
    /// shapes. A fault outlasts other lines, an error a warning, and a new line an old one.
    fn eviction_candidate(&self) -> Option<usize> {
        let lines = self.repeats.iter().map(|repeat| &repeat.line).enumerate();
        let least = lines.min_by_key(|(_, line)| (line.is_fault(), line.is_error(), line.time));
        least.map(|(index, _)| index)
    }

    /// Returns the shapes in the order of their first lines.
    pub fn repeats(&self) -> &[Repeat] {
        &self.repeats
    }

    pub fn retain(&mut self, keep: impl FnMut(&Repeat) -> bool) {
        self.repeats.retain(keep);
    }
}

impl JournalEvent {
    /// Whether both lines say the same about the same thing, and differ only in their numbers.
    pub fn is_like(&self, other: &Self) -> bool {
        self.meaning == other.meaning
            && self.identifier == other.identifier
            && self.daemon == other.daemon
            && self.card == other.card
            && self.device == other.device
            && self.shape().eq(other.shape())
    }

    /// Returns the words of the text, without numbers, addresses and names that contain a digit.
    pub fn shape(&self) -> impl Iterator<Item = &str> {
        let words = self.message.split(|letter: char| !letter.is_alphanumeric());
        words.filter(|word| {
            !word.bytes().any(|byte| byte.is_ascii_digit())
                && !word.bytes().all(|byte| byte.is_ascii_hexdigit())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::testing::kernel;

    #[test]
    fn lines_that_differ_in_numbers_are_folded() {
        let lines = [
            kernel(0, 3, "I/O error, dev sda, sector 8 op 0x0:(READ)"),
            kernel(1, 3, "I/O error, dev sdb, sector 8 op 0x0:(READ)"),
            kernel(70, 3, "I/O error, dev sda, sector 4096 op 0x0:(READ)"),
        ];
        let mut tally = Tally::default();
        for line in &lines {
            tally.add(line);
        }

        let [sda, sdb] = tally.repeats() else {
            panic!("{tally:?}");
        };
        assert_eq!(
            sda.quote(),
            "I/O error, dev sda, sector 4096 op 0x0:(READ) (2 times)"
        );
        assert_eq!((sda.first, sda.minutes.len()), (lines[0].time, 2));
        assert_eq!(sdb.count, 1);
    }

    #[test]
    fn endless_shapes_displace_no_fault() {
        let mut tally = Tally::default();
        tally.add(&kernel(0, 3, "I/O error, dev sda, sector 8"));
        for length in 1..4 * MAX_SHAPES {
            tally.add(&kernel(9, 3, &"x".repeat(length)));
        }

        assert_eq!(tally.repeats().len(), MAX_SHAPES);
        assert!(tally.repeats()[0].line.is_fault());
    }
}
