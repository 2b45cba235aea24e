//! Trends: a cluster's measurements over time, with the backups and setting changes that can
//! explain them.
//!
//! A [`Sampler`] adds the present to a [`Trends`]. [`Trends::merge`] joins periods, and downsamples
//! them if its own step is longer. A step without a value was not measured, and is never zero.

mod sampler;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use facts::name::{IfaceName, NodeName};
use serde::{Deserialize, Serialize};

pub use crate::cluster::settings::{Setting, SettingChange};
pub use sampler::Sampler;

/// A time in minutes since 1970, or a duration in minutes.
pub type Minutes = u32;

pub const DAY: Minutes = 24 * 60;
/// The step of recent trends, and how long it is kept.
pub const FINE_STEP: Minutes = 5;
pub const FINE_AGE: Minutes = 3 * DAY;
/// The step of older trends, and how long it is kept.
pub const COARSE_STEP: Minutes = 60;
pub const MAX_AGE: Minutes = 30 * DAY;
/// The step of a window that has too many hours for a plot.
const OVERVIEW_STEP: Minutes = 4 * 60;
/// The number of steps in a window.
const WINDOW_STEPS: Range<u32> = 24..300;

// These limits apply to each node, so that one node cannot crowd out the others.
const MAX_SERIES: usize = 100;
const MAX_CHANGES: usize = 100;
const MAX_BACKUPS: usize = 1_000;

/// Converts Unix milliseconds to minutes since 1970.
pub fn minutes(unix_ms: i64) -> Minutes {
    Minutes::try_from(unix_ms.max(0) / 60_000).unwrap_or(Minutes::MAX)
}

pub fn unix_ms(time: Minutes) -> i64 {
    i64::from(time) * 60_000
}

/// Returns the start of the step that contains `time`.
pub fn step_start(time: Minutes, step: Minutes) -> Minutes {
    time - time.checked_rem(step).unwrap_or_default()
}

/// Something that is measured over time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// The round-trip time to the slowest peer of a corosync link.
    LatencyUs,
    /// The sustained loss of pings to the worst peer of a corosync link.
    LossPermille,
    /// The number of times that a corosync link lost a peer.
    LinkDrops,
    Retransmits,
    PortErrors,
    /// The number of times that a port lost its carrier.
    PortFlaps,
    ReceivedKbps,
    SentKbps,
}

impl Metric {
    /// Combines two values of one step. Counts add up. Of levels the higher one stays, because an
    /// average would hide a bad minute.
    fn combine(self, known: u32, new: u32) -> u32 {
        match self {
            Self::LinkDrops | Self::Retransmits | Self::PortErrors | Self::PortFlaps => {
                known.saturating_add(new)
            }
            Self::LatencyUs | Self::LossPermille | Self::ReceivedKbps | Self::SentKbps => {
                known.max(new)
            }
        }
    }
}

/// The part of a node at which a metric is measured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    Node,
    Link(u8),
    Port(IfaceName),
}

/// The values of one metric at one origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    pub metric: Metric,
    pub origin: Origin,
    /// The values by the start of their step.
    pub points: BTreeMap<Minutes, u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTrends {
    pub series: Vec<Series>,
    /// The end of each backup by its start, both in Unix milliseconds.
    pub backups: BTreeMap<i64, i64>,
    pub changes: BTreeSet<SettingChange>,
    /// Whether a limit was reached, so that some series or the oldest entries are missing.
    pub is_truncated: bool,
}

impl NodeTrends {
    /// Adds a value to the step that starts at `start`.
    pub fn add(&mut self, metric: Metric, origin: &Origin, start: Minutes, value: u32) {
        let mut all = self.series.iter_mut();
        if let Some(series) = all.find(|series| series.metric == metric && series.origin == *origin)
        {
            let known = series.points.entry(start).or_default();
            *known = metric.combine(*known, value);
        } else if self.series.len() < MAX_SERIES {
            self.series.push(Series {
                metric,
                origin: origin.clone(),
                points: BTreeMap::from([(start, value)]),
            });
        } else {
            self.is_truncated = true;
        }
    }

