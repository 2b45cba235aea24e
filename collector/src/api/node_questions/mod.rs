//! Queries the nodes just before a verdict, because their last reports can be seconds old.
//!
//! Before a node answers, it reports all pending changes under `/etc/pve`.

use std::collections::BTreeSet;
use std::time::Duration;

use facts::name::NodeName;
use facts::proxmox::logins::Login;
use facts::report::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use judge::check::Request;
use proto::v1::{CheckGuests, EtcPve, Rehearse, TestLogins, probe::Question};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api::ceph::{self, Reuse};
use crate::cluster::keeper::fresh_answers::{
    ETC_PVE_WITHIN, EtcPveAnswers, FreshAnswers, GuestCheck, Hang, RehearsalRound,
};
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::QuestionError;
use crate::cluster::network_test;

/// The timeout for the checks of `/etc/pve` and guests together. The agent answers the second after 5.5 s,
/// and the client waits 10 s.
const GUESTS_WITHIN: Duration = Duration::from_secs(8);
/// A node that has to wait longer for its turn checks its guests, but logs in nowhere.
const PERMIT_WITHIN: Duration = Duration::from_secs(3);
/// A node at which this many logins may hang gets no more for checks.
const MAX_HANGING_LOGINS: usize = 3;

/// Runs the live checks for a verdict concurrently: Ceph's `ok-to-stop`, `/etc/pve`, the network
/// tests and the guests.
pub(crate) async fn collect_fresh_answers(
    keeper: &Keeper,
    request: &Request,
    reuse: Reuse,
) -> FreshAnswers {
    let ceph = async {
        let answers = ceph::ask_ok_to_stop(keeper, request, reuse).await;
        if answers.is_empty() {
            ceph::refresh_state(keeper, reuse).await;
        }
        answers
    };
    let tests = network_test::before_verdict(keeper);
    let guests = check_guests(keeper, reuse, |node| {
        request.action.stops_guests() && request.nodes.contains(node)
    });
    let (ceph, (), (etc_pve, late)) = tokio::join!(ceph, tests, guests);

    let mut hanging = etc_pve.hanging;
    for node in late {
        hanging.entry(node).or_insert(Hang::Guests);
    }
    FreshAnswers { ceph, hanging }
}

/// Checks only whether `/etc/pve` hangs on any node. The checks of Ceph, the network and the guests
/// are rate-limited, so callers that poll skip them.
pub(crate) async fn ask_without_ceph(keeper: &Keeper) -> FreshAnswers {
    FreshAnswers {
        ceph: Vec::new(),
        hanging: check_etc_pve(keeper).await.hanging,
    }
}

/// Returns the answers for the verdicts of the node table.
pub(crate) async fn ask_for_preview(keeper: &Keeper) -> FreshAnswers {
    let (ceph, answers) = tokio::join!(ceph::shown::answers(keeper), ask_without_ceph(keeper));
    FreshAnswers { ceph, ..answers }
}

/// Checks `/etc/pve` everywhere. Then the wanted nodes look for their guests' disks, and test the ssh
/// logins that a migration needs, while all nodes rehearse. Those results arrive as facts. Also returns
/// the nodes that did not finish in time.
pub(crate) async fn check_guests(
    keeper: &Keeper,
    reuse: Reuse,
    is_wanted: impl Fn(&NodeName) -> bool,
) -> (EtcPveAnswers, Vec<NodeName>) {
    let until = Instant::now() + GUESTS_WITHIN;
    // sshd reads root's keys from /etc/pve, so a login would hang with it.
    let etc_pve = check_etc_pve(keeper).await;

    let mut leaving = BTreeSet::from_iter(nodes_with_pmxcfs(keeper));
    // A plain Debian has no guests, but its next boot is read with them.
    for node in keeper.view().seen.fresh(keeper.now()) {
        if node.is_absent(Family::Members) && node.boot().is_some_and(|it| it.kernels.is_some()) {
            leaving.insert(node.name().clone());
        }
    }
    leaving.retain(is_wanted);

    let mut asked = JoinSet::new();
    for node in leaving.clone() {
        let (keeper, peers) = (keeper.clone(), etc_pve.working.clone());
        asked.spawn(async move {
            // A task of its own keeps its permit, also if the caller has gone.
            let check = is_guest_check_late(keeper, node.clone(), peers, reuse);
            let is_late = timeout_at(until, tokio::spawn(check)).await;
            (!matches!(is_late, Ok(Ok(false)))).then_some(node)
        });
    }

    let rehearsed = timeout_at(until, rehearse(keeper, &etc_pve.working, &leaving)).await;
    let mut late = rehearsed.unwrap_or_else(|_| Vec::from_iter(leaving));
    late.extend(asked.join_all().await.into_iter().flatten());
    late.sort();
    late.dedup();
    (etc_pve, late)
}

