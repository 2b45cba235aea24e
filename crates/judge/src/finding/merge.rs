//! Shows the same fault on several nodes once: `pmxcfs on pve-01 does not answer; the same on pve-02..08`.
//!
//! The caller decides what is the same, from fields. The words are those of the first node.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name::list::listed;
use health::element::Element;

use crate::finding::text::Text;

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

/// The nodes of which the first one's words are true too.
#[derive(Debug)]
pub struct OtherNodes<'a>(BTreeSet<&'a NodeName>);

impl<'a> OtherNodes<'a> {
    pub fn new(nodes: impl IntoIterator<Item = &'a NodeName>) -> Self {
        Self(nodes.into_iter().collect())
    }

    /// Takes the nodes of all subjects but the first.
    pub fn of_subjects(subjects: impl IntoIterator<Item = &'a Element>) -> Self {
        Self::new(subjects.into_iter().skip(1).filter_map(Element::node))
    }

    /// Names them after a headline or a recovery.
    pub fn after(&self, clause: &str) -> String {
        if self.0.is_empty() || clause.is_empty() {
            return clause.to_owned();
        }
        format!("{clause}; the same on {}", listed(&self.0))
    }

    /// Returns the first text with these nodes after its headline, and the hurt guests of all.
    pub fn text<'t>(&self, texts: impl IntoIterator<Item = &'t Text>) -> Text {
        let mut texts = texts.into_iter();
        let mut merged = texts.next().cloned().unwrap_or_default();
        merged.headline = self.after(&merged.headline);

        for other in texts {
            merged.add_hurt(&other.hurt);
        }
        merged
    }

    /// Adds a last step to a remedy, which repeats it on these nodes.
    pub fn steps(&self, steps: &[String]) -> Vec<String> {
        let mut steps = steps.to_vec();
        if !self.0.is_empty() && !steps.is_empty() {
            steps.push(format!("Do the same for {}.", listed(&self.0)));
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node_name;

    #[test]
    fn other_nodes_follow_the_first_ones_words() {
        let subjects = Vec::from_iter((1..=8).map(node_name).map(Element::Pmxcfs));
        let others = OtherNodes::of_subjects(&subjects);
        let text = Text::new("pmxcfs on pve-01 does not answer", "for 20 s");
        assert_eq!(
            others.text([&text]).to_string(),
            "pmxcfs on pve-01 does not answer; the same on pve-02..08: for 20 s"
        );
        assert_eq!(others.after(""), "");
        assert!(others.steps(&[]).is_empty());

        let none = OtherNodes::of_subjects(&subjects[..1]);
        assert_eq!(none.text([&text]), text);
    }
}
