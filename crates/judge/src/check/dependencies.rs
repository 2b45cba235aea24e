//! Checks whether a target hosts a shared service: the collector or the qdevice.

use super::case::Case;
use super::verdict::Reason;
use crate::advice::COLLECTOR_INSIDE;
use crate::finding::text::Text;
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
    let claims = claims(case.scene.world(), SharedService::Qdevice);
    if let Some(name) = first_target_among(case, &claims) {
        let subject = Element::Qdevice;
        let runs = if place.is_some() { "runs" } else { "may run" };
        let text = Text::new(
            format!("the qdevice {runs} on {name}"),
            "its votes are lost too",
        );
        reasons.push(Reason::warning(ReasonKind::QdeviceHere, subject, text));
    }

    if place == Some(ServicePlace::External) && is_qnetd_only_inferred(case) {
        let detail = "whether the router to qnetd leads back to a guest with an unknown address";
        let text = Text::new("not checked", detail.to_owned());
        reasons.push(Reason::note(ReasonKind::NotChecked, Element::Qdevice, text));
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
    let claims = claims(case.scene.world(), SharedService::Collector);
    let declare = "To have this checked, add to collector.toml: `[[dependency]]`, `service = \"collector\"`, and \
                   `on = \"external\"` (or `\"guest ID\"`, or a node's name).";
    match (first_target_among(case, &claims), place) {
        (Some(name), Some(_)) => {
            let text = Text::new(
                format!("this collector runs on {name}"),
                "Quorate would go down with it",
            );
            let subject = Element::Node(name.clone());
            let reason = Reason::blocker(ReasonKind::CollectorHere, subject, text).remedy(format!("Move the collector or its guest off {name}, ideally to a machine outside the cluster."));
            Some(case.unless_accepted(reason, case.finding(COLLECTOR_INSIDE, &Element::Cluster)))
        }
        (Some(name), None) => {
            let text = Text::new(
                format!("this collector might run on {name}"),
                "several nodes report it or its guest",
            );
            let subject = Element::Node(name.clone());
            Some(Reason::missing(ReasonKind::CollectorHere, subject, text).remedy(declare))
        }
        (None, Some(_)) => None,
        (None, None) => {
            let verb = if case.request.elements.is_empty() {
                "runs on"
            } else {
                "depends on"
            };
            let detail = format!("whether quorate-collector {verb} {}", case.request.names());
            let text = Text::new("not checked", detail);
            Some(
                Reason::note(ReasonKind::CollectorPlaceUnknown, Element::Cluster, text)
                    .remedy(declare),
            )
        }
    }
}

fn first_target_among<'a>(case: &Case<'_>, claims: &'a [NodeName]) -> Option<&'a NodeName> {
    claims.iter().find(|name| case.is_target(name))
}
