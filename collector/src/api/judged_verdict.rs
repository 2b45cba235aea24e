//! Parses a check request, and collects the data that its verdict is based on.

use std::sync::Arc;

use facts::name::NodeName;
use health::cluster::Cluster;
use health::element::Element;
use judge::check::{Action, Basis, Request};
use proto::v1;
use tonic::Status;

use crate::api::what_if::parse_corosync_link;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::view::ClusterView;

/// Parses a check request. An action that this version does not know is an error.
pub(crate) fn parse_check_request(
    nodes: Vec<NodeName>,
    check: &v1::CheckRequest,
) -> Result<Request, Status> {
    let mut request = Request::of_nodes(nodes, parse_action(check.action)?);
    let switches = check.switches.iter().cloned().map(Element::Switch);
    request.elements.extend(switches);
    for link in &check.networks {
        request.elements.insert(parse_corosync_link(*link)?);
    }
    Ok(request)
}

fn parse_action(action: i32) -> Result<Action, Status> {
    Ok(match v1::Action::try_from(action) {
        Ok(v1::Action::Reboot | v1::Action::Unspecified) => Action::Reboot,
        Ok(v1::Action::Shutdown) => Action::Shutdown,
        Ok(v1::Action::Upgrade) => Action::Upgrade,
        Ok(v1::Action::Network) => Action::Network,
        Err(_) => {
            let why = format!("action: this collector does not know {action}");
            return Err(Status::invalid_argument(why));
        }
    })
}

/// Collects the input data of a verdict from the published view, without waiting for the cluster's
/// task.
pub(crate) fn basis(
    view: &ClusterView,
    request: Request,
    asker: &str,
    now: Now,
    fresh_answers: FreshAnswers,
) -> Basis {
    let maintenance = view
        .maintenances
        .as_ref()
        .and_then(|maintenances| maintenances.current());
    Basis {
        cluster: Cluster {
            name: view.name.clone(),
            ..Cluster::clone(&view.seen)
        },
        maintenances: view.maintenances.clone(),
        found: fresh_answers.add_to_findings(&view.found),
        ceph_answers: fresh_answers.ceph,
        is_holder: maintenance.is_some_and(|maintenance| maintenance.grant.owner == asker),
        now,
        request,
        thresholds: Arc::clone(&view.declared.thresholds),
        site: Arc::clone(&view.declared.site),
    }
}
