//! A verdict: the answer to whether an action is safe (GO, WARN, UNKNOWN or NO-GO), and all reasons
//! for it.

use std::fmt;

use super::claims::Claims;
use super::promises::{self, PromiseLine, Visibility};
use super::{Request, ceph, ha, inputs, maintenances, members, next_boot, tasks, votes};
use crate::finding::Finding;
use crate::finding::text::Text;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use crate::rule::RuleId;
use facts::name::NodeName;
use facts::report::Family;
use health::element::Element;

/// The time for which a verdict is valid.
pub const VALID_MS: u32 = 30_000;

/// A piece of data from one node that a reason is based on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReasonEvidence {
    pub node: NodeName,
    pub family: Family,
    pub words: String,
    /// The reading's age, by the collector's clock.
    pub age_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    pub kind: ReasonKind,
    /// The best answer that this reason allows. That of a note is GO.
    pub answer: Answer,
    pub subject: Element,
    /// The rule that found the problem, if any.
    pub rule: Option<RuleId>,
    /// The number of the open problem that causes it.
    pub problem: Option<u64>,
    pub text: Text,
    pub evidence: Vec<ReasonEvidence>,
    /// The steps that fix the problem. Empty if nothing needs to be done.
    pub remedy: Vec<String>,
    /// Set when the verdict is built, because it depends on the other reasons.
    pub visibility: Visibility,
}

impl Reason {
    pub(super) fn new(
        answer: Answer,
        kind: ReasonKind,
        subject: Element,
        text: impl Into<Text>,
    ) -> Self {
        Self {
            kind,
            answer,
            subject,
            rule: None,
            problem: None,
            text: text.into(),
            evidence: Vec::new(),
            remedy: Vec::new(),
            visibility: Visibility::Shown,
        }
    }

    pub(super) fn note(kind: ReasonKind, subject: Element, text: impl Into<Text>) -> Self {
        Self::new(Answer::Go, kind, subject, text)
    }

    pub(super) fn warning(kind: ReasonKind, subject: Element, text: impl Into<Text>) -> Self {
        Self::new(Answer::Warn, kind, subject, text)
    }

    /// Creates a reason with the answer UNKNOWN, for evidence that is missing.
    pub(super) fn missing(kind: ReasonKind, subject: Element, text: impl Into<Text>) -> Self {
        Self::new(Answer::Unknown, kind, subject, text)
    }

    pub(super) fn blocker(kind: ReasonKind, subject: Element, text: impl Into<Text>) -> Self {
        Self::new(Answer::NoGo, kind, subject, text)
    }

    /// The identity of the reason. It does not depend on the numbers in the text.
    pub fn key(&self) -> (ReasonKind, Element) {
        (self.kind, self.subject.clone())
    }

    /// Whether this reason blocks because of other nodes, whatever the target nodes do.
    ///
    /// A refusal by Ceph never counts as such. It applies only to the moment of the question, and
    /// Ceph refuses anyway once the targets' daemons are stopping. The maintenance holder checks again
    /// before starting (`maintenance run` does), which also asks Ceph again.
    pub fn is_about_others(&self, request: &Request) -> bool {
        let is_theirs =
            matches!(&self.subject, Element::Node(node) if request.nodes.contains(node));
        let can_be = matches!(
            self.kind,
            ReasonKind::VotesShort
                | ReasonKind::QuorumLostForSome
                | ReasonKind::NodeDown
                | ReasonKind::NodeGoing
                | ReasonKind::NodeComing
        );
        self.answer == Answer::NoGo && can_be && !is_theirs
    }

    pub(super) fn remedy(mut self, what_to_do: impl Into<String>) -> Self {
        self.remedy = vec![what_to_do.into()];
        self
    }

    pub(super) fn remedy_in_steps(mut self, steps: impl IntoIterator<Item = String>) -> Self {
        self.remedy = steps.into_iter().collect();
        self
    }

    /// Sets the remedy for a node whose agent cannot read something.
    pub(super) fn remedy_for_unread(self, node: &NodeName) -> Self {
        self.remedy(format!(
            "`quorate-agent snapshot` on {node} shows what the agent cannot read, and why."
        ))
    }

    pub(super) fn found_by(mut self, finding: &Finding) -> Self {
        self.rule = Some(finding.rule).filter(|rule| *rule != RuleId::UNKNOWN);
        self.problem = finding.problem;
        self
    }

    /// Adds the evidence that the reason is based on.
    pub(super) fn seen(mut self, seen: impl IntoIterator<Item = ReasonEvidence>) -> Self {
        self.evidence.extend(seen);
        self
    }
}

/// The proof that a GO requires. Each field can be constructed only by the check that it belongs
/// to, from fresh data.
#[derive(Debug)]
pub(super) struct GoProof {
    votes: votes::EnoughVotes,
}

impl GoProof {
    #[expect(clippy::too_many_arguments, reason = "one proof for each check")]
    pub(super) fn new(
        votes: votes::EnoughVotes,
        _: members::AllThere,
        _: next_boot::ComesBack,
        _: tasks::NothingRuns,
        _: ha::NothingStuck,
        _: ceph::MayStop,
        _: inputs::AllRead,
        _: maintenances::NobodyElse,
    ) -> Self {
        Self { votes }
    }
}

