//! Alert routing: `[alerts]` and `[[route]]`.

use std::collections::BTreeSet;
use std::time::Duration;

use alerts::alert::{Grouping, Policy, Route, Times};
use config_file::value::{invalid_value, text, texts, whole_number, yes_or_no};
use config_file::{KeyConflict, Parsed, Value};
use health::pattern::Pattern;
use jiff::civil::Weekday;
use jiff::tz::TimeZone;
use judge::finding::Severity;
use judge::rule;

use super::Config;
use crate::notify::{DeliveryConfig, Heartbeat};

/// The upper limit of `alerts.settle_ms`, the wait for all effects of one failure to arrive.
const MAX_SETTLE_MS: u32 = 60_000;
const MAX_REPEAT_H: u32 = 24 * 365;
const DAYS: [(&str, Weekday); 7] = [
    ("mon", Weekday::Monday),
    ("tue", Weekday::Tuesday),
    ("wed", Weekday::Wednesday),
    ("thu", Weekday::Thursday),
    ("fri", Weekday::Friday),
    ("sat", Weekday::Saturday),
    ("sun", Weekday::Sunday),
];
const WHOLE_DAY: &str = "00:00-24:00";

config_file::keys! {
    struct RouteRow;
    check check_route;
    /// Patterns for the names of the receivers.
    "to" => to: Vec<Pattern> = Vec::new(), parse_patterns;
    "severity" => severity: Severity = Severity::Warning, parse_severity;
    "rules" => rules: Vec<Pattern> = Vec::new(), parse_rule_patterns;
    "nodes" => nodes: Vec<Pattern> = Vec::new(), parse_patterns;
    "clusters" => clusters: Vec<Pattern> = Vec::new(), parse_patterns;
    /// If empty, the route applies every day.
    "days" => days: Vec<Weekday> = Vec::new(), parse_weekdays;
    "hours" => hours: Hours = Hours::default(), parse_hours;
    "zone" => zone: Zone = Zone::default(), parse_time_zone;
    "group" => group: Grouping = Grouping::Incident, parse_grouping;
    /// Hours between reminders; 0 disables them.
    "repeat_h" => repeat_h: u32 = 24, parse_repeat_hours;
    "resolved" => resolved: bool = true, yes_or_no;
}

/// A daily time range, in minutes since midnight.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Hours {
    from_min: i32,
    to_min: i32,
}

/// A named time zone; UTC by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Zone(TimeZone);

impl Default for Zone {
    fn default() -> Self {
        Self(TimeZone::UTC)
    }
}

impl Config {
    /// Builds the delivery configuration. Its secrets are read later.
    ///
    /// Without routes, all receivers get every warning and critical alert. Messages link to `page_url`,
    /// unless `alerts.page` has another address.
    pub(crate) fn delivery_config(&self, page_url: &str) -> DeliveryConfig {
        let mut policy = self.policy();
        if policy.page.is_empty() {
            page_url.clone_into(&mut policy.page);
        }
        DeliveryConfig {
            receivers: self.receivers.clone(),
            policy,
            heartbeat: self.heartbeat(),
        }
    }

    /// Builds the alert routing policy. Without configured routes, one default route leads to all
    /// receivers.
    pub(crate) fn policy(&self) -> Policy {
        let names = self.receivers.names();
        let receivers: BTreeSet<String> = names.into_iter().map(str::to_owned).collect();
        let mut routes: Vec<Route> = self
            .routes
            .iter()
            .map(|row| row.to_route(&receivers))
            .collect();
        if routes.is_empty() {
            routes.push(default_route(&receivers));
        }
        Policy {
            receivers,
            routes,
            page: self.alerts_page.clone(),
            weekly: self.alerts_weekly.then(TimeZone::system),
        }
    }

    /// Returns `None` if no heartbeat is configured.
    pub(crate) fn heartbeat(&self) -> Option<Heartbeat> {
        self.heartbeat_url.is_set().then(|| Heartbeat {
            url: self.heartbeat_url.clone(),
            every: Duration::from_secs(u64::from(self.heartbeat_every_s)),
        })
    }
}

