//! Merges what several nodes have in common into one text: `pmxcfs on pve-01..08 does not answer`.
//!
//! The caller decides what belongs together, by rule or kind and by subject. This module only
//! shortens the wording. Each part comes with the node that it is about, so a rule needs no plural
//! form. Parts that differ in more than that node and in numbers are all kept.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name_list::listed;

use crate::text::Text;

/// Stands for each of the nodes in a command, where a list would be wrong.
const PLACEHOLDER: &str = "NODE";
/// After these words, a list of nodes can replace one node without changing a verb.
const PREPOSITIONS: [&str; 7] = ["at", "for", "from", "of", "on", "to", "with"];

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

/// Whether two sentences are equal, apart from the node that each is about.
pub fn is_same_sentence(first: (&NodeName, &str), second: (&NodeName, &str)) -> bool {
    Wording::new(first.0, first.1).is_same(&Wording::new(second.0, second.1))
}

/// Merges texts. The headline is that of the first one, and other headlines move to the detail.
pub fn texts(parts: &[(&NodeName, &Text)]) -> Text {
    let headlines = parts
        .iter()
        .map(|(node, text)| (*node, text.headline.as_str()));

    let mut merged = Text::default();
    for variant in group_into_variants(headlines) {
        let members = variant.positions.iter().filter_map(|at| parts.get(*at));
        let text = Text::new(
            variant.to_sentence(),
            merge_details(&Vec::from_iter(members)),
        );
        if merged.headline.is_empty() {
            merged = text;
        } else {
            merged = merged.and(&format!("also {text}"));
        }
    }

    let hurt = parts.iter().flat_map(|(_, text)| text.hurt.iter().cloned());
    merged.add_hurt(&Vec::from_iter(hurt));
    for person in parts.iter().flat_map(|(_, text)| &text.people) {
        if !merged.people.contains(person) {
            merged.people.push(person.clone());
        }
    }
    merged
}

/// Merges single sentences, such as those for a recovery.
pub fn sentences(parts: &[(&NodeName, &str)]) -> String {
    let variants = group_into_variants(parts.iter().copied());
    Vec::from_iter(variants.iter().map(Variant::to_sentence)).join("; ")
}

/// Merges remedies. A step that several nodes share is listed once.
pub fn steps(parts: &[(&NodeName, &[String])]) -> Vec<String> {
    let mut all = Vec::new();
    for (node, steps) in parts {
        all.extend(steps.iter().map(|step| (*node, step.as_str())));
    }
    group_into_variants(all)
        .iter()
        .map(Variant::to_sentence)
        .collect()
}

/// Merges the details of texts with one headline. One that is not true of all names its nodes.
fn merge_details(parts: &[&(&NodeName, &Text)]) -> String {
    let details = parts
        .iter()
        .map(|(node, text)| (*node, text.detail.as_str()));

    let mut clauses = Vec::new();
    for variant in group_into_variants(details) {
        let sentence = variant.to_sentence();
        let is_of_all = variant.similar.is_empty() && variant.positions.len() == parts.len();
        if is_of_all || variant.wording.names_node() {
            clauses.push(sentence);
        } else {
            clauses.push(format!("on {}, {sentence}", listed(&variant.same)));
        }
    }
    clauses.join("; ")
}

/// A sentence, with a gap wherever it names the node that it is about.
struct Wording<'a> {
    sentence: &'a str,
    /// The text around the gaps.
    pieces: Vec<&'a str>,
}

impl<'a> Wording<'a> {
    fn new(node: &NodeName, sentence: &'a str) -> Self {
        let mut pieces = Vec::new();
        let mut start = 0;
        for (at, name) in sentence.match_indices(node.as_str()) {
            let end = at + name.len();
            if is_whole_name(&sentence[..at], &sentence[end..]) {
                pieces.push(&sentence[start..at]);
                start = end;
            }
        }
        pieces.push(&sentence[start..]);

        Self { sentence, pieces }
    }

    fn names_node(&self) -> bool {
        self.pieces.len() > 1
    }

    fn is_same(&self, other: &Self) -> bool {
        self.pieces == other.pieces || self.sentence == other.sentence
    }

    fn differs_only_in_numbers(&self, other: &Self) -> bool {
        self.pieces.len() == other.pieces.len() && self.without_digits().eq(other.without_digits())
    }

    fn without_digits(&self) -> impl Iterator<Item = char> {
        let letters = self.pieces.iter().flat_map(|piece| piece.chars());
        letters.filter(|letter| !letter.is_ascii_digit())
    }

