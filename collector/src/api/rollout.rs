//! Builds the plan and the progress of a rollout, and parses the requests that change one.

use std::collections::BTreeMap;
use std::time::Duration;

use facts::name::NodeName;
use health::element::Element;
use judge::check::{Action, Answer, CephAnswer, ReasonKind, Request, Verdict, Visibility};
use judge::forecast::placement::{Fate, Transfer};
use judge::maintenance::record::rollout::Decision;
use judge::maintenance::record::{Maintenances, clock};
use judge::maintenance::rollout::{
    self, NodeProgress, PlannedGuest, Progress, RolloutChange, RolloutRequest,
};
use proto::v1;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use views::convert::IntoMessage;

use crate::api::ceph::{self, Reuse};
use crate::api::enrol::{parse_node_name, parse_node_names};
use crate::api::judged_verdict::basis;
use crate::api::maintenance::{MaintenanceView, parse_required_reason};
use crate::api::node_questions;
use crate::cluster::keeper::fresh_answers::{FreshAnswers, Hang};
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::MaintenanceRequest;

/// The time for asking Ceph about all nodes. The CLI waits 10 s.
const CEPH_WITHIN: Duration = Duration::from_secs(7);

pub(crate) fn parse_change_request(
    request: &v1::ChangeRolloutRequest,
    by: String,
) -> Result<MaintenanceRequest, Status> {
    let change = match request.change() {
        v1::RolloutChange::Start => RolloutChange::Start,
        v1::RolloutChange::Skip => RolloutChange::Skip,
        v1::RolloutChange::Cancel => RolloutChange::Cancel,
        v1::RolloutChange::Evacuate => RolloutChange::Evacuate,
        v1::RolloutChange::Restore => RolloutChange::Restore,
        v1::RolloutChange::Unspecified => {
            return Err(Status::invalid_argument("change: it is missing or unknown"));
        }
    };
    let reason = parse_required_reason(&request.reason)?;

    Ok(MaintenanceRequest::Rollout(RolloutRequest {
        change,
        nodes: parse_node_names(&request.nodes)?,
        must_reboot: request.must_reboot,
        decision: Decision { by, reason },
    }))
}

/// The answers that the nodes gave for the verdicts of one plan.
#[derive(Debug, Default)]
pub(crate) struct PlanAnswers {
    hanging: BTreeMap<NodeName, Hang>,
    /// Ceph's answers about each node. It has no entry for the nodes that there was no time for.
    ceph: BTreeMap<NodeName, Vec<CephAnswer>>,
}

fn upgrade_request(node: &NodeName) -> Request {
    Request::of_nodes([node.clone()], Action::Upgrade)
}

/// Returns the nodes that still need their update, in order. The list is empty during a
/// maintenance, because no other node can go down then.
pub(crate) fn waiting_nodes(known: &MaintenanceView<'_>) -> Result<Vec<NodeName>, Status> {
    let maintenances = known.known_maintenances()?;
    if maintenances.current().is_some() {
        return Ok(Vec::new());
    }

    let nodes = Progress::new(&known.scene(), &known.view.found, maintenances).nodes;
    Ok(nodes
        .into_iter()
        .filter(|node| node.status == rollout::Status::Waiting)
        .map(|node| node.name)
        .collect())
}

/// Runs the live checks for a rollout plan: `/etc/pve`, ssh logins, and Ceph's `ok-to-stop`
/// for as many of `nodes` as time allows.
pub(crate) async fn collect_plan_answers(keeper: &Keeper, nodes: Vec<NodeName>) -> PlanAnswers {
    let until = Instant::now() + CEPH_WITHIN;
    let of_ceph = async {
        let mut all = BTreeMap::new();
        for node in &nodes {
            let request = upgrade_request(node);
            let asked = ceph::ask_ok_to_stop(keeper, &request, Reuse::Recent);
            let Ok(answers) = timeout_at(until, asked).await else {
                break;
            };
            all.insert(node.clone(), answers);
        }
        all
    };
    // A node that is late here is asked again when its maintenance begins.
    let guests = node_questions::check_guests(keeper, Reuse::Recent, |node| nodes.contains(node));
    let (ceph, (etc_pve, _)) = tokio::join!(of_ceph, guests);
    PlanAnswers {
        hanging: etc_pve.hanging,
        ceph,
    }
}

/// Builds the rollout's plan and progress, with a verdict for each node that waits for its update.
pub(crate) fn rollout_message(
    known: &MaintenanceView<'_>,
    answers: &PlanAnswers,
    request: &v1::GetRolloutRequest,
) -> Result<v1::Rollout, Status> {
    let (maintenances, scene) = (known.known_maintenances()?, known.scene());
    let progress = Progress::new(&scene, &known.view.found, maintenances);

    let mut verdicts = BTreeMap::new();
    for node in &progress.nodes {
        if node.status == rollout::Status::Waiting {
            verdicts.insert(&node.name, judge_upgrade(known, answers, &node.name));
        }
    }

    let mut nodes = Vec::new();
    for node in &progress.nodes {
        nodes.push(node_message(
            known,
            &progress,
            maintenances,
            node,
            verdicts.get(&node.name),
        ));
    }

    let next = progress.next();
    let verdict = next.and_then(|node| verdicts.get(&node.name));
    let mut message = v1::Rollout {
        state: v1::RolloutState::Planned.into(),
        summary: progress.summary(verdict),
        nodes,
        next: next.map(|node| node.name.to_string()),
        verdict: verdict.cloned().map(IntoMessage::into_message),
        ..v1::Rollout::default()
    };

    if !request.arrival_node.is_empty() {
        let to = parse_node_name("arrival_node", request.arrival_node.clone())?;
        let arrival = rollout::arrival(&scene, &progress, &to, &request.arriving_guests);
        let doubt = arrival.doubt;
        let obstacle =
            doubt.map(|path| format!("{to} might not carry {} ({})", path.purpose, path.proof));
        message.arrival = Some(v1::Arrival {
            answered_guests: arrival.answered,
            obstacle: obstacle.unwrap_or_default(),
        });
    }

    match maintenances.rollout() {
        Some(open) if open.is_open() => {
            message.state = v1::RolloutState::Open.into();
            message.number = open.number;
            message.began_unix_ms = open.began_unix_ms;
            message.owner = open.owner.clone();
            message.reason = open.reason.clone();
        }
        Some(past) => {
            let (began, ending) = (clock(past.began_unix_ms), rollout::ending(past));
            message.previous = format!("the rollout of {began} is {ending}");
        }
        None => {}
    }
    Ok(message)
}

