//! The answer, with every reason for it.

use std::fmt;

use super::{Request, ceph, ha, leases, members, next_boot, tasks, votes};
use crate::answer::Answer;
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::rule::RuleId;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;

/// So long it may be acted on.
pub const VALID_MS: u32 = 30_000;

/// The effect of a reason on the answer, the lightest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Weight {
    /// What every such action does on a healthy cluster.
    Note,
    /// Worse than usual.
    Warning,
    /// Needed evidence is not there.
    Missing,
    Blocker,
}

/// A reading that a reason rests on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReasonEvidence {
    pub node: NodeName,
    pub family: Family,
    pub words: String,
    /// On the collector's own clock.
    pub age_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    pub kind: ReasonKind,
    pub weight: Weight,
    pub subject: Thing,
    /// The rule that found it, where one did; its page is `docs/rules/RULE.md`.
    pub rule: Option<RuleId>,
    pub text: Text,
    pub evidence: Vec<ReasonEvidence>,
    /// What to do, step by step. Empty if nothing needs to be done.
    pub remedy: Vec<String>,
    /// How to undo that; empty where it changes nothing.
    pub undo: String,
}

impl Reason {
    pub(super) fn new(
        weight: Weight,
        kind: ReasonKind,
        subject: Thing,
        text: impl Into<Text>,
    ) -> Self {
        Self {
            kind,
            weight,
            subject,
            rule: None,
            text: text.into(),
            evidence: Vec::new(),
            remedy: Vec::new(),
            undo: String::new(),
        }
    }

    pub(super) fn note(kind: ReasonKind, subject: Thing, text: impl Into<Text>) -> Self {
        Self::new(Weight::Note, kind, subject, text)
    }

    pub(super) fn warning(kind: ReasonKind, subject: Thing, text: impl Into<Text>) -> Self {
        Self::new(Weight::Warning, kind, subject, text)
    }

    pub(super) fn missing(kind: ReasonKind, subject: Thing, text: impl Into<Text>) -> Self {
        Self::new(Weight::Missing, kind, subject, text)
    }

    pub(super) fn blocker(kind: ReasonKind, subject: Thing, text: impl Into<Text>) -> Self {
        Self::new(Weight::Blocker, kind, subject, text)
    }

    /// What it is about: the same reason has the same key, whatever its numbers are.
    pub fn key(&self) -> (ReasonKind, Thing) {
        (self.kind, self.subject.clone())
    }

    /// Whether it forbids it for what the other nodes do, whatever becomes of those asked about. Ceph's no is none of these: it
    /// is of the moment at which somebody asked, and once the daemons are on their way down it says no because of them. Who
    /// holds the lease asks again before he begins (`guard` does), and Ceph with him.
    pub fn is_about_others(&self, request: &Request) -> bool {
        let is_theirs = matches!(&self.subject, Thing::Node(node) if request.nodes.contains(node));
        let can_be = matches!(
            self.kind,
            ReasonKind::VotesShort
                | ReasonKind::QuorumLostForSome
                | ReasonKind::NodeDown
                | ReasonKind::NodeGoing
                | ReasonKind::NodeComing
        );
        self.weight == Weight::Blocker && can_be && !is_theirs
    }

    pub(super) fn remedy(mut self, what_to_do: impl Into<String>) -> Self {
        self.remedy = vec![what_to_do.into()];
        self
    }

    pub(super) fn remedy_in_steps(mut self, steps: impl IntoIterator<Item = String>) -> Self {
        self.remedy = steps.into_iter().collect();
        self
    }

    pub(super) fn undo(mut self, how: impl Into<String>) -> Self {
        self.undo = how.into();
        self
    }

    pub(super) fn found_by(mut self, rule: RuleId) -> Self {
        self.rule = Some(rule);
        self
    }

    pub(super) fn seen(mut self, seen: impl IntoIterator<Item = ReasonEvidence>) -> Self {
        self.evidence.extend(seen);
        self
    }
}

/// The proof that a GO needs. Each part is made by its own ground alone, from fresh readings, and is given away for this.
#[derive(Debug)]
pub(super) struct GoProof {
    votes: votes::EnoughVotes,
}

impl GoProof {
    pub(super) fn new(
        votes: votes::EnoughVotes,
        _: members::AllThere,
        _: next_boot::ComesBack,
        _: tasks::NothingRuns,
        _: ha::NothingStuck,
        _: ceph::MayStop,
        _: leases::NobodyElse,
    ) -> Self {
        Self { votes }
    }
}

/// The proof that a WARN needs where a node is judged by its own word. There is no GO from it.
#[derive(Debug)]
pub(super) struct WarnProof {
    votes: votes::EnoughVotes,
}

