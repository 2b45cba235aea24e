//! Answers the `what-if` queries by simulating failures on the current view of a
//! cluster.

use std::collections::BTreeSet;

use health::element::Element;
use health::whatif::risks::{self, Depth};
use health::whatif::{Failure, FailureSet, WhatIf};
use judge::forecast::Forecaster;
use judge::scene::Scene;
use proto::v1;
use tonic::Status;
use views::convert::{self, IntoMessage as _};
use views::convert::{BadFailure, parse_failure, parse_part};

use crate::cluster::keeper::Now;
use crate::cluster::keeper::view::ClusterView;

/// Predicts how the cluster reacts to the given failures.
pub(crate) fn what_if(
    view: &ClusterView,
    failures: Vec<Failure>,
    now: Now,
) -> Result<v1::WhatIfResponse, Status> {
    let failure_set = FailureSet { failures };
    let scene = view.scene(now);
    let nodes = Vec::from_iter(scene.nodes());

    let outcome = build_simulation(&scene)?
        .simulate(&failure_set)
        .map_err(|error| Status::not_found(error.to_string()))?;
    Ok(Forecaster::new(&scene, &nodes)
        .forecast(outcome)
        .into_message())
}

/// Simulates every single failure, and every pair if requested.
pub(crate) fn risks(
    view: &ClusterView,
    with_pairs: bool,
    now: Now,
) -> Result<v1::ListRisksResponse, Status> {
    let scene = view.scene(now);
    let nodes = Vec::from_iter(scene.nodes());
    let mut present = build_simulation(&scene)?;
    let mut forecaster = Forecaster::new(&scene, &nodes);

    let depth = if with_pairs {
        Depth::Pairs
    } else {
        Depth::Singles
    };
    let found = risks::risks(&mut present, depth);
    Ok(v1::ListRisksResponse {
        margin: Some((&risks::failure_margin(&mut present)).into_message()),
        simulated: u32::try_from(found.simulated).unwrap_or(u32::MAX),
        risks: convert::risks(&forecaster.ranked(found.risks)),
        not_checked: found.not_checked,
    })
}

/// Builds the simulation of the cluster's current state. Fails if too little is known about the
/// cluster.
fn build_simulation(scene: &Scene<'_>) -> Result<WhatIf, Status> {
    scene
        .what_if()
        .map_err(|error| Status::failed_precondition(error.to_string()))
}

/// Parses and sorts the failures, so that their order in the request does not change the answer.
pub(crate) fn parse_failures(failures: &[v1::Failure]) -> Result<Vec<Failure>, Status> {
    let sorted: Result<BTreeSet<_>, _> = failures.iter().map(parse_failure).collect();
    sorted
        .map(Vec::from_iter)
        .map_err(|error| invalid_argument(&error))
}

pub(crate) fn parse_corosync_link(link: u32) -> Result<Element, Status> {
    parse_part(&v1::failure::Part::Network(link)).map_err(|error| invalid_argument(&error))
}

fn invalid_argument(error: &BadFailure) -> Status {
    Status::invalid_argument(error.to_string())
}