/// Returns the route of a configuration that has none.
pub(crate) fn default_route(receivers: &BTreeSet<String>) -> Route {
    Route {
        to: receivers.clone(),
        ..RouteRow::default().to_route(receivers)
    }
}

impl RouteRow {
    fn to_route(&self, receivers: &BTreeSet<String>) -> Route {
        let is_always = self.days.is_empty() && self.hours.from_min == self.hours.to_min;
        let times = Times {
            days: self.days.clone(),
            from_min: self.hours.from_min,
            to_min: self.hours.to_min,
            zone: self.zone.0.clone(),
        };
        Route {
            to: receivers
                .iter()
                .filter(|name| self.leads_to(name))
                .cloned()
                .collect(),
            severity: self.severity,
            rules: self.rules.clone(),
            nodes: self.nodes.clone(),
            clusters: self.clusters.clone(),
            times: (!is_always).then_some(times),
            grouping: self.group,
            repeat_ms: (self.repeat_h > 0).then(|| i64::from(self.repeat_h) * 3_600_000),
            sends_resolved: self.resolved,
        }
    }

    /// Whether the route leaves out some warnings or critical alerts.
    pub(super) fn has_filter(&self) -> bool {
        self.severity > Severity::Warning
            || !self.rules.is_empty()
            || !self.nodes.is_empty()
            || !self.clusters.is_empty()
            || !self.days.is_empty()
            || self.hours.from_min != self.hours.to_min
    }

    pub(super) fn leads_to(&self, receiver: &str) -> bool {
        self.to.iter().any(|to| to.matches(receiver))
    }
}

/// Finds routes with unknown receivers, and receivers that are in no route.
pub(super) fn conflicts(config: &Config) -> Vec<KeyConflict> {
    let names = config.receivers.names();
    let mut found = Vec::new();
    for (row, route) in config.routes.iter().enumerate() {
        for to in &route.to {
            if !names.iter().any(|name| to.matches(name)) {
                let known = match names.as_slice() {
                    [] => "there is none".to_owned(),
                    names => format!("there are {}", names.join(", ")),
                };
                let why = format!("has the unknown receiver {:?}: {known}", to.to_string());
                found.push(KeyConflict::new("route.to", why).in_row(row));
            }
        }
    }

    for named in config.receivers.named() {
        let name = named.receiver.name();
        let is_routed =
            config.routes.is_empty() || config.routes.iter().any(|route| route.leads_to(name));
        if !name.is_empty() && !is_routed {
            let why = format!(
                "{name:?} is in no [[route]], so it would get no alerts: add it to a route, or remove it"
            );
            found.push(KeyConflict::new(named.name_key, why).in_row(named.row));
        }
    }
    found
}

fn check_route(row: &RouteRow) -> Vec<KeyConflict> {
    if row.to.is_empty() {
        return vec![KeyConflict::new("to", "is missing: name a receiver")];
    }
    Vec::new()
}

pub(super) fn parse_settle_ms(value: &Value<'_>) -> Parsed<u32> {
    whole_number(value, "milliseconds", &(0..=MAX_SETTLE_MS))
}

/// Parses the web UI's URL for links in alerts. An empty string means no link.
pub(super) fn parse_page_url(value: &Value<'_>) -> Parsed<String> {
    const ALLOWED: &str = "an address that begins with https:// or http://, in quotes";
    let page = text(value, ALLOWED)?;
    let is_valid = page.is_empty()
        || ((page.starts_with("https://") || page.starts_with("http://"))
            && !page.contains(char::is_whitespace)
            && page.len() < 500);
    if is_valid {
        Ok(page.trim_end_matches('/').to_owned())
    } else {
        Err(invalid_value(ALLOWED, format_args!("{page:?}")))
    }
}

pub(super) fn parse_heartbeat_every_s(value: &Value<'_>) -> Parsed<u32> {
    whole_number(value, "seconds", &(10..=86_400))
}

fn parse_severity(value: &Value<'_>) -> Parsed<Severity> {
    const ALLOWED: &str = "\"info\", \"warning\" or \"critical\"";
    match text(value, ALLOWED)? {
        "info" => Ok(Severity::Info),
        "warning" => Ok(Severity::Warning),
        "critical" => Ok(Severity::Critical),
        other => Err(invalid_value(ALLOWED, format_args!("{other:?}"))),
    }
}

