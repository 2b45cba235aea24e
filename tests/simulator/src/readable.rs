//! Checks the form of what Quorate prints. The recorded trials and the sweep share this.

use std::collections::BTreeSet;

pub const MAX_VERDICT_ROWS: usize = 12;
const LABELS: [&str; 4] = ["  why   ", "  do    ", "  also  ", "  note  "];
/// The indentation of a row that continues the one above.
const CONTINUED: &str = "\n        ";

pub fn repeats_a_clause(text: &str) -> bool {
    let text = text.replace(". ", "\n");
    let clauses = text
        .split(['\n', ';', ':'])
        .map(|it| it.trim_matches([' ', '.']));
    let mut seen = BTreeSet::new();
    clauses
        .filter(|clause| clause.split_whitespace().count() >= 3)
        .any(|clause| !seen.insert(clause))
}

/// A verdict as `quorate check` prints it on a standard terminal.
#[derive(Debug)]
pub struct PrintedVerdict<'a> {
    pub text: &'a str,
    /// The harm of each reason that speaks against the action, and whether it decides the answer.
    pub harms: Vec<(&'a str, bool)>,
    /// Names the parts that are at fault, suspected or changed, besides those that the text blames.
    pub faults: &'a str,
}

impl PrintedVerdict<'_> {
    pub fn flaw(&self) -> Option<&'static str> {
        let rows = Vec::from_iter(self.text.lines());
        if rows.len() > MAX_VERDICT_ROWS || rows.iter().any(|row| row.chars().count() > 80) {
            return Some("does not fit");
        }

        let text = self.text.replace(CONTINUED, " ");
        let unlabelled = LABELS
            .iter()
            .fold(text.clone(), |text, it| text.replace(it, ""));
        if repeats_a_clause(&unlabelled) {
            return Some("repeats a clause");
        }

        let title = text.split("\n  why").next().unwrap_or_default();
        for (harm, is_deciding) in &self.harms {
            let place = if *is_deciding { title } else { &text };
            if harm.contains("reset") && !place.contains("reset") {
                return Some("hides a reset");
            }
            let is_said = title.contains("quorum") || title.contains("reset");
            if *is_deciding && harm.contains("lose quorum") && !is_said {
                return Some("does not begin with the loss of quorum");
            }
        }

        // That sentence names a second suspect.
        let text = text.replace(" It can also be ", "\n");
        let (steps, others): (Vec<_>, Vec<_>) =
            text.lines().partition(|it| it.starts_with("  do  "));
        let others = others.concat() + self.faults;
        // Brackets only say in which switch port the named cable ends.
        let unbracketed = steps.iter().flat_map(|it| it.split(['(', ')']).step_by(2));
        let mut named = unbracketed.flat_map(|text| text.split([' ', ',', '.', '/', '`']));
        let is_part = |word: &str| {
            let kind = word.trim_end_matches(|it: char| it.is_ascii_digit());
            word.starts_with("sw-")
                || (kind != word && ["nic", "eno", "bond", "vmbr"].contains(&kind))
        };
        named
            .any(|word| is_part(word) && !others.contains(word))
            .then_some("has a step about a part that it does not suspect")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flaw_of_a_verdict_is_found() {
        let flaw = |text: &str, harm| {
            let harms = vec![(harm, true)];
            PrintedVerdict {
                text,
                harms,
                faults: "cable-cut pve-02/nic1",
            }
            .flaw()
        };
        let good = "WARN - risky: VM 1 could fail\n  why   switch sw-a is down\n  do    Check sw-a and nic1.\n";
        assert_eq!(flaw(good, "VM 1 could fail"), None);

        assert!(flaw(good, "pve-01 could reset").is_some());
        assert!(flaw(good, "pve-01 would lose quorum").is_some());
        for more in [
            "\n".repeat(10),
            "x".repeat(81),
            "  why   switch sw-a is down".to_owned(),
            "  do    Check the cable of nic0.".to_owned(),
        ] {
            assert!(flaw(&format!("{good}{more}"), "").is_some(), "{more}");
        }
    }
}
