//! Checks whether Ceph's health is worse than usual. Ceph's `ok-to-stop` only says that data stays
//! available. The health shows the risk of another failure during the maintenance.

use crate::gate::case::Case;
use crate::gate::verdict::Reason;
use crate::gate::witnesses::worst;
use crate::kind::ReasonKind;
use crate::text::Text;
use facts::ceph::{Ceph, CephHealth, HealthCheck, HealthStatus};
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;

/// Health checks that often last for months and cost no redundancy
/// (`doc/rados/operations/health-checks.rst`).
const USUAL: &[&str] = &[
    "AUTH_INSECURE_GLOBAL_ID_RECLAIM",
    "AUTH_INSECURE_GLOBAL_ID_RECLAIM_ALLOWED",
    "BLUEFS_SPILLOVER",
    "BLUESTORE_NO_PER_PG_OMAP",
    "BLUESTORE_NO_PER_POOL_OMAP",
    "MON_MSGR2_NOT_ENABLED",
    "OSD_UPGRADE_FINISHED",
    "PG_NOT_DEEP_SCRUBBED",
    "PG_NOT_SCRUBBED",
    "POOL_APP_NOT_ENABLED",
    "POOL_TOO_FEW_PGS",
    "POOL_TOO_MANY_PGS",
    "RECENT_CRASH",
    "RECENT_MGR_MODULE_CRASH",
    "TELEMETRY_CHANGED",
    "TOO_FEW_PGS",
];

/// Flags that are set before a maintenance, or that only pause scrubbing.
const USUAL_FLAGS: &[&str] = &["noout", "norebalance", "noscrub", "nodeep-scrub"];

pub(super) fn evaluate(case: &Case<'_>) -> Vec<Reason> {
    let witnesses = witness::of_ceph(&case.fresh_nodes, |ceph| health(ceph).is_some());
    if witnesses.is_empty() {
        let text = "there is no recent data on Ceph's health, so it was not checked";
        let reason = Reason::warning(ReasonKind::CephHealth, Element::Cluster, text.to_owned());
        return vec![reason.remedy("Run `ceph health detail` on another node.")];
    }
    worst(
        witnesses
            .iter()
            .map(|node| (node.name(), complaints(case, node))),
    )
}

fn complaints(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<Reason> {
    let Some((health, status)) = node.ceph().and_then(health) else {
        return Vec::new();
    };
    let seen = |words: &str| case.evidence(node, Family::Ceph, words);
    let checks = health.checks.iter();
    let mut reasons: Vec<Reason> = checks
        .map(|(name, check)| complaint(name, check).seen(seen(name)))
        .collect();
    if reasons.is_empty() && *status != HealthStatus::Ok {
        let text = format!("Ceph says {status} without a reason");
        let reason = Reason::warning(ReasonKind::CephHealth, Element::Cluster, text);
        reasons.push(
            reason
                .remedy("Run `ceph health detail`.")
                .seen(seen(status.as_str())),
        );
    }
    reasons
}

fn health(ceph: &Ceph) -> Option<(&CephHealth, &HealthStatus)> {
    let health = ceph.health.as_ref()?;
    Some((health, health.status.as_ref()?))
}

fn complaint(name: &str, check: &HealthCheck) -> Reason {
    let severity = &check.severity;
    let words = format!("{} ({name})", check.summary.message);
    let subject = Element::Ceph(name.to_owned());
    if check.muted {
        let text = Text::new(
            format!("Ceph says {severity}"),
            format!("{words}; somebody has muted it"),
        );
        return Reason::note(ReasonKind::CephHealth, subject, text);
    }
    let text = Text::new(format!("Ceph says {severity}"), words);
    let are_usual = |flags: Vec<&str>| flags.iter().all(|flag| USUAL_FLAGS.contains(flag));
    let is_usual =
        USUAL.contains(&name) || (name == "OSDMAP_FLAGS" && check.flags().is_some_and(are_usual));
    if is_usual && *severity == HealthStatus::Warn {
        return Reason::note(ReasonKind::CephHealth, subject, text);
    }
    let remedy = "If your work can wait, fix that first (`ceph health detail`): it can get worse while a node is down.";
    Reason::warning(ReasonKind::CephHealth, subject, text).remedy(remedy)
}
