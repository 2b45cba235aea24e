//! Bounds the cost of a kernel that repeats itself, as one with a failing disk does.
//!
//! The first lines of a shape in each minute become events, and the rest is only counted. If that
//! rest is too much to read, the reader skips the kernel's lines up to the present. In a storm of
//! mere information it skips only that, and still reads every warning.

use facts::journal::{JournalEvent, Meaning, Tally};

/// The number of lines of one shape, and of all shapes, that become events in a minute.
const MAX_OF_A_SHAPE: u32 = 10;
const MAX_OF_ALL: u32 = 300;
/// One read skips ahead after this many repeats, or lines of no interest, within a minute.
const MAX_FOLDED: u32 = 1_000;

/// The lines of the kernel that a read leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skip {
    /// Those below the level of warnings.
    Information,
    All,
}

#[derive(Debug, Default)]
pub(super) struct Storm {
    boot_minutes: u64,
    tally: Tally,
    minute: Option<i64>,
    admitted: u32,
    /// The lines that this read has folded in `minute`.
    folded: u32,
    /// A minute of uptime, and the lines of no interest that this read has passed in it.
    passed: (u64, u32),
}

impl Storm {
    pub(super) fn new(boot_minutes: u64) -> Self {
        Self {
            boot_minutes,
            ..Self::default()
        }
    }

    pub(super) fn begin_read(&mut self) {
        self.folded = 0;
        self.passed = (0, 0);
    }

    /// Counts a line of the kernel that is no event.
    pub(super) fn count_ignored_line(&mut self, uptime_us: u64) {
        let minute = uptime_us / 60_000_000;
        match &mut self.passed {
            (counted, lines) if *counted == minute => *lines = lines.saturating_add(1),
            passed => *passed = (minute, 1),
        }
    }

    /// Counts a line, and returns whether it is within this minute's limits for storing and
    /// sending.
    pub(super) fn admits(&mut self, line: &JournalEvent) -> bool {
        if !is_foldable(line) {
            return true;
        }

        let minute = line.time.map(|time| time.as_second() / 60);
        if minute != self.minute {
            (self.minute, self.admitted, self.folded) = (minute, 0, 0);
        }

        let alike = self
            .tally
            .add(line)
            .map_or(0, |repeat| repeat.in_last_minute());
        let is_first_fault = alike == 1 && line.is_fault();
        if (alike <= MAX_OF_A_SHAPE && self.admitted < MAX_OF_ALL)
            || (is_first_fault && self.admitted < 2 * MAX_OF_ALL)
        {
            self.admitted += 1;
            return true;
        }
        self.folded = self.folded.saturating_add(1);
        false
    }

    /// Returns which of the kernel's lines this read should leave out, if there are too many.
    pub(super) fn lines_to_skip(&self) -> Option<Skip> {
        if self.folded >= MAX_FOLDED {
            return Some(Skip::All);
        }

        let (minute, lines) = self.passed;
        (minute >= self.boot_minutes && lines >= MAX_FOLDED).then_some(Skip::Information)
    }
}

/// Returns whether repeats of this kernel line may be only counted. Rules need each of the other
/// lines, in order.
fn is_foldable(line: &JournalEvent) -> bool {
    line.is_from_kernel()
        && !matches!(
            line.meaning,
            Some(
                Meaning::Started
                    | Meaning::WatchdogRanOut
                    | Meaning::CardHung
                    | Meaning::CardIsBack
                    | Meaning::CarrierLost
                    | Meaning::OwnFrameReturned
            )
        )
}
