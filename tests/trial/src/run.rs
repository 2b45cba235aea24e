//! A run: the latest recorded results of each trial, with the commit that gave them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::plan::{FailureKind, Trial};
use crate::record::{Answer, Record, Verdict};
use crate::score::{
    Detection, Failure, broken_by_action, detections, located, score, score_verdict,
};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The oldest entry comes first. A repeated trial has one entry for each attempt.
    pub(crate) entries: Vec<Entry>,
}

impl Run {
    /// Adds an entry. It replaces a pending entry of the same trial. A score also replaces what other
    /// commits gave for that trial, but never a result of its own commit.
    pub(crate) fn add(&mut self, mut entry: Entry, commit: &str) {
        commit.clone_into(&mut entry.commit);
        self.entries.retain(|old| {
            let is_outdated = old.commit != commit && entry.score().is_some();
            old.key() != entry.key() || !(old.is_pending() || is_outdated)
        });
        self.entries.push(entry);
    }

    /// Returns the entries of a trial, the oldest first.
    pub(crate) fn attempts(&self, trial: &Trial) -> Vec<&Entry> {
        let key = (trial.id.as_str(), trial.replay.as_str());
        Vec::from_iter(self.entries.iter().filter(|entry| entry.key() == key))
    }

    /// Whether the latest attempt at a trial has finished.
    pub(crate) fn is_done(&self, trial: &Trial) -> bool {
        self.attempts(trial)
            .last()
            .is_some_and(|entry| entry.score().is_some())
    }
}

/// One attempt at a trial.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: String,
    /// Empty until the entry is recorded.
    pub(crate) commit: String,
    pub(crate) site: String,
    pub(crate) description: String,
    pub(crate) replay: String,
    pub(crate) is_random: bool,
    pub(crate) outcome: Outcome,
}

impl Entry {
    pub(crate) fn new(trial: &Trial, is_random: bool, outcome: Outcome) -> Self {
        Self {
            id: trial.id.clone(),
            commit: String::new(),
            site: trial.site.name.clone(),
            description: trial.to_string(),
            replay: trial.replay.clone(),
            is_random,
            outcome,
        }
    }

    /// Identifies the trial. The id is not enough: `--site` changes what a seed draws.
    pub(crate) fn key(&self) -> (&str, &str) {
        (&self.id, &self.replay)
    }

    pub(crate) fn is_pending(&self) -> bool {
        matches!(self.outcome, Outcome::Pending)
    }

    /// Returns `None` if the trial is unfinished.
    pub(crate) fn score(&self) -> Option<&Score> {
        match &self.outcome {
            Outcome::Finished(score) => Some(score),
            Outcome::Pending | Outcome::Error(_) => None,
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The trial was requested, but its command has not reached it or was interrupted.
    Pending,
    /// The trial could not be run, or timed out.
    Error(String),
    Finished(Score),
}

impl Outcome {
    /// Keeps one line of an error: the worker's own error if its log has one, or else the first.
    pub(crate) fn from_error(error: &str) -> Self {
        let of_worker = error.lines().find_map(|line| line.strip_prefix("error: "));
        let first = error.lines().next().unwrap_or_default();
        Self::Error(of_worker.unwrap_or(first).trim_end_matches(':').to_owned())
    }
}

/// The result of a finished trial.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Score {
    pub(crate) faults: usize,
    /// Whether the action broke a promise.
    pub(crate) is_harmful: bool,
    pub(crate) answer: Answer,
    /// Whether a harmless action got a WARN that is only about assumed paths.
    pub(crate) warns_of_assumed_paths: bool,
    pub(crate) failures: Vec<Failure>,
    pub(crate) detections: Vec<Detection>,
    /// With frame tests, whether each hidden fault was located.
    pub(crate) located: Vec<bool>,
    /// How a constant answer would have failed.
    pub(crate) constant_answers: BTreeMap<Answer, FailureKind>,
}

impl Score {
    pub(crate) fn new(record: &Record) -> Self {
        let mut constant_answers = BTreeMap::new();
        for answer in [Answer::Go, Answer::Warn, Answer::Unknown] {
            let verdict = Verdict {
                text: String::new(),
                answer,
                sentence: String::new(),
                reasons: Vec::new(),
            };
            if let Some(failure) = score_verdict(record, &verdict) {
                constant_answers.insert(answer, failure.kind);
            }
        }

        let events = &record.trial.events;
        let is_harmful = !broken_by_action(record).is_empty();
        Self {
            faults: events.iter().filter(|event| event.is_fault()).count(),
            is_harmful,
            warns_of_assumed_paths: !is_harmful && record.verdict.warns_of_assumed_paths(),
            detections: detections(record),
            answer: record.verdict.answer,
            failures: score(record),
            located: located(record),
            constant_answers,
        }
    }

    pub(crate) fn has(&self, kind: FailureKind) -> bool {
        self.failures.iter().any(|failure| failure.kind == kind)
    }
}
