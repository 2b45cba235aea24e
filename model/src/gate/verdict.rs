//! The answer, with every reason for it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Request, ceph, ha, leases, members, next_boot, tasks, votes};
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::rule::RuleId;
use crate::text::Text;
use facts::name::NodeName;

/// So long it may be acted on.
pub const VALID_MS: u32 = 30_000;

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub enum Answer {
    #[serde(rename = "GO")]
    Go,
    #[serde(rename = "WARN")]
    Warn,
    #[serde(rename = "UNKNOWN")]
    Unknown,
    #[serde(rename = "NO-GO")]
    NoGo,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Go => "GO",
            Self::Warn => "WARN",
            Self::Unknown => "UNKNOWN",
            Self::NoGo => "NO-GO",
        })
    }
}

/// The effect of a reason on the answer, the lightest first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ReasonEvidence {
    pub node: NodeName,
    /// Its key in `quorate-agent snapshot --json`.
    pub family: &'static str,
    pub words: String,
    /// On the collector's own clock.
    pub age_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Reason {
    pub kind: ReasonKind,
    pub weight: Weight,
    pub subject: Thing,
    /// The rule that found it, where one did; its page is `docs/rules/RULE.md`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub rule: Option<RuleId>,
    #[serde(flatten)]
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

#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Verdict {
    /// By which it can be judged again; empty where it is not kept.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    pub answer: Answer,
    /// The answer in words, without its reason: `safe to reboot pve-03`.
    pub headline: String,
    /// `GO - safe to reboot pve-03: …`
    pub sentence: String,
    /// The heaviest first.
    pub reasons: Vec<Reason>,
    pub valid_ms: u32,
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
        let text = summary(request, answer, votes, &reasons);
        Self {
            id: String::new(),
            answer,
            sentence: format!("{answer} - {text}"),
            headline: text.headline,
            reasons,
            valid_ms: VALID_MS,
        }
    }

    /// It is done, and nothing stood against it.
    pub fn done(sentence: &str) -> Self {
        Self {
            id: String::new(),
            answer: Answer::Go,
            headline: sentence.to_owned(),
            sentence: format!("GO - {sentence}"),
            reasons: Vec::new(),
            valid_ms: 0,
        }
    }

    /// It was not done, and this stands against it.
    pub(super) fn refused(sentence: &str, reasons: Vec<Reason>) -> Self {
        Self {
            id: String::new(),
            answer: Answer::NoGo,
            headline: sentence.to_owned(),
            sentence: format!("NO-GO - {sentence}"),
            reasons,
            valid_ms: 0,
        }
    }

    /// Who may not judge, or cannot, says UNKNOWN and why.
    pub fn unknown(kind: ReasonKind, sentence: String, remedy: String) -> Self {
        let and_then = if remedy.is_empty() { "" } else { "; " };
        let summary = format!("UNKNOWN - {sentence}{and_then}{remedy}");
        let remedy = Some(remedy).filter(|remedy| !remedy.is_empty());
        let reason = Reason::missing(kind, Thing::Cluster, sentence).remedy_in_steps(remedy);
        Self {
            id: String::new(),
            answer: Answer::Unknown,
            headline: reason.text.headline.clone(),
            sentence: summary,
            reasons: vec![reason],
            valid_ms: 0,
        }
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

/// The end of a sentence that names only the first reason.
pub(super) fn more_reasons(count: usize) -> String {
    match count {
        0 => String::new(),
        1 => " (and 1 more reason)".to_owned(),
        _ => format!(" (and {count} more reasons)"),
    }
}

fn summary(
    request: &Request,
    answer: Answer,
    votes: Option<&votes::EnoughVotes>,
    reasons: &[Reason],
) -> Text {
    let command = request.command();
    let first = |weight| {
        let mut of_weight = reasons.iter().filter(|reason| reason.weight == weight);
        let first = of_weight.next().map(|reason| reason.text.to_string());
        let more = more_reasons(of_weight.count());
        first.map(|first| first + &more).unwrap_or_default()
    };
    let votes = || votes.map_or_else(String::new, ToString::to_string);
    match answer {
        Answer::Go => Text::new(format!("safe to {command}"), votes()),
        Answer::Warn => Text::new(format!("risky to {command}"), first(Weight::Warning)),
        Answer::NoGo => Text::new(format!("do not {command}"), first(Weight::Blocker)),
        Answer::Unknown => Text::new(
            format!("cannot tell if it is safe to {command}"),
            first(Weight::Missing),
        ),
    }
}