    /// Records the period of a backup, or extends it. Beyond the limit, the oldest backup is
    /// dropped.
    fn add_backup(&mut self, from_unix_ms: i64, to_unix_ms: i64) {
        let end = self.backups.entry(from_unix_ms).or_insert(from_unix_ms);
        *end = to_unix_ms.max(*end);
        if self.backups.len() > MAX_BACKUPS {
            self.backups.pop_first();
            self.is_truncated = true;
        }
    }

    fn add_change(&mut self, change: SettingChange) {
        self.changes.insert(change);
        if self.changes.len() > MAX_CHANGES {
            self.changes.pop_first();
            self.is_truncated = true;
        }
    }

    /// Returns the times of all values, backups and setting changes.
    fn times(&self) -> impl Iterator<Item = Minutes> {
        let points = self
            .series
            .iter()
            .flat_map(|series| series.points.keys().copied());
        let backups = self.backups.iter().flat_map(|(from, to)| [*from, *to]);
        let changes = self.changes.iter().map(|change| change.at_unix_ms);
        points.chain(backups.chain(changes).map(minutes))
    }
}

/// The trends of a cluster over some period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trends {
    pub step: Minutes,
    pub nodes: BTreeMap<NodeName, NodeTrends>,
}

impl Trends {
    pub fn new(step: Minutes) -> Self {
        Self {
            step,
            nodes: BTreeMap::new(),
        }
    }

    /// Adds the part of `other` that is within `period`.
    pub fn merge(&mut self, other: &Self, period: &Range<Minutes>) {
        for (name, theirs) in &other.nodes {
            let own = self.nodes.entry(name.clone()).or_default();
            own.is_truncated |= theirs.is_truncated;

            for series in &theirs.series {
                for (time, value) in &series.points {
                    if period.contains(time) {
                        let start = step_start(*time, self.step);
                        own.add(series.metric, &series.origin, start, *value);
                    }
                }
            }
            for (from, to) in &theirs.backups {
                if minutes(*from) < period.end && minutes(*to) >= period.start {
                    own.add_backup(*from, *to);
                }
            }
            for change in &theirs.changes {
                if period.contains(&minutes(change.at_unix_ms)) {
                    own.add_change(change.clone());
                }
            }
        }
    }

    /// Returns the period that holds everything, or `None` if there is nothing.
    pub fn period(&self) -> Option<Range<Minutes>> {
        let times = || self.nodes.values().flat_map(NodeTrends::times);
        Some(times().min()?..times().max()?.saturating_add(1))
    }
}

/// A period of whole steps that suits a plot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    pub period: Range<Minutes>,
    pub step: Minutes,
}

impl Window {
    /// Limits the period to what is kept, picks the finest step for it, and widens it if it has
    /// only a few steps.
    pub fn new(from: Minutes, to: Minutes, now: Minutes) -> Self {
        let oldest = now.saturating_sub(MAX_AGE);
        let to = to.clamp(oldest, now);
        let from = from.clamp(oldest, to);

        for step in [FINE_STEP, COARSE_STEP] {
            let window = Self::with_step(from, to, now, step);
            let is_kept = step > FINE_STEP || now - window.period.start <= FINE_AGE;
            if is_kept && window.steps() < WINDOW_STEPS.end {
                return window;
            }
        }
        Self::with_step(from, to, now, OVERVIEW_STEP)
    }

    /// Rounds the period to whole steps, and widens it to the minimum number of them.
    fn with_step(from: Minutes, to: Minutes, now: Minutes, step: Minutes) -> Self {
        let min_length = WINDOW_STEPS.start * step;
        let margin = min_length.saturating_sub(to - from) / 2;

        let last = step_start(to.saturating_add(margin).min(now), step);
        let first = from
            .saturating_sub(margin)
            .min(last.saturating_sub(min_length));
        Self {
            period: step_start(first, step)..last.saturating_add(step),
            step,
        }
    }

    pub fn steps(&self) -> u32 {
        (self.period.end - self.period.start) / self.step
    }
}