/// The proof that a WARN requires when a node is judged by its own report. It never allows a GO.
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
        _: inputs::AllRead,
    ) -> Self {
        Self { votes }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The id for `quorate export`. `None` if the request is not recorded.
    pub id: Option<String>,
    pub answer: Answer,
    pub request: Request,
    /// The answer in words: `safe to reboot pve-03`.
    pub headline: String,
    /// The main reason: `7 of 8 votes remain, 5 needed`.
    pub summary: String,
    /// One line for each promise.
    pub promises: Vec<PromiseLine>,
    /// What the verdict does not cover. It can be empty.
    pub not_checked: Vec<String>,
    /// The reasons, heaviest first. Among warnings, the most specific comes first.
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
    /// Creates the value from an explanation and advice for the user. `remedy` can be empty.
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
    pub(super) fn new(
        request: &Request,
        evidence: Option<&GoProof>,
        claims: &Claims,
        reasons: Vec<Reason>,
    ) -> Self {
        Self::from_reasons(request, evidence.map(|proof| &proof.votes), claims, reasons)
    }

    /// Builds a verdict from one node's own report. `caveat` is the reason that states this
    /// limitation. It is added as a warning, so the answer is WARN at best.
    pub(super) fn local(
        request: &Request,
        evidence: Option<&WarnProof>,
        claims: &Claims,
        caveat: Reason,
        mut reasons: Vec<Reason>,
    ) -> Self {
        reasons.push(Reason {
            answer: Answer::Warn,
            ..caveat
        });
        Self::from_reasons(request, evidence.map(|proof| &proof.votes), claims, reasons)
    }

    /// Builds the verdict whose answer follows from the heaviest reason. `votes` is `Some` only if
    /// the proof is complete; without it the answer is UNKNOWN at best.
    fn from_reasons(
        request: &Request,
        votes: Option<&votes::EnoughVotes>,
        claims: &Claims,
        mut reasons: Vec<Reason>,
    ) -> Self {
        if !claims.unknowable.is_empty() {
            let mut text = Text::from_clauses("never checked", claims.unknowable.clone());
            for note in reasons.extract_if(.., |reason| reason.kind == ReasonKind::NeverChecked) {
                text.clauses.extend(note.text.clauses);
            }
            reasons.push(Reason::note(
                ReasonKind::NeverChecked,
                Element::Cluster,
                text,
            ));
        }
        reasons.sort_by_key(|reason| {
            (
                std::cmp::Reverse(reason.answer),
                subject_breadth(reason),
                reason.kind,
            )
        });
        let best = match votes {
            Some(_) => Answer::Go,
            None => Answer::Unknown,
        };
        let answer = reasons
            .iter()
            .map(|reason| reason.answer)
            .fold(best, Ord::max);
        let promises = promises::summarize(claims, &mut reasons);

        Self {
            id: None,
            answer,
            request: request.clone(),
            headline: headline(request, answer),
            summary: summary(answer, votes, &reasons),
            promises,
            not_checked: promises::not_checked(&reasons),
            reasons,
            valid_ms: VALID_MS,
        }
    }

    /// The verdict of a collector that cannot judge.
    pub fn unknown(request: &Request, why: Unavailable) -> Self {
        let remedy = Some(why.remedy).filter(|remedy| !remedy.is_empty());
        let reason =
            Reason::missing(why.kind, Element::Cluster, why.sentence).remedy_in_steps(remedy);
        Self {
            valid_ms: 0,
            ..Self::from_reasons(request, None, &Claims::default(), vec![reason])
        }
    }

    /// Formats the verdict as one line:
    /// `GO - safe to reboot pve-03: 7 of 8 votes remain, 5 needed`.
    pub fn sentence(&self) -> String {
        format!("{} - {}: {}", self.answer, self.headline, self.summary)
    }

    /// Returns the reasons that lead to this answer. Those for GO are the notes.
    pub fn reasons_for(&self, answer: Answer) -> impl Iterator<Item = &Reason> {
        self.reasons
            .iter()
            .filter(move |reason| reason.answer == answer)
    }
}

/// Ranks warnings by how much their subject covers. A named port says what to look at, so it comes
/// before its node, and that before the whole cluster.
fn subject_breadth(reason: &Reason) -> u8 {
    match (reason.answer, &reason.subject) {
        (Answer::Warn, Element::Cluster | Element::Margin) => 2,
        (Answer::Warn, Element::Node(_)) => 1,
        _ => 0,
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

/// Returns the verdict's summary: the remaining votes for a GO, else the first of the reasons that
/// decide the answer.
fn summary(answer: Answer, votes: Option<&votes::EnoughVotes>, reasons: &[Reason]) -> String {
    if answer == Answer::Go {
        return votes.map_or_else(String::new, ToString::to_string);
    }

    let mut deciding = reasons.iter().filter(|reason| reason.answer == answer);
    let Some(first) = deciding.next() else {
        return String::new();
    };
    let first = &first.text;
    match deciding
        .filter(|reason| reason.visibility == Visibility::Shown)
        .count()
    {
        0 => first.to_string(),
        1 => format!("{first} (and 1 more reason)"),
        more => format!("{first} (and {more} more reasons)"),
    }
}
