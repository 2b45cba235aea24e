//! The error for a mistyped name, with suggestions.

use std::fmt;

use facts::name::list::listed;

/// The maximum number of names suggested one by one. If more are equally close, the error lists
/// them as ranges.
const MAX_SUGGESTIONS: usize = 3;
/// The maximum edit distance between a name and a suggestion.
const MAX_TYPOS: usize = 2;

/// A name that matches nothing: `cannot find node pve-3; did you mean pve-03?`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownName {
    /// The kind of name that was looked up, such as `node` or `switch`.
    kind: &'static str,
    /// The name that was not found. Empty for a kind without names, such as the qdevice.
    name: String,
    /// All names of this kind.
    known: Vec<String>,
    /// Why the name does not fit, if it is no typo. It replaces the suggestions.
    reason: Option<&'static str>,
}

impl UnknownName {
    pub fn new<T: ToString>(
        kind: &'static str,
        name: &str,
        known: impl IntoIterator<Item = T>,
    ) -> Self {
        let mut known: Vec<String> = known.into_iter().map(|name| name.to_string()).collect();
        known.sort_unstable();
        known.dedup();
        let name = name.to_owned();
        Self {
            kind,
            name,
            known,
            reason: None,
        }
    }

    /// Creates the error for a name that exists, but does not fit here.
    pub fn unfit(kind: &'static str, name: &str, reason: &'static str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            known: Vec::new(),
            reason: Some(reason),
        }
    }

    /// Returns the closest names, or none if no name is close.
    pub fn suggestions(&self) -> Vec<&str> {
        let typed = normalized(&self.name);
        // Allow fewer typos in a short name, or any other short name would match.
        let mut max_typos = MAX_TYPOS.min(typed.len() / 2);

        let mut closest = Vec::new();
        for known in &self.known {
            let typos = strsim::osa_distance(&typed, &normalized(known));
            if typos < max_typos {
                max_typos = typos;
                closest.clear();
            }
            if typos == max_typos {
                closest.push(known.as_str());
            }
        }
        closest
    }
}

impl fmt::Display for UnknownName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot find {}", self.kind)?;
        if !self.name.is_empty() {
            write!(f, " {}", self.name)?;
        }
        if let Some(reason) = self.reason {
            return write!(f, "; {reason}");
        }

        match self.suggestions().as_slice() {
            [] if self.known.is_empty() => Ok(()),
            [] => write!(f, "; choose from {}", listed(&self.known)),
            many if many.len() > MAX_SUGGESTIONS => write!(f, "; choose from {}", listed(many)),
            [one] => write!(f, "; did you mean {one}?"),
            [others @ .., last] => write!(f, "; did you mean {} or {last}?", others.join(", ")),
        }
    }
}

impl std::error::Error for UnknownName {}

/// Drops case, punctuation and leading zeros: `PVE-03` and `pve3` both give `pve3`.
fn normalized(name: &str) -> String {
    let mut result = String::new();
    let mut is_in_number = false;
    for letter in name.to_lowercase().chars() {
        if letter == '0' && !is_in_number {
            continue;
        }
        is_in_number = letter.is_ascii_digit();
        if letter.is_alphanumeric() {
            result.push(letter);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn suggests_the_closest_names() {
        let mut known: Vec<String> = (1..=13).map(|number| format!("pve-{number:02}")).collect();
        known.extend(["nas-a", "nas-b"].map(str::to_owned));
        let typed = [
            "pve-3", "PVE03", "pev-10", "nas-c", "pve-99x", "pve-1x", "x", "backup",
        ];
        let lines = typed.map(|name| UnknownName::new("node", name, &known).to_string());
        expect![[r#"
            cannot find node pve-3; did you mean pve-03?
            cannot find node PVE03; did you mean pve-03?
            cannot find node pev-10; did you mean pve-10?
            cannot find node nas-c; did you mean nas-a or nas-b?
            cannot find node pve-99x; did you mean pve-09?
            cannot find node pve-1x; choose from pve-01, pve-10..13
            cannot find node x; choose from nas-a, nas-b, pve-01..13
            cannot find node backup; choose from nas-a, nas-b, pve-01..13"#]]
        .assert_eq(&lines.join("\n"));
    }
}
