//! Finds the clusters that a request refers to, including those that other collectors of the group
//! (members) handle.

use facts::name::identity::ClusterId;
use proto::v1;
use tonic::Status;

use crate::access::permission::role::AuthorizedCaller;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::registry::keepers::Keepers;

/// Returns the handle to the only cluster with this id or name that the caller can see.
pub(super) async fn single_keeper(
    keepers: &Keepers,
    caller: &AuthorizedCaller,
    wanted: &str,
) -> Result<Keeper, Status> {
    let found = matching_keepers(keepers, caller, wanted).await;
    if store_status_or_redirect(keepers, caller, wanted, found.len())?
        .is_some_and(|store| !store.remote_clusters.is_empty())
    {
        return Err(Status::failed_precondition(
            "several clusters match: name one with --cluster; `quorate status` shows all",
        ));
    }

    match found.as_slice() {
        [only] => Ok(only.clone()),
        [_, _, ..] => Err(Status::failed_precondition(ambiguity_message(
            &found, wanted,
        ))),
        [] => Err(Status::not_found(format!(
            "there is no cluster {wanted:?}, or you have no access to it"
        ))),
    }
}

/// Returns the members, and the matching clusters that other members handle; `None` for a
/// standalone collector. `here` counts the local matches: if the only match is remote, the error
/// redirects the caller.
pub(super) fn store_status_or_redirect(
    keepers: &Keepers,
    caller: &AuthorizedCaller,
    wanted: &str,
    here: usize,
) -> Result<Option<v1::StoreStatus>, Status> {
    let Some(placement) = keepers.placement() else {
        return Ok(None);
    };
    if let Some(why) = placement.store_error()
        && placement
            .clusters
            .values()
            .all(|placed| placed.decider.is_empty() && !placed.is_own)
    {
        return Err(Status::unavailable(format!(
            "this member waits for its store: {why}"
        )));
    }

    let store = placement.status(|id, name| is_visible_match(caller, wanted, id, name));
    if let (0, [only]) = (here, store.remote_clusters.as_slice())
        && let Ok(id) = ClusterId::new(only.id.as_str())
    {
        keepers.member_epoch(&id)?;
    }
    Ok(Some(store))
}

/// Returns the local clusters with this id or name that the caller can see. An empty `wanted`
/// matches all.
pub(super) async fn matching_keepers(
    keepers: &Keepers,
    caller: &AuthorizedCaller,
    wanted: &str,
) -> Vec<Keeper> {
    // Include clusters that this collector just took over, whose tasks may not be running yet.
    if let Some(placement) = keepers.placement() {
        for (id, placed) in &placement.clusters {
            if placed.is_own && is_visible_match(caller, wanted, id, &placed.name) {
                drop(keepers.keeper(id).await);
            }
        }
    }

    let mut found = Vec::new();
    for (id, keeper) in keepers.all().await {
        if is_visible_match(caller, wanted, &id, &keeper.view().name) {
            found.push(keeper);
        }
    }
    found
}

fn is_visible_match(caller: &AuthorizedCaller, wanted: &str, id: &ClusterId, name: &str) -> bool {
    caller.may_see(id) && ["", id.as_str(), name].contains(&wanted)
}

/// Formats the error for an ambiguous cluster. It lists the name and id of each match.
fn ambiguity_message(found: &[Keeper], wanted: &str) -> String {
    let mut names = Vec::new();
    for keeper in found {
        let view = keeper.view();
        names.push(format!("{} ({})", view.name, view.cluster));
    }

    let called = if wanted.is_empty() {
        String::new()
    } else {
        format!(" called {wanted:?}")
    };
    format!(
        "there are {} clusters{called}: choose one by its id: {}",
        names.len(),
        names.join(", ")
    )
}
