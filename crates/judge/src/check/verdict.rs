//! A verdict: the answer to whether an action is safe (GO, WARN, UNKNOWN or NO-GO), and all reasons
//! for it.

use std::fmt;

use super::blocks::{self, Origin, Visibility};
use super::case::Case;
use super::claims::{Claim, claim};
use super::promises::{self, Promise, PromiseLine};
use super::words::Gap;
use super::{Request, ceph, ha, inputs, maintenances, members, next_boot, tasks, votes};
use crate::finding::Finding;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use crate::rule::RuleId;
use facts::name::NodeName;
use facts::report::Family;
use health::element::Element;
use health::words::{News, Words};

/// The time for which a verdict may be acted on. The number is a judgement.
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
    /// Whether an operator who accepts that problem turns this into a note.
    pub can_accept: bool,
    pub news: News,
    pub evidence: Vec<ReasonEvidence>,
    pub(super) origin: Origin,
    /// Set when the verdict is built, because it depends on the other reasons.
    pub visibility: Visibility,
}

impl Reason {
    pub(super) fn new(
        answer: Answer,
        kind: ReasonKind,
        subject: impl Into<Element>,
        words: impl Into<Words>,
    ) -> Self {
        Self {
            kind,
            answer,
            subject: subject.into(),
            rule: None,
            problem: None,
            can_accept: false,
            news: words.into().news,
            evidence: Vec::new(),
            origin: Origin::Own,
            visibility: Visibility::Shown,
        }
    }

    pub(super) fn note(kind: ReasonKind, subject: Element, words: impl Into<Words>) -> Self {
        Self::new(Answer::Go, kind, subject, words)
    }

    /// Notes a gap that is special here and now.
    pub(super) fn not_checked(gap: Gap<'_>) -> Self {
        Self::note(ReasonKind::NotChecked, Element::Cluster, gap)
    }

    /// Notes a gap that this cluster has on every day. That is no news, so only `-v` shows it.
    pub(super) fn never_checked(gap: Gap<'_>) -> Self {
        let words = Words::new(format!("not checked: {}", Words::from(gap).news));
        Self::note(ReasonKind::NeverChecked, Element::Cluster, words)
    }

    pub(super) fn warning(
        kind: ReasonKind,
        subject: impl Into<Element>,
        words: impl Into<Words>,
    ) -> Self {
        Self::new(Answer::Warn, kind, subject, words)
    }

    /// Creates a reason with the answer UNKNOWN, for evidence that is missing.
    pub(super) fn missing(
        kind: ReasonKind,
        subject: impl Into<Element>,
        words: impl Into<Words>,
    ) -> Self {
        Self::new(Answer::Unknown, kind, subject, words)
    }