/// Has `nodes` try the steps of a boot, and of the arrival of the guests of `leaving`. Returns those that
/// did not finish in time. Callers that arrived before the nodes were asked share the result.
async fn rehearse(
    keeper: &Keeper,
    nodes: &[NodeName],
    leaving: &BTreeSet<NodeName>,
) -> Vec<NodeName> {
    if leaving.is_empty() {
        return Vec::new();
    }
    let arrived_ms = keeper.now().mono_ms;
    let mut last = keeper.answer_cache().rehearsal.lock().await;
    if let Some(round) = &*last
        && arrived_ms < round.asked_ms
        && round.leaving.is_superset(leaving)
    {
        return round.late.clone();
    }

    let asked_ms = keeper.now().mono_ms;
    let mut asked = JoinSet::new();
    for node in nodes.iter().cloned() {
        let others = leaving.iter().filter(|name| **name != node);
        let question = Question::Rehearse(Rehearse {
            leaving: others.map(ToString::to_string).collect(),
        });
        let keeper = keeper.clone();
        asked.spawn(async move {
            let answer = keeper.ask(&node, question).await;
            (!answer.is_ok_and(|json| json == "true")).then_some(node)
        });
    }

    let late = Vec::from_iter(asked.join_all().await.into_iter().flatten());
    // The verdict must see the results.
    keeper.is_responsive().await;
    *last = Some(RehearsalRound {
        asked_ms,
        leaving: leaving.clone(),
        late: late.clone(),
    });
    late
}

/// Has the node check its guests and log in at `peers`, and returns whether it did not finish in
/// time. Callers that arrived before the node was asked share the result.
async fn is_guest_check_late(
    keeper: Keeper,
    node: NodeName,
    mut peers: Vec<NodeName>,
    reuse: Reuse,
) -> bool {
    let (arrived_ms, must_be_fresh) = (keeper.now().mono_ms, reuse == Reuse::Never);
    let last = keeper.answer_cache().last_guest_check(&node).await;
    let mut last = last.lock().await;
    if let Some(check) = *last
        && arrived_ms < check.asked_ms
        && (check.has_fresh_logins || !must_be_fresh)
    {
        return check.is_late;
    }

    let permit = timeout(
        PERMIT_WITHIN,
        keeper.answer_cache().login_permits.0.acquire(),
    )
    .await;
    // A maintenance may try a node at which logins hung, because nothing else shows a repair.
    peers.retain(|peer| permit.is_ok() && (must_be_fresh || has_room_for_login(&keeper, peer)));
    let logins = Some(TestLogins {
        nodes: peers.iter().map(ToString::to_string).collect(),
        must_be_fresh,
    });

    let asked_ms = keeper.now().mono_ms;
    let answer = keeper
        .ask(&node, Question::CheckGuests(CheckGuests { logins }))
        .await;
    // The verdict and the next holder of the permit must see the results.
    keeper.is_responsive().await;

    let is_late = !answer.is_ok_and(|json| json == "true");
    *last = Some(GuestCheck {
        asked_ms,
        has_fresh_logins: must_be_fresh,
        is_late,
    });
    is_late
}

/// Whether one more login cannot help to fill up the sshd of `to`.
fn has_room_for_login(keeper: &Keeper, to: &NodeName) -> bool {
    let view = keeper.view();
    let mut hanging = 0;
    for node in view.seen.fresh(keeper.now()) {
        let login = node.logins().and_then(|logins| logins.get(to));
        hanging += usize::from(login.is_some_and(Login::may_hang));
    }
    hanging < MAX_HANGING_LOGINS
}

/// Asks each node whether its `/etc/pve` answers. All callers that arrived before the nodes were
/// asked share the result.
async fn check_etc_pve(keeper: &Keeper) -> EtcPveAnswers {
    let arrived_ms = keeper.now().mono_ms;
    let mut last = keeper.answer_cache().etc_pve.lock().await;
    if let Some((asked_at_ms, answers)) = &*last
        && arrived_ms < *asked_at_ms
    {
        return answers.clone();
    }

    let asked_at_ms = keeper.now().mono_ms;
    let mut asked = JoinSet::new();
    for node in nodes_with_pmxcfs(keeper) {
        let keeper = keeper.clone();
        asked.spawn(async move {
            let answer = keeper.ask(&node, Question::EtcPve(EtcPve {}));
            (timeout(ETC_PVE_WITHIN, answer).await, node)
        });
    }

    let mut answers = EtcPveAnswers::default();
    for (answer, node) in asked.join_all().await {
        match answer {
            Ok(Ok(_)) => answers.working.push(node),
            Err(_) | Ok(Err(QuestionError::Late { .. })) => {
                answers.hanging.insert(node, Hang::Node);
            }
            Ok(Err(QuestionError::Failed { error, .. }))
                if error.kind == ReadErrorKind::Timeout =>
            {
                answers.hanging.insert(node, Hang::EtcPve(error));
            }
            // Other errors need no finding here: they show in the node's regular reports.
            Ok(Err(_)) => {}
        }
    }

    // Wait for the cluster's task, so that its view includes everything that the nodes reported
    // before they answered.
    keeper.is_responsive().await;
    *last = Some((asked_at_ms, answers.clone()));
    answers
}

/// Returns the nodes that could read the member list, which pmxcfs generates.
fn nodes_with_pmxcfs(keeper: &Keeper) -> Vec<NodeName> {
    let view = keeper.view();
    let mut nodes = Vec::new();
    for (name, node) in &view.nodes {
        let members = node.facts.get(&Family::Members);
        if members.is_some_and(|held| held.fact.read_state().known) {
            nodes.push(name.clone());
        }
    }
    nodes
}

#[cfg(test)]
pub(crate) mod tests;
