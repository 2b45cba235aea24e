//! The demo's cluster: eight simulated nodes with bonds, VLANs, guests, HA and storage.
//!
//! A node's report is a function of the present [`Fault`]s. Each fault takes effect at once, and no
//! watchdog resets a node that has lost quorum.

mod corosync;
mod network;
mod proxmox;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;
use facts::name::NodeName;
use facts::reading::Reading;
use facts::report::{Family, NodeReport};
use jiff::Timestamp;
use proto::fact::ReadFact;
use proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

/// The number of nodes. They have the ids 1 to `NODES`.
pub const NODES: u32 = 8;
/// The cluster's name, which says on every screen that it is not real.
pub(super) const NAME: &str = "simulated";

/// Something that can be wrong with the site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// sw-b has no power.
    SwitchOff,
    /// The cable of corosync link 0 is pulled from pve-03.
    CablePulled,
    /// pve-05 has no power.
    NodeOff,
    /// The bridge of pve-04 lacks VLAN 102.
    VlanMissing,
    /// The storage network of pve-06 has an MTU of 1500.
    MtuWrong,
    /// The next kernel of pve-07 has no initrd.
    BootBroken,
}

pub type Faults = BTreeSet<Fault>;

impl Fault {
    /// The id of the node that has the fault, unless it affects all.
    fn node(self) -> Option<u32> {
        match self {
            Self::SwitchOff => None,
            Self::CablePulled => Some(3),
            Self::VlanMissing => Some(4),
            Self::NodeOff => Some(5),
            Self::MtuWrong => Some(6),
            Self::BootBroken => Some(7),
        }
    }
}

/// Follows standard input, on which each line is the JSON list of all present faults.
pub(super) fn read_faults() -> watch::Receiver<Faults> {
    let (sender, receiver) = watch::channel(Faults::new());
    std::thread::spawn(move || {
        let lines = std::io::stdin().lines().map_while(Result::ok);
        for faults in lines.filter_map(|line| serde_json::from_str::<Faults>(&line).ok()) {
            sender.send_replace(faults);
        }
    });
    receiver
}

/// One node of the site at one moment.
#[derive(Debug, Clone, Copy)]
struct Node<'a> {
    id: u32,
    faults: &'a Faults,
}

impl Node<'_> {
    /// Returns all nodes of the site, including this one.
    fn all(self) -> impl Iterator<Item = Self> {
        (1..=NODES).map(move |id| Self { id, ..self })
    }

    fn name(self) -> Result<NodeName> {
        Ok(NodeName::new(format!("pve-{:02}", self.id))?)
    }

    /// Returns the node's address in the network 10.`network`.0.0/24.
    fn address(self, network: u8) -> String {
        format!("10.{network}.0.{}", 10 + self.id)
    }

    fn has(self, fault: Fault) -> bool {
        self.faults.contains(&fault) && fault.node().is_none_or(|id| id == self.id)
    }

    fn report(self) -> Result<NodeReport> {
        let mut report = NodeReport::never_heard();
        for family in Family::ALL {
            report.replace(family.absent());
        }
        network::fill(self, &mut report)?;
        corosync::fill(self, &mut report)?;
        proxmox::fill(self, &mut report)?;
        Ok(report)
    }
}

/// Wraps a value as a reading. Its time is fixed, so that a fact changes only with its value.
fn known<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: read_at(),
        problems: Vec::new(),
    }
}

fn read_at() -> Timestamp {
    super::workload::READ_AT.parse().unwrap_or_default()
}

/// The source of a simulated agent's facts.
#[derive(Debug)]
pub(super) struct SiteNode {
    id: u32,
    faults: watch::Receiver<Faults>,
    /// The faults that `report` shows. `None` until the first update.
    applied: Option<Faults>,
    report: NodeReport,
}

/// The difference between two reports of a node.
#[derive(Debug, Default)]
pub(super) struct SiteUpdate {
    pub(super) facts: Vec<v1::Fact>,
    /// The changes as JSON, as a real agent describes them.
    pub(super) changes: Vec<String>,
}

impl SiteNode {
    pub(super) fn new(id: u32, faults: watch::Receiver<Faults>) -> Self {
        Self {
            id,
            faults,
            applied: None,
            report: NodeReport::never_heard(),
        }
    }

    pub(super) fn is_off(&self) -> bool {
        let (id, faults) = (self.id, self.faults.borrow().clone());
        Node {
            id,
            faults: &faults,
        }
        .has(Fault::NodeOff)
    }

    /// Applies the present faults. Returns `None` if they are the same as before.
    pub(super) fn update(&mut self) -> Result<Option<SiteUpdate>> {
        let (id, faults) = (self.id, self.faults.borrow().clone());
        if self.applied.as_ref() == Some(&faults) {
            return Ok(None);
        }
        let report = Node {
            id,
            faults: &faults,
        }
        .report()?;
        let mut update = SiteUpdate::default();
        for family in Family::ALL {
            let (before, after) = (self.report.fact(*family), report.fact(*family));
            for change in facts::change::changes(&before, &after) {
                let mut json = serde_json::to_value(change)?;
                if let Some(fields) = json.as_object_mut() {
                    fields.insert("at".to_owned(), json!(Timestamp::now()));
                }
                update.changes.push(json.to_string());
            }
            if before != after {
                update.facts.extend(to_wire(after));
            }
        }
        (self.applied, self.report) = (Some(faults), report);
        Ok(Some(update))
    }

    /// Returns all facts as of the last update.
    pub(super) fn facts(&self) -> Arc<[v1::Fact]> {
        let facts = Family::ALL.iter().map(|family| self.report.fact(*family));
        facts.filter_map(to_wire).collect()
    }
}

fn to_wire(fact: facts::report::Fact) -> Option<v1::Fact> {
    let read = ReadFact {
        fact: Arc::new(fact),
        read_at_boottime_ms: 0,
    };
    read.to_wire()
}
