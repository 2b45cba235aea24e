//! Checks whether Ceph's health is worse than usual. Ceph's `ok-to-stop` only says that data stays
//! available. The health shows the risk of another failure during the maintenance.

use crate::check::case::Case;
use crate::check::verdict::Reason;
use crate::check::witnesses::merge_witness_reasons;
use crate::check::words::OnCeph;
use crate::request::kind::ReasonKind;
use crate::rule::names::CEPH_WARNING;
use facts::proxmox::ceph::{Ceph, HealthCheck, HealthStatus};
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::words::Words;
use health::world::ceph::is_usual;

pub(super) fn evaluate(case: &Case<'_>) -> Vec<Reason> {
    let witnesses = witness::of_ceph(case.fresh_nodes, has_health);
    if witnesses.is_empty() {
        return vec![Reason::warning(
            ReasonKind::CephHealth,
            Element::Cluster,
            OnCeph::HealthUnknown,
        )];
    }
    merge_witness_reasons(
        witnesses
            .iter()
            .map(|node| (node.name(), health_check_reasons(case, node))),
    )
}

/// Returns a reason for each Ceph health check that is raised in this node's report.
fn health_check_reasons(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<Reason> {
    let Some(health) = node.ceph().and_then(|ceph| ceph.health.as_ref()) else {
        return Vec::new();
    };

    let mut reasons = Vec::new();
    for (name, check) in &health.checks {
        let evidence = case.evidence(node, Family::Ceph, name);
        reasons.push(health_check_reason(case, name, check).seen(evidence));
    }

    if reasons.is_empty()
        && let Some(status) = &health.status
        && *status != HealthStatus::Ok
    {
        let warning = Reason::warning(
            ReasonKind::CephHealth,
            Element::Cluster,
            OnCeph::Unexplained(status),
        );
        reasons.push(warning.seen(case.evidence(node, Family::Ceph, status.as_str())));
    }
    reasons
}

/// Turns one raised Ceph health check into a warning, or into a note if it is harmless.
fn health_check_reason(case: &Case<'_>, name: &str, check: &HealthCheck) -> Reason {
    let subject = Element::Ceph(name.to_owned());
    let words = Words::from(OnCeph::Check(name, check));

    // With these flags, Ceph does not notice that an OSD goes or returns. So a mute does not excuse
    // them (`classify_health_checks` in PVE/Ceph/Services.pm, pve-manager 9.3.1).
    let flags = check.flags().unwrap_or_default();
    let freezes_osds = flags.contains(&"noup") || flags.contains(&"nodown");
    if is_usual(name, check) && !freezes_osds {
        return Reason::note(
            ReasonKind::CephHealth,
            subject,
            Words::new(words.news.cause),
        );
    }

    let found = case.finding(CEPH_WARNING, &subject);
    let warning = Reason::warning(ReasonKind::CephHealth, subject, words);
    case.unless_accepted(
        warning,
        found.filter(|_| check.severity == HealthStatus::Warn),
    )
}

fn has_health(ceph: &Ceph) -> bool {
    ceph.health
        .as_ref()
        .is_some_and(|health| health.status.is_some())
}
