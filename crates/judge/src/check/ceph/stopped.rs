//! Judges the daemons that are already down or cut off, where Ceph's answer is late or missing.

use crate::check::words::OnCeph;
use std::collections::BTreeSet;

use super::answers::{AnswerState, interpret_answer, latest_answers};
use super::daemons::{DaemonList, monitors_of};
use crate::check::case::Case;
use crate::check::verdict::Reason;
use crate::request::kind::ReasonKind;
use crate::scene::{CephDaemons, CephQuestion};
use facts::proxmox::ceph::{Ceph, Daemon, DaemonKind};
use facts::report::Facts as _;
use health::cluster::witness;
use health::element::purpose::Purpose;
use health::state::State;
use health::world::ceph::{count_osds_not_up, is_in_quorum, osds_down};

pub(super) fn evaluate(
    case: &Case<'_>,
    listing: &DaemonList<'_>,
    questions: &[CephQuestion],
) -> Vec<Reason> {
    let witnesses = witness::of_ceph(case.fresh_nodes, |_| true);
    let reports: Vec<&Ceph> = witnesses.iter().filter_map(|node| node.ceph()).collect();

    let mut reasons = Vec::new();
    for question in questions {
        let (mut stopped, mut cut_off) = (BTreeSet::new(), BTreeSet::new());
        for daemon in listing.of_kind(question.what.kind()) {
            if is_stopped(case, daemon) {
                stopped.insert(daemon.id.clone());
            }
            if is_cut_off(case, daemon) {
                cut_off.insert(daemon.id.clone());
            }
        }

        let lost = monitor_quorum_blocker(case, &reports, question, &stopped);
        reasons.extend(
            lost.or_else(|| unnoticed_loss_reason(case, &reports, question, &stopped, &cut_off)),
        );
    }
    reasons
}

/// Returns a blocker if too few monitors would remain. With one down, Ceph often answers too late.
fn monitor_quorum_blocker(
    case: &Case<'_>,
    reports: &[&Ceph],
    question: &CephQuestion,
    stopped: &BTreeSet<String>,
) -> Option<Reason> {
    if question.what != CephDaemons::Mon {
        return None;
    }

    let mut has_yes = false;
    for answer in latest_answers(case.scene, question) {
        match interpret_answer(case.scene, answer) {
            AnswerState::No(_) => return None,
            AnswerState::Yes => has_yes = true,
            AnswerState::None(_) => {}
        }
    }

    let all = reports.iter().copied().find_map(monitors_of)?;
    let (mut down, mut left): (Vec<String>, Vec<String>) = (Vec::new(), Vec::new());
    for monitor in all {
        let id = &monitor.name;
        if question.ids.contains(id) {
            continue;
        }

        let is_reported_down = reports
            .iter()
            .all(|ceph| ceph.monitors_down().unwrap_or_default().contains(id));
        // A yes is newer than the reports: the monitor may be back.
        if stopped.contains(id) || (is_reported_down && !has_yes) {
            down.push(id.clone());
        } else {
            left.push(id.clone());
        }
    }
    if down.is_empty() || left.len() * 2 > all.len() {
        return None;
    }

    let words = OnCeph::TooFewMonitors(&down, left.len(), all.len());
    Some(Reason::blocker(
        ReasonKind::CephNotOk,
        case.subject(),
        words,
    ))
}

/// Returns a reason if Ceph still counts on a daemon of a remaining node that is stopped or cut off.
/// Ceph takes up to half a minute to notice that, and its yes means nothing until then.
fn unnoticed_loss_reason(
    case: &Case<'_>,
    reports: &[&Ceph],
    question: &CephQuestion,
    stopped: &BTreeSet<String>,
    cut_off: &BTreeSet<String>,
) -> Option<Reason> {
    let lost = stopped
        .union(cut_off)
        .filter(|id| !question.ids.contains(*id));
    let others = CephQuestion {
        what: question.what,
        ids: lost.cloned().collect(),
    };
    if others.ids.is_empty()
        || !reports
            .iter()
            .any(|ceph| still_counts_on(ceph, question.what, stopped, cut_off))
    {
        return None;
    }

    Some(super::no_answer(case, OnCeph::LossUnnoticed(&others)))
}

/// Whether Ceph still considers one of the stopped or cut-off daemons to be working.
fn still_counts_on(
    ceph: &Ceph,
    kind: CephDaemons,
    stopped: &BTreeSet<String>,
    cut_off: &BTreeSet<String>,
) -> bool {
    match kind {
        CephDaemons::Mon => {
            let down = ceph.monitors_down().unwrap_or_default();
            stopped
                .iter()
                .any(|id| is_in_quorum(ceph, id) == Some(true))
                || cut_off.iter().any(|id| !down.contains(id))
        }
        CephDaemons::Osd => {
            let down = osds_down(ceph).unwrap_or_default();
            // An OSD that was taken out is in no list of those that are down, so compare the numbers.
            let stopped = u64::try_from(stopped.len()).unwrap_or(u64::MAX);
            count_osds_not_up(ceph).is_some_and(|count| count < stopped)
                || cut_off
                    .iter()
                    .any(|id| !id.parse::<u32>().is_ok_and(|id| down.contains(&id)))
        }
        // Ceph lists an MDS only while it counts on it.
        CephDaemons::Mds => true,
    }
}

/// Whether the daemon's own node reports it as stopped.
fn is_stopped(case: &Case<'_>, daemon: &Daemon) -> bool {
    case.fresh_nodes.iter().any(|node| {
        let local = node
            .storage()
            .and_then(|storage| storage.local_ceph.as_ref());
        daemon.is_on(node.name()) && local.is_some_and(|local| local.is_stopped(daemon))
    })
}

/// Whether the daemon is on a remaining node that has no path to a network which the daemon needs.
fn is_cut_off(case: &Case<'_>, daemon: &Daemon) -> bool {
    let Some(node) = case.others().find(|node| daemon.is_on(node.name())) else {
        return false;
    };

    let mut networks = vec![Purpose::CephPublic];
    if daemon.kind == DaemonKind::Osd {
        networks.push(Purpose::CephCluster);
    }
    networks
        .into_iter()
        .any(|network| case.need_state(node.name(), &network) == State::Broken)
}
