//! Conversions of verdicts and outcomes to messages.

use model::element::Element;
use model::gate::{
    Action, Answer, OutcomeStatus, Promise, PromiseLine, PromiseState, Reason, ReasonEvidence,
    ReasonKind, Request, RequestOutcome, Verdict, Visibility, Weight,
};
use model::whatif::Part;

use crate::v1;

impl From<Verdict> for v1::Verdict {
    fn from(verdict: Verdict) -> Self {
        Self {
            answer: v1::Answer::from(verdict.answer).into(),
            action: v1::Action::from(verdict.request.action).into(),
            targets: targets(&verdict.request),
            sentence: verdict.sentence(),
            headline: verdict.headline,
            summary: verdict.summary,
            reasons: verdict.reasons.into_iter().map(Into::into).collect(),
            valid_ms: verdict.valid_ms,
            id: verdict.id,
            promises: verdict.promises.into_iter().map(Into::into).collect(),
            not_checked: verdict.not_checked,
        }
    }
}

impl From<Promise> for v1::Promise {
    fn from(promise: Promise) -> Self {
        match promise {
            Promise::Quorum => Self::Quorum,
            Promise::Network => Self::Network,
            Promise::Guests => Self::Guests,
            Promise::Return => Self::Return,
        }
    }
}

impl From<PromiseLine> for v1::PromiseLine {
    fn from(line: PromiseLine) -> Self {
        let state = match line.state {
            PromiseState::Ok => v1::PromiseState::Ok,
            PromiseState::NotChecked => v1::PromiseState::NotChecked,
            PromiseState::Warning => v1::PromiseState::Warning,
            PromiseState::Unknown => v1::PromiseState::Unknown,
            PromiseState::NoGo => v1::PromiseState::NoGo,
        };
        Self {
            promise: v1::Promise::from(line.promise).into(),
            state: state.into(),
            text: line.text,
        }
    }
}

fn targets(request: &Request) -> Vec<v1::Subject> {
    let nodes = request.nodes.iter().cloned().map(Element::Node);
    let others = request.things.iter().filter_map(|part| match part {
        Part::Switch(id) => Some(Element::Switch(id.clone())),
        Part::Network(link) => Some(Element::Network(*link)),
        // A `CheckRequest` can name only nodes, switches and networks.
        _ => None,
    });
    nodes.chain(others).map(|thing| (&thing).into()).collect()
}

impl From<RequestOutcome> for v1::Outcome {
    fn from(outcome: RequestOutcome) -> Self {
        let status = match outcome.status {
            OutcomeStatus::Done => v1::OutcomeStatus::Done,
            OutcomeStatus::Refused => v1::OutcomeStatus::Refused,
            OutcomeStatus::Unknown => v1::OutcomeStatus::Unknown,
        };
        Self {
            status: status.into(),
            summary: outcome.summary,
            reasons: outcome.reasons.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<Answer> for v1::Answer {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Go => Self::Go,
            Answer::Warn => Self::Warn,
            Answer::NoGo => Self::NoGo,
            Answer::Unknown => Self::Unknown,
        }
    }
}

impl From<Action> for v1::Action {
    fn from(action: Action) -> Self {
        match action {
            Action::Reboot => Self::Reboot,
            Action::Shutdown => Self::Shutdown,
            Action::Upgrade => Self::Upgrade,
            Action::Network => Self::Network,
        }
    }
}

impl From<Reason> for v1::Reason {
    fn from(reason: Reason) -> Self {
        let weight = match reason.weight {
            Weight::Note => v1::Weight::Note,
            Weight::Warning => v1::Weight::Warning,
            Weight::Missing => v1::Weight::Missing,
            Weight::Blocker => v1::Weight::Blocker,
        };
        let visibility = match reason.visibility {
            Visibility::Shown => v1::Visibility::Shown,
            Visibility::Detail => v1::Visibility::Detail,
            Visibility::Covered => v1::Visibility::Covered,
        };
        Self {
            promise: reason.promise().map(|it| v1::Promise::from(it).into()),
            visibility: visibility.into(),
            kind: reason.kind.name().to_owned(),
            subject: Some((&reason.subject).into()),
            people: crate::text::people(&reason.text),
            headline: reason.text.headline,
            detail: reason.text.detail,
            remedy: reason.remedy,
            undo: reason.undo,
            weight: weight.into(),
            evidence: reason.evidence.into_iter().map(evidence).collect(),
            rule: reason.rule.map(|rule| rule.to_string()),
        }
    }
}

fn evidence(evidence: ReasonEvidence) -> v1::Evidence {
    v1::Evidence {
        node: evidence.node.to_string(),
        family: crate::fact::family_to_wire(evidence.family).into(),
        text: evidence.words,
        age_ms: Some(evidence.age_ms),
    }
}

impl v1::Reason {
    pub fn is(&self, kind: ReasonKind) -> bool {
        self.kind == kind.name()
    }
}

impl v1::Verdict {
    pub fn has_reason(&self, kind: ReasonKind) -> bool {
        self.reasons.iter().any(|reason| reason.is(kind))
    }
}

impl v1::Outcome {
    pub fn is_done(&self) -> bool {
        self.status() == v1::OutcomeStatus::Done
    }
}

impl v1::LeaseResponse {
    pub fn is_done(&self) -> bool {
        self.outcome.as_ref().is_some_and(v1::Outcome::is_done)
    }
}
