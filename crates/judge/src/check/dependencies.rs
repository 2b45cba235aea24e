//! Checks whether a target hosts a shared service: the collector or the qdevice.

use super::case::Case;
use super::verdict::Reason;
use super::words::{Gap, OnVotes, OnWork};
use crate::advice::COLLECTOR_INSIDE;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use health::element::Element;
use health::element::purpose::Purpose;
use health::topology::{ServicePlace, SharedService};
use health::world::service::{claims, place};

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    if case.request.is_empty() {
        return;
    }

    reasons.extend(collector_location_reason(case));
    evaluate_local(case, reasons);
}

/// The check for a node that judges itself without a collector: only whether it hosts the qdevice.
pub(super) fn evaluate_local(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    let place = place(case.scene.world(), SharedService::Qdevice);
    if let Some(name) = target_with(case, SharedService::Qdevice) {
        let warning = Reason::warning(
            ReasonKind::QdeviceHere,
            Element::Qdevice,
            OnVotes::QdeviceOn(name, None),
        );
        reasons.push(warning.sharing(ReasonKind::VotesShort));
    }

    if place == Some(ServicePlace::External) && is_qnetd_only_inferred(case) {
        reasons.push(Reason::never_checked(Gap::RouteToQnetd));
    }
}

/// Whether qnetd is behind a router, and nobody has declared its place.
fn is_qnetd_only_inferred(case: &Case<'_>) -> bool {
    let scene = case.scene;
    let graph = scene.cluster.graph(scene.now);
    let needs = graph
        .nodes
        .values()
        .filter_map(|node| node.need(&Purpose::Qdevice));
    let mut paths = needs.flat_map(|need| &need.paths);
    scene.site.place_of(SharedService::Qdevice).is_none()
        && paths.any(|path| !path.is_backup && path.gateway.is_some())
}

/// Blocks the request if the collector runs on a target, or reports that its location is unknown.
fn collector_location_reason(case: &Case<'_>) -> Option<Reason> {
    let place = place(case.scene.world(), SharedService::Collector);
    let Some(name) = target_with(case, SharedService::Collector) else {
        let gap = Gap::CollectorPlace(case.request);
        return place.is_none().then(|| Reason::never_checked(gap));
    };

    let kind = ReasonKind::CollectorHere;
    if place.is_none() {
        return Some(Reason::missing(
            kind,
            name,
            OnWork::CollectorPerhapsOn(name),
        ));
    }
    let reason = Reason::blocker(kind, name, OnWork::CollectorOn(name));
    Some(case.unless_accepted(reason, case.finding(COLLECTOR_INSIDE, &Element::Cluster)))
}

pub(super) fn target_with<'a>(case: &Case<'a>, service: SharedService) -> Option<&'a NodeName> {
    let claims = claims(case.scene.world(), service);
    case.request.nodes.iter().find(|name| claims.contains(name))
}
