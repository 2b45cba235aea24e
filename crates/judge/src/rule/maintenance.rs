//! Planned work, and what is wrong with it. The collector's record of a maintenance is the only evidence.

use std::collections::BTreeSet;

use super::names::*;
use crate::finding::{ExplainedBy, Finding, Severity};
use crate::maintenance::record::{Maintenance, MaintenanceState, Maintenances, ReservedSwitch};
use crate::scene::Scene;
use facts::name::{NodeName, enumerated};
use health::element::Element;
use health::rule::RuleId;
use health::words::{Loss, News};
use health::world::delay::Delay;

/// How long a maintenance that was ended by force is reported. The list of maintenances keeps the record
/// permanently.
const BROKEN_FOR_MS: i64 = 600_000;
/// The longest ordinary reboot of a server.
const BOOTS_WITHIN_MS: i64 = 900_000;
const RUN_AGAIN: &str = "Unless it is running, start `quorate rollout run` again: it continues.";

enum MaintenanceFault<'a> {
    Overdue,
    /// The same in a rollout, whose run may have been killed.
    RolloutOverdue,
    /// The run has given up, and left the maintenance open.
    RolloutStopped,
    /// The work is no longer safe, so its nodes must stay up.
    Withdrawn,
    /// The maintenance was taken against this verdict.
    Forced(&'a str),
    /// A thief may have taken the maintenance. It keeps blocking, because the nodes may really be down.
    Revoked(Vec<&'a NodeName>),
    /// The maintenance was ended by force, and its holder may still be working.
    Broken,
}

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(maintenances) = scene.maintenances else {
        return Vec::new();
    };

    let mut found = Vec::new();
    if let Some(maintenance) = maintenances.current() {
        if maintenance.expects_downtime() {
            found.extend(plans(scene, maintenance));
        }
        found.extend(late_work(scene, maintenances, maintenance));
        for fault in faults_of(scene, maintenance) {
            found.push(finding(scene, maintenance, fault));
        }
    }

    if let Some(maintenance) = maintenances.over().next_back()
        && maintenance.state == MaintenanceState::Broken
        && scene.now.unix_ms.saturating_sub(maintenance.since_unix_ms) < BROKEN_FOR_MS
    {
        found.push(finding(scene, maintenance, MaintenanceFault::Broken));
    }
    found
}

/// Reports work that takes too long, or that a rollout has left unfinished. If its node has stayed away, this
/// is the one alert about that: the node's own faults remain effects of the work (recording
/// `rollout-node-stays-away`).
fn late_work(scene: &Scene<'_>, all: &Maintenances, maintenance: &Maintenance) -> Option<Finding> {
    let rollout = all.open_rollout();
    let is_of_rollout = rollout.is_some_and(|it| it.first_maintenance <= maintenance.number);
    // A run adds a note only when it gives up (recording `rollout-loses-ssh`).
    let has_stopped = is_of_rollout && maintenance.notes > 0;
    let is_overdue = maintenance.is_overdue && maintenance.state != MaintenanceState::Settled;
    let has_failed_to_boot = all
        .regressions()
        .any(|it| it.maintenance == maintenance.number && !it.is_back);
    if !has_stopped && !is_overdue && !has_failed_to_boot {
        return None;
    }

    let fault = match (has_stopped, is_of_rollout) {
        (true, _) => MaintenanceFault::RolloutStopped,
        (false, true) => MaintenanceFault::RolloutOverdue,
        (false, false) => MaintenanceFault::Overdue,
    };
    let mut found = finding(scene, maintenance, fault);

    // A node that went down late still gets the time for its boot (story `shutdown-hangs`).
    let allowed_ms = BOOTS_WITHIN_MS.min(i64::from(maintenance.grant.planned_s) * 1_000);
    let has_had_time = scene.now.unix_ms - maintenance.since_unix_ms >= allowed_ms;
    if ((is_overdue && has_had_time) || has_failed_to_boot)
        && let Some((name, absence)) = absent_node(scene, maintenance)
    {
        let cause = match is_of_rollout {
            true => format!("{name} did not come back, so the rollout has stopped"),
            false => format!("{name} did not come back from its maintenance"),
        };
        found.severity = absence.severity;
        found.news = News {
            cause,
            people: found.news.people,
            ..absence.news
        };
        return Some(found);
    }
    (has_stopped || is_overdue).then_some(found)
}

/// Returns a reserved node that is down, with the finding that says so.
fn absent_node<'a>(
    scene: &Scene<'_>,
    maintenance: &'a Maintenance,
) -> Option<(&'a NodeName, Finding)> {
    for fault in scene.health().faults() {
        if let Kind::Presence(PresenceFault::Left(absence)) = &fault.kind
            && absence.corosync.is_none()
            && let Some(name) = fault
                .at
                .node()
                .and_then(|it| maintenance.grant.nodes.get(it))
        {
            return Some((name, scene.health().finding(fault)));
        }
    }
    None
}

fn faults_of<'a>(scene: &Scene<'_>, maintenance: &'a Maintenance) -> Vec<MaintenanceFault<'a>> {
    let mut faults = Vec::new();
    if maintenance.state == MaintenanceState::Withdrawn {
        faults.push(MaintenanceFault::Withdrawn);
    }
    if let Some(verdict) = &maintenance.grant.overrode {
        faults.push(MaintenanceFault::Forced(&verdict.sentence));
    }

    let revoked = scene
        .cluster
        .identities
        .revoked_since(&maintenance.grant.nodes, maintenance.began_unix_ms);
    if !revoked.is_empty() {
        faults.push(MaintenanceFault::Revoked(revoked));
    }
    faults
}