    /// Fills the gaps with a list of nodes.
    fn fill_with_nodes(&self, nodes: &str) -> String {
        let mut pieces = self.pieces.iter();
        let mut filled = String::from(pieces.next().copied().unwrap_or_default());
        let mut has_placeholder = false;
        for piece in pieces {
            let is_in_command = filled.matches('`').count() % 2 == 1;
            if is_in_command {
                filled.push_str(PLACEHOLDER);
                has_placeholder = true;
            } else if can_be_plural(&filled, piece) {
                filled.push_str(nodes);
            } else {
                filled = format!("{filled}each of {nodes}");
            }
            filled.push_str(piece);
        }

        if has_placeholder {
            return with_remark(&filled, &format!("{PLACEHOLDER} is each of {nodes}"));
        }
        filled
    }
}

/// Whether the name between `before` and `after` is not part of a longer name or of a range.
fn is_whole_name(before: &str, after: &str) -> bool {
    let is_of_name = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    let after = after.strip_prefix('.').unwrap_or(after);
    !before.ends_with(is_of_name) && !after.starts_with(is_of_name)
}

/// Whether no verb depends on the node here: `on pve-01`, or a prefix as in `pve-01 eno1`.
fn can_be_plural(before: &str, after: &str) -> bool {
    let previous = before.split_whitespace().next_back().unwrap_or_default();
    let next = after.split_whitespace().next().unwrap_or_default();
    PREPOSITIONS.contains(&previous.to_lowercase().as_str())
        || next.contains(|letter: char| letter.is_ascii_digit())
}

/// Appends a remark in brackets, before the sentence's full stop.
fn with_remark(sentence: &str, remark: &str) -> String {
    match sentence.strip_suffix('.') {
        Some(sentence) => format!("{sentence} ({remark})."),
        None => format!("{sentence} ({remark})"),
    }
}

/// One wording, and the nodes that share it.
struct Variant<'a> {
    wording: Wording<'a>,
    /// The nodes of which the wording is true.
    same: BTreeSet<&'a NodeName>,
    /// The nodes for which it has other numbers.
    similar: BTreeSet<&'a NodeName>,
    /// Whether the sentence was the same for two nodes without a change of name. A node in it is
    /// then the same one for all, as in `pve-01 is the master`.
    is_literal: bool,
    /// The positions of its sentences in the input.
    positions: Vec<usize>,
}

impl<'a> Variant<'a> {
    /// Adds the sentence of a node, and returns whether it fits.
    fn try_add(&mut self, node: &'a NodeName, wording: &Wording<'_>) -> bool {
        if self.wording.pieces == wording.pieces && !self.is_literal {
            self.same.insert(node);
            return true;
        }
        if self.wording.sentence == wording.sentence && (self.is_literal || self.same.len() == 1) {
            self.is_literal = true;
            self.same.insert(node);
            return true;
        }

        // Two sentences of one node are about two things, such as `eno1` and `eno2`.
        self.wording.differs_only_in_numbers(wording)
            && !self.same.contains(node)
            && self.similar.insert(node)
    }

    /// Returns the sentence for all nodes that share it, and names those for which only numbers
    /// differ.
    fn to_sentence(&self) -> String {
        let sentence = if self.same.len() == 1 || self.is_literal {
            self.wording.sentence.to_owned()
        } else {
            self.wording.fill_with_nodes(&listed(&self.same))
        };

        if self.similar.is_empty() {
            return sentence;
        }
        with_remark(&sentence, &format!("similar on {}", listed(&self.similar)))
    }
}

