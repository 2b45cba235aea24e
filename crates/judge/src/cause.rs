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
        let causes = findings
            .into_iter()
            .filter(|finding| !finding.takes.is_empty());
        let causes: Vec<&Finding> = causes.collect();
        let is_hidden = |cause: &&Finding| causes.iter().any(|other| other.explains(cause));
        let (hidden, roots) = causes.iter().copied().partition(is_hidden);
        Self { roots, hidden }
    }

    /// Returns the root cause of a finding. Among several, the one that takes down the most
    /// components wins. If only an intermediate cause explains the finding, returns the root of
    /// that cause.
    pub fn cause_of(&self, finding: &Finding) -> Option<&'a Finding> {
        // Planned maintenance counts as the cause only of findings that it explains directly.
        self.root(finding)
            .filter(|root| !root.is_plan() || root.explains(finding))
    }

    fn root(&self, finding: &Finding) -> Option<&'a Finding> {
        let mut hides = strongest(&self.hidden, finding);
        let mut root = strongest(&self.roots, finding);
        // The loop is bounded because causes can explain each other in a cycle, which has no root.
        for _ in 0..MAX_STEPS {
            if root.is_some() {
                return root;
            }
            root = strongest(&self.roots, hides?);
            hides = strongest(&self.hidden, hides?);
        }
        root
    }
}

fn strongest<'a>(among: &[&'a Finding], finding: &Finding) -> Option<&'a Finding> {
    let explaining = among.iter().filter(|cause| cause.explains(finding));
    explaining.max_by_key(|cause| cause.takes.len()).copied()
}
