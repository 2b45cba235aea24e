//! The operator's routes: which alerts go to which receivers, and when.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::civil::Weekday;
use jiff::tz::TimeZone;

use crate::problem::FindingRecord;
use facts::name::NodeName;
use health::element::pattern::Pattern;
use judge::finding::Severity;

/// All routes and all receivers of a collector.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    pub receivers: BTreeSet<String>,
    pub routes: Vec<Route>,
    /// The base URL of the web UI, without a trailing `/`. Empty if none is configured.
    pub page: String,
    /// The time zone for Monday's weekly message. `None` disables the message.
    pub weekly: Option<TimeZone>,
}

/// Selects the problems that go to a set of receivers. An empty filter matches everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub to: BTreeSet<String>,
    /// The minimum severity.
    pub severity: Severity,
    pub rules: Vec<Pattern>,
    pub nodes: Vec<Pattern>,
    /// Patterns for the cluster's name or id.
    pub clusters: Vec<Pattern>,
    /// The times at which the route applies. `None` means always.
    pub times: Option<Times>,
    /// The interval of reminders about an open problem. `None` disables them.
    pub repeat_ms: Option<i64>,
    /// Whether to send a message when a problem is resolved.
    pub sends_resolved: bool,
}

/// A range of hours on certain days, in a time zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Times {
    /// Empty means every day. A range that crosses midnight belongs to the day on which it begins.
    pub days: Vec<Weekday>,
    /// Minutes since midnight; `from == to` is all day, `from > to` goes over midnight.
    pub from_min: i32,
    pub to_min: i32,
    pub zone: TimeZone,
}

impl Times {
    /// Whether this time is within the hours. An invalid time is, so that no alert is lost.
    pub fn contains(&self, unix_ms: i64) -> bool {
        let Ok(at) = Timestamp::from_millisecond(unix_ms) else {
            return true;
        };
        let at = at.to_zoned_datetime(self.zone.clone());
        let minute = i32::from(at.hour()) * 60 + i32::from(at.minute());
        let (today, yesterday) = (at.weekday(), at.weekday().previous());

        if self.from_min == self.to_min {
            return self.has_day(today);
        }
        if self.from_min < self.to_min {
            return self.has_day(today) && (self.from_min..self.to_min).contains(&minute);
        }
        (self.has_day(today) && minute >= self.from_min)
            || (self.has_day(yesterday) && minute < self.to_min)
    }

    fn has_day(&self, day: Weekday) -> bool {
        self.days.is_empty() || self.days.contains(&day)
    }
}

impl Route {
    /// Whether the route matches this finding of this cluster at `unix_ms`.
    pub fn matches(&self, record: &FindingRecord, cluster: [&str; 2], unix_ms: i64) -> bool {
        let nodes: Vec<&str> = record.details.nodes.iter().map(NodeName::as_str).collect();
        let times = self.times.as_ref();
        record.details.severity >= self.severity
            && filter_matches(&self.rules, &[record.rule.name])
            && times.is_none_or(|times| times.contains(unix_ms))
            && filter_matches(&self.nodes, &nodes)
            && filter_matches(&self.clusters, &cluster)
    }
}

/// Whether a filter is empty, or one of its patterns matches one of the names.
fn filter_matches(patterns: &[Pattern], names: &[&str]) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches_any(pattern, names))
}

fn matches_any(pattern: &Pattern, names: &[&str]) -> bool {
    names.iter().any(|name| pattern.matches(name))
}

impl Policy {
    /// Whether any route sends a loss of quorum in this cluster, given by name and id, at any hour.
    pub fn routes_quorum_loss(&self, cluster: [&str; 2]) -> bool {
        let rule = judge::rule::names::QUORUM_LOST.name;
        self.routes.iter().any(|route| {
            !route.to.is_empty()
                && filter_matches(&route.rules, &[rule])
                && filter_matches(&route.clusters, &cluster)
        })
    }

    /// The cluster patterns of the routes that match none of these names and ids. Empty while no
    /// cluster is known.
    pub fn unmatched_clusters(&self, known: &[&str]) -> BTreeSet<String> {
        if known.is_empty() {
            return BTreeSet::new();
        }

        self.routes
            .iter()
            .flat_map(|route| &route.clusters)
            .filter(|pattern| !matches_any(pattern, known))
            .map(ToString::to_string)
            .collect()
    }

    /// The receivers of the weekly message: those that get all warnings of this cluster.
    pub(super) fn weekly_receivers(&self, cluster: [&str; 2]) -> BTreeSet<String> {
        let mut receivers = BTreeSet::new();
        for route in &self.routes {
            if route.severity < Severity::Critical
                && route.rules.is_empty()
                && route.nodes.is_empty()
                && filter_matches(&route.clusters, &cluster)
            {
                receivers.extend(route.to.iter().cloned());
            }
        }
        receivers
    }

    /// Maps each receiver's name to the routes that send to it.
    pub fn routes_by_receiver(&self) -> BTreeMap<&str, Vec<&Route>> {
        let mut by_receiver = BTreeMap::new();
        for receiver in &self.receivers {
            let routes = self
                .routes
                .iter()
                .filter(|route| route.to.contains(receiver));
            by_receiver.insert(receiver.as_str(), Vec::from_iter(routes));
        }
        by_receiver
    }
}
