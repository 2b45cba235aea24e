//! The limit on open findings. It applies to each rule and each set of reporting nodes separately,
//! and critical findings count apart from others. So a flood takes only its own places.
//!
//! A node with a stolen key can invent any number of findings. With one limit for all, it could
//! keep the real ones out (test `flood_from_one_node_takes_only_its_own_share`).

use std::collections::{BTreeMap, BTreeSet};

use super::Problems;
use facts::name::NodeName;
use judge::finding::{Finding, Severity};
use judge::rule::{MAX_FINDINGS, RuleId};

/// The size of one share. Further findings open their findings once others close.
pub const MAX_OPEN: usize = 64;

const _: () = assert!(
    MAX_OPEN < MAX_FINDINGS,
    "a full share must not lose the findings of its open faults"
);

/// The number of open findings by rule, by whether they are critical, and by reporting nodes.
pub(super) struct OpenRecordQuota<'a>(BTreeMap<(RuleId, bool, BTreeSet<&'a NodeName>), usize>);

impl<'a> OpenRecordQuota<'a> {
    /// Counts the open findings against their shares.
    pub(super) fn from_problems(problems: &'a Problems) -> Self {
        let mut used = BTreeMap::new();
        for open in problems.open() {
            let reporters = open.details.rests_on.iter().map(|(node, _)| node).collect();
            let is_critical = open.details.severity == Severity::Critical;
            *used.entry((open.rule, is_critical, reporters)).or_default() += 1;
        }
        Self(used)
    }

    /// Takes a place for the finding. Returns `false` if its share is full.
    pub(super) fn try_reserve(&mut self, finding: &'a Finding) -> bool {
        let is_critical = finding.severity == Severity::Critical;
        let share = (finding.rule, is_critical, finding.reporters());
        let used = self.0.entry(share).or_default();
        *used += 1;
        *used <= MAX_OPEN
    }
}
