//! Groups items, and abbreviates lists of names: `pve-01..08`.

/// Joins names and collapses consecutive ones into ranges: `pve-01..05, pve-07`.
pub fn listed<T: ToString>(names: impl IntoIterator<Item = T>) -> String {
    let words: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    let mut listed: Vec<String> = Vec::new();
    for run in words.chunk_by(|name, next| are_consecutive(name, next)) {
        match run {
            [first, _, .., last] => {
                let (_, number) = split_trailing_digits(last);
                listed.push(format!("{first}..{number}"));
            }
            few => listed.extend_from_slice(few),
        }
    }
    listed.join(", ")
}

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

/// Groups lines with the same text, and abbreviates each group's nodes with [`listed`]. `parts`
/// returns a line's node and text.
pub fn group_by_words<'a, T>(
    lines: &'a [T],
    parts: impl Fn(&'a T) -> (&'a str, &'a str),
) -> Vec<LineGroup<'a, T>> {
    let mut groups = Vec::new();
    for (words, lines) in group_by_key(lines, |&line| parts(line).1) {
        let mut nodes: Vec<&str> = lines.iter().map(|&line| parts(line).0).collect();
        nodes.dedup();
        groups.push(LineGroup {
            nodes: listed(nodes),
            words,
            lines,
        });
    }
    groups
}

/// The same text reported by several nodes.
#[derive(Debug)]
pub struct LineGroup<'a, T> {
    pub nodes: String,
    pub words: &'a str,
    pub lines: Vec<&'a T>,
}

/// Splits a name into its stem and its trailing digits.
fn split_trailing_digits(name: &str) -> (&str, &str) {
    let stem = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    name.split_at(stem.len())
}

/// Whether `next` is `name` with its trailing number increased by one, as `pve-02` follows
/// `pve-01`.
fn are_consecutive(name: &str, next: &str) -> bool {
    let (stem, digits) = split_trailing_digits(name);
    let (next_stem, next_digits) = split_trailing_digits(next);
    if stem != next_stem || digits.len() != next_digits.len() {
        return false;
    }

    match (digits.parse::<u64>(), next_digits.parse::<u64>()) {
        (Ok(number), Ok(next_number)) => number + 1 == next_number,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_names_form_a_range() {
        let names = [
            "pve", "pve1", "pve2", "pve3", "pve9", "pve10", "pve11", "pve12", "pve-02",
        ];
        assert_eq!(listed(names), "pve, pve1..3, pve9, pve10..12, pve-02");
    }

    #[test]
    fn equal_lines_are_grouped() {
        let lines = [("n1", "a"), ("n1", "b"), ("n2", "a"), ("n3", "a")];
        let groups = group_by_words(&lines, |line| *line);
        let groups: Vec<_> = groups
            .iter()
            .map(|group| (group.nodes.as_str(), group.words))
            .collect();
        assert_eq!(groups, [("n1..3", "a"), ("n1", "b")]);
    }
}
