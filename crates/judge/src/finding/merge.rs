//! Finds the same fault on several nodes, so that it is shown once. The caller decides what is the same.

/// Groups the items, in the order of each group's first one.
pub fn group<T>(
    items: impl IntoIterator<Item = T>,
    is_same: impl Fn(&T, &T) -> bool,
) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    for item in items {
        let found = groups
            .iter_mut()
            .find(|group| group.first().is_some_and(|first| is_same(first, &item)));
        match found {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}