impl WarnProof {
    pub(super) fn new(
        votes: votes::EnoughVotes,
        _: members::AllMembers,
        _: next_boot::ComesBack,
        _: tasks::NothingRuns,
        _: ha::NothingStuck,
        _: ceph::MayStop,
    ) -> Self {
        Self { votes }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The id for `quorate replay`. `None` if the verdict is not saved.
    pub id: Option<String>,
    pub answer: Answer,
    pub request: Request,
    /// The answer in words: `safe to reboot pve-03`.
    pub headline: String,
    /// The main reason: `7 of 8 votes remain, 5 needed`.
    pub summary: String,
    /// The heaviest first.
    pub reasons: Vec<Reason>,
    pub valid_ms: u32,
}

/// The reason why a collector can neither judge nor decide a request now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unavailable {
    kind: ReasonKind,
    sentence: String,
    remedy: String,
}

impl Unavailable {
    /// `remedy` can be empty.
    pub fn new(kind: ReasonKind, sentence: String, remedy: String) -> Self {
        Self {
            kind,
            sentence,
            remedy,
        }
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.remedy.as_str() {
            "" => f.write_str(&self.sentence),
            remedy => write!(f, "{}; {remedy}", self.sentence),
        }
    }
}

impl Verdict {
    pub(super) fn new(request: &Request, evidence: Option<&GoProof>, reasons: Vec<Reason>) -> Self {
        Self::weighed(request, evidence.map(|evidence| &evidence.votes), reasons)
    }

    /// Never better than WARN: whose word it is, is a warning by itself.
    pub(super) fn of_own_word(
        request: &Request,
        evidence: Option<&WarnProof>,
        whose: Reason,
        mut reasons: Vec<Reason>,
    ) -> Self {
        reasons.push(Reason {
            weight: Weight::Warning,
            ..whose
        });
        Self::weighed(request, evidence.map(|evidence| &evidence.votes), reasons)
    }

    /// `votes`: those of complete evidence.
    fn weighed(
        request: &Request,
        votes: Option<&votes::EnoughVotes>,
        mut reasons: Vec<Reason>,
    ) -> Self {
        reasons.sort_by_key(|reason| (std::cmp::Reverse(reason.weight), reason.kind));
        let heaviest = reasons.iter().map(|reason| reason.weight).max();
        let answer = match (heaviest, votes) {
            (Some(Weight::Blocker), _) => Answer::NoGo,
            (Some(Weight::Missing), _) | (_, None) => Answer::Unknown,
            (Some(Weight::Warning), Some(_)) => Answer::Warn,
            (Some(Weight::Note) | None, Some(_)) => Answer::Go,
        };
        Self {
            id: None,
            answer,
            request: request.clone(),
            headline: headline(request, answer),
            summary: summary(answer, votes, &reasons),
            reasons,
            valid_ms: VALID_MS,
        }
    }

    /// The verdict of a collector that cannot judge.
    pub fn unknown(request: &Request, why: Unavailable) -> Self {
        let remedy = Some(why.remedy).filter(|remedy| !remedy.is_empty());
        let reason =
            Reason::missing(why.kind, Thing::Cluster, why.sentence).remedy_in_steps(remedy);
        Self {
            valid_ms: 0,
            ..Self::weighed(request, None, vec![reason])
        }
    }

    /// `GO - safe to reboot pve-03: 7 of 8 votes remain, 5 needed`
    pub fn sentence(&self) -> String {
        format!("{} - {}: {}", self.answer, self.headline, self.summary)
    }

    /// What else is to be told, and changes nothing.
    pub fn note(&mut self, kind: ReasonKind, sentence: String) {
        self.reasons
            .push(Reason::note(kind, Thing::Cluster, sentence));
    }

    pub fn of_weight(&self, weight: Weight) -> impl Iterator<Item = &Reason> {
        self.reasons
            .iter()
            .filter(move |reason| reason.weight == weight)
    }
}

fn headline(request: &Request, answer: Answer) -> String {
    let command = request.command();
    match answer {
        Answer::Go => format!("safe to {command}"),
        Answer::Warn => format!("risky to {command}"),
        Answer::NoGo => format!("do not {command}"),
        Answer::Unknown => format!("cannot tell if it is safe to {command}"),
    }
}

/// The remaining votes for a GO, else the first of the reasons that decide the answer.
fn summary(answer: Answer, votes: Option<&votes::EnoughVotes>, reasons: &[Reason]) -> String {
    let weight = match answer {
        Answer::Go => return votes.map_or_else(String::new, ToString::to_string),
        Answer::Warn => Weight::Warning,
        Answer::NoGo => Weight::Blocker,
        Answer::Unknown => Weight::Missing,
    };
    let mut deciding = reasons.iter().filter(|reason| reason.weight == weight);
    let Some(first) = deciding.next() else {
        return String::new();
    };
    let first = &first.text;
    match deciding.count() {
        0 => first.to_string(),
        1 => format!("{first} (and 1 more reason)"),
        more => format!("{first} (and {more} more reasons)"),
    }
}
