//! Lease requests, which are decided in one step and answered once the result is on disk.
//!
//! Nothing runs between the check and the decision, so only one of two competing requests gets the
//! lease. If persistence is uncertain, the answer is UNKNOWN and no lease is confirmed.

use std::collections::{BTreeMap, BTreeSet};

use facts::identity::short_name;
use facts::name::NodeName;
use facts::report::Facts as _;
use health::element::Element;
use judge::check::recovery::{Reboot, before};
use judge::check::{
    self, LeaseEnding, OutcomeStatus, Reason, ReasonKind, Request, RequestOutcome, Unavailable,
    Verdict,
};
use judge::lease::{
    Grant, Lease, LeaseStep, LeaseTransition, LeasedSwitch, Leases, OverriddenVerdict,
};
use judge::scene::Scene;
use judge::work::rollout::{self, RolloutRequest};
use serde::{Deserialize, Serialize};

use super::{KeeperState, Output};
use crate::cluster::keeper::Now;
use crate::cluster::keeper::events::StepOutcome;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::rival::Claim;

/// The limit of lease requests that wait for the ledger.
const MAX_PENDING_REQUESTS: usize = 100;

/// A request to begin a maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginLease {
    /// Nodes, or one switch.
    pub request: Request,
    pub owner: String,
    pub reason: String,
    pub planned_s: u32,
    /// Whether to begin even if the verdict is NO-GO or UNKNOWN.
    pub overrides: bool,
    pub waits_for_end: bool,
    /// Identifies retries of the same request. Can be empty.
    pub request_id: String,
    /// The answers fetched from nodes for this request.
    pub fresh_answers: FreshAnswers,
}

/// A request to change a cluster's maintenance lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseRequest {
    Begin(BeginLease),
    End {
        of: Element,
        by: String,
        reboot: Reboot,
    },
    Break {
        of: Element,
        by: String,
        reason: String,
    },
    AddNote {
        node: NodeName,
        by: String,
        text: String,
    },
    Rollout(RolloutRequest),
}

impl LeaseRequest {
    /// Returns the request that needs a verdict, or `None` unless this begins a maintenance.
    pub fn to_judge(&self) -> Option<&Request> {
        match self {
            Self::Begin(begin) => Some(&begin.request),
            _ => None,
        }
    }
}

/// The answer to a [`LeaseRequest`].
#[derive(Debug, Clone, PartialEq)]
pub struct LeaseAnswer {
    pub outcome: RequestOutcome,
    /// The verdict, set only for a request to begin a maintenance.
    pub verdict: Option<Verdict>,
    /// The lease that was changed, or the one that blocks the request.
    pub lease: Option<Lease>,
}

impl LeaseAnswer {
    /// Builds the UNKNOWN answer of a collector that cannot decide. `to_judge` is the result of
    /// [`LeaseRequest::to_judge`].
    pub fn unknown(to_judge: Option<&Request>, why: Unavailable) -> Self {
        match to_judge {
            Some(request) => {
                Self::with_verdict(Verdict::unknown(request, why), OutcomeStatus::Unknown)
            }
            None => Self::new(why.into()),
        }
    }

    fn new(outcome: RequestOutcome) -> Self {
        Self {
            outcome,
            verdict: None,
            lease: None,
        }
    }

    fn with_verdict(verdict: Verdict, status: OutcomeStatus) -> Self {
        let outcome = RequestOutcome::of_begin(&verdict, status);
        Self {
            verdict: Some(verdict),
            ..Self::new(outcome)
        }
    }
}

/// An answer to a lease request, held back until the lease change is on disk.
#[derive(Debug)]
pub(super) struct PendingLease {
    question: u64,
    step: LeaseTransition,
    answer: LeaseAnswer,
}

impl KeeperState {
    /// Decides a lease request. `Err` is an immediate answer. After `Ok`, the answer comes later as
    /// an output with the question's number.
    pub fn lease(
        &mut self,
        question: u64,
        ask: &LeaseRequest,
        now: Now,
    ) -> Result<(), Box<LeaseAnswer>> {
        self.refresh(now);
        let unknown = |why| Box::new(LeaseAnswer::unknown(ask.to_judge(), why));
        let leases = self.leases_if_deciding(now).map_err(unknown)?;

        if let LeaseRequest::Begin(begin) = ask
            && let Some(lease) = leases.current().filter(|lease| is_retry(lease, begin))
        {
            let scene = self.rules.scene(&leases, now);
            let scene = scene.with_ceph_answers(&begin.fresh_answers.ceph);
            let found = begin.fresh_answers.add_to_findings(self.rules.findings());
            let verdict = check::check_as_holder(&scene, &found, &begin.request);
            return self.answer_retry(question, lease, verdict);
        }

        let (mut answer, step) = self.decide_request(&leases, ask, now);
        let Some(step) = step else {
            if !answer.outcome.is_done() {
                answer.lease = leases.current().cloned();
            }
            return Err(Box::new(answer));
        };

        let number = match &step {
            LeaseStep::Granted(_) => Some(leases.next_number()),
            LeaseStep::Rollout(_) => None,
            _ => leases.current().map(|lease| lease.number),
        };
        let step = LeaseTransition {
            number: number.unwrap_or_default(),
            at_unix_ms: now.unix_ms,
            step,
        };
        self.events.decide_leases(vec![step.clone()]);

        let after = self.events.leases();
        answer.lease = after.and_then(|leases| leases.numbered(step.number).cloned());
        self.leases_asked.push(PendingLease {
            question,
            step,
            answer,
        });
        self.ask_ledger(now);
        Ok(())
    }

