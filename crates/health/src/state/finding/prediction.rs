//! Predicted resets. A prediction ends when its time has passed or its node has booted again.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::name::list::listed;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Now};
use crate::words::{Loss, News, time_of_day};
use crate::world::reset::{Reset, TOLERANCE_MS, is_overdue};

/// The resets that the text of a finding announces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    /// The nodes, each with the boot that the reset would end.
    pub boot_ids: BTreeMap<NodeName, String>,
    /// The time of the first reset. `None` if it is only known to be imminent.
    pub due_unix_ms: Option<i64>,
    /// The news without the prediction.
    pub without: News,
}

impl Prediction {
    /// Returns `None` if no reset is coming.
    pub(crate) fn of(resets: &[Reset], without: News) -> Option<Box<Self>> {
        let due_unix_ms = resets.iter().map(|reset| reset.due_unix_ms).min()?;
        let boots = resets
            .iter()
            .map(|reset| (reset.node.clone(), reset.boot_id.clone()));

        Some(Box::new(Self {
            boot_ids: boots.collect(),
            // Milliseconds would differ between two evaluations.
            due_unix_ms: due_unix_ms.map(|ms| ms - ms.rem_euclid(1_000)),
            without,
        }))
    }

    /// Whether this foretells all resets of the other, for a worse reason.
    pub fn outweighs(&self, other: &Self) -> bool {
        let mut nodes = other.boot_ids.keys();
        self.without.loss < other.without.loss && nodes.all(|it| self.boot_ids.contains_key(it))
    }

    /// Whether the reset of this node is due at about the given time.
    pub fn is_due(&self, node: &NodeName, unix_ms: i64) -> bool {
        let off_ms = self.due_unix_ms.map(|due_ms| due_ms.abs_diff(unix_ms));
        self.boot_ids.contains_key(node)
            && off_ms.is_some_and(|off_ms| off_ms <= TOLERANCE_MS.unsigned_abs())
    }

    /// Once the prediction has ended, returns the news with what happened instead. It leaves out the
    /// nodes whose resets are `recorded` already.
    pub fn outcome(
        &self,
        cluster: &Cluster,
        now: Now,
        recorded: &BTreeSet<NodeName>,
    ) -> Option<News> {
        let (mut booted, mut silent) = (Vec::new(), Vec::new());
        for (name, boot_id) in &self.boot_ids {
            match cluster.fresh(now).find(|node| node.name() == name) {
                Some(node) if node.node.seen.boot_id != *boot_id => booted.push(name),
                Some(_) => {}
                None => silent.push(name),
            }
        }

        let now_ms = now.unix_ms;
        let is_ahead = self.due_unix_ms.is_some_and(|ms| !is_overdue(ms, now_ms));
        if is_ahead && booted.is_empty() {
            return None;
        }

        booted.retain(|name| !recorded.contains(*name));
        let harm = match (self.due_unix_ms, booted.is_empty(), silent.is_empty()) {
            (Some(due_ms), _, false) => format!(
                "{} stopped reporting; the reset was due at about {}",
                listed(silent),
                time_of_day(due_ms)
            ),
            (None, _, false) => format!("{} stopped reporting", listed(silent)),
            (_, false, true) => format!("{} restarted", listed(booted)),
            (_, true, true) => return Some(self.without.clone()),
        };
        Some(News {
            harm,
            loss: Loss::Node,
            ..self.without.clone()
        })
    }
}
