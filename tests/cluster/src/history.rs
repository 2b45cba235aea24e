//! Tracks a collector's problems across polls and restarts. Checks that none is lost, duplicated
//! or renumbered once it was shown.

use std::collections::{BTreeMap, BTreeSet};

use alerts::problem::{MAX_CLOSED, MAX_LINES};
use anyhow::{Result, ensure};
use proto::v1::Problem;

/// A problem that recurs within this time after its problem closed reopens that problem.
const RETURN_MS: i64 = 600_000;

type Key = (String, String);

/// All problems seen so far.
#[derive(Debug, Default)]
pub struct History {
    by_number: BTreeMap<u64, Problem>,
    /// The findings that have shared a problem with others. They can move to another number.
    grouped: BTreeSet<Key>,
}

impl History {
    /// Checks and records one poll of the open and closed problems.
    pub fn observe(&mut self, problems: &[Problem]) -> Result<()> {
        let mut open = BTreeSet::new();
        let mut shown = BTreeSet::new();
        for problem in problems.iter().filter(|problem| is_group(problem)) {
            self.grouped.extend(keys(problem));
        }

        for problem in problems {
            ensure!(shown.insert(problem.number), "twice: {problem:?}");
            let is_open = problem.closed_unix_ms.is_none();
            ensure!(
                !is_open || open.insert(key(problem)),
                "two are open: {problem:?}"
            );
            if let Some(before) = self.by_number.get(&problem.number) {
                grew(before, problem)?;
            } else {
                self.is_new(problem)?;
            }
        }

        let closed = problems
            .iter()
            .filter(|problem| problem.closed_unix_ms.is_some());
        let over: usize = closed.map(|problem| keys(problem).len().max(1)).sum();
        let mut known = self.by_number.iter();
        let lost =
            known.find(|(number, _)| !problems.iter().any(|problem| problem.has_number(**number)));
        ensure!(lost.is_none() || over >= MAX_CLOSED, "lost: {lost:?}");

        let all = problems.iter();
        self.by_number
            .extend(all.map(|problem| (problem.number, problem.clone())));
        Ok(())
    }

    /// Returns the number of problems ever seen.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_number.len()
    }

    /// Returns how often a problem reopened.
    #[must_use]
    pub fn returns(&self) -> u64 {
        let all = self.by_number.values();
        all.map(|problem| u64::from(problem.recurrences)).sum()
    }

    /// Checks that no equal problem existed before, unless it closed long ago.
    fn is_new(&self, problem: &Problem) -> Result<()> {
        let mut alike = self
            .by_number
            .values()
            .filter(|other| key(other) == key(problem));
        let is_late = |other: &Problem| {
            let over = other.closed_unix_ms;
            over.is_some_and(|over| problem.opened_unix_ms - over >= RETURN_MS)
        };
        let other = alike.find(|other| other.number < problem.number && !is_late(other));
        ensure!(
            other.is_none() || self.grouped.contains(&key(problem)),
            "{other:?} is there under another number: {problem:?}"
        );
        Ok(())
    }
}

/// Checks that a problem still has everything that was shown before.
fn grew(before: &Problem, now: &Problem) -> Result<()> {
    // Any of several findings can come to stand for the problem.
    if is_group(before) || is_group(now) {
        let mut earlier = keys(before).into_iter();
        let is_same = earlier.any(|key| keys(now).contains(&key));
        ensure!(
            is_same,
            "its number is given to another: {before:?} {now:?}"
        );
        return Ok(());
    }

    ensure!(
        key(before) == key(now) && before.opened_unix_ms == now.opened_unix_ms,
        "its number is given to another: {before:?} {now:?}"
    );
    let is_forgotten =
        now.history.len() < before.history.len() || now.recurrences < before.recurrences;
    ensure!(!is_forgotten, "of {before:?} only this is left: {now:?}");
    let is_full = now.history.len() >= MAX_LINES;
    ensure!(
        is_full || now.history.starts_with(&before.history),
        "{before:?} had other lines than {now:?}"
    );
    let is_over_still = before.closed_unix_ms == now.closed_unix_ms;
    ensure!(
        before.closed_unix_ms.is_none() || is_over_still || now.recurrences > before.recurrences,
        "{before:?} was over, and did not come back: {now:?}"
    );
    Ok(())
}

fn key(problem: &Problem) -> Key {
    (problem.rule.clone(), problem.subject_label().to_owned())
}

/// Returns the rule and subject of each finding, open or over.
fn keys(problem: &Problem) -> Vec<Key> {
    let mut keys = Vec::new();
    for finding in &problem.findings {
        for subject in &finding.subjects {
            keys.push((finding.rule.clone(), subject.label.clone()));
        }
    }
    keys
}

fn is_group(problem: &Problem) -> bool {
    keys(problem).len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v1::ProblemUpdate;

    fn problem(number: u64, subject: &str, closed: Option<i64>) -> Problem {
        let line = |sentence: &str| ProblemUpdate {
            at_unix_ms: 1,
            sentence: sentence.to_owned(),
        };
        let mut lines = vec![line("it is wrong")];
        lines.extend(closed.map(|_| line("over")));
        Problem {
            number,
            rule: "rule".to_owned(),
            subject: Some(proto::v1::Subject {
                label: subject.to_owned(),
                kind: None,
            }),
            opened_unix_ms: number.cast_signed() * 1_000,
            closed_unix_ms: closed,
            history: lines,
            ..Problem::default()
        }
    }

    fn after(problems: &[Problem]) -> History {
        let mut history = History::default();
        history.observe(problems).unwrap();
        history
    }

    #[test]
    fn consistent_updates_are_accepted() {
        let mut history = after(&[problem(1, "a", None)]);
        history
            .observe(&[problem(1, "a", None), problem(2, "b", None)])
            .unwrap();
        history
            .observe(&[problem(1, "a", Some(9)), problem(2, "b", None)])
            .unwrap();
        let mut again = problem(1, "a", Some(9));
        again.closed_unix_ms = None;
        again.recurrences = 1;
        history.observe(&[again, problem(2, "b", None)]).unwrap();
        assert_eq!((history.count(), history.returns()), (2, 1));
    }

    #[test]
    fn lost_duplicated_and_renumbered_problems_are_detected() {
        let open = || after(&[problem(1, "a", None)]);
        assert!(open().observe(&[]).is_err(), "lost");
        assert!(
            open().observe(&[problem(1, "b", None)]).is_err(),
            "given twice"
        );
        let two = [problem(1, "a", None), problem(2, "a", None)];
        assert!(open().observe(&two).is_err(), "two are open");
        let mut over = after(&[problem(1, "a", Some(1_500))]);
        let renamed = [problem(1, "a", Some(1_500)), problem(2, "a", None)];
        assert!(over.observe(&renamed).is_err(), "under another number");
        let mut over = after(&[problem(1, "a", Some(1_500))]);
        assert!(
            over.observe(&[problem(1, "a", None)]).is_err(),
            "its end is forgotten"
        );
    }
}
