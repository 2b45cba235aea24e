//! A check judges whether a request, such as rebooting a node, is safe now. Each part is an
//! independent module, and the verdict lists the reasons from all of them.
//!
//! A GO requires complete, fresh evidence ([`verdict::Proofs`]). Each check returns its part of
//! the proof once it has seen enough, and no other module can construct that part. If data is
//! unknown, the check returns no proof: finding nothing wrong is not enough.

mod backups;
mod basis;
mod blocks;
mod canary;
mod case;
mod ceph;
mod claims;
mod dependencies;
mod guests;
mod ha;
mod inputs;
mod local;
mod maintenances;
mod members;
mod next_boot;
mod outcome;
mod paths;
mod problems;
mod promises;
mod qdevice;
mod reliance;
mod reload;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod unproven;
mod verdict;
pub mod version;
mod votes;
mod witnesses;
mod words;

use crate::finding::Finding;
use crate::rule;
use crate::scene::Scene;
use case::Case;
use health::element::Element;
use health::fault::panic_guard::PanicGuard;
use verdict::Proofs;

pub use crate::request::answer::Answer;
pub use crate::request::kind::ReasonKind;
pub use crate::request::{Action, Request};
pub use crate::scene::{CephAnswer, CephDaemons, CephQuestion};
pub use basis::Basis;
pub use blocks::Visibility;
pub use ceph::{CephQuestions, MAX_DAEMONS, OLDEST_ANSWER_MS, ceph_questions};
pub use local::check_local;
pub(crate) use maintenances::{has_rebooted, is_unused};
pub use outcome::{OutcomeStatus, RequestOutcome};
pub use promises::{Promise, PromiseLine};
pub use verdict::{Reason, ReasonEvidence, Unavailable, VALID_MS, Verdict};
pub(crate) use words::OnWork;

/// Judges a request, without side effects. The caller passes the rules' findings as `found`,
/// because some rules need history that a snapshot of the cluster lacks.
pub fn check(scene: &Scene<'_>, found: &[Finding], request: &Request) -> Verdict {
    judge(scene, found, request, false)
}

/// Like `check`, for the holder of the maintenance on these nodes. The holder's own maintenance does not block.
pub fn check_as_holder(scene: &Scene<'_>, found: &[Finding], request: &Request) -> Verdict {
    judge(scene, found, request, true)
}

/// After a panic, here or in the diagnosis, a reason to refuse can be missing.
fn judge(scene: &Scene<'_>, found: &[Finding], request: &Request, is_holder: bool) -> Verdict {
    let verdict = PanicGuard::default().run("verdicts", || {
        let request = with_switch_names(scene, request);
        Some(run_all_checks(&Case::new(
            scene, found, &request, is_holder,
        )))
    });

    match verdict {
        Some(verdict) if verdict.answer == Answer::NoGo || !rule::has_panicked(found) => verdict,
        _ => {
            let sentence = "a bug in Quorate can hide a reason to refuse".to_owned();
            let remedy = "See `quorate explain collector-bug`.".to_owned();
            Verdict::unknown(
                request,
                Unavailable::new(ReasonKind::ReadingMissing, sentence, remedy),
            )
        }
    }
}

/// Replaces each switch's id by its name, if that means the same switch to the topology and to the
/// maintenance. An id from LLDP is a hardware address, which nobody recognises.
fn with_switch_names(scene: &Scene<'_>, request: &Request) -> Request {
    let named = |part: &Element| switch_by_name(scene, part).unwrap_or_else(|| part.clone());
    Request {
        elements: request.elements.iter().map(named).collect(),
        ..request.clone()
    }
}

/// Returns the switch under its name instead of its id, if the name is unique and matches the same
/// maintenance.
fn switch_by_name(scene: &Scene<'_>, element: &Element) -> Option<Element> {
    let Element::Switch(asked) = element else {
        return None;
    };
    let topology = scene.world().topology();
    let (_, switch) = topology.switches.iter().find(|(id, _)| id.0 == *asked)?;
    let name = &switch.label;
    let named = Element::Switch(name.clone());

    let namesakes = topology.switches_called(name);
    let maintenance = scene.current_maintenance();
    let is_same_maintenance = maintenance
        .is_none_or(|maintenance| maintenance.is_of(element) == maintenance.is_of(&named));
    (namesakes.count() == 1 && is_same_maintenance).then_some(named)
}

fn run_all_checks(case: &Case<'_>) -> Verdict {
    let (scene, request) = (case.scene, case.request);
    let outage = reload::outage(case);
    let outage = &Case::new(scene, case.found, &outage, case.is_holder);

    let mut reasons = unknown_node_reasons(request, scene);
    let maintenances = maintenances::evaluate(case, &mut reasons);
    let votes = votes::evaluate(outage, &mut reasons);
    let members = members::evaluate(outage, &mut reasons);
    let returns = next_boot::evaluate(case, &mut reasons);
    let tasks = tasks::evaluate(case, &mut reasons);
    let ha = ha::evaluate(case, &mut reasons);
    let ceph = ceph::evaluate(outage, &mut reasons);
    dependencies::evaluate(outage, &mut reasons);
    guests::evaluate(case, &mut reasons);
    backups::evaluate(case, &mut reasons);
    canary::evaluate(case, &mut reasons);
    let inputs = inputs::evaluate(case, &mut reasons);
    problems::evaluate(outage, &request.nodes, &mut reasons);
    blocks::name_problems(case, &mut reasons);

    let proofs = Proofs {
        votes,
        members,
        returns,
        tasks,
        ha,
        ceph,
        inputs,
    };
    Verdict::new(case, &proofs, maintenances.as_ref(), reasons)
}

/// Returns a reason for each requested node name that is unknown. It is probably a typo, and must
/// not pass as a harmless node.
fn unknown_node_reasons(request: &Request, scene: &Scene<'_>) -> Vec<Reason> {
    let known = Vec::from_iter(scene.cluster.nodes.keys());
    let mut reasons = Vec::new();
    for name in &request.nodes {
        if !scene.cluster.nodes.contains_key(name) {
            let words = OnWork::NoSuchNode(name, &known);
            let reason = Reason::missing(ReasonKind::NoSuchNode, name, words);
            reasons.push(reason.sharing(ReasonKind::ReadingMissing));
        }
    }

    if request.is_empty() {
        let kind = ReasonKind::NoSuchNode;
        reasons.push(Reason::missing(kind, Element::Cluster, OnWork::NoTarget));
    }
    reasons
}
