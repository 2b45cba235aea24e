//! Alert routing: `[alerts]` and `[[route]]`.

use std::collections::BTreeSet;
use std::time::Duration;

use alerts::alert::{Policy, Route, Times};
use health::element::pattern::Pattern;
use jiff::civil::Weekday;
use jiff::tz::TimeZone;
use judge::finding::Severity;
use judge::rule;
use serde::{Deserialize, Deserializer};

use super::Config;
use crate::notify::setting::{KeyError, must_be, parse_text};
use crate::notify::{DeliveryConfig, Heartbeat, Secret};

const MAX_PAGE_BYTES: usize = 500;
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

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct AlertsTable {
    weekly: bool,
    /// The URL of the web UI. If empty, messages link to the collector's own address.
    #[serde(deserialize_with = "parse_page_url")]
    pub(super) page: String,
    heartbeat_url: Secret,
    heartbeat_every_s: u32,
}

impl Default for AlertsTable {
    fn default() -> Self {
        Self {
            weekly: true,
            page: String::new(),
            heartbeat_url: Secret::Unset,
            heartbeat_every_s: 60,
        }
    }
}

impl AlertsTable {
    pub(super) fn errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        if !(10..=86_400).contains(&self.heartbeat_every_s) {
            let why = "must be from 10 to 86400";
            found.push(KeyError::new("alerts.heartbeat_every_s", why));
        }
        found
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct RouteRow {
    /// Patterns for the names of the receivers.
    pub(super) to: Vec<Pattern>,
    severity: Severity,
    rules: Vec<Pattern>,
    nodes: Vec<Pattern>,
    clusters: Vec<Pattern>,
    /// If empty, the route applies every day.
    #[serde(deserialize_with = "parse_weekdays")]
    days: Vec<Weekday>,
    #[serde(deserialize_with = "parse_hours")]
    hours: Hours,
    #[serde(deserialize_with = "parse_time_zone")]
    zone: TimeZone,
    /// Hours between reminders; 0 disables them.
    repeat_h: u16,
    resolved: bool,
}

impl Default for RouteRow {
    fn default() -> Self {
        Self {
            to: Vec::new(),
            severity: Severity::Warning,
            rules: Vec::new(),
            nodes: Vec::new(),
            clusters: Vec::new(),
            days: Vec::new(),
            hours: Hours::default(),
            zone: TimeZone::UTC,
            repeat_h: 24,
            resolved: true,
        }
    }
}

/// A daily time range, in minutes since midnight.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Hours {
    from_min: i32,
    to_min: i32,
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
            page: self.alerts.page.clone(),
            weekly: self.alerts.weekly.then(TimeZone::system),
        }
    }

    /// Returns `None` if no heartbeat is configured.
    pub(crate) fn heartbeat(&self) -> Option<Heartbeat> {
        self.alerts.heartbeat_url.is_set().then(|| Heartbeat {
            url: self.alerts.heartbeat_url.clone(),
            every: Duration::from_secs(u64::from(self.alerts.heartbeat_every_s)),
        })
    }

    /// Finds routes without receivers, and receivers that are in no route.
    pub(super) fn route_errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        for (row, route) in self.routes.iter().enumerate() {
            if route.to.is_empty() {
                let why = "is missing: name a receiver";
                found.push(KeyError::new(format!("route.{row}.to"), why));
            }
        }

        for named in self.receivers.named() {
            let name = named.name;
            if self.lacks_route(name) {
                let why = format!(
                    "{name:?} is in no [[route]], so it would get no alerts: add it to a route, or remove it"
                );
                found.push(KeyError::new(named.key("name"), why));
            }
        }
        found
    }

    /// Whether a receiver with this name would get no alerts.
    pub(crate) fn lacks_route(&self, name: &str) -> bool {
        !self.routes.is_empty() && !self.routes.iter().any(|route| route.leads_to(name))
    }

    pub(super) fn unknown_names_in_routes(&self) -> Vec<KeyError> {
        let names = self.receivers.names();
        let known = match names.as_slice() {
            [] => "there is none".to_owned(),
            names => format!("there are {}", names.join(", ")),
        };

        let mut found = Vec::new();
        for (row, route) in self.routes.iter().enumerate() {
            for to in &route.to {
                if !names.iter().any(|name| to.matches(name)) {
                    let why = format!("has the unknown receiver \"{to}\": {known}");
                    found.push(KeyError::new(format!("route.{row}.to"), why));
                }
            }
            for rule in &route.rules {
                if !matches_a_rule(rule) {
                    let why = format!(
                        "has the unknown rule \"{rule}\", so the route would send all rules: the pages of `quorate explain` list the names"
                    );
                    found.push(KeyError::new(format!("route.{row}.rules"), why));
                }
            }
        }
        found
    }
}

