//! Decides whether a fault whose finding has vanished is over. Good news needs evidence: the rule
//! must have been able to find it, and its element must work.

use super::Fault;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::ConnectionState;
use health::element::Element;
use health::state::{Health, State};
use judge::finding::Severity;
use judge::rule::{self, RuleInput, Urgency};
use judge::scene::Scene;

/// What is known about a fault that its rule no longer finds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecoveryState {
    /// The element works again. `remains` says what it still lacks, if anything.
    Works { remains: String },
    /// The element is degraded, so it may be no better than before.
    Degraded(String),
    /// The element is broken, or nobody can tell.
    Unconfirmed(String),
}

/// Judges from the health model whether a fault that its rule no longer finds has recovered.
pub(super) fn assess_recovery(
    fault: &Fault,
    scene: &Scene<'_>,
    health: &Health<'_>,
) -> RecoveryState {
    if let Some(why) = missing_input_reason(fault, scene, health) {
        return RecoveryState::Unconfirmed(why);
    }

    let works = RecoveryState::Works {
        remains: String::new(),
    };
    // A weak point is advice, and a lease or a key is the collector's own record.
    if fault.rule.urgency == Urgency::WeakPoint
        || matches!(fault.rule.input, RuleInput::Leases | RuleInput::Identities)
    {
        return works;
    }

    let element = fault.said.element.as_ref().unwrap_or(&fault.subject);
    let status = health.status(element);
    if status.is_absent || status.state <= State::Assumed || health.world.is_unused(element) {
        return works;
    }

    let words = format!(
        "{element} is {}: {}",
        status.state,
        status.problems().join(", ")
    );
    if status.state != State::Degraded {
        RecoveryState::Unconfirmed(words)
    } else if is_aggregate_element(element) {
        works
    } else if fault.said.severity == Severity::Critical || fault.is_attached() {
        // What was lost is back, and an effect is no incident of its own.
        RecoveryState::Works { remains: words }
    } else {
        RecoveryState::Degraded(words)
    }
}

/// Whether so many unrelated faults can degrade the element that this says nothing about one of them.
fn is_aggregate_element(element: &Element) -> bool {
    matches!(
        element,
        Element::Cluster | Element::Node(_) | Element::Ha | Element::CephCluster
    )
}

/// Returns why the rule could not find the fault now, even if it were there.
pub(super) fn missing_input_reason(
    fault: &Fault,
    scene: &Scene<'_>,
    health: &Health<'_>,
) -> Option<String> {
    match fault.rule.input {
        RuleInput::Leases if scene.leases.is_none() => {
            return Some("the leases cannot be read".to_owned());
        }
        RuleInput::Leases | RuleInput::Identities | RuleInput::Monitoring => return None,
        RuleInput::Facts
        | RuleInput::Rates
        | RuleInput::Quorate
        | RuleInput::Guests
        | RuleInput::LateEvents => {}
    }

    let (mut has_witness, mut missing) = (false, None);
    for (name, family) in &fault.said.rests_on {
        // The other witnesses decide for a node that will never report again.
        if has_left_cluster(name, scene) {
            continue;
        }
        match why_unreadable(name, *family, fault.rule.input, scene, health) {
            Some(why) => missing = missing.or(Some(why)),
            None => has_witness = true,
        }
    }

    if !has_witness {
        return missing.or_else(|| Some("no node that reported it is left".to_owned()));
    }
    if missing.is_some() && !fault.said.is_over_by_any {
        return missing;
    }
    rule::may_persist(fault.rule, &fault.subject, &fault.said.nodes, scene)
        .then(|| "the rule cannot check it at present".to_owned())
}

/// Whether the node was removed from the cluster, or its certificate was revoked.
fn has_left_cluster(name: &NodeName, scene: &Scene<'_>) -> bool {
    let node = scene.cluster.nodes.get(name);
    scene.cluster.gone.contains(name)
        || node.is_some_and(|node| node.seen.connection == ConnectionState::Revoked)
}

/// Returns why one fact of a node is of no use to a rule with this input.
fn why_unreadable(
    name: &NodeName,
    family: Family,
    input: RuleInput,
    scene: &Scene<'_>,
    health: &Health<'_>,
) -> Option<String> {
    let Some(node) = scene.node(name) else {
        return Some(format!("{name} does not report"));
    };
    if !node.can_show_faults(family) {
        return Some(format!(
            "{name} has no complete reading of {}",
            family.key()
        ));
    }
    if input == RuleInput::Guests && node.has_failed(Family::Guests) {
        return Some(format!("{name} cannot read its guests"));
    }

    // Without pmxcfs, what is configured in /etc/pve can look uninstalled.
    let mut needed = Vec::new();
    if matches!(input, RuleInput::Quorate | RuleInput::Guests)
        || matches!(family, Family::Ha | Family::Storage | Family::Ceph)
    {
        needed.push(Element::Pmxcfs(name.clone()));
    }
    if input == RuleInput::Quorate {
        needed.push(Element::Membership(name.clone()));
    }

    for element in needed {
        let status = health.status(&element);
        if !status.is_absent && !status.state.is_usable() {
            return Some(format!("{element} is {}", status.state));
        }
    }
    None
}
