//! The five states, and a state together with its evidence.

use std::fmt;

use facts::report::Family;
use serde::{Deserialize, Serialize};

use crate::cluster::FreshNode;

/// How well an element works, from the best to the worst.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Seen working: traffic, a test, or its own daemon says so.
    Working,
    /// Configured correctly and nothing speaks against it, but never seen working.
    Assumed,
    /// Works, with less redundancy or with loss.
    Degraded,
    /// An input failed, is stale, or was not understood. It may be broken.
    #[default]
    Unknown,
    Broken,
}

impl State {
    /// Whether the element can be expected to do its job now.
    pub fn is_usable(self) -> bool {
        self <= Self::Degraded
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Working => "working",
            Self::Assumed => "assumed",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Broken => "broken",
        })
    }
}

/// The state of an element, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    pub evidence: Vec<Observation>,
    /// Whether the cluster is known not to have this element. Its state is then unknown.
    pub is_absent: bool,
}

/// One piece of evidence for a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The state of the part that was observed, such as one port of a bond.
    pub state: State,
    /// A clause for display: `eno2 is down`.
    pub words: String,
}

impl Status {
    /// Creates a status with one piece of evidence.
    pub(super) fn new(state: State, words: impl Into<String>) -> Self {
        Self {
            state,
            evidence: vec![Observation {
                state,
                words: words.into(),
            }],
            is_absent: false,
        }
    }

    /// Creates the status of an element that only its faults describe.
    pub(super) fn without_evidence() -> Self {
        Self {
            state: State::Working,
            evidence: Vec::new(),
            is_absent: false,
        }
    }

    /// Creates the status of an element that the cluster is known not to have.
    pub(super) fn absent() -> Self {
        Self {
            is_absent: true,
            ..Self::new(State::Unknown, "the cluster does not have it")
        }
    }

    /// Creates the status for a fact without a value: absent if the node has no such thing, and
    /// otherwise unknown, with the reason.
    pub(super) fn unread(node: &FreshNode<'_>, family: Family) -> Self {
        if node.is_absent(family) {
            return Self::absent();
        }

        let key = family.key();
        let words = match node.read_error(family) {
            Some(error) => format!("cannot read {key}: {}", error.detail),
            None => format!("no recent reading of {key}"),
        };
        Self::new(State::Unknown, words)
    }

    /// Combines the statuses of parts that can replace each other. A broken part only degrades the
    /// result while at least `needed` parts are usable.
    pub(super) fn redundant(parts: Vec<Self>, needed: usize) -> Self {
        let usable = parts.iter().filter(|part| part.state.is_usable()).count();
        let unknown = parts
            .iter()
            .filter(|part| part.state == State::Unknown)
            .count();

        let mut status = Self::worst(parts);
        if status.state == State::Broken && usable >= needed {
            status.state = State::Degraded;
        } else if status.state == State::Broken && usable + unknown >= needed {
            status.state = State::Unknown;
        }

        status
    }

    /// Combines parts that are all needed. Without any part, the element is absent.
    pub(super) fn worst(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts = parts.into_iter().filter(|part| !part.is_absent);
        let Some(mut status) = parts.next() else {
            return Self::absent();
        };

        for part in parts {
            status.include(part);
        }
        status
    }

    /// Merges in the status of another required part: the worse state wins, and the evidence adds
    /// up.
    pub(super) fn include(&mut self, part: Self) {
        self.state = self.state.max(part.state);

        self.evidence.extend(part.evidence);
    }

    /// Adds one piece of evidence, and takes on its `state` if that is worse.
    pub(super) fn add(&mut self, state: State, words: impl Into<String>) {
        self.include(Self::new(state, words));
    }

    /// Returns the state, or `None` if the cluster does not have the element.
    pub fn state_if_present(&self) -> Option<State> {
        (!self.is_absent).then_some(self.state)
    }

    /// Returns the evidence that speaks against the element, each clause once.
    pub fn problems(&self) -> Vec<&str> {
        self.clauses_at_least(State::Degraded)
    }

    /// Returns why the element is not known to work: its problems, or else why it is only assumed.
    pub fn reasons(&self) -> Vec<&str> {
        match self.state_if_present() {
            None | Some(State::Working) => Vec::new(),
            Some(State::Assumed) => self.clauses_at_least(State::Assumed),
            Some(_) => self.problems(),
        }
    }

    /// Returns the distinct clauses of the evidence whose state is `mildest` or worse.
    fn clauses_at_least(&self, mildest: State) -> Vec<&str> {
        let mut clauses = Vec::new();
        for observation in &self.evidence {
            let words = observation.words.as_str();
            if observation.state >= mildest && !clauses.contains(&words) {
                clauses.push(words);
            }
        }
        clauses
    }
}

/// Formats the state and all its evidence: `degraded, 3 of 3 monitors, 5 of 6 OSDs up`.
impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.state)?;
        for observation in &self.evidence {
            write!(f, ", {}", observation.words)?;
        }
        Ok(())
    }
}
