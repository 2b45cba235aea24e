//! Finds things by name, and refuses requests that name a part which the cluster does not have.

use alerts::problem::Problem;
use health::element::Element;
use judge::maintenance::rollout::RolloutChange;
use judge::scene::lookup;
use judge::scene::thing::{Kind, NameIndex, NamedItem};
use proto::v1;
use tonic::Status;
use views::convert::FromModel as _;

use crate::cluster::keeper::Now;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::MaintenanceRequest;
use crate::cluster::keeper::view::ClusterView;

const MAX_NAMES: usize = 256;
const MAX_NAME_BYTES: usize = 512;
const MAX_MATCHES: usize = 200;

/// Checks that the cluster has these nodes, switches or links. Fails with `NOT_FOUND` and a
/// suggestion for the first that it lacks.
pub(crate) async fn check_elements_exist(
    keeper: &Keeper,
    parts: Vec<Element>,
) -> Result<(), Status> {
    let (view, now) = (keeper.view(), keeper.now());

    // Finding a switch needs the whole topology, so this runs on a blocking thread.
    let task = tokio::task::spawn_blocking(move || {
        let scene = view.scene_with_maintenances(now);
        parts
            .iter()
            .try_for_each(|part| lookup::check_part(&scene, part))
    });
    let found = task
        .await
        .map_err(|_| Status::internal("cannot look up the names"))?;
    found.map_err(|unknown| Status::not_found(unknown.to_string()))
}

/// Checks that the nodes or the switch named in a maintenance request exist.
pub(crate) async fn check_maintenance_request(
    keeper: &Keeper,
    request: &MaintenanceRequest,
) -> Result<(), Status> {
    let parts = match request {
        MaintenanceRequest::Begin(begin) => begin.request.parts().collect(),
        MaintenanceRequest::End { of, .. } | MaintenanceRequest::Break { of, .. } => {
            vec![of.clone()]
        }
        MaintenanceRequest::AddNote { node, .. } => vec![Element::Node(node.clone())],
        // A node that has left the cluster can still be skipped.
        MaintenanceRequest::Rollout(asked) if asked.change == RolloutChange::Skip => return Ok(()),
        MaintenanceRequest::Rollout(asked) => {
            asked.nodes.iter().cloned().map(Element::Node).collect()
        }
    };
    check_elements_exist(keeper, parts).await
}

/// Resolves names to nodes, switches, guests, problems and so on, or searches for a partial name.
pub(crate) fn find_things(
    view: &ClusterView,
    request: &v1::FindThingsRequest,
    now: Now,
) -> Result<v1::FindThingsResponse, Status> {
    let names = &request.names;
    if names.len() > MAX_NAMES || names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
        return Err(Status::invalid_argument(format!(
            "names: the limit is {MAX_NAMES} names of {MAX_NAME_BYTES} bytes"
        )));
    }

    let scene = view.scene_with_maintenances(now);
    let mut index = NameIndex::of(&scene);
    let problems = view.problems.all();
    for problem in &problems {
        let mut former = problem.former_numbers();
        former.retain(|number| problems.iter().all(|other| other.number != *number));
        let state = if problem.is_open() { "" } else { "over: " };
        let headline = problem.lead.news(&view.found).headline();
        index.add_problem(problem.number, &former, &format!("{state}{headline}"));
    }

    let is_wanted =
        |kind| request.kinds.is_empty() || request.kinds.contains(&wire_kind(kind).into());
    let mut response = v1::FindThingsResponse::default();
    if request.is_search {
        let mut found = index.search(names.first().map_or("", String::as_str));
        found.retain(|item| is_wanted(item.kind));
        response.things = found.iter().take(MAX_MATCHES).map(thing_message).collect();
        response.omitted =
            u32::try_from(found.len().saturating_sub(MAX_MATCHES)).unwrap_or(u32::MAX);
        return Ok(response);
    }

    for name in names {
        let item = index
            .find(name, &is_wanted)
            .map_err(|error| Status::not_found(error.to_string()))?;
        let own = problems
            .iter()
            .filter(|problem| is_problem_about(problem, &item));
        response.things.push(v1::Thing {
            problems: own.map(|problem| problem.number).collect(),
            ..thing_message(&item)
        });
    }
    Ok(response)
}

fn is_problem_about(problem: &Problem<'_>, item: &NamedItem) -> bool {
    if item.kind == Kind::Problem {
        return item.id == problem.number.to_string();
    }
    problem
        .touched()
        .iter()
        .any(|element| item.includes(element))
}

fn thing_message(item: &NamedItem) -> v1::Thing {
    v1::Thing {
        kind: wire_kind(item.kind).into(),
        id: item.id.clone(),
        name: item.name.clone(),
        label: item.label.clone(),
        spelling: item.spelling(),
        subject: item.elements.first().map(v1::Subject::from_model),
        problems: Vec::new(),
    }
}

fn wire_kind(kind: Kind) -> v1::ThingKind {
    match kind {
        Kind::Node => v1::ThingKind::Node,
        Kind::Switch => v1::ThingKind::Switch,
        Kind::Guest => v1::ThingKind::Guest,
        Kind::Storage => v1::ThingKind::Storage,
        Kind::Vlan => v1::ThingKind::Vlan,
        Kind::Link => v1::ThingKind::Link,
        Kind::Qdevice => v1::ThingKind::Qdevice,
        Kind::Problem => v1::ThingKind::Problem,
        Kind::Port => v1::ThingKind::Port,
        Kind::SwitchLink => v1::ThingKind::SwitchLink,
    }
}
