//! Compares one setting, such as a speed or an MTU, among the nodes that should share it.

use std::collections::BTreeMap;

/// The most common value among peers, and how many of them have it.
pub(super) struct Comparison {
    /// Of values that are equally common, this is the highest.
    pub(super) usual: u32,
    pub(super) agreeing: usize,
    /// The peers that have not reported. They count against a majority, because they can have any value.
    unknown: usize,
    total: usize,
}

impl Comparison {
    pub(super) fn new(values: impl ExactSizeIterator<Item = u32>, unknown: usize) -> Self {
        let total = values.len() + unknown;
        let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
        for value in values {
            *counts.entry(value).or_default() += 1;
        }

        let most = counts.into_iter().max_by_key(|(_, count)| *count);
        let (usual, agreeing) = most.unwrap_or_default();
        Self {
            usual,
            agreeing,
            unknown,
            total,
        }
    }

    pub(super) fn has_half(&self) -> bool {
        self.agreeing * 2 >= self.total
    }

    pub(super) fn has_majority(&self) -> bool {
        self.agreeing * 2 > self.total
    }

    /// Whether even the peers that have not reported cannot make a majority.
    pub(super) fn is_tie(&self) -> bool {
        (self.agreeing + self.unknown) * 2 <= self.total
    }
}
