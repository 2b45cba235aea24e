//! What is asked for of the lease: judged and decided in one turn, and answered when it is on the disk.
//!
//! Nobody else has a turn between the look and the decision, so that of two who ask for the lease one gets it. Whatever is
//! not certain to be kept is no lease: the answer is UNKNOWN then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::identity::short_name;
use facts::name::NodeName;
use facts::report::Facts as _;
use model::finding::Thing;
use model::gate::{
    self, AcceptRequest, Answer, Basis, LeaseEnding, Reason, ReasonKind, Request, Verdict,
};
use model::lease::{Grant, Lease, LeaseStep, LeaseTransition, LeasedSwitch, Leases};
use model::recovery::{Reboot, before, tells_of_ceph};
use model::scene::Scene;
use model::whatif::Part;

use super::{KeeperState, Output};
use crate::authority::Claim;
use crate::keeper::Now;
use crate::keeper::events::StepOutcome;
use crate::keeper::fresh_answers::FreshAnswers;

/// Who waits until what was decided is on the disk.
const MOST_ASKED: usize = 100;

/// A maintenance that somebody wants to begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginLease {
    /// Nodes, or one switch.
    pub request: Request,
    pub owner: String,
    pub reason: String,
    pub planned_s: u32,
    /// Also against NO-GO or UNKNOWN.
    pub overrides: bool,
    pub waits_for_end: bool,
    /// It may be empty.
    pub request_id: String,
    /// What nodes were asked for it before.
    pub just_said: FreshAnswers,
}

/// A request about the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaseRequest {
    Begin(BeginLease),
    End {
        of: Part,
        by: String,
        reboot: Reboot,
    },
    Break {
        of: Part,
        by: String,
        reason: String,
    },
    Say {
        node: NodeName,
        by: String,
        words: String,
    },
    Accept(AcceptRequest),
    TakeBack {
        kind: String,
        subject: String,
        by: String,
    },
}

impl LeaseRequest {
    pub fn asker(&self) -> &str {
        match self {
            Self::Begin(begin) => &begin.owner,
            Self::End { by, .. }
            | Self::Break { by, .. }
            | Self::Say { by, .. }
            | Self::TakeBack { by, .. } => by,
            Self::Accept(asked) => &asked.by,
        }
    }

    /// Whether it is about what is accepted, and no lease.
    fn is_of_accepting(&self) -> bool {
        matches!(self, Self::Accept(_) | Self::TakeBack { .. })
    }
}

/// The answer; the lease that it is about, if there is one.
#[derive(Debug, Clone, PartialEq)]
pub struct LeaseAnswer {
    pub verdict: Verdict,
    pub lease: Option<Lease>,
    /// What was asked for is so now.
    pub is_done: bool,
    /// Of a maintenance that somebody wants to begin: all that it was judged by.
    pub basis: Option<Box<Basis>>,
}

/// The answer, and the step that is to be written if the verdict allows one.
struct JudgedLease {
    verdict: Verdict,
    step: Option<LeaseStep>,
    basis: Option<Box<Basis>>,
}

/// An answer that waits for the ledger.
#[derive(Debug)]
pub(super) struct PendingLease {
    question: u64,
    step: LeaseTransition,
    verdict: Verdict,
    basis: Option<Box<Basis>>,
    /// As it will be, if it is kept.
    lease: Option<Lease>,
}

impl KeeperState {
    /// What is asked for of the lease; `Ok` is answered with an output that has the number of the question.
    pub fn lease(
        &mut self,
        question: u64,
        ask: &LeaseRequest,
        now: Now,
    ) -> Result<(), Box<LeaseAnswer>> {
        self.refresh(now);
        let leases = self.decides(now).map_err(|verdict| {
            Box::new(LeaseAnswer {
                verdict,
                lease: None,
                is_done: false,
                basis: None,
            })
        })?;
        if let LeaseRequest::Begin(begin) = ask
            && let Some(lease) = leases.current().filter(|lease| is_of(lease, begin))
        {
            let scene = self.rules.scene(&leases, now);
            let scene = scene.with_ceph_answers(&begin.just_said.ceph);
            let found = begin.just_said.with_found(self.rules.findings());
            let verdict = gate::check_as_holder(&scene, &found, &begin.request);
            return self.answer_again(question, lease, verdict);
        }
        let JudgedLease {
            verdict,
            step,
            basis,
        } = self.judge(&leases, ask, now);
        let Some(step) = step else {
            // Where nothing is to be ended or broken, nothing is left to do.
            let is_done = verdict.answer == Answer::Go && !matches!(ask, LeaseRequest::Begin(_));
            let is_shown = !is_done && !ask.is_of_accepting();
            let lease = leases.current().filter(|_| is_shown).cloned();
            return Err(Box::new(LeaseAnswer {
                verdict,
                lease,
                is_done,
                basis,
            }));
        };
        let number = match &step {
            LeaseStep::Granted(_) => Some(leases.next_number()),
            LeaseStep::Accepted(_) | LeaseStep::TakenBack { .. } => None,
            _ => leases.current().map(|lease| lease.number),
        };
        let step = LeaseTransition {
            number: number.unwrap_or_default(),
            at_unix_ms: now.unix_ms,
            step,
        };
        self.events.decide_leases(vec![step.clone()]);
        let after = self.events.leases();
        let lease = after.and_then(|leases| of_number(leases, step.number));
        self.leases_asked.push(PendingLease {
            question,
            step,
            verdict,
            basis,
            lease,
        });
        self.ask_ledger(now);
        Ok(())
    }

