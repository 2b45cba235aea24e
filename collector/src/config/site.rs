//! The settings that describe the site's network, such as its switches, and the thresholds of the
//! monitoring rules.
//!
//! Both apply to all clusters of this collector: patterns match nodes in any cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use health::topology::Site;
use judge::scene::Thresholds;

use super::Config;
use crate::cluster::declarations::Declarations;
use crate::notify::setting::KeyError;

/// How long a finding must last before it opens a problem, so that all effects of one failure arrive
/// first and share its alert.
const SETTLE_MS: u64 = 300;
/// The maximum length of a switch name, which appears in messages.
const MAX_NAME_CHARS: usize = 100;
/// The largest value accepted for any threshold.
const MAX_THRESHOLD: u64 = 1_000_000_000;

impl Config {
    pub(crate) fn declarations(&self) -> Declarations {
        Declarations {
            site: Arc::new(self.site()),
            thresholds: Arc::new(self.thresholds.clone()),
            window_ms: SETTLE_MS,
        }
    }

    /// Returns the network layout that the configuration declares.
    pub(crate) fn site(&self) -> Site {
        Site {
            switches: self.switches.clone(),
            dependencies: self.dependencies.clone(),
            ..Site::default()
        }
    }

    pub(super) fn switch_errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        let mut names = BTreeSet::new();
        let mut switch_of_port = BTreeMap::new();
        for (row, switch) in self.switches.iter().enumerate() {
            let mut add = |key: &str, why: &str| {
                found.push(KeyError::new(format!("switch.{row}.{key}"), why));
            };

            let name = &switch.name;
            if !is_switch_name(name) {
                add("name", "must be a name of at most 100 characters");
            } else if !names.insert(name) {
                let why = format!(
                    "{name:?} is named by two [[switch]]: put all of its ports and servers into one"
                );
                add("name", &why);
            }

            if switch.ports.is_empty() && switch.servers.is_empty() {
                add("ports", "is missing: list ports, servers or both");
            }
            for port in &switch.ports {
                if let Some(other) = switch_of_port.insert(port.to_string(), name) {
                    let why = format!("names {port}, which already belongs to switch {other:?}");
                    add("ports", &why);
                }
            }
            if !switch.servers.iter().all(|server| is_server(server)) {
                let why =
                    "must be a list of storage ids or addresses, such as [\"nas\", \"10.0.0.1\"]";
                add("servers", why);
            }
        }
        found
    }

    pub(super) fn dependency_errors(&self) -> Vec<KeyError> {
        let mut found = Vec::new();
        let mut placed = BTreeSet::new();
        for (row, dependency) in self.dependencies.iter().enumerate() {
            let service = dependency.service;
            if !placed.insert(service) {
                let why = format!("is {service} in two [[dependency]]: keep only one");
                found.push(KeyError::new(format!("dependency.{row}.service"), why));
            }
        }
        found
    }

    pub(super) fn threshold_errors(&self) -> Vec<KeyError> {
        let mut found = out_of_range(&self.thresholds);
        let warning_us = self.thresholds.latency_warning_us;
        if self.thresholds.latency_critical_us < warning_us {
            let why =
                format!("must be at least `thresholds.latency_warning_us`, which is {warning_us}");
            found.push(KeyError::new("thresholds.latency_critical_us", why));
        }
        found
    }
}

fn out_of_range(thresholds: &Thresholds) -> Vec<KeyError> {
    let mut found = Vec::new();
    let fields = serde_json::to_value(thresholds).unwrap_or_default();
    for (key, value) in fields.as_object().into_iter().flatten() {
        if let Some(number) = value.as_u64()
            && !(1..=MAX_THRESHOLD).contains(&number)
        {
            let why = format!("must be from 1 to {MAX_THRESHOLD}");
            found.push(KeyError::new(format!("thresholds.{key}"), why));
        }
    }
    found
}

fn is_switch_name(name: &str) -> bool {
    name.trim() == name
        && (1..=MAX_NAME_CHARS).contains(&name.chars().count())
        && !name.chars().any(char::is_control)
}

fn is_server(name: &str) -> bool {
    is_storage_id(name) || name.parse::<IpAddr>().is_ok()
}

fn is_storage_id(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}