    pub(crate) fn blocker(
        kind: ReasonKind,
        subject: impl Into<Element>,
        words: impl Into<Words>,
    ) -> Self {
        Self::new(Answer::NoGo, kind, subject, words)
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

    pub(super) fn caused_by(mut self, found: Option<&Finding>) -> Self {
        if let Some(found) = found {
            self.rule = found.reported_as();
            self.origin = Origin::Finding(Box::new(found.clone()));
        }
        self
    }

    /// Puts it into one block with the other reasons about a node that is away or tells too little.
    pub(super) fn because_of(mut self, node: Option<&NodeName>) -> Self {
        if let Some(node) = node {
            self.origin = Origin::Node(node.clone());
        }
        self
    }

    /// Puts it into one block with the other reasons that share this kind's cause.
    pub(super) fn sharing(mut self, kind: ReasonKind) -> Self {
        self.origin = Origin::Kind(kind);
        self
    }

    /// Adds the evidence that the reason is based on.
    pub(super) fn seen(mut self, seen: impl IntoIterator<Item = ReasonEvidence>) -> Self {
        self.evidence.extend(seen);
        self
    }
}

/// The proofs that the checks have returned. Each can be constructed only by the check that it
/// belongs to, from fresh data. `Members` says how much is known about the other nodes.
#[derive(Debug)]
pub(super) struct Proofs<Members> {
    pub(super) votes: Option<votes::EnoughVotes>,
    pub(super) members: Option<Members>,
    pub(super) returns: Option<next_boot::ComesBack>,
    pub(super) tasks: Option<tasks::NothingRuns>,
    pub(super) ha: Option<ha::NothingStuck>,
    pub(super) ceph: Option<ceph::MayStop>,
    pub(super) inputs: Option<inputs::AllRead>,
}

impl<Members> Proofs<Members> {
    /// Returns the votes, if no proof is missing.
    fn complete(&self) -> Option<&votes::EnoughVotes> {
        match self {
            Self {
                votes,
                members: Some(_),
                returns: Some(_),
                tasks: Some(_),
                ha: Some(_),
                ceph: Some(_),
                inputs: Some(_),
            } => votes.as_ref(),
            _ => None,
        }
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
    /// The harm and the cause of the first block, or `7 of 8 votes remain, 5 needed`.
    pub summary: String,
    /// One line for each promise.
    pub promises: Vec<PromiseLine>,
    /// What this verdict does not cover, although others do.
    pub not_checked: Vec<String>,
    /// The blocks, the worst first, each followed by the reasons that it covers. Then the notes.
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
    pub fn new(kind: ReasonKind, sentence: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            kind,
            sentence: sentence.into(),
            remedy: remedy.into(),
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
    /// A GO requires all proofs, and that nobody else holds the maintenance.
    pub(super) fn new(
        case: &Case<'_>,
        proofs: &Proofs<members::AllThere>,
        maintenance: Option<&maintenances::NobodyElse>,
        reasons: Vec<Reason>,
    ) -> Self {
        let votes = maintenance.and(proofs.complete());
        Self::from_reasons(case.request, votes, reasons, |promise, reasons| {
            claim(promise, case, proofs, reasons)
        })
    }

    /// Builds a verdict from one node's own report. `caveat` is the reason that states this
    /// limitation. It is added as a warning, so the answer is WARN at best.
    pub(super) fn local(
        case: &Case<'_>,
        proofs: &Proofs<members::AllMembers>,
        caveat: Reason,
        mut reasons: Vec<Reason>,
    ) -> Self {
        reasons.push(Reason {
            answer: Answer::Warn,
            ..caveat
        });
        Self::from_reasons(
            case.request,
            proofs.complete(),
            reasons,
            |promise, reasons| claim(promise, case, proofs, reasons),
        )
    }

    /// Builds the verdict whose answer follows from the heaviest reason. `votes` is `Some` only if
    /// the proof is complete; without it the answer is UNKNOWN at best.
    fn from_reasons(
        request: &Request,
        votes: Option<&votes::EnoughVotes>,
        mut reasons: Vec<Reason>,
        claim: impl Fn(Promise, &[Reason]) -> Claim,
    ) -> Self {
        let gaps = reasons.extract_if(.., |reason| reason.kind == ReasonKind::NotChecked);
        let not_checked = Vec::from_iter(gaps.map(|gap| gap.news.cause));

        let best = match votes {
            Some(_) => Answer::Go,
            None => Answer::Unknown,
        };
        let answer = reasons
            .iter()
            .map(|reason| reason.answer)
            .fold(best, Ord::max);
        let reasons = blocks::arrange(reasons, answer);
        let summary = match reasons.first().filter(|first| first.answer > Answer::Go) {
            Some(first) => first.news.to_string(),
            None => votes.map(ToString::to_string).unwrap_or_default(),
        };
        let line = |promise| promises::line(promise, claim(promise, &reasons), &reasons);

        Self {
            id: None,
            answer,
            request: request.clone(),
            headline: headline(request, answer),
            summary,
            promises: Promise::ALL.map(line).into(),
            not_checked,
            reasons,
            valid_ms: VALID_MS,
        }
    }

    /// The verdict of a collector that cannot judge.
    pub fn unknown(request: &Request, why: Unavailable) -> Self {
        let words = Words::new(why.sentence).look(why.remedy);
        let reason = Reason::missing(why.kind, Element::Cluster, words);
        Self {
            valid_ms: 0,
            ..Self::from_reasons(request, None, vec![reason], |_, _| Claim::Unchecked(None))
        }
    }

    /// Formats the verdict as one line:
    /// `GO - safe to reboot pve-03: 7 of 8 votes remain, 5 needed`.
    pub fn sentence(&self) -> String {
        format!("{} - {}: {}", self.answer, self.headline, self.summary)
    }

    /// Returns one reason for each independent cause that speaks against the action, the worst first.
    pub fn blocks(&self) -> impl Iterator<Item = &Reason> {
        let all = self.reasons.iter();
        all.filter(|reason| reason.answer > Answer::Go && reason.visibility == Visibility::Shown)
    }

    /// Returns the reasons that lead to this answer. Those for GO are the notes.
    pub fn reasons_for(&self, answer: Answer) -> impl Iterator<Item = &Reason> {
        self.reasons
            .iter()
            .filter(move |reason| reason.answer == answer)
    }

    /// Whether the answer is UNKNOWN only because nobody has asked Ceph.
    pub fn lacks_only_ceph(&self) -> bool {
        let mut missing = self.reasons_for(Answer::Unknown).peekable();
        self.answer == Answer::Unknown
            && missing.peek().is_some()
            && missing.all(|reason| reason.kind == ReasonKind::CephNotAsked)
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
