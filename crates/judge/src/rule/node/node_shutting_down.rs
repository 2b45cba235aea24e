//! Finds nodes that are shutting down or have a shutdown scheduled. Such a node keeps its vote
//! until corosync stops.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::lease::clock;
use crate::rule::Scene;
use crate::rule::outage::{corosync_links_of, describe_votes_left};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::power::{Power, PowerState, ShutdownKind};
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, Node, RememberedValue};
use health::element::Element;
use health::world::membership::{agreed_membership, names};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-shutting-down",
    page: include_str!("../../../../../docs/rules/node-shutting-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Plan,
    // The pre-maintenance safety check (the gate) looks at every node's membership itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the shutdown is over",
});

/// The longest time that a shutdown and a boot take. After that, the node's absence is unexpected.
const RETURNS_WITHIN_MS: u64 = 900_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    scene
        .cluster
        .nodes
        .values()
        .filter(|node| node.seen.connection != ConnectionState::Revoked)
        .filter_map(|node| shutdown_finding(scene, node))
        .collect()
}

fn shutdown_finding(scene: &Scene<'_>, node: &Node) -> Option<Finding> {
    // For a node that is off, use its last report, or the shutdown that was persisted before the
    // collector restarted.
    let state = match last_known_power(node) {
        Some(power) => power.state,
        None => node.going_down().map(|_| PowerState::ShuttingDown)?,
    };
    let found = match state {
        PowerState::ShuttingDown => shutdown_in_progress(scene, node)?,
        PowerState::ShutdownScheduled if node.is_reporting(scene.now) => scheduled_shutdown(node),
        PowerState::Running
        | PowerState::Booting
        | PowerState::Unknown
        | PowerState::ShutdownScheduled => return None,
    };

    let name = &node.name;
    let mut found = found
        .with_evidence(name, Family::Power, state.to_string())
        .remedy(format!("Touch no other node until {name} is back. `systemctl list-jobs` there shows what it waits for."))
        .undo("`shutdown -c` cancels a scheduled shutdown.");
    if let Some(down) = node.going_down() {
        found = found.recalls(name, RememberedValue::GoingDown(down.clone()));
    }
    Some(found)
}

fn scheduled_shutdown(node: &Node) -> Finding {
    let name = &node.name;
    let at = match last_known_power(node).and_then(|power| power.scheduled.as_ref()?.at) {
        Some(at) => format!(" for {at:.0}"),
        None => String::new(),
    };

    let text = format!("a shutdown of {name} is scheduled{at}");
    Finding::new(Severity::Info, Element::Node(name.clone()), text)
}

/// Reports a shutdown that has begun. It is critical if another node is still down.
fn shutdown_in_progress(scene: &Scene<'_>, node: &Node) -> Option<Finding> {
    let name = &node.name;
    let ordinary = describe_shutdown(scene, node)?;

    let reporting: Vec<FreshNode<'_>> = scene.nodes().collect();
    let down = nodes_already_down(scene, &reporting, node);
    let (severity, text) = if down.is_empty() {
        (Severity::Info, ordinary)
    } else {
        let headline = format!("{name} shuts down while {} is still down", listed(down));
        let votes = describe_votes_left(&reporting).unwrap_or_else(|| "no quorum".to_owned());
        (Severity::Critical, Text::new(headline, votes))
    };

    let mut found = Finding::new(severity, Element::Node(name.clone()), text)
        // Report without delay: the shutdown is certain, and the node will soon stop reporting.
        .delay(Delay::AT_ONCE)
        // The shutdown explains that the node leaves its peers and goes silent.
        .impact(corosync_links_of(scene, &BTreeSet::from([name.clone()])))
        .impact([Element::Node(name.clone())]);

    // With a lease, the shutdown is a symptom of the maintenance. Otherwise it is a root cause.
    if !scene.expects_downtime_of(&node.name) {
        found = found.with_symptoms([]);
    }
    Some(found)
}

