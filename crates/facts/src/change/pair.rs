//! Matches the items of two versions of a list.

use std::collections::HashMap;
use std::hash::Hash;

/// An item that was added, removed or kept.
#[derive(Debug)]
pub(super) enum ItemChange<'a, T> {
    Came(&'a T),
    Went(&'a T),
    Stayed(&'a T, &'a T),
}

/// Pairs items by key, in the order of `before`, followed by the new items.
pub(super) fn pair_by_key<'a, T, K: Eq + Hash>(
    before: &'a [T],
    after: &'a [T],
    key: impl Fn(&'a T) -> K,
) -> Vec<ItemChange<'a, T>> {
    let mut there: HashMap<K, &T> = after.iter().map(|item| (key(item), item)).collect();
    let mut pairs: Vec<ItemChange<'a, T>> = before
        .iter()
        .map(|was| match there.remove(&key(was)) {
            Some(is) => ItemChange::Stayed(was, is),
            None => ItemChange::Went(was),
        })
        .collect();
    // Append the items that exist only in `after`, in their original order.
    let came = after.iter().filter(|item| there.contains_key(&key(item)));
    pairs.extend(came.map(ItemChange::Came));
    pairs
}
