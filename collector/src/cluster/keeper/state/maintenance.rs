//! Maintenance requests, which are decided in one step and answered once the result is on disk.
//!
//! Nothing runs between the check and the decision, so only one of two competing requests gets the
//! maintenance. If persistence is uncertain, the answer is UNKNOWN and no maintenance is confirmed.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::name::identity::short_name;
use facts::report::Facts as _;
use health::element::Element;
use judge::check::{
    self, OutcomeStatus, Reason, ReasonKind, Request, RequestOutcome, Unavailable, Verdict,
};
use judge::maintenance::end::{self, MaintenanceEnding};
use judge::maintenance::record::{
    Grant, Maintenance, MaintenanceStep, MaintenanceTransition, Maintenances, OverriddenVerdict,
    ReservedSwitch,
};
use judge::maintenance::recovery::{Reboot, before};
use judge::maintenance::rollout::{self, RolloutRequest};
use judge::scene::Scene;
use serde::{Deserialize, Serialize};

use super::{KeeperState, Output};
use crate::cluster::keeper::Now;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::rival::Claim;

/// The limit of maintenance requests that wait for the ledger.
const MAX_PENDING_REQUESTS: usize = 100;

/// A request to begin a maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginMaintenance {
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

/// A request to change a cluster's maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceRequest {
    Begin(BeginMaintenance),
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

impl MaintenanceRequest {
    /// Returns the request that needs a verdict, or `None` unless this begins a maintenance.
    pub fn to_judge(&self) -> Option<&Request> {
        match self {
            Self::Begin(begin) => Some(&begin.request),
            _ => None,
        }
    }
}

/// The answer to a [`MaintenanceRequest`].
#[derive(Debug, Clone, PartialEq)]
pub struct MaintenanceAnswer {
    pub outcome: RequestOutcome,
    /// The verdict, set only for a request to begin a maintenance.
    pub verdict: Option<Verdict>,
    /// The maintenance that was changed, or the one that blocks the request.
    pub maintenance: Option<Maintenance>,
}

impl MaintenanceAnswer {
    /// Builds the UNKNOWN answer of a collector that cannot decide. `to_judge` is the result of
    /// [`MaintenanceRequest::to_judge`].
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
            maintenance: None,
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

/// An answer to a maintenance request, held back until the maintenance change is on disk.
#[derive(Debug)]
pub(super) struct PendingMaintenance {
    question: u64,
    step: MaintenanceTransition,
    answer: MaintenanceAnswer,
}

impl KeeperState {
    /// Decides a maintenance request. `Err` is an immediate answer. After `Ok`, the answer comes later as
    /// an output with the question's number.
    pub fn maintenance(
        &mut self,
        question: u64,
        ask: &MaintenanceRequest,
        now: Now,
    ) -> Result<(), Box<MaintenanceAnswer>> {
        self.refresh(now);
        let unknown = |why| Box::new(MaintenanceAnswer::unknown(ask.to_judge(), why));
        let maintenances = self.maintenances_if_deciding(now).map_err(unknown)?;

        if let MaintenanceRequest::Begin(begin) = ask
            && let Some(maintenance) = maintenances
                .current()
                .filter(|maintenance| is_retry(maintenance, begin))
        {
            let scene = self.rules.scene(&maintenances, now);
            let scene = scene.with_ceph_answers(&begin.fresh_answers.ceph);
            let found = begin.fresh_answers.add_to_findings(&self.rules.found);
            let verdict = check::check_as_holder(&scene, &found, &begin.request);
            return self.answer_retry(question, maintenance, verdict);
        }

        let (mut answer, step) = self.decide_request(&maintenances, ask, now);
        let Some(step) = step else {
            if !answer.outcome.is_done() {
                answer.maintenance = maintenances.current().cloned();
            }
            return Err(Box::new(answer));
        };

        let number = match &step {
            MaintenanceStep::Granted(_) => Some(maintenances.next_number()),
            MaintenanceStep::Rollout(_) => None,
            _ => maintenances.current().map(|maintenance| maintenance.number),
        };
        let step = MaintenanceTransition {
            number: number.unwrap_or_default(),
            at_unix_ms: now.unix_ms,
            step,
        };
        self.events.steps.decide_maintenances(vec![step.clone()]);

        let after = self.events.maintenances();
        answer.maintenance =
            after.and_then(|maintenances| maintenances.numbered(step.number).cloned());
        self.maintenances_asked.push(PendingMaintenance {
            question,
            step,
            answer,
        });
        self.ask_ledger(now);
        Ok(())
    }

