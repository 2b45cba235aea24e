//! Tables and summaries that are laid out once, for the page and the terminal.

pub mod alerting;
pub mod causes;
pub mod details;
pub mod item;
pub mod matrix;
pub mod network;
pub mod node_table;
pub(crate) mod risks;
pub mod rollout;
pub mod summary;
pub mod table;
pub mod take_down;
pub(crate) mod vlan_change;

/// Groups items by a key, in the order in which the keys first occur.
pub fn group_by_key<T, K: PartialEq>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(K, Vec<T>)> {
    let mut groups: Vec<(K, Vec<T>)> = Vec::new();
    for item in items {
        let key = key(&item);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, group)) => group.push(item),
            None => groups.push((key, vec![item])),
        }
    }
    groups
}