    /// Returns the leases including unwritten changes, or why this collector cannot decide now.
    fn leases_if_deciding(&self, now: Now) -> Result<Leases, Unavailable> {
        let not_now = |kind, sentence: String| Unavailable::new(kind, sentence, String::new());
        if self.claim() != Claim::Held {
            let sentence = "it is not settled which collector decides for the cluster".to_owned();
            return Err(not_now(ReasonKind::AuthorityUnsettled, sentence));
        }
        if let Some(why) = self.events.write_error(now) {
            let sentence =
                format!("cannot write the ledger ({why}): maintenance cannot begin or end");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        if self.leases_asked.len() >= MAX_PENDING_REQUESTS {
            let sentence =
                format!("{MAX_PENDING_REQUESTS} other requests are waiting for the ledger");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        self.events.leases().cloned().ok_or_else(|| {
            let sentence = "cannot read what is in maintenance".to_owned();
            not_now(ReasonKind::LeasesUnknown, sentence)
        })
    }

    /// Answers a retry of the request that got `lease`, once the lease is on the disk.
    fn answer_retry(
        &mut self,
        question: u64,
        lease: &Lease,
        verdict: Verdict,
    ) -> Result<(), Box<LeaseAnswer>> {
        let answer = LeaseAnswer {
            lease: Some(lease.clone()),
            ..LeaseAnswer::with_verdict(verdict, OutcomeStatus::Done)
        };
        let unwritten_grant = self.leases_asked.iter().find(|asked| {
            asked.step.number == lease.number && matches!(asked.step.step, LeaseStep::Granted(_))
        });
        let Some(waiting) = unwritten_grant else {
            return Err(Box::new(answer));
        };

        let step = waiting.step.clone();
        self.leases_asked.push(PendingLease {
            question,
            step,
            answer,
        });
        Ok(())
    }

    /// Decides a lease request. Returns the answer and, if the request changes something, the
    /// change to write.
    fn decide_request(
        &self,
        leases: &Leases,
        ask: &LeaseRequest,
        now: Now,
    ) -> (LeaseAnswer, Option<LeaseStep>) {
        let scene = self.rules.scene(leases, now);
        let (outcome, step) = match ask {
            LeaseRequest::Begin(begin) => return self.judge_begin(leases, begin, now),
            LeaseRequest::End { of, by, reboot } => {
                let ending = LeaseEnding {
                    by,
                    reboot: *reboot,
                    well_for_ms: self.rules.healthy_for_ms(now),
                };
                let words = match reboot {
                    Reboot::AsPlanned => format!("ended by {}", short_name(by)),
                    Reboot::NotDone => format!("ended by {} without a reboot", short_name(by)),
                };
                let by = Some(by.clone());
                let step = leases.of_part(of).map(|_| LeaseStep::Ended { by, words });
                (check::end(&scene, leases, of, ending), step)
            }
            LeaseRequest::Break { of, by, reason } => {
                let (by, reason) = (by.clone(), reason.clone());
                let step = leases.of_part(of).map(|_| LeaseStep::Broken { by, reason });
                (check::break_lease(&scene, leases, of), step)
            }
            LeaseRequest::AddNote { node, by, text } => {
                let step = LeaseStep::NoteAdded { text: text.clone() };
                (check::add_note(&scene, leases, node, by), Some(step))
            }
            LeaseRequest::Rollout(asked) => {
                let (outcome, step) =
                    rollout::decide(&scene, &self.rules.findings(), leases, asked);
                (outcome, step.map(LeaseStep::Rollout))
            }
        };

        let step = step.filter(|_| outcome.is_done());
        (LeaseAnswer::new(outcome), step)
    }

    /// Judges a request to begin a maintenance. Grants the lease if it is free, and the verdict
    /// allows the work or is overridden.
    fn judge_begin(
        &self,
        leases: &Leases,
        begin: &BeginLease,
        now: Now,
    ) -> (LeaseAnswer, Option<LeaseStep>) {
        let request = &begin.request;
        let scene = self.rules.scene(leases, now);
        let scene = &scene.with_ceph_answers(&begin.fresh_answers.ceph);
        let found = begin.fresh_answers.add_to_findings(self.rules.findings());
        let verdict = check::check(scene, &found, request);

        let mut step = None;
        if leases.current().is_none() && (verdict.answer.allows_work() || begin.overrides) {
            step = grant_step(scene, begin, &verdict);
        }

        let status = match step {
            Some(_) => OutcomeStatus::Done,
            None => OutcomeStatus::Refused,
        };
        (LeaseAnswer::with_verdict(verdict, status), step)
    }

    /// Answers the lease requests whose change was persisted or lost.
    pub(super) fn answer_finished_lease_requests(&mut self) {
        for news in self.events.take_lease_outcomes() {
            let (step, is_kept) = match news {
                StepOutcome::Kept(step) => (step, true),
                StepOutcome::Lost(step) => (step, false),
            };

            let answered = self
                .leases_asked
                .extract_if(.., |asked| asked.step == step)
                .collect();
            self.answer_lease_requests(answered, is_kept);
        }
    }

    /// Sends each request its prepared answer if the change was persisted (`is_kept`), and
    /// otherwise UNKNOWN.
    fn answer_lease_requests(&mut self, answered: Vec<PendingLease>, is_kept: bool) {
        for asked in answered {
            let response = if is_kept {
                asked.answer
            } else {
                let sentence = "not saved, because another change came at the same moment";
                let (sentence, remedy) = (sentence.to_owned(), "try again".to_owned());
                let why = Unavailable::new(ReasonKind::NotRecorded, sentence, remedy);
                let verdict = asked.answer.verdict.as_ref();
                LeaseAnswer::unknown(verdict.map(|verdict| &verdict.request), why)
            };
            self.outputs.push_back(Output::Leased {
                question: asked.question,
                response: Box::new(response),
            });
        }
    }

    /// Returns the monotonic time since which the conditions for ending the current lease have
    /// held.
    pub(super) fn healthy_since_ms(&self, now: Now) -> Option<u64> {
        let well_for_ms = self.rules.healthy_for_ms(now)?;
        Some(now.mono_ms.saturating_sub(well_for_ms))
    }
}

/// Builds the step that grants the lease. Returns `None` if the cluster lacks the nodes or the
/// switch.
fn grant_step(scene: &Scene<'_>, begin: &BeginLease, verdict: &Verdict) -> Option<LeaseStep> {
    let request = &begin.request;
    let (nodes, switch) = lease_scope(scene, request)?;

    let mut health_before = BTreeMap::new();
    let mut waits_for_end = begin.waits_for_end;
    for name in nodes {
        let health = before(scene, &name);
        // If Ceph's recovery cannot be observed, a person must check it and end the lease.
        let has_ceph = scene.node(&name).is_some_and(|node| node.ceph().is_some());
        waits_for_end |= has_ceph && !health.ceph.is_complete();
        health_before.insert(name, health);
    }

    let overrode = (!verdict.answer.allows_work()).then(|| OverriddenVerdict {
        answer: verdict.answer,
        sentence: verdict.sentence(),
    });
    Some(LeaseStep::Granted(Box::new(Grant {
        nodes: request.nodes.clone(),
        switch,
        action: request.action,
        owner: begin.owner.clone(),
        reason: begin.reason.clone(),
        planned_s: begin.planned_s,
        overrode,
        known_objections: accepted_objections(verdict, request),
        waits_for_end,
        request_id: begin.request_id.clone(),
        before: health_before,
    })))
}

/// Returns the verdict's objections about other nodes, which the owner accepted by taking the
/// lease.
fn accepted_objections(verdict: &Verdict, request: &Request) -> BTreeSet<(ReasonKind, Element)> {
    verdict
        .reasons
        .iter()
        .filter(|reason| reason.is_about_others(request))
        .map(Reason::key)
        .collect()
}

/// Returns the nodes and the switch that a lease would cover, or `None` if the cluster lacks them.
fn lease_scope(
    scene: &Scene<'_>,
    request: &Request,
) -> Option<(BTreeSet<NodeName>, Option<LeasedSwitch>)> {
    match request.elements.first() {
        None => {
            let nodes = &request.nodes;
            let is_known = |node| scene.cluster.nodes.contains_key(node);
            let are_known = !nodes.is_empty() && nodes.iter().all(is_known);
            are_known.then(|| (nodes.clone(), None))
        }
        Some(Element::Switch(name)) => {
            let switch = LeasedSwitch::find(scene, name)?;
            let nodes = switch.nodes().into_iter().cloned().collect();
            Some((nodes, Some(switch)))
        }
        Some(_) => None,
    }
}

/// Returns whether `begin` is a retry of the request that got this lease.
fn is_retry(lease: &Lease, begin: &BeginLease) -> bool {
    let is_same = !begin.request_id.is_empty() && lease.grant.request_id == begin.request_id;
    is_same && lease.awaits(&begin.owner, &begin.request)
}
