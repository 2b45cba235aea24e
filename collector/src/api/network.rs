//! Answers the `network` and `path` queries from the current view of a cluster.

use proto::v1;
use tonic::Status;
use views::convert::{add_missed_frames, networks, networks_of_node, trace};

use crate::cluster::keeper::Now;
use crate::cluster::keeper::view::ClusterView;

/// Describes the networks of one node, or of all if `node` is empty.
pub(crate) fn network(
    view: &ClusterView,
    node: &str,
    now: Now,
) -> Result<v1::GetNetworkResponse, Status> {
    let scene = view.scene(now);
    let response = match node {
        "" => Ok(networks(&scene)),
        name => networks_of_node(&scene, name),
    };
    let mut response = response.map_err(|unknown| Status::not_found(unknown.to_string()))?;

    add_missed_frames(&mut response, &scene);
    Ok(response)
}

/// Traces the network path from the requested source, to one destination if the request names it.
pub(crate) fn trace_path(
    view: &ClusterView,
    wanted: &v1::GetPathRequest,
    now: Now,
) -> Result<v1::GetPathResponse, Status> {
    let scene = view.scene(now);
    let to = Some(wanted.destination.as_str()).filter(|name| !name.is_empty());
    trace(&scene, &wanted.source, to).map_err(|unknown| Status::not_found(unknown.to_string()))
}
