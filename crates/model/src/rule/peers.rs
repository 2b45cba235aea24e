//! Helpers that compare one node's value with the value that a clear majority of its peers has.

use std::collections::BTreeMap;

/// The minimum number of nodes that must agree before another node is compared with them.
const MIN_AGREE: usize = 3;

/// The value that most of the peers have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Majority<T> {
    pub(super) value: T,
    pub(super) agree: usize,
    pub(super) of: usize,
}

/// Returns the value that occurs at least three times and in more than two thirds of `said`. The
/// caller leaves out the node that is being judged.
pub(super) fn majority<T: Ord>(said: impl IntoIterator<Item = T>) -> Option<Majority<T>> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    let mut of = 0;
    for value in said {
        of += 1;
        *counts.entry(value).or_default() += 1;
    }
    let (value, agree) = counts.into_iter().max_by_key(|(_, agree)| *agree)?;
    (agree >= MIN_AGREE && agree * 3 > of * 2).then_some(Majority { value, agree, of })
}

/// Returns the index of each value that differs from a clear majority of the others, together with
/// that majority.
pub(super) fn odd<T: Ord + Copy>(said: &[T]) -> Vec<(usize, Majority<T>)> {
    let first = said.first();
    if said.iter().all(|value| Some(value) == first) {
        return Vec::new();
    }
    let judged = said.iter().enumerate();
    let against = |(place, value): (usize, &T)| {
        let others = said.iter().enumerate().filter(|(other, _)| *other != place);
        let agreed = majority(others.map(|(_, value)| *value))?;
        (agreed.value != *value).then_some((place, agreed))
    };
    judged.filter_map(against).collect()
}

/// Returns whether something that `have` nodes have counts as missing on the `lack` nodes without
/// it. At least three must have it, and at most one node or a sixth of all nodes may lack it.
pub(super) fn is_missing(have: usize, lack: usize) -> bool {
    have >= MIN_AGREE && lack > 0 && lack <= ((have + lack) / 6).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_needs_three_values_and_more_than_two_thirds() {
        assert_eq!(majority([1, 1]), None);
        let agreed = |value, agree, of| Some(Majority { value, agree, of });
        assert_eq!(majority([1, 1, 1]), agreed(1, 3, 3));
        assert_eq!(majority([1, 1, 1, 2]), agreed(1, 3, 4));
        assert_eq!(majority([1, 1, 1, 1, 2, 2]), None);
        assert_eq!(majority([1, 1, 1, 1, 1, 2, 2]), agreed(1, 5, 7));
    }

    #[test]
    fn outlier_is_found_only_against_a_clear_majority() {
        let places = |said: &[u32]| {
            odd(said)
                .into_iter()
                .map(|(place, _)| place)
                .collect::<Vec<_>>()
        };
        assert_eq!(places(&[1, 1, 2, 1]), [2]);
        assert!(places(&[1, 1, 1, 1]).is_empty());
        assert!(places(&[1, 1, 2, 2]).is_empty());
        assert!(places(&[1, 1, 2]).is_empty());
        assert!(places(&[]).is_empty());
    }

    #[test]
    fn item_counts_as_missing_only_if_nearly_all_nodes_have_it() {
        assert!(is_missing(3, 1));
        assert!(is_missing(10, 2));
        assert!(!is_missing(2, 1));
        assert!(!is_missing(6, 2));
        assert!(!is_missing(8, 0));
    }
}