fn parse_patterns(value: &Value<'_>) -> Parsed<Vec<Pattern>> {
    const ALLOWED: &str = "a list of patterns in quotes, such as [\"pve-0[1-4]\", \"lab-*\"]";
    let mut patterns = Vec::new();
    for pattern in texts(value, ALLOWED)? {
        patterns.push(Pattern::new(pattern).map_err(|bad| format!("must be {ALLOWED}: {bad}"))?);
    }
    Ok(patterns)
}

/// Parses a route's rule patterns. Rejects a pattern that matches no rule, because a typo would
/// silently suppress that rule's alerts.
fn parse_rule_patterns(value: &Value<'_>) -> Parsed<Vec<Pattern>> {
    let patterns = parse_patterns(value)?;
    for pattern in &patterns {
        if !rule::all().any(|rule| pattern.matches(rule.name)) {
            return Err(format!(
                "has the unknown rule {:?}: the pages of `quorate explain` list the names",
                pattern.to_string()
            ));
        }
    }
    Ok(patterns)
}

fn parse_weekdays(value: &Value<'_>) -> Parsed<Vec<Weekday>> {
    const ALLOWED: &str =
        "a list of days: \"mon\", \"tue\", \"wed\", \"thu\", \"fri\", \"sat\", \"sun\"";
    let mut days = Vec::new();
    for name in texts(value, ALLOWED)? {
        let Some((_, day)) = DAYS.iter().find(|(known, _)| *known == name) else {
            return Err(invalid_value(ALLOWED, format_args!("{name:?}")));
        };
        days.push(*day);
    }
    Ok(days)
}

fn parse_hours(value: &Value<'_>) -> Parsed<Hours> {
    const ALLOWED: &str = "hours such as \"08:00-18:00\", or \"22:00-06:00\" for a night";
    let hours = text(value, ALLOWED)?;
    if hours == WHOLE_DAY {
        return Ok(Hours::default());
    }

    parse_time_range(hours).ok_or_else(|| invalid_value(ALLOWED, format_args!("{hours:?}")))
}

/// Parses `HH:MM-HH:MM`. The two times must differ.
fn parse_time_range(range: &str) -> Option<Hours> {
    let (from, to) = range.split_once('-')?;
    let from_min = parse_minute_of_day(from)?;
    let to_min = if to == "24:00" {
        0
    } else {
        parse_minute_of_day(to)?
    };
    (from_min != to_min).then_some(Hours { from_min, to_min })
}

fn parse_minute_of_day(clock: &str) -> Option<i32> {
    let (hour, minute) = clock.split_once(':')?;
    let (hour, minute) = (parse_two_digits(hour)?, parse_two_digits(minute)?);
    (hour < 24 && minute < 60).then_some(hour * 60 + minute)
}

fn parse_two_digits(digits: &str) -> Option<i32> {
    if digits.len() != 2 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

fn parse_time_zone(value: &Value<'_>) -> Parsed<Zone> {
    const ALLOWED: &str =
        "the name of a time zone that this system knows, such as \"Europe/Vienna\" or \"UTC\"";
    let name = text(value, ALLOWED)?;
    // UTC works without the system's time zone database.
    if name == "UTC" {
        return Ok(Zone::default());
    }
    TimeZone::get(name)
        .map(Zone)
        .map_err(|_| invalid_value(ALLOWED, format_args!("{name:?}")))
}

fn parse_grouping(value: &Value<'_>) -> Parsed<Grouping> {
    const ALLOWED: &str = "\"incident\", \"rule\", \"node\" or \"cluster\"";
    match text(value, ALLOWED)? {
        "incident" => Ok(Grouping::Incident),
        "rule" => Ok(Grouping::Rule),
        "node" => Ok(Grouping::Node),
        "cluster" => Ok(Grouping::Cluster),
        other => Err(invalid_value(ALLOWED, format_args!("{other:?}"))),
    }
}

fn parse_repeat_hours(value: &Value<'_>) -> Parsed<u32> {
    whole_number(value, "hours", &(0..=MAX_REPEAT_H))
}
