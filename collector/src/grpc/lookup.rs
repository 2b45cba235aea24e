//! Refuses requests that name a node, switch or corosync network which the cluster does not have.

use health::element::Element;
use health::unknown_name::UnknownName;
use judge::gate::AcceptRequest;
use judge::lookup;
use judge::rollout::RolloutChange;
use judge::scene::Scene;
use tonic::Status;

use crate::declarations::Declarations;
use crate::keeper::handle::Keeper;
use crate::keeper::state::LeaseRequest;

/// Checks that the named parts exist. Fails with `NOT_FOUND` and a suggestion for the
/// first that does not.
pub(crate) async fn check_parts(
    keeper: &Keeper,
    declared: &Declarations,
    parts: Vec<Element>,
) -> Result<(), Status> {
    check(keeper, declared, move |scene| {
        let mut parts = parts.iter();
        parts.try_for_each(|part| lookup::check_part(scene, part))
    })
    .await
}

/// Checks that the nodes or the switch named in a lease request exist.
pub(crate) async fn check_lease_request(
    keeper: &Keeper,
    declared: &Declarations,
    request: &LeaseRequest,
) -> Result<(), Status> {
    let parts = match request {
        LeaseRequest::Begin(begin) => begin.request.parts().collect(),
        LeaseRequest::End { of, .. } | LeaseRequest::Break { of, .. } => vec![of.clone()],
        LeaseRequest::AddNote { node, .. } => vec![Element::Node(node.clone())],
        // A node that has left the cluster can still be skipped.
        LeaseRequest::Rollout(asked) if asked.change == RolloutChange::Skip => return Ok(()),
        LeaseRequest::Rollout(asked) => asked.nodes.iter().cloned().map(Element::Node).collect(),
        LeaseRequest::Accept(AcceptRequest { subject, .. })
        | LeaseRequest::RevokeAcceptance { subject, .. } => {
            return check_subject(keeper, declared, subject.clone()).await;
        }
    };
    check_parts(keeper, declared, parts).await
}

/// Checks that the subject of a silence or of an accepted warning exists.
pub(crate) async fn check_subject(
    keeper: &Keeper,
    declared: &Declarations,
    typed: String,
) -> Result<(), Status> {
    if is_in_use(keeper, &typed) {
        return Ok(());
    }
    check(keeper, declared, move |scene| {
        lookup::check_subject(scene, &typed)
    })
    .await
}

/// Whether an open incident or an accepted warning has the subject `typed`. Both can outlive their
/// node or switch.
fn is_in_use(keeper: &Keeper, typed: &str) -> bool {
    let (view, now_unix_ms) = (keeper.view(), keeper.now().unix_ms);
    let accepted = view.leases.iter();
    let accepted = accepted.flat_map(|leases| leases.accepted().at(now_unix_ms));
    let open = view.incidents.open().map(|incident| &incident.subject);
    let mut subjects = open.chain(accepted.map(|acceptance| &acceptance.subject));
    subjects.any(|subject| subject.to_string() == typed)
}

/// Looks up names in the cluster. Runs on a blocking thread, because finding a switch needs the
/// whole topology.
async fn check(
    keeper: &Keeper,
    declared: &Declarations,
    find: impl FnOnce(&Scene<'_>) -> Result<(), UnknownName> + Send + 'static,
) -> Result<(), Status> {
    let (view, now, declared) = (keeper.view(), keeper.now(), declared.clone());
    let found = tokio::task::spawn_blocking(move || {
        let scene = declared.scene(&view.seen, now);
        find(&scene.with_leases(view.leases.as_deref()))
    });
    let found = found
        .await
        .map_err(|_| Status::internal("cannot look up the names"))?;
    found.map_err(|unknown| Status::not_found(unknown.to_string()))
}