/// Returns the rule, the headline, a detail and the step.
fn words<'a>(
    maintenance: &'a Maintenance,
    fault: MaintenanceFault<'a>,
) -> (RuleId, String, &'a str, String) {
    let names = maintenance.names();
    match fault {
        MaintenanceFault::Overdue => (
            MAINTENANCE_OVERDUE,
            format!("the maintenance of {names} takes longer than planned"),
            "it blocks other maintenance",
            format!(
                "`quorate maintenance` shows what is missing. If nobody works on it any more, end it by force: `{}`.",
                maintenance.break_command()
            ),
        ),
        MaintenanceFault::RolloutOverdue => (
            MAINTENANCE_OVERDUE,
            format!("the maintenance of {names} takes longer than planned"),
            "it blocks other maintenance",
            RUN_AGAIN.to_owned(),
        ),
        MaintenanceFault::RolloutStopped => (
            MAINTENANCE_OVERDUE,
            format!("the rollout stopped, and left {names} in maintenance"),
            "it blocks other maintenance",
            RUN_AGAIN.to_owned(),
        ),
        MaintenanceFault::Withdrawn => (
            MAINTENANCE_WITHDRAWN,
            format!("it is no longer safe to take {names} down"),
            maintenance.withdrawn_because.as_str(),
            format!(
                "Tell its owner now. Run `{}`, fix the problem, and begin again.",
                maintenance.end_command()
            ),
        ),
        MaintenanceFault::Forced(verdict) => (
            MAINTENANCE_OVERRIDDEN,
            format!("maintenance of {names} was forced against the verdict"),
            verdict,
            format!(
                "Ask its owner if this is intended. If nothing was done yet, `{}` ends it.",
                maintenance.end_command().words("--not-rebooted")
            ),
        ),
        MaintenanceFault::Revoked(nodes) => (
            MAINTENANCE_NODE_REVOKED,
            format!("{} was revoked during its maintenance", enumerated(nodes)),
            "other maintenance stays blocked",
            maintenance.break_advice(),
        ),
        MaintenanceFault::Broken => (
            MAINTENANCE_BROKEN,
            format!("the maintenance of {names} was ended by force"),
            "",
            format!(
                "Make sure that its owner has stopped working on {names}: others can begin maintenance now."
            ),
        ),
    }
}

fn finding(scene: &Scene<'_>, maintenance: &Maintenance, fault: MaintenanceFault<'_>) -> Finding {
    let (rule, headline, detail, fix) = words(maintenance, fault);
    let mut found = Finding::new(
        Severity::Warning,
        Element::Cluster,
        maintenance.describe(headline),
    )
    .affects(&maintenance.grant.nodes)
    .identified_by(u32::try_from(maintenance.number))
    .look(fix);
    if rule == MAINTENANCE_WITHDRAWN {
        found.news.harm = std::mem::replace(&mut found.news.cause, detail.to_owned());
        found.news.loss = Loss::Later;
    } else {
        found = found.remark(detail);
    }
    if rule == MAINTENANCE_OVERDUE {
        // Work that is late still explains why its nodes are away.
        found.effects = scene.health().lost_with_nodes(&maintenance.grant.nodes);
        // The work can also end by force, so this does not say that a node is back.
        found.recovery = format!("the wait for {} is over", maintenance.names());
    }
    of_record(rule, found.remark(maintenance.describe_plan()))
}

/// Announces the work, with everything that it is expected to take down.
fn plans(scene: &Scene<'_>, maintenance: &Maintenance) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in &maintenance.grant.nodes {
        let news = maintenance.describe(format!("{node} is in maintenance"));
        let plan = Finding::new(Severity::Info, Element::Node(node.clone()), news)
            .remark(maintenance.describe_plan())
            .look("Work on no other node meanwhile. `quorate maintenance` shows the progress.");
        let effects = scene.health().lost_with_nodes(&[node.clone()].into());
        found.push(of_record(NODE_IN_MAINTENANCE, Finding { effects, ..plan }));
    }

    if let Some(switch) = &maintenance.grant.switch {
        let news = maintenance.describe(format!("{} is in maintenance", maintenance.names()));
        let plan = Finding::new(Severity::Info, maintenance.subject(), news)
            .remark(maintenance.describe_plan())
            .look("Do not reboot a node or touch another switch meanwhile. `quorate maintenance` says what is not back yet.");
        let effects = lost_with_switch(scene, switch);
        found.push(of_record(
            SWITCH_IN_MAINTENANCE,
            Finding { effects, ..plan },
        ));
    }
    found
}

/// A record is certain at once, and no fault explains it.
pub(super) fn of_record(rule: RuleId, mut found: Finding) -> Finding {
    found.explained_by = ExplainedBy::Nothing;
    found.delay(Delay::AT_ONCE).named(rule)
}

/// Returns the switch, its ports, and everything that depends only on them. Nodes are not included:
/// a silent node is never part of the plan.
fn lost_with_switch(scene: &Scene<'_>, switch: &ReservedSwitch) -> BTreeSet<Element> {
    let mut lost = BTreeSet::from([Element::Switch(switch.name.clone())]);
    for name in switch.nodes() {
        let Some(node) = scene.node(name) else {
            continue;
        };
        let ports = switch.ports.iter().filter(|(owner, _)| owner == name);
        lost.extend(
            scene
                .health()
                .lost_with_switch_ports(&node, ports.map(|(_, iface)| iface)),
        );
    }
    lost
}
