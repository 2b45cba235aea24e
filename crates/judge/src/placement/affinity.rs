//! HA's rules, and the nodes that they leave for a service (pve-ha-manager, `select_service_node`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::Cause;
use facts::ha::{Ha, ServiceState};
use facts::ha_config::{Affinity, HaConfig, HaRule, HaRuleKind};
use facts::name::NodeName;

/// A key, type or value in HA's configuration that is not understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnknownSetting<'a> {
    place: SettingPlace<'a>,
    quote: &'a str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SettingPlace<'a> {
    Rule(&'a str),
    Group(&'a str),
    Resources,
    Datacenter,
}

impl fmt::Display for UnknownSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` in ", self.quote)?;
        match self.place {
            SettingPlace::Rule(id) => write!(f, "HA rule {id}"),
            SettingPlace::Group(id) => write!(f, "HA group {id}"),
            SettingPlace::Resources => f.write_str("resources.cfg"),
            SettingPlace::Datacenter => f.write_str("datacenter.cfg"),
        }
    }
}

/// Returns each unknown setting that can affect a service on these nodes, with those services.
pub fn unknown_settings<'a>(
    ha: &'a Ha,
    nodes: &BTreeSet<NodeName>,
) -> BTreeMap<UnknownSetting<'a>, Vec<&'a str>> {
    let rules = Rules::new(ha);
    let mut settings: BTreeMap<_, Vec<&str>> = BTreeMap::new();

    for (id, service) in ha.services() {
        let is_here = service
            .node
            .as_ref()
            .is_none_or(|node| nodes.contains(node));
        if is_here && service.state != Some(ServiceState::Stopped) {
            for setting in rules.unknown_settings(id) {
                settings.entry(setting).or_default().push(id);
            }
        }
    }
    settings
}

pub(super) struct Rules<'a> {
    config: &'a HaConfig,
    /// The sets of services that stay together. Rules that share a service are merged.
    together: Vec<BTreeSet<&'a str>>,
    apart: Vec<&'a HaRule>,
}

impl<'a> Rules<'a> {
    pub(super) fn new(ha: &'a Ha) -> Self {
        let of = |affinity: Affinity| {
            ha.config.rules.iter().flatten().filter(move |rule| {
                let is_on = !rule.disabled && rule.kind == HaRuleKind::ResourceAffinity;
                is_on && rule.affinity.as_ref() == Some(&affinity)
            })
        };
        let mut together: Vec<BTreeSet<&str>> = Vec::new();
        for rule in of(Affinity::Positive) {
            let mut set: BTreeSet<&str> = rule.resources.iter().map(String::as_str).collect();
            let (joined, rest): (Vec<_>, Vec<_>) =
                together.into_iter().partition(|it| !it.is_disjoint(&set));
            set.extend(joined.into_iter().flatten());
            together = rest;
            together.push(set);
        }
        // HA drops a rule that cannot be met even with all nodes up.
        let nodes = ha.manager.as_ref().map_or(0, |it| it.node_status.len());
        let apart = of(Affinity::Negative).filter(|rule| rule.resources.len() <= nodes);
        Self {
            config: &ha.config,
            together,
            apart: apart.collect(),
        }
    }

    /// Returns the service and those that stay with it.
    fn group(&self, service: &'a str) -> BTreeSet<&'a str> {
        let found = self.together.iter().find(|set| set.contains(service));
        found.cloned().unwrap_or_else(|| BTreeSet::from([service]))
    }

    /// Returns the settings that can affect a service, and that are not understood.
    pub(super) fn unknown_settings(&self, service: &'a str) -> BTreeSet<UnknownSetting<'a>> {
        let mut settings = BTreeSet::new();
        let mut add = |place: SettingPlace<'a>, quotes: &'a [String]| {
            settings.extend(quotes.iter().map(|quote| UnknownSetting { place, quote }));
        };

        if let Some(datacenter) = &self.config.datacenter {
            add(SettingPlace::Datacenter, &datacenter.unknown);
        }
        if let Some(resource) = self.config.resource(service) {
            add(SettingPlace::Resources, &resource.unknown);
        }
        if let Some(group) = self.config.group_of(service) {
            add(SettingPlace::Group(&group.id), &group.unknown);
        }

        // A rule that lists no resources can choose them in a way that is not known.
        let together = self.group(service);
        for rule in self.config.enabled_rules() {
            if rule.resources.is_empty() || together.iter().any(|id| rule.names(id)) {
                add(SettingPlace::Rule(&rule.id), &rule.unknown);
            }
        }
        settings
    }

    /// Returns the nodes among which HA chooses by load. `placed` has the node of each active service.
    pub(super) fn candidates(
        &self,
        service: &'a str,
        online: &[&'a NodeName],
        placed: &BTreeMap<&'a str, &'a NodeName>,
    ) -> Result<Vec<&'a NodeName>, Cause> {
        if online.is_empty() {
            return Err(Cause::NoNodeOnline);
        }
        // Services that stay together share their node affinity and their negative rules.
        let group = self.group(service);
        let mut nodes = online.to_vec();
        if let Some(preference) = group.iter().find_map(|id| self.config.node_preference(id)) {
            let highest = nodes
                .iter()
                .filter_map(|node| preference.priority(node))
                .max();
            if highest.is_none() && preference.is_strict {
                return Err(Cause::Pinned);
            }
            nodes.retain(|node| preference.priority(node) == highest);
        }
        // HA does not fall back to a lower priority if these rules exclude the highest one.
        for rule in &self.apart {
            let members = rule.resources.iter().map(String::as_str);
            if members.clone().any(|it| group.contains(it)) {
                let others = members.filter(|it| !group.contains(it));
                let others = others.flat_map(|it| self.group(it));
                let taken = BTreeSet::from_iter(others.filter_map(|it| placed.get(it).copied()));
                nodes.retain(|node| !taken.contains(node));
            }
            if nodes.is_empty() {
                return Err(Cause::KeptApart(rule.id.clone()));
            }
        }
        let companions = |node: &NodeName| {
            let others = group.iter().filter(|it| **it != service);
            others
                .filter(|it| placed.get(**it).copied() == Some(node))
                .count()
        };
        let most = nodes
            .iter()
            .rev()
            .max_by_key(|node| companions(node))
            .copied();
        Ok(match most.filter(|node| companions(node) > 0) {
            Some(node) => vec![node],
            None => nodes,
        })
    }
}
