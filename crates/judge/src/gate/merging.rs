//! Shows the same reason on several nodes as one line.
//!
//! This is presentation only. Every reason stays in the verdict, with its own subject and text.

use facts::name::NodeName;

use super::promises::Visibility;
use super::verdict::Reason;
use crate::merge;

impl Reason {
    /// Returns the reason as a verdict shows it: with the other nodes that share it.
    pub fn as_shown(&self) -> &Self {
        self.merged.as_deref().unwrap_or(self)
    }

    fn is_same_on_other_node(&self, other: &Self) -> bool {
        let (Some(node), Some(other_node)) = (self.subject.node(), other.subject.node()) else {
            return false;
        };

        (self.kind, self.rule, self.answer) == (other.kind, other.rule, other.answer)
            && self.subject.is_counterpart_of(&other.subject)
            && node != other_node
            && self.visibility == other.visibility
            && self.text.people == other.text.people
            && merge::is_same_sentence(
                (node, &self.text.headline),
                (other_node, &other.text.headline),
            )
    }
}

/// Merges reasons that are the same on several nodes into the first of them, and hides the others.
pub(super) fn merge_across_nodes(reasons: &mut [Reason]) {
    let visible = reasons
        .iter_mut()
        .filter(|reason| reason.visibility != Visibility::Covered);

    for mut group in merge::group(visible, |first, other| first.is_same_on_other_node(other)) {
        if group.len() < 2 {
            continue;
        }

        let mut merged = merge_reasons(&group).map(Box::new);
        for reason in &mut group {
            match merged.take() {
                Some(merged) => reason.merged = Some(merged),
                None => reason.visibility = Visibility::Merged,
            }
        }
    }
}

/// Combines the same reason on several nodes into one. `None` if a subject belongs to no node.
fn merge_reasons(group: &[&mut Reason]) -> Option<Reason> {
    let first: &Reason = group.first()?;
    let (mut texts, mut remedies, mut undos) = (Vec::new(), Vec::new(), Vec::new());
    let mut evidence = Vec::new();
    for reason in group {
        let node: &NodeName = reason.subject.node()?;
        texts.push((node, &reason.text));
        remedies.push((node, reason.remedy.as_slice()));
        undos.push((node, reason.undo.as_str()));

        // Readings that differ would take a line for each node again.
        for seen in &reason.evidence {
            let is_shared = first.evidence.iter().any(|own| own.words == seen.words);
            if is_shared && !evidence.contains(seen) {
                evidence.push(seen.clone());
            }
        }
    }

    Some(Reason {
        text: merge::texts(&texts),
        remedy: merge::steps(&remedies),
        undo: merge::sentences(&undos),
        evidence,
        ..first.clone()
    })
}