    /// What is decided so far, if more can be decided now.
    fn decides(&self, now: Now) -> Result<Leases, Verdict> {
        let not_now = |kind, sentence: String| Verdict::unknown(kind, sentence, String::new());
        if self.claim() != Claim::Held {
            let sentence = "it is not settled which collector decides for the cluster".to_owned();
            return Err(not_now(ReasonKind::AuthorityUnsettled, sentence));
        }
        if let Some(why) = self.events.trouble(now) {
            let sentence =
                format!("cannot write the ledger ({why}): maintenance cannot begin or end");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        if self.leases_asked.len() >= MOST_ASKED {
            let sentence = format!("{MOST_ASKED} other requests are waiting for the ledger");
            return Err(not_now(ReasonKind::NotRecorded, sentence));
        }
        self.events.leases().cloned().ok_or_else(|| {
            let sentence = "cannot read what is in maintenance".to_owned();
            not_now(ReasonKind::LeasesUnknown, sentence)
        })
    }

    /// To who has taken it already, and did not hear of it. It is promised only once it is on the disk.
    fn answer_again(
        &mut self,
        question: u64,
        lease: &Lease,
        verdict: Verdict,
    ) -> Result<(), Box<LeaseAnswer>> {
        let is_its_grant = |asked: &&PendingLease| {
            asked.step.number == lease.number && matches!(asked.step.step, LeaseStep::Granted(_))
        };
        let lease = Some(lease.clone());
        let Some(waiting) = self.leases_asked.iter().find(is_its_grant) else {
            return Err(Box::new(LeaseAnswer {
                verdict,
                lease,
                is_done: true,
                basis: None,
            }));
        };
        let step = waiting.step.clone();
        self.leases_asked.push(PendingLease {
            question,
            step,
            verdict,
            basis: None,
            lease,
        });
        Ok(())
    }

    fn judge(&self, leases: &Leases, ask: &LeaseRequest, now: Now) -> JudgedLease {
        let scene = self.rules.scene(leases, now);
        let (verdict, step) = match ask {
            LeaseRequest::Begin(begin) => return self.judge_begin(leases, begin, now),
            LeaseRequest::End { of, by, reboot } => {
                let ending = LeaseEnding {
                    by,
                    reboot: *reboot,
                    well_for_ms: self.rules.well_for_ms(now),
                };
                let verdict = gate::end(&scene, leases, of, ending);
                let is_over = verdict.answer == Answer::Go && leases.of_part(of).is_some();
                let words = match reboot {
                    Reboot::AsPlanned => format!("ended by {}", short_name(by)),
                    Reboot::NotDone => format!("ended by {} without a reboot", short_name(by)),
                };
                let by = Some(by.clone());
                (verdict, is_over.then_some(LeaseStep::Ended { by, words }))
            }
            LeaseRequest::Break { of, by, reason } => {
                let verdict = gate::break_lease(&scene, leases, of);
                let is_broken = verdict.answer == Answer::Go && leases.of_part(of).is_some();
                let (by, reason) = (by.clone(), reason.clone());
                (
                    verdict,
                    is_broken.then_some(LeaseStep::Broken { by, reason }),
                )
            }
            LeaseRequest::Say { node, by, words } => {
                let verdict = gate::judge_note(&scene, leases, node, by);
                let is_said = verdict.answer == Answer::Go;
                let words = words.clone();
                (verdict, is_said.then_some(LeaseStep::Said { words }))
            }
            LeaseRequest::Accept(asked) => {
                let found = self.rules.findings();
                match gate::accept(&scene, &found, leases, asked) {
                    Ok(acceptance) => {
                        let verdict = Verdict::done(&acceptance.sentence());
                        (verdict, Some(LeaseStep::Accepted(Box::new(acceptance))))
                    }
                    Err(refused) => (refused, None),
                }
            }
            LeaseRequest::TakeBack { kind, subject, by } => {
                take_back(leases, (kind, subject), by, now.unix_ms)
            }
        };
        JudgedLease {
            verdict,
            step,
            basis: None,
        }
    }

    fn judge_begin(&self, leases: &Leases, begin: &BeginLease, now: Now) -> JudgedLease {
        let request = &begin.request;
        let scene = &self.rules.scene(leases, now);
        let basis = Basis {
            cluster: scene.cluster.clone(),
            leases: Some(Arc::new(leases.clone())),
            ceph_answers: begin.just_said.ceph.clone(),
            found: begin.just_said.with_found(self.rules.findings()),
            ..self.rules.declared().basis(request.clone(), now)
        };
        let verdict = basis.judge();
        let may = matches!(verdict.answer, Answer::Go | Answer::Warn);
        let is_wanted = leases.current().is_none() && (may || begin.overrides);
        let leased = is_wanted.then(|| leased(scene, request)).flatten();
        let step = leased.map(|(nodes, switch)| {
            let with_before = |node: &NodeName| (node.clone(), before(scene, node));
            let before: BTreeMap<_, _> = nodes.iter().map(with_before).collect();
            // Where it cannot be told when Ceph's data is whole again, somebody has to look.
            let is_ceph_untold = before.iter().any(|(name, before)| {
                let has_ceph = scene.node(name).is_some_and(|node| node.ceph().is_some());
                has_ceph && !tells_of_ceph(before)
            });
            LeaseStep::Granted(Box::new(Grant {
                nodes: request.nodes.clone(),
                switch,
                action: request.action,
                owner: begin.owner.clone(),
                reason: begin.reason.clone(),
                planned_s: begin.planned_s,
                overrode: (!may).then(|| verdict.sentence.clone()),
                stood_against: stood_against(&verdict, request),
                waits_for_end: begin.waits_for_end || is_ceph_untold,
                request_id: begin.request_id.clone(),
                before,
            }))
        });
        JudgedLease {
            verdict,
            step,
            basis: Some(Box::new(basis)),
        }
    }

    /// Those whose step is on the disk now, or will never be.
    pub(super) fn answer_for_leases(&mut self) {
        for news in self.events.take_lease_news() {
            let (step, is_kept) = match news {
                StepOutcome::Kept(step) => (step, true),
                StepOutcome::Lost(step) => (step, false),
            };
            let all = std::mem::take(&mut self.leases_asked).into_iter();
            let (answered, waiting) = all.partition(|asked| asked.step == step);
            self.leases_asked = waiting;
            self.tell_of_lease(answered, is_kept);
        }
    }

    fn tell_of_lease(&mut self, answered: Vec<PendingLease>, is_kept: bool) {
        for asked in answered {
            let told = if is_kept {
                LeaseAnswer {
                    verdict: asked.verdict,
                    lease: asked.lease,
                    is_done: true,
                    basis: asked.basis,
                }
            } else {
                let sentence =
                    "not saved, because another change came at the same moment: try again"
                        .to_owned();
                LeaseAnswer {
                    verdict: Verdict::unknown(ReasonKind::NotRecorded, sentence, String::new()),
                    lease: None,
                    is_done: false,
                    basis: None,
                }
            };
            self.outputs.push_back(Output::Leased {
                question: asked.question,
                told: Box::new(told),
            });
        }
    }

    pub(super) fn well_since_ms(&self, now: Now) -> Option<u64> {
        let well_for_ms = self.rules.well_for_ms(now)?;
        Some(now.mono_ms.saturating_sub(well_for_ms))
    }
}

fn take_back(
    leases: &Leases,
    (kind, subject): (&str, &str),
    by: &str,
    now_unix_ms: i64,
) -> (Verdict, Option<LeaseStep>) {
    match gate::take_back(leases, kind, subject, now_unix_ms) {
        Ok(acceptance) => {
            let (kind, subject) = (acceptance.kind, acceptance.subject.clone());
            let by = Some(by.to_owned());
            let sentence = format!("{} of {subject} is not accepted any more", kind.name());
            let step = LeaseStep::TakenBack { kind, subject, by };
            (Verdict::done(&sentence), Some(step))
        }
        Err(refused) => (refused, None),
    }
}

/// What other nodes did that forbade it, and did not keep him who took it all the same.
fn stood_against(verdict: &Verdict, request: &Request) -> BTreeSet<(ReasonKind, Thing)> {
    let reasons = verdict.reasons.iter();
    let others = reasons.filter(|reason| reason.is_about_others(request));
    others.map(Reason::key).collect()
}

/// The nodes that it touches, and the switch that it is of; `None` where the cluster does not have them.
fn leased(
    scene: &Scene<'_>,
    request: &Request,
) -> Option<(BTreeSet<NodeName>, Option<LeasedSwitch>)> {
    match request.things.first() {
        None => {
            let nodes = &request.nodes;
            let is_known = |node| scene.cluster.nodes.contains_key(node);
            let are_known = !nodes.is_empty() && nodes.iter().all(is_known);
            are_known.then(|| (nodes.clone(), None))
        }
        Some(Part::Switch(name)) => {
            let switch = LeasedSwitch::find(scene, name)?;
            let nodes = switch.nodes().into_iter().cloned().collect();
            Some((nodes, Some(switch)))
        }
        Some(_) => None,
    }
}

/// Whether it was this question that took it.
fn is_of(lease: &Lease, begin: &BeginLease) -> bool {
    let is_same = !begin.request_id.is_empty() && lease.grant.request_id == begin.request_id;
    is_same && lease.awaits(&begin.owner, &begin.request)
}

fn of_number(leases: &Leases, number: u64) -> Option<Lease> {
    let all = leases.current().into_iter().chain(leases.over());
    let mut of_number = all.filter(|lease| lease.number == number);
    of_number.next().cloned()
}