    /// Returns the maintenances including unwritten changes, or why this collector cannot decide now.
    fn maintenances_if_deciding(&self, now: Now) -> Result<Maintenances, Unavailable> {
        let not_now = |kind, sentence: String| Unavailable::new(kind, sentence, "");
        if self.claim() != Claim::Held {
            let sentence = "it is not settled which collector decides for the cluster".to_owned();
            return Err(not_now(ReasonKind::AuthorityUnsettled, sentence));
        }
        if let Some(why) = self.events.write_error(now) {
            let sentence =
                format!("cannot write the ledger ({why}): maintenance cannot begin or end");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        if self.maintenances_asked.len() >= MAX_PENDING_REQUESTS {
            let sentence =
                format!("{MAX_PENDING_REQUESTS} other requests are waiting for the ledger");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        self.events.maintenances().cloned().ok_or_else(|| {
            let sentence = "cannot read what is in maintenance".to_owned();
            not_now(ReasonKind::MaintenancesUnknown, sentence)
        })
    }

    /// Answers a retry of the request that got `maintenance`, once the maintenance is on the disk.
    fn answer_retry(
        &mut self,
        question: u64,
        maintenance: &Maintenance,
        verdict: Verdict,
    ) -> Result<(), Box<MaintenanceAnswer>> {
        let answer = MaintenanceAnswer {
            maintenance: Some(maintenance.clone()),
            ..MaintenanceAnswer::with_verdict(verdict, OutcomeStatus::Done)
        };
        let unwritten_grant = self.maintenances_asked.iter().find(|asked| {
            asked.step.number == maintenance.number
                && matches!(asked.step.step, MaintenanceStep::Granted(_))
        });
        let Some(waiting) = unwritten_grant else {
            return Err(Box::new(answer));
        };

        let step = waiting.step.clone();
        self.maintenances_asked.push(PendingMaintenance {
            question,
            step,
            answer,
        });
        Ok(())
    }

    /// Decides a maintenance request. Returns the answer and, if the request changes something, the
    /// change to write.
    fn decide_request(
        &self,
        maintenances: &Maintenances,
        ask: &MaintenanceRequest,
        now: Now,
    ) -> (MaintenanceAnswer, Option<MaintenanceStep>) {
        let scene = self.rules.scene(maintenances, now);
        let (outcome, step) = match ask {
            MaintenanceRequest::Begin(begin) => return self.judge_begin(maintenances, begin, now),
            MaintenanceRequest::End { of, by, reboot } => {
                let ending = MaintenanceEnding {
                    by,
                    reboot: *reboot,
                    well_for_ms: self.rules.healthy_for_ms(now),
                };
                let words = match reboot {
                    Reboot::AsPlanned => format!("ended by {}", short_name(by)),
                    Reboot::NotDone => format!("ended by {} without a reboot", short_name(by)),
                };
                let by = Some(by.clone());
                let step = maintenances
                    .of_part(of)
                    .map(|_| MaintenanceStep::Ended { by, words });
                (end::end(&scene, maintenances, of, ending), step)
            }
            MaintenanceRequest::Break { of, by, reason } => {
                let (by, reason) = (by.clone(), reason.clone());
                let step = maintenances
                    .of_part(of)
                    .map(|_| MaintenanceStep::Broken { by, reason });
                (end::break_maintenance(&scene, maintenances, of), step)
            }
            MaintenanceRequest::AddNote { node, by, text } => {
                let step = MaintenanceStep::NoteAdded { text: text.clone() };
                (end::add_note(&scene, maintenances, node, by), Some(step))
            }
            MaintenanceRequest::Rollout(asked) => {
                let (outcome, step) =
                    rollout::decide(&scene, &self.rules.found, maintenances, asked);
                (outcome, step.map(MaintenanceStep::Rollout))
            }
        };

        let step = step.filter(|_| outcome.is_done());
        (MaintenanceAnswer::new(outcome), step)
    }

    /// Judges a request to begin a maintenance. Grants the maintenance if it is free, and the verdict
    /// allows the work or is overridden.
    fn judge_begin(
        &self,
        maintenances: &Maintenances,
        begin: &BeginMaintenance,
        now: Now,
    ) -> (MaintenanceAnswer, Option<MaintenanceStep>) {
        let request = &begin.request;
        let scene = self.rules.scene(maintenances, now);
        let scene = &scene.with_ceph_answers(&begin.fresh_answers.ceph);
        let found = begin.fresh_answers.add_to_findings(&self.rules.found);
        let verdict = check::check(scene, &found, request);

        let mut step = None;
        if maintenances.current().is_none() && (verdict.answer.allows_work() || begin.overrides) {
            step = grant_step(scene, begin, &verdict);
        }

        let status = match step {
            Some(_) => OutcomeStatus::Done,
            None => OutcomeStatus::Refused,
        };
        (MaintenanceAnswer::with_verdict(verdict, status), step)
    }

    /// Sends each request its prepared answer once its change is persisted, or UNKNOWN if that was lost.
    pub(super) fn answer_finished_maintenance_requests(&mut self) {
        for (step, is_kept) in std::mem::take(&mut self.events.maintenance_outcomes) {
            for asked in self
                .maintenances_asked
                .extract_if(.., |asked| asked.step == step)
            {
                let response = if is_kept {
                    asked.answer
                } else {
                    let sentence = "not saved, because another change came at the same moment";
                    let why = Unavailable::new(ReasonKind::NotRecorded, sentence, "try again");
                    let verdict = asked.answer.verdict.as_ref();
                    MaintenanceAnswer::unknown(verdict.map(|verdict| &verdict.request), why)
                };
                self.outputs.push_back(Output::Reserved {
                    question: asked.question,
                    response: Box::new(response),
                });
            }
        }
    }

    /// Returns the monotonic time since which the conditions for ending the current maintenance have
    /// held.
    pub(super) fn healthy_since_ms(&self, now: Now) -> Option<u64> {
        let well_for_ms = self.rules.healthy_for_ms(now)?;
        Some(now.mono_ms.saturating_sub(well_for_ms))
    }
}

/// Builds the step that grants the maintenance. Returns `None` if the cluster lacks the nodes or the
/// switch.
fn grant_step(
    scene: &Scene<'_>,
    begin: &BeginMaintenance,
    verdict: &Verdict,
) -> Option<MaintenanceStep> {
    let request = &begin.request;
    let (nodes, switch) = maintenance_scope(scene, request)?;

    let mut health_before = BTreeMap::new();
    let mut waits_for_end = begin.waits_for_end;
    for name in nodes {
        let health = before(scene, &name);
        // If Ceph's recovery cannot be observed, a person must check it and end the maintenance.
        let has_ceph = scene.node(&name).is_some_and(|node| node.ceph().is_some());
        waits_for_end |= has_ceph && !health.ceph.is_complete();
        health_before.insert(name, health);
    }

    let overrode = (!verdict.answer.allows_work()).then(|| OverriddenVerdict {
        answer: verdict.answer,
        sentence: verdict.sentence(),
    });
    Some(MaintenanceStep::Granted(Box::new(Grant {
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
/// maintenance.
fn accepted_objections(verdict: &Verdict, request: &Request) -> BTreeSet<(ReasonKind, Element)> {
    verdict
        .reasons
        .iter()
        .filter(|reason| reason.is_about_others(request))
        .map(Reason::key)
        .collect()
}

/// Returns the nodes and the switch that a maintenance would cover, or `None` if the cluster lacks them.
fn maintenance_scope(
    scene: &Scene<'_>,
    request: &Request,
) -> Option<(BTreeSet<NodeName>, Option<ReservedSwitch>)> {
    match request.elements.first() {
        None => {
            let nodes = &request.nodes;
            let is_known = |node| scene.cluster.nodes.contains_key(node);
            let are_known = !nodes.is_empty() && nodes.iter().all(is_known);
            are_known.then(|| (nodes.clone(), None))
        }
        Some(Element::Switch(name)) => {
            let switch = ReservedSwitch::find(scene, name)?;
            let nodes = switch.nodes().into_iter().cloned().collect();
            Some((nodes, Some(switch)))
        }
        Some(_) => None,
    }
}

/// Returns whether `begin` is a retry of the request that got this maintenance.
fn is_retry(maintenance: &Maintenance, begin: &BeginMaintenance) -> bool {
    let is_same = !begin.request_id.is_empty() && maintenance.grant.request_id == begin.request_id;
    is_same && maintenance.awaits(&begin.owner, &begin.request)
}
