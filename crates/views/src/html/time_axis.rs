//! The time axis of plots and of the history. Places are percentages, so a drawing fits any width
//! without stretching its text.

use askama::Template;
use jiff::Timestamp;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;
/// The distances between ticks. Beyond these, they are whole days.
const INTERVALS_MS: [i64; 8] = [
    5 * MINUTE_MS,
    15 * MINUTE_MS,
    30 * MINUTE_MS,
    HOUR_MS,
    2 * HOUR_MS,
    3 * HOUR_MS,
    6 * HOUR_MS,
    12 * HOUR_MS,
];
const MAX_TICKS: i64 = 9;
/// A narrower bar would be invisible.
const MIN_WIDTH: f64 = 0.6;

/// Renders as the ticks, in UTC. `plots.js` moves them to the reader's time zone.
#[derive(Debug, Clone, Copy, Template)]
#[template(path = "time_axis.svg")]
pub(crate) struct TimeAxis {
    pub(crate) from_unix_ms: i64,
    pub(crate) to_unix_ms: i64,
}

/// The place of a period on the axis.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Bar {
    pub(crate) x: f64,
    pub(crate) width: f64,
}

impl TimeAxis {
    /// Places a period on the axis. Returns `None` if it is outside.
    pub(crate) fn bar(&self, from_unix_ms: i64, to_unix_ms: i64) -> Option<Bar> {
        // A period ends before it begins if the clock was set back.
        if from_unix_ms.max(to_unix_ms) < self.from_unix_ms || from_unix_ms > self.to_unix_ms {
            return None;
        }

        let x = self.position_percent(from_unix_ms).min(100.0 - MIN_WIDTH);
        let width = round_to_hundredths(self.position_percent(to_unix_ms) - x).max(MIN_WIDTH);
        Some(Bar { x, width })
    }

    /// Places periods that are sorted by their start, and joins those that touch.
    pub(crate) fn bars(&self, periods: impl Iterator<Item = (i64, i64)>) -> Vec<Bar> {
        let mut joined: Vec<(i64, i64)> = Vec::new();
        for (from, to) in periods {
            match joined.last_mut() {
                Some((_, end)) if from <= *end => *end = to.max(*end),
                _ => joined.push((from, to)),
            }
        }
        joined
            .into_iter()
            .filter_map(|(from, to)| self.bar(from, to))
            .collect()
    }

    fn length_ms(&self) -> i64 {
        (self.to_unix_ms - self.from_unix_ms).max(1)
    }

    fn position_percent(&self, unix_ms: i64) -> f64 {
        let part = unix_ms.saturating_sub(self.from_unix_ms) as f64 / self.length_ms() as f64;
        round_to_hundredths(100.0 * part.clamp(0.0, 1.0))
    }

    fn tick_interval_ms(&self) -> i64 {
        let least_ms = self.length_ms() / MAX_TICKS;
        let short = INTERVALS_MS.into_iter().find(|ms| *ms > least_ms);
        short.unwrap_or((least_ms / DAY_MS + 1) * DAY_MS)
    }

    /// Returns the place and label of each tick. Midnight is labelled with its date.
    fn ticks(&self) -> Vec<(f64, String)> {
        let interval_ms = self.tick_interval_ms();
        let mut ticks = Vec::new();
        for index in self.from_unix_ms / interval_ms + 1..=(self.to_unix_ms - 1) / interval_ms {
            let unix_ms = index * interval_ms;
            let format = if unix_ms % DAY_MS == 0 {
                "%-d %b"
            } else {
                "%R"
            };
            if let Ok(at) = Timestamp::from_millisecond(unix_ms) {
                ticks.push((
                    self.position_percent(unix_ms),
                    at.strftime(format).to_string(),
                ));
            }
        }
        ticks
    }
}

fn round_to_hundredths(percent: f64) -> f64 {
    (percent * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hours(from: i64, to: i64) -> TimeAxis {
        TimeAxis {
            from_unix_ms: from * HOUR_MS,
            to_unix_ms: to * HOUR_MS,
        }
    }

    #[test]
    fn ticks_are_round_and_few() {
        let ticks = hours(18, 42).ticks();
        assert_eq!(ticks[0], (12.5, "21:00".to_owned()));
        assert_eq!(ticks[1], (25.0, "2 Jan".to_owned()));
        for length in 1..800 {
            let count = hours(5, 5 + length).ticks().len();
            assert!((3..=9).contains(&count), "{length} h: {count}");
        }
    }

    #[test]
    fn overlapping_bars_join_and_stay_inside() {
        let periods = [(-90, -70), (-60, 10), (5, 15), (60, 60), (95, 500)];
        let periods = periods.map(|(from, to)| (from * HOUR_MS, to * HOUR_MS));
        let expected = [(0.0, 15.0), (60.0, MIN_WIDTH), (95.0, 5.0)];
        assert_eq!(
            hours(0, 100).bars(periods.into_iter()),
            expected.map(|(x, width)| Bar { x, width })
        );
    }
}
