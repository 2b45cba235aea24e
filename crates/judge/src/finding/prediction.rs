//! Predicted resets. A prediction ends when its time has passed or its node has booted again.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::name::list::listed;
use serde::{Deserialize, Serialize};

use crate::finding::text::Text;
use health::cluster::{Cluster, Now};
use health::words::time_of_day;
use health::world::reset::{Reset, TOLERANCE_MS, is_overdue};

/// The resets that the text of a finding announces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    /// The nodes, each with the boot that the reset would end.
    pub boot_ids: BTreeMap<NodeName, String>,
    /// The time of the first reset. `None` if it is only known to be imminent.
    pub due_unix_ms: Option<i64>,
    /// The text of the finding without the prediction.
    pub without: Text,
}

impl Prediction {
    /// Returns `None` if no reset is coming.
    pub(crate) fn of(resets: &[Reset], without: Text) -> Option<Box<Self>> {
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

    /// Whether the reset of this node is due at about the given time.
    pub fn is_due(&self, node: &NodeName, unix_ms: i64) -> bool {
        let off_ms = self.due_unix_ms.map(|due_ms| due_ms.abs_diff(unix_ms));
        self.boot_ids.contains_key(node)
            && off_ms.is_some_and(|off_ms| off_ms <= TOLERANCE_MS.unsigned_abs())
    }

    /// Once the prediction has ended, returns the text with what happened instead. It leaves out the
    /// nodes whose resets are `recorded` already.
    pub fn outcome(
        &self,
        cluster: &Cluster,
        now: Now,
        recorded: &BTreeSet<NodeName>,
    ) -> Option<Text> {
        let (mut booted, mut running, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for (name, boot_id) in &self.boot_ids {
            match cluster.fresh(now).find(|node| node.name() == name) {
                Some(node) if node.node.seen.boot_id != *boot_id => booted.push(name),
                Some(_) => running.push(name),
                None => silent.push(name),
            }
        }

        let now_ms = now.unix_ms;
        let is_ahead = self.due_unix_ms.is_some_and(|ms| !is_overdue(ms, now_ms));
        if is_ahead && booted.is_empty() {
            return None;
        }

        let mut text = self.without.clone();
        booted.retain(|name| !recorded.contains(*name));
        if !booted.is_empty() {
            text = text.and(&format!("{} restarted", listed(booted)));
        }
        if !running.is_empty() && !is_ahead {
            text = text.and(&format!("{} kept running", listed(running)));
        }
        if !silent.is_empty() {
            text = text.and(&format!("{} stopped reporting", listed(silent)));
            if let Some(due_ms) = self.due_unix_ms {
                text = text.and(&format!(
                    "the reset was due at about {}",
                    time_of_day(due_ms)
                ));
            }
        }
        Some(text)
    }
}
