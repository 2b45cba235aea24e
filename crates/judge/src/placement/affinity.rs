//! HA's rules, and the nodes that they leave for a service (pve-ha-manager, `select_service_node`).

use std::collections::{BTreeMap, BTreeSet};

use super::Cause;
use facts::ha::Ha;
use facts::ha_config::{Affinity, HaConfig, HaRule, HaRuleKind};
use facts::name::NodeName;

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
        if let Some(preference) = group
            .iter()
            .find_map(|it| self.config.node_preferences(it).next())
        {
            let priority = |node: &NodeName| {
                let found = preference.nodes.iter().find(|(it, _)| it == node);
                found.map(|(_, priority)| priority.unwrap_or(0))
            };
            let highest = nodes.iter().filter_map(|node| priority(node)).max();
            if highest.is_none() && preference.is_strict {
                return Err(Cause::Pinned);
            }
            nodes.retain(|node| priority(node) == highest);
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