fn judge_upgrade(known: &MaintenanceView<'_>, answers: &PlanAnswers, node: &NodeName) -> Verdict {
    let fresh = FreshAnswers {
        ceph: answers.ceph.get(node).cloned().unwrap_or_default(),
        hanging: answers.hanging.clone(),
    };
    basis(known.view, upgrade_request(node), "", known.now, fresh).judge()
}

/// Returns the reasons that keep a node from going down.
fn obstacles(verdict: &Verdict, maintenances: &Maintenances) -> Vec<v1::Reason> {
    let rollout = maintenances.open_rollout();
    let mut evacuated = Vec::new();
    for node in rollout.iter().flat_map(|rollout| &rollout.nodes) {
        if node.is_evacuated {
            evacuated.push(Element::Node(node.name.clone()));
        }
    }

    let mut obstacles = Vec::new();
    for reason in &verdict.reasons {
        // The rollout's own work would be listed for all other nodes. A node that is down for it
        // shows in most reasons, but one that is only evacuated just in those about itself.
        let is_own_work = maintenances.current().is_some() || evacuated.contains(&reason.subject);
        let is_listed = !is_own_work || reason.kind == ReasonKind::CanaryFailed;
        let is_block =
            reason.visibility == Visibility::Shown || reason.kind == ReasonKind::CephNotAsked;
        if reason.answer > Answer::Go && is_block && is_listed {
            obstacles.push(reason.clone().into_message());
        }
    }
    obstacles
}

/// Describes one node's progress in the rollout. `verdict` is set only while the node waits for its
/// update.
fn node_message(
    known: &MaintenanceView<'_>,
    progress: &Progress<'_>,
    maintenances: &Maintenances,
    node: &NodeProgress,
    verdict: Option<&Verdict>,
) -> v1::RolloutNode {
    use v1::RolloutNodeState as State;
    let state = match node.status {
        rollout::Status::UpToDate => State::UpToDate,
        rollout::Status::Waiting => State::Waiting,
        rollout::Status::InMaintenance => State::InMaintenance,
        rollout::Status::Recovering => State::Recovering,
        rollout::Status::Empty => State::Empty,
        rollout::Status::Done => State::Done,
        rollout::Status::Skipped => State::Skipped,
    };
    let guests = match state {
        State::Waiting | State::InMaintenance => {
            rollout::guests(&known.scene(), progress, &node.name)
        }
        _ => Vec::new(),
    };

    let mut differences = Vec::new();
    if progress.rollout.is_some()
        && let Some(maintenance) = maintenances.in_rollout(&node.name).next()
    {
        differences = known.differences(maintenance);
        differences.retain(|difference| difference.node == node.name.as_str());
    }

    let updates = node.work.updates;
    let scene = known.scene();
    let has_osds = scene
        .node(&node.name)
        .is_some_and(|node| rollout::has_osds(&node));

    v1::RolloutNode {
        name: node.name.to_string(),
        state: state.into(),
        detail: node.detail.clone(),
        updates: updates.map(|count| u32::try_from(count).unwrap_or(u32::MAX)),
        needs_reboot: node.needs_reboot,
        hosts_collector: node.hosts_collector,
        obstacles: verdict
            .map(|verdict| obstacles(verdict, maintenances))
            .unwrap_or_default(),
        guests: guests.iter().map(guest_message).collect(),
        differences,
        has_osds,
    }
}

fn guest_message(guest: &PlannedGuest) -> v1::RolloutGuest {
    let fate = match (&guest.outcome.fate, &guest.outcome.obstacle) {
        (Fate::Moves(Transfer::Live), _) => v1::GuestFate::Migrates,
        (Fate::Moves(_) | Fate::Frozen | Fate::StartsAtBoot, None) => v1::GuestFate::Restarts,
        (Fate::StaysOff | Fate::Fails(_), _) => v1::GuestFate::StaysOff,
        (Fate::Stuck, _) => v1::GuestFate::Stuck,
        (Fate::Moves(_) | Fate::Frozen | Fate::StartsAtBoot | Fate::Unknown, _) => {
            v1::GuestFate::Unknown
        }
    };
    let nodes = guest.destinations.nodes.iter();
    v1::RolloutGuest {
        id: guest.outcome.id.clone(),
        label: guest.outcome.guest.to_string(),
        fate: fate.into(),
        fits_on: nodes.map(ToString::to_string).collect(),
        sentence: guest.sentence(),
        has_ha: guest.outcome.has_ha,
        can_move: guest.can_move(),
        tries: guest.tries.iter().map(ToString::to_string).collect(),
        returns_first: guest.returns_first,
        move_obstacle: guest
            .move_obstacle()
            .map(|obstacle| obstacle.to_string())
            .unwrap_or_default(),
    }
}
