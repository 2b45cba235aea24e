//! Determines which finding causes which.

use crate::finding::Finding;

/// The maximum number of intermediate causes followed from a finding to its root cause.
const MAX_STEPS: usize = 4;

/// The findings that can cause others.
#[derive(Debug)]
pub struct Causes<'a> {
    /// The causes that no other cause explains.
    roots: Vec<&'a Finding>,
    hidden: Vec<&'a Finding>,
}

impl<'a> Causes<'a> {
    pub fn among(findings: impl IntoIterator<Item = &'a Finding>) -> Self {
        let causes: Vec<&Finding> = findings
            .into_iter()
            .filter(|finding| !finding.effects.is_empty())
            .collect();

        let (mut roots, mut hidden) = (Vec::new(), Vec::new());
        for cause in &causes {
            if causes.iter().any(|other| other.explains(cause)) {
                hidden.push(*cause);
            } else {
                roots.push(*cause);
            }
        }
        Self { roots, hidden }
    }

    /// Returns the root cause of a finding. Among several, the one that takes down the most
    /// components wins. If only an intermediate cause explains the finding, returns the root of
    /// that cause.
    pub fn cause_of(&self, finding: &Finding) -> Option<&'a Finding> {
        // Planned maintenance counts as the cause only of findings that it explains directly.
        self.find_root_cause(finding)
            .filter(|root| !root.is_plan() || root.explains(finding))
    }

    fn find_root_cause(&self, finding: &Finding) -> Option<&'a Finding> {
        let mut effect = finding;
        // The loop is bounded because causes can explain each other in a cycle, which has no root.
        for _ in 0..=MAX_STEPS {
            if let Some(root) = cause_with_largest_impact(&self.roots, effect) {
                return Some(root);
            }
            effect = cause_with_largest_impact(&self.hidden, effect)?;
        }
        None
    }
}

fn cause_with_largest_impact<'a>(among: &[&'a Finding], finding: &Finding) -> Option<&'a Finding> {
    let explaining = among.iter().filter(|cause| cause.explains(finding));
    explaining.max_by_key(|cause| cause.effects.len()).copied()
}