/// Sorts sentences into variants, and drops empty ones.
fn group_into_variants<'a>(
    parts: impl IntoIterator<Item = (&'a NodeName, &'a str)>,
) -> Vec<Variant<'a>> {
    let mut variants: Vec<Variant<'a>> = Vec::new();
    'parts: for (position, (node, sentence)) in parts.into_iter().enumerate() {
        if sentence.is_empty() {
            continue;
        }

        let wording = Wording::new(node, sentence);
        for variant in &mut variants {
            if variant.try_add(node, &wording) {
                variant.positions.push(position);
                continue 'parts;
            }
        }
        variants.push(Variant {
            wording,
            same: BTreeSet::from([node]),
            similar: BTreeSet::new(),
            is_literal: false,
            positions: vec![position],
        });
    }
    variants
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::rule;
    use crate::testing::{name, node_name};

    /// Merges `headline: detail` lines, each with its node.
    fn merged(lines: &[(&str, &str)]) -> String {
        let mut owned = Vec::new();
        for (node, line) in lines {
            let (headline, detail) = line.split_once(": ").unwrap_or((line, ""));
            owned.push((name(node), Text::new(headline, detail)));
        }
        let parts = Vec::from_iter(owned.iter().map(|(node, text)| (node, text)));
        texts(&parts).to_string()
    }

    /// Merges the same line of eight nodes. `§` stands for the node.
    fn of_eight(line: &str) -> String {
        let nodes = Vec::from_iter((1..=8).map(node_name));
        let lines = Vec::from_iter(nodes.iter().map(|node| line.replace('§', node.as_str())));
        let parts = nodes.iter().zip(&lines);
        merged(&Vec::from_iter(
            parts.map(|(node, line)| (node.as_str(), line.as_str())),
        ))
    }

    #[test]
    fn verbs_still_fit() {
        let lines = [
            "§ might fail at its next boot: /boot is full",
            "pmxcfs on § does not answer",
            "§ nic2 lost link",
            "Check if § is up.",
            "On §, run `ha-manager crm-command node-maintenance disable §`.",
        ];
        expect![[r#"
            each of pve-01..08 might fail at its next boot: /boot is full
            pmxcfs on pve-01..08 does not answer
            pve-01..08 nic2 lost link
            Check if each of pve-01..08 is up.
            On pve-01..08, run `ha-manager crm-command node-maintenance disable NODE` (NODE is each of pve-01..08)."#]]
        .assert_eq(&lines.map(of_eight).join("\n"));
    }

    #[test]
    fn numbers_are_claimed_only_for_their_node() {
        expect!["each of n1..3 is overloaded: on n1, load 20 (similar on n2, n3)"].assert_eq(
            &merged(&[
                ("n1", "n1 is overloaded: load 20"),
                ("n2", "n2 is overloaded: load 7"),
                ("n3", "n3 is overloaded: load 31"),
            ]),
        );
        expect!["n1 resets itself at 06:03:07 (similar on n2): it has no quorum"].assert_eq(
            &merged(&[
                ("n1", "n1 resets itself at 06:03:07: it has no quorum"),
                ("n2", "n2 resets itself at 06:03:09: it has no quorum"),
            ]),
        );
    }

    #[test]
    fn different_news_is_kept() {
        expect![
            "each of n1..3 would fail: on n1, n3, no initrd; on n2, / is full; also n4 is down: no vote"
        ]
        .assert_eq(&merged(&[
            ("n1", "n1 would fail: no initrd"),
            ("n2", "n2 would fail: / is full"),
            ("n3", "n3 would fail: no initrd"),
            ("n4", "n4 is down: no vote"),
        ]));
        expect!["eno1 of n1 flaps: also eno2 of n1 flaps"].assert_eq(&merged(&[
            ("n1", "eno1 of n1 flaps"),
            ("n1", "eno2 of n1 flaps"),
        ]));
        expect!["each of n1, n2 is slow: on n2, it swaps"].assert_eq(&merged(&[
            ("n1", "n1 is slow"),
            ("n2", "n2 is slow: it swaps"),
        ]));
    }

    #[test]
    fn only_the_own_node_is_replaced() {
        expect!["each of n1, n2 lost quorum: n1 is the master"].assert_eq(&merged(&[
            ("n1", "n1 lost quorum: n1 is the master"),
            ("n2", "n2 lost quorum: n1 is the master"),
        ]));
        expect!["each of pve, pve2 waits for pve-ha-lrm"].assert_eq(&merged(&[
            ("pve", "pve waits for pve-ha-lrm"),
            ("pve2", "pve2 waits for pve-ha-lrm"),
        ]));
        expect!["corosync on corosync stopped: also corosync on n2 stopped"].assert_eq(&merged(&[
            ("corosync", "corosync on corosync stopped"),
            ("n2", "corosync on n2 stopped"),
        ]));
    }

    #[test]
    fn shared_steps_are_listed_once() {
        let (first, second) = (name("n1"), name("n2"));
        let own = ["Log in on n1.", "Free 4 GiB."].map(str::to_owned);
        let other = ["Log in on n2.", "Free 9 GiB.", "Reboot n2."].map(str::to_owned);
        assert_eq!(
            steps(&[(&first, &own), (&second, &other)]),
            [
                "Log in on n1, n2.",
                "Free 4 GiB (similar on n2).",
                "Reboot n2."
            ]
        );
    }

    /// The examples of a rule's page are its real output, so this also covers a new rule.
    #[test]
    fn every_rule_merges_into_one_line() {
        let mut checked = 0;
        for rule in rule::all() {
            for example in rule.page.lines().filter_map(|line| line.strip_prefix("> ")) {
                let Some(at) = example.find("pve-0") else {
                    continue;
                };
                let own = &example[at..at + "pve-01".len()];
                let line = example.replace(own, "§");
                if line.contains("pve-0") || line.contains("§..") {
                    continue;
                }

                let merged = of_eight(&line);
                let merged = merged.replace(" (NODE is each of pve-01..08)", "");
                let merged = merged.replace("each of pve-01..08", "§");
                let merged = merged.replace("pve-01..08", "§").replace("NODE", "§");
                assert_eq!(merged, line, "{rule}");
                checked += 1;
            }
        }
        assert!(checked > rule::all().count() / 3, "only {checked} examples");
    }
}
