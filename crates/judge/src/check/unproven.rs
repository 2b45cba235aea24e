//! Warns if HA can move a guest to a node on which one of its networks was never seen working.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::case::Case;
use super::verdict::Reason;
use super::words::{Gap, OnNetwork};
use crate::forecast::placement::{GuestOutcome, Unproven};
use crate::request::kind::ReasonKind;
use crate::rule::names::NETWORK_UNPROVEN;
use facts::report::Facts as _;
use health::element::Element;
use health::state::Stake;
use health::state::proof::Proof;
use health::world::filter::Filtering;

/// Returns one warning for all networks that are not known to work where HA can move a guest, and a
/// note for each kind of gap in the evidence for the others.
pub(super) fn unproven_path_reasons(case: &Case<'_>, outcomes: &[GuestOutcome]) -> Vec<Reason> {
    let mut unproven = Vec::new();
    let mut untested: BTreeMap<Proof, Vec<&Unproven>> = BTreeMap::new();
    for path in outcomes.iter().flat_map(|outcome| &outcome.unproven) {
        if path.proof.is_proven() {
            untested.entry(path.proof).or_default().push(path);
        } else if path.stack.card().is_some() {
            unproven.push(path);
        }
    }

    let mut reasons = Vec::from_iter(unproven_warning(case, &unproven));
    for (proof, paths) in untested {
        // Only frame tests would close these gaps, and most clusters do without them.
        reasons.push(Reason::never_checked(Gap::Untested(proof, &paths)));
    }

    let world = &case.health.world;
    let (mut uncounted, mut filtered) = (Vec::new(), Vec::new());
    for node in &world.nodes {
        if case.guests_moving_to(node.name()).next().is_none() {
            continue;
        }
        if node.guest_ports().is_none_or(|all| !all.is_counted) {
            uncounted.push(node.name());
        }
        if world.graph.needs_of(node.name()).iter().any(|need| {
            let filtering = world.filtering(node, &need.purpose);
            need.purpose.is_guest_network()
                && matches!(filtering, Filtering::Unread | Filtering::Unclear)
        }) {
            filtered.push(node.name());
        }
    }

    if !uncounted.is_empty() {
        reasons.push(Reason::not_checked(Gap::Answers(&uncounted)));
    }
    if !filtered.is_empty() {
        reasons.push(Reason::not_checked(Gap::Filters(&filtered)));
    }
    reasons
}

/// Builds the warning about the path with the worst evidence. The others are its evidence.
fn unproven_warning(case: &Case<'_>, paths: &[&Unproven]) -> Option<Reason> {
    let worst = paths
        .iter()
        .min_by_key(|path| (Reverse(path.proof), &path.guest, &path.node, &path.purpose))?;
    let subject = Element::Iface(worst.node.clone(), worst.stack.card()?.clone());
    let words = OnNetwork::Unproven(&case.health.world, worst, paths);
    let mut reason = Reason::warning(ReasonKind::PathUnproven, subject, words);

    for (name, purpose, proof) in
        BTreeSet::from_iter(paths.iter().map(|it| (&it.node, &it.purpose, it.proof)))
    {
        if let Some(node) = case.node(name) {
            reason =
                reason.seen(case.evidence(node, proof.family(), format!("{purpose}: {proof}")));
        }
    }

    let need = Stake::Need(worst.node.clone(), worst.purpose.clone());
    let cause = case.cause(|found, stake| *stake == need && !found.is_plain_outage);
    let finding = case.finding(NETWORK_UNPROVEN, &Element::Cluster);
    reason = case.unless_accepted(reason, finding);
    reason.can_accept &= cause.is_none();
    Some(reason.caused_by(cause))
}
