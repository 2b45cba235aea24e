//! Shows the same reason on several nodes as one line.
//!
//! This is presentation only. Every reason stays in the verdict, with its own subject and text.

use super::Answer;
use super::promises::Visibility;
use super::verdict::Reason;
use crate::merge::{self, OtherNodes};

impl Reason {
    /// Returns the reason as a verdict shows it: with the other nodes that share it.
    pub fn as_shown(&self) -> &Self {
        self.merged.as_deref().unwrap_or(self)
    }

    fn is_same_on_other_node(&self, other: &Self) -> bool {
        // The gate's own refusals of one kind can have different causes, and each must be read.
        if self.rule.is_none() && self.answer == Answer::NoGo {
            return false;
        }

        (self.kind, self.rule, self.answer) == (other.kind, other.rule, other.answer)
            && self.subject.is_counterpart_of(&other.subject)
            && self.subject != other.subject
            && self.values == other.values
            && self.visibility == other.visibility
            && self.text.people == other.text.people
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

/// Combines the same reason on several nodes into one.
fn merge_reasons(group: &[&mut Reason]) -> Option<Reason> {
    let first: &Reason = group.first()?;

    // Readings that differ would take a line for each node again.
    let mut evidence = Vec::new();
    for seen in group.iter().flat_map(|reason| &reason.evidence) {
        let is_shared = first.evidence.iter().any(|own| own.words == seen.words);
        if is_shared && !evidence.contains(seen) {
            evidence.push(seen.clone());
        }
    }

    let nodes = OtherNodes::of_subjects(group.iter().map(|reason| &reason.subject));
    Some(Reason {
        text: nodes.text(group.iter().map(|reason| &reason.text)),
        remedy: nodes.steps(&first.remedy),
        evidence,
        ..first.clone()
    })
}
