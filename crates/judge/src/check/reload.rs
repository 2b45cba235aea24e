//! Decides which targets of a network change stay up. The others are judged as if they went down.

use super::words::OnReturn;
use std::collections::BTreeMap;

use super::case::Case;
use super::verdict::Reason;
use super::{Action, Request};
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::network::interfaces::Interfaces;
use facts::report::Facts as _;
use health::element::Element;
use health::topology::Change;
use health::world::membership::is_quorate;

/// Returns the request without the nodes that stay up.
pub(super) fn outage(case: &Case<'_>) -> Request {
    let mut request = case.request.clone();
    request.nodes.retain(|name| !stays_up(case, name));
    request
}

/// Whether the request only reloads files that are known to interrupt nothing on this target.
pub(super) fn stays_up(case: &Case<'_>, name: &NodeName) -> bool {
    // A change that is not written yet can do anything. On all nodes, it is SDN's Apply.
    if case.request.action != Action::Network || !(is_prepared(case, name) || is_everywhere(case)) {
        return false;
    }

    let graph = case.scene.cluster.graph(case.scene.now);
    let (Some(node), Some(own)) = (case.node(name), graph.nodes.get(name)) else {
        return false;
    };
    is_quorate(node)
        && super::next_boot::unchecked_edits_note(node).is_none()
        && own.is_complete
        && own.change_by_reload.is_none()
        && own.change.as_ref().is_some_and(Change::is_seamless)
}

fn is_prepared(case: &Case<'_>, name: &NodeName) -> bool {
    let files = case.node(name).and_then(|node| node.interfaces());
    files.is_some_and(Interfaces::has_change)
}

fn is_everywhere(case: &Case<'_>) -> bool {
    case.names.len() > 1 && case.names.iter().all(|(_, name)| case.is_target(name))
}

/// Warns of what the files of no single target show.
pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let warning =
        |words: OnReturn<'_>| Reason::warning(ReasonKind::NetworkWaits, Element::Cluster, words);
    let mut unprepared = Vec::from_iter(&case.request.nodes);
    unprepared.retain(|name| !is_prepared(case, name));
    if case.request.action == Action::Network && is_everywhere(case) && !unprepared.is_empty() {
        reasons.push(warning(OnReturn::NothingPrepared(&unprepared)));
    }

    let graph = case.scene.cluster.graph(case.scene.now);
    let mut owners = BTreeMap::new();
    for (name, own) in graph.nodes.iter().filter(|(name, _)| case.is_target(name)) {
        for address in own.change.iter().flat_map(|change| &change.new_addresses) {
            if let Some(other) = owners.insert(address, name).filter(|other| *other != name) {
                reasons.push(warning(OnReturn::SameAddress([other, name], *address)));
            }
        }
    }
}