/// Returns the route of a configuration that has none. It leads to all receivers.
pub(crate) fn default_route(receivers: &BTreeSet<String>) -> Route {
    RouteRow::default().to_route(receivers)
}

impl RouteRow {
    fn to_route(&self, receivers: &BTreeSet<String>) -> Route {
        let is_always = self.days.is_empty() && self.hours.from_min == self.hours.to_min;
        let times = Times {
            days: self.days.clone(),
            from_min: self.hours.from_min,
            to_min: self.hours.to_min,
            zone: self.zone.clone(),
        };

        // An unknown name may be that of a retired rule, or of a receiver of a retired kind. Its
        // alerts must not be lost, so the route then sends too much instead.
        let mut to = receivers.clone();
        if receivers.iter().any(|name| self.leads_to(name)) {
            to.retain(|name| self.leads_to(name));
        }
        let mut rules = self.rules.clone();
        if !rules.iter().all(matches_a_rule) {
            rules.clear();
        }

        Route {
            to,
            severity: self.severity,
            rules,
            nodes: self.nodes.clone(),
            clusters: self.clusters.clone(),
            times: (!is_always).then_some(times),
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

fn matches_a_rule(pattern: &Pattern) -> bool {
    rule::all().any(|rule| pattern.matches(rule.name))
}

fn parse_page_url<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    const ALLOWED: &str = "an address that begins with https:// or http://, in quotes";
    parse_text(input, ALLOWED, |page| {
        let is_address = (page.starts_with("https://") || page.starts_with("http://"))
            && !page.contains(char::is_whitespace)
            && page.len() < MAX_PAGE_BYTES;
        (page.is_empty() || is_address).then(|| page.trim_end_matches('/').to_owned())
    })
}

fn parse_weekdays<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Weekday>, D::Error> {
    const ALLOWED: &str =
        "a list of days: \"mon\", \"tue\", \"wed\", \"thu\", \"fri\", \"sat\", \"sun\"";
    let mut days = Vec::new();
    for name in Vec::<String>::deserialize(input)? {
        let Some((_, day)) = DAYS.iter().find(|(known, _)| *known == name) else {
            return Err(must_be(ALLOWED));
        };
        days.push(*day);
    }
    Ok(days)
}

fn parse_hours<'de, D: Deserializer<'de>>(input: D) -> Result<Hours, D::Error> {
    const ALLOWED: &str = "hours such as \"08:00-18:00\", or \"22:00-06:00\" for a night";
    parse_text(input, ALLOWED, |hours| match hours {
        WHOLE_DAY => Some(Hours::default()),
        _ => parse_time_range(hours),
    })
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

fn parse_time_zone<'de, D: Deserializer<'de>>(input: D) -> Result<TimeZone, D::Error> {
    const ALLOWED: &str =
        "the name of a time zone that this system knows, such as \"Europe/Vienna\" or \"UTC\"";
    parse_text(input, ALLOWED, |name| match name {
        // UTC works without the system's time zone database.
        "UTC" => Some(TimeZone::UTC),
        _ => TimeZone::get(name).ok(),
    })
}
