//! Checks whether Ceph's health is worse than usual. Ceph's `ok-to-stop` only says that data stays
//! available. The health shows the risk of another failure during the maintenance.

use std::collections::BTreeSet;

use crate::gate::case::Case;
use crate::gate::verdict::Reason;
use crate::gate::witnesses::merge_witness_reasons;
use crate::kind::ReasonKind;
use crate::text::Text;
use facts::ceph::{Ceph, CephHealth, HealthCheck, HealthStatus};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::world::ceph::is_usual;

pub(super) fn evaluate(case: &Case<'_>) -> Vec<Reason> {
    let witnesses = witness::of_ceph(&case.fresh_nodes, has_health);
    if witnesses.is_empty() {
        let text = "there is no recent data on Ceph's health, so it was not checked";
        let reason = Reason::warning(ReasonKind::CephHealth, Element::Cluster, text.to_owned());
        return vec![reason.remedy("Run `ceph health detail` on another node.")];
    }
    merge_witness_reasons(
        witnesses
            .iter()
            .map(|node| (node.name(), health_check_reasons(case, node))),
    )
}

/// Returns the raised health checks that an operator can accept: those that no witness reports as
/// worse than a warning.
pub(in crate::gate) fn acceptable_checks(case: &Case<'_>) -> BTreeSet<Element> {
    let (mut warnings, mut errors) = (BTreeSet::new(), BTreeSet::new());
    for node in witness::of_ceph(&case.fresh_nodes, has_health) {
        for (name, check) in health_of(node).iter().flat_map(|health| &health.checks) {
            let subject = Element::Ceph(name.to_owned());
            if check.severity == HealthStatus::Warn {
                warnings.insert(subject);
            } else {
                errors.insert(subject);
            }
        }
    }
    &warnings - &errors
}

/// Returns a reason for each Ceph health check that is raised in this node's report.
fn health_check_reasons(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<Reason> {
    let Some(health) = health_of(node) else {
        return Vec::new();
    };

    let mut reasons = Vec::new();
    for (name, check) in &health.checks {
        let evidence = case.evidence(node, Family::Ceph, name);
        reasons.push(health_check_reason(name, check).seen(evidence));
    }

    if reasons.is_empty()
        && let Some(status) = &health.status
        && *status != HealthStatus::Ok
    {
        let text = format!("Ceph says {status} without a reason");
        reasons.push(
            Reason::warning(ReasonKind::CephHealth, Element::Cluster, text)
                .remedy("Run `ceph health detail`.")
                .seen(case.evidence(node, Family::Ceph, status.as_str())),
        );
    }
    reasons
}

/// Turns one raised Ceph health check into a warning, or into a note if it is harmless.
fn health_check_reason(name: &str, check: &HealthCheck) -> Reason {
    let subject = Element::Ceph(name.to_owned());
    let mut text = Text::new(
        format!("Ceph says {}", check.severity),
        format!("{} ({name})", check.summary.message),
    );
    if check.muted {
        text = text.and("somebody has muted it");
    }

    if is_usual(name, check) {
        return Reason::note(ReasonKind::CephHealth, subject, text);
    }
    let remedy = "If your work can wait, fix that first (`ceph health detail`): it can get worse while a node is down.";
    let mut steps = vec![remedy.to_owned()];
    if check.severity == HealthStatus::Warn {
        let accept = shell!("quorate mute {} --accept=ceph-health --for 30d", name);
        steps.push(format!("If it does not matter for a reboot: `{accept}`."));
    }
    Reason::warning(ReasonKind::CephHealth, subject, text).remedy_in_steps(steps)
}

fn has_health(ceph: &Ceph) -> bool {
    ceph.health
        .as_ref()
        .is_some_and(|health| health.status.is_some())
}

fn health_of<'a>(node: &'a FreshNode<'_>) -> Option<&'a CephHealth> {
    node.ceph()?.health.as_ref()
}
