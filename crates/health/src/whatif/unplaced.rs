//! The needs that survive the loss of a switch only if their server is not plugged into it.
//!
//! They do not count in an outcome's rank. Otherwise every pair of switches would be a weak point.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::catalog::Known;
use super::{NeedLoss, WhatIf};
use crate::element::Element;
use crate::element::purpose::{self, Purpose};
use crate::topology::{Need, PathState};

/// The servers in use that might be plugged into a failed switch, and into no other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnplacedServers {
    /// One for each storage, and one for the gateway.
    pub losses: Vec<NeedLoss>,
    /// The servers' names for collector.toml.
    names: BTreeSet<String>,
    switch: String,
}

impl UnplacedServers {
    /// Returns the advice with the lines to declare.
    pub fn remedy(&self) -> String {
        format!(
            "List each server under its switches in collector.toml: `[[switch]]`, `name = {0:?}`, \
             `servers = {1:?}`. Then reload the collector.",
            self.switch,
            Vec::from_iter(&self.names)
        )
    }
}

impl fmt::Display for UnplacedServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let purposes = purpose::listed(self.losses.iter().map(|loss| &loss.purpose));
        write!(
            f,
            "The nodes might also lose {purposes}: a server's switch is unknown. {}",
            self.remedy()
        )
    }
}

impl WhatIf {
    /// Returns the storages and gateways that nodes would also lose if their servers, whose switch
    /// is unknown, are plugged into a failed switch.
    pub(crate) fn unplaced_servers(&self, failed: &[Known]) -> Option<UnplacedServers> {
        let mut items = self.catalog.items_of(failed);
        let (switch, _) = items.find(|(item, _)| matches!(item.part, Element::Switch(_)))?;
        let (graph, failures) = (&self.topology.graph, self.failures(failed));

        let mut losses: BTreeMap<&Purpose, NeedLoss> = BTreeMap::new();
        for effect in graph.evaluate(&failures.with_unplaced_servers()) {
            let (node, need) = (effect.node, effect.need);
            if !is_worth_reporting(need)
                || effect.after == PathState::Up
                || graph.state_after(node, need, &failures) != PathState::Up
            {
                continue;
            }

            let loss = losses
                .entry(&need.purpose)
                .or_insert_with(|| NeedLoss::new(need, PathState::Unknown));
            loss.add(node, need, &failures.unplaced_servers);
        }
        if losses.is_empty() {
            return None;
        }

        let mut names = BTreeSet::new();
        for address in losses.values().flat_map(|loss| &loss.servers) {
            let server = self.topology.servers.get(address);
            let storage = server.and_then(|server| server.storages.first());
            names.insert(storage.cloned().unwrap_or_else(|| address.to_string()));
        }
        Some(UnplacedServers {
            losses: losses.into_values().collect(),
            names,
            switch: switch.label.clone(),
        })
    }
}

fn is_worth_reporting(need: &Need) -> bool {
    match need.purpose {
        Purpose::Storage(_) => need.is_in_use(),
        Purpose::Gateway => true,
        _ => false,
    }
}
