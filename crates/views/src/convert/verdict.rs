//! Conversions of verdicts and outcomes to messages.

use health::element::Element;
use judge::check::{
    Action, Answer, OutcomeStatus, Promise, PromiseLine, Reason, ReasonEvidence, ReasonKind,
    Request, RequestOutcome, Verdict, Visibility,
};

use super::{FromModel, IntoMessage as _, messages};
use proto::v1;

impl FromModel<Verdict> for v1::Verdict {
    fn from_model(verdict: Verdict) -> Self {
        Self {
            answer: v1::Answer::from_model(verdict.answer).into(),
            action: v1::Action::from_model(verdict.request.action).into(),
            targets: target_subjects(&verdict.request),
            sentence: verdict.sentence(),
            headline: verdict.headline,
            summary: verdict.summary,
            reasons: messages(verdict.reasons),
            valid_ms: verdict.valid_ms,
            id: verdict.id,
            promises: messages(verdict.promises),
            not_checked: verdict.not_checked,
        }
    }
}

impl FromModel<Promise> for v1::Promise {
    fn from_model(promise: Promise) -> Self {
        match promise {
            Promise::Quorum => Self::Quorum,
            Promise::Network => Self::Network,
            Promise::Guests => Self::Guests,
            Promise::Return => Self::Return,
        }
    }
}

impl FromModel<PromiseLine> for v1::PromiseLine {
    fn from_model(line: PromiseLine) -> Self {
        Self {
            promise: v1::Promise::from_model(line.promise).into(),
            answer: line
                .answer
                .map(|answer| v1::Answer::from_model(answer).into()),
            lines: line.lines,
        }
    }
}

fn target_subjects(request: &Request) -> Vec<v1::Subject> {
    let nodes = request.nodes.iter().cloned().map(Element::Node);
    let others = request.elements.iter().filter_map(|part| match part {
        Element::Switch(id) => Some(Element::Switch(id.clone())),
        Element::Network(link) => Some(Element::Network(*link)),
        // A `CheckRequest` can name only nodes, switches and networks.
        _ => None,
    });
    nodes
        .chain(others)
        .map(|element| (&element).into_message())
        .collect()
}

impl FromModel<RequestOutcome> for v1::Outcome {
    fn from_model(outcome: RequestOutcome) -> Self {
        let status = match outcome.status {
            OutcomeStatus::Done => v1::OutcomeStatus::Done,
            OutcomeStatus::Refused => v1::OutcomeStatus::Refused,
            OutcomeStatus::Unknown => v1::OutcomeStatus::Unknown,
        };
        Self {
            status: status.into(),
            summary: outcome.summary,
            reasons: messages(outcome.reasons),
        }
    }
}

impl FromModel<Answer> for v1::Answer {
    fn from_model(answer: Answer) -> Self {
        match answer {
            Answer::Go => Self::Go,
            Answer::Warn => Self::Warn,
            Answer::NoGo => Self::NoGo,
            Answer::Unknown => Self::Unknown,
        }
    }
}

impl FromModel<Action> for v1::Action {
    fn from_model(action: Action) -> Self {
        match action {
            Action::Reboot => Self::Reboot,
            Action::Shutdown => Self::Shutdown,
            Action::Upgrade => Self::Upgrade,
            Action::Network => Self::Network,
        }
    }
}

impl FromModel<Reason> for v1::Reason {
    fn from_model(reason: Reason) -> Self {
        let visibility = match reason.visibility {
            Visibility::Shown => v1::Visibility::Shown,
            Visibility::Detail => v1::Visibility::Detail,
            Visibility::Covered => v1::Visibility::Covered,
        };
        Self {
            visibility: visibility.into(),
            kind: reason.kind.name().to_owned(),
            subject: Some((&reason.subject).into_message()),
            people: super::text::people(&reason.news.people),
            headline: reason.news.title(),
            cause: reason.news.cause_with_change(),
            step: reason.news.step.map_or_default(|it| it.to_string()),
            caution: reason.news.caution,
            can_accept: reason.can_accept,
            answer: v1::Answer::from_model(reason.answer).into(),
            evidence: reason.evidence.into_iter().map(evidence_message).collect(),
            rule: reason.rule.map(|rule| rule.to_string()),
            problem: reason.problem,
        }
    }
}

fn evidence_message(evidence: ReasonEvidence) -> v1::Evidence {
    v1::Evidence {
        node: evidence.node.to_string(),
        family: proto::fact::family_to_wire(evidence.family).into(),
        text: evidence.words,
        age_ms: Some(evidence.age_ms),
    }
}

pub trait ReasonExt {
    fn is(&self, kind: ReasonKind) -> bool;
    fn step_line(&self) -> String;
}

impl ReasonExt for v1::Reason {
    fn is(&self, kind: ReasonKind) -> bool {
        self.kind == kind.name()
    }

    fn step_line(&self) -> String {
        health::words::step_line(&self.step, &self.caution)
    }
}

pub trait VerdictExt {
    fn has_reason(&self, kind: ReasonKind) -> bool;
}

impl VerdictExt for v1::Verdict {
    fn has_reason(&self, kind: ReasonKind) -> bool {
        self.reasons.iter().any(|reason| reason.is(kind))
    }
}