/// Returns the nodes that the quorate partition had already lost before this shutdown.
fn nodes_already_down(
    scene: &Scene<'_>,
    reporting: &[FreshNode<'_>],
    node: &Node,
) -> Vec<NodeName> {
    let Some((_, conf)) = nodelist(reporting) else {
        return Vec::new();
    };

    let mut down = Vec::new();
    for (id, name) in names(conf) {
        let other = scene.cluster.nodes.get(&name);
        let went_first = other.and_then(|other| shutdown_unix_ms(other)) < shutdown_unix_ms(node);
        if name != node.name && went_first && agreed_membership(reporting, id) == Some(false) {
            down.push(name);
        }
    }
    down
}

fn shutdown_unix_ms(node: &Node) -> Option<i64> {
    node.going_down().map(|down| down.since_unix_ms)
}

/// Describes the node's shutdown. Returns `None` once the node has been away longer than a shutdown
/// and a boot take.
fn describe_shutdown(scene: &Scene<'_>, node: &Node) -> Option<Text> {
    let (name, down) = (&node.name, node.going_down());
    let since_ms = down.map_or(scene.now.unix_ms, |down| down.since_unix_ms);
    let kind = down.map_or(ShutdownKind::Unknown, |down| down.kind);

    let has_lease = scene
        .lease_of(name)
        .is_some_and(|lease| lease.covers(name, kind));
    // If the leases cannot be read, do not claim that the node has none.
    let is_unplanned = scene.leases.is_some() && !has_lease;

    let kind = match kind {
        ShutdownKind::Unknown => String::new(),
        kind => format!("{kind}, "),
    };
    let announced = format!("({kind}announced at {})", clock(since_ms));

    if node.is_reporting(scene.now) {
        let going = if is_unplanned {
            format!("{name} is going down outside maintenance {announced}")
        } else {
            format!("{name} is shutting down")
        };
        return Some(Text::new(going, "its vote still counts"));
    }

    // If the node has not reported since the collector started, count from the recorded shutdown.
    let silent_ms = node.silent_for_ms(scene.now).unwrap_or_else(|| {
        u64::try_from(scene.now.unix_ms.saturating_sub(since_ms)).unwrap_or_default()
    });
    if silent_ms >= RETURNS_WITHIN_MS {
        return None;
    }

    let went = if is_unplanned {
        format!("{name} went down outside maintenance {announced}")
    } else {
        format!("{name} was shutting down at its last report")
    };
    Some(Text::new(went, "it is not back yet"))
}

fn last_known_power(node: &Node) -> Option<&Power> {
    match &*node.held(Family::Power)?.fact {
        Fact::Power(power) => power.known(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use expect_test::expect;

    use crate::testing::{ClusterFixture, known};

    use crate::lease::testing::take;
    use health::cluster::ConnectionState;

    use facts::power::{Power, PowerState, ScheduledShutdown, ShutdownMode};

    fn power(fixture: &mut ClusterFixture, state: PowerState) {
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state,
                ..Power::default()
            })
        });
    }

    fn announce(fixture: &mut ClusterFixture, mode: ShutdownMode) {
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state: PowerState::ShuttingDown,
                scheduled: Some(ScheduledShutdown {
                    mode: Some(mode),
                    ..ScheduledShutdown::default()
                }),
                ..Power::default()
            });
        });
    }

    #[test]
    fn reports_shutdown_but_not_a_running_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        power(&mut fixture, PowerState::Running);
        assert!(fixture.found(RULE).is_empty());
        power(&mut fixture, PowerState::ShuttingDown);
        expect!["info pve-02: pve-02 is going down outside maintenance (announced at 2027-01-15 08:00 UTC): its vote still counts"]
            .assert_eq(&fixture.sentences(RULE));
        power(&mut fixture, PowerState::ShutdownScheduled);
        expect!["info pve-02: a shutdown of pve-02 is scheduled"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_announced_shutdown_without_a_lease() {
        let mut fixture = ClusterFixture::with_nodes(3);
        announce(&mut fixture, ShutdownMode::Reboot);
        expect!["info pve-02: pve-02 is going down outside maintenance (reboot, announced at 2027-01-15 08:00 UTC): its vote still counts"].assert_eq(&fixture.sentences(RULE));
        fixture.connection("pve-02", ConnectionState::Silent);
        expect!["info pve-02: pve-02 went down outside maintenance (reboot, announced at 2027-01-15 08:00 UTC): it is not back yet"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn shutdown_covered_by_a_lease_is_planned() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        announce(&mut fixture, ShutdownMode::Reboot);
        expect!["info pve-02: pve-02 is shutting down: its vote still counts"]
            .assert_eq(&fixture.sentences(RULE));
        // A lease for a reboot does not cover a power-off.
        announce(&mut fixture, ShutdownMode::PowerOff);
        expect!["info pve-02: pve-02 is going down outside maintenance (shutdown, announced at 2027-01-15 08:00 UTC): its vote still counts"].assert_eq(&fixture.sentences(RULE));
    }
}
