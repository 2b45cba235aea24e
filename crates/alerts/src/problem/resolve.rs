//! Decides whether a finding that has vanished is over. Good news needs evidence: its witnesses
//! must have read their facts again, and its element must work.
//!
//! A finding also vanishes when things get worse. Its node goes silent, or a degraded bond loses
//! its last port. A RESOLVED would then send people back to bed.

use std::collections::BTreeSet;

use super::FindingRecord;
use facts::name::NodeName;
use facts::report::Family;
use health::cluster::ConnectionState;
use health::element::Element;
use health::state::State;
use judge::finding::Severity;
use judge::rule::Urgency;
use judge::scene::Scene;

/// What is known about a finding that its rule no longer finds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RecoveryState {
    /// The element works again. `remains` says what it still lacks, if anything.
    Works { remains: String },
    /// The element is degraded, so it may be no better than before.
    Degraded(String),
    /// The element is broken, or nobody can tell.
    Unconfirmed(String),
}

/// Judges from the health model whether a finding that its rule no longer finds has recovered.
pub(super) fn assess_recovery(record: &FindingRecord, scene: &Scene<'_>) -> RecoveryState {
    if let Some(why) = missing_input_reason(record, scene) {
        return RecoveryState::Unconfirmed(why);
    }

    let works = RecoveryState::Works {
        remains: String::new(),
    };
    // Neither claims that its element fails.
    if record.rule.urgency == Urgency::WeakPoint || is_record_about_cluster(record) {
        return works;
    }

    let element = record.details.element.as_ref().unwrap_or(&record.subject);
    // The state of an HA manager is part of HA's status, even if the journal showed the finding.
    if let Element::Lrm(name) = element
        && !has_left_cluster(name, scene)
        && let Some(why) = why_unreadable(name, Family::Ha, scene)
    {
        return RecoveryState::Unconfirmed(why);
    }

    // Guests that are cut off can stop calling, and other nodes then no longer miss them.
    if scene.health().is_in_doubt(element) {
        return RecoveryState::Unconfirmed(format!("the guests in {element} still get no answers"));
    }

    let status = scene.health().status(element);
    if status.is_absent || status.state <= State::Assumed || scene.world().is_unused(element) {
        return works;
    }

    // A culprit, such as the interface of a VPN, is never seen to work. Its victims decide instead
    // (trial `repair-vpn-takes-route`).
    let mut victims = record
        .details
        .touched
        .elements
        .iter()
        .filter(|it| matches!(it, Element::Need(..)))
        .peekable();
    if status.state == State::Unknown
        && matches!(element, Element::Iface(..))
        && victims.peek().is_some()
        && victims.all(|need| scene.health().state(need) <= State::Assumed)
    {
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
    } else if record.details.severity == Severity::Critical || record.is_attached() {
        // What was lost is back, and an effect is no problem of its own.
        RecoveryState::Works { remains: words }
    } else {
        RecoveryState::Degraded(words)
    }
}

/// Whether so many unrelated findings can degrade the element that this says nothing about one of them.
fn is_aggregate_element(element: &Element) -> bool {
    matches!(
        element,
        Element::Cluster | Element::Node(_) | Element::Ha | Element::CephCluster
    )
}

/// Whether the finding is the collector's record about a part of the cluster, such as a maintenance.
fn is_record_about_cluster(record: &FindingRecord) -> bool {
    record.details.rests_on.is_empty()
        && !matches!(record.subject, Element::Collector(_) | Element::Agent(_))
}

/// Returns why the finding could not be found now, even if it were there.
pub(super) fn missing_input_reason(record: &FindingRecord, scene: &Scene<'_>) -> Option<String> {
    if is_record_about_cluster(record) && scene.maintenances.is_none() {
        return Some("the maintenance records cannot be read".to_owned());
    }

    let (mut read, mut unread) = (BTreeSet::new(), Vec::new());
    for (name, family) in &record.details.rests_on {
        // The other witnesses decide for a node that will never report again.
        if has_left_cluster(name, scene) {
            continue;
        }
        if let Some(why) = why_unreadable(name, *family, scene) {
            unread.push((*family, why));
        } else {
            read.insert(*family);
        }
    }

    for (family, why) in unread {
        if !read.contains(&family) || !needs_only_one_witness(family) {
            return Some(why);
        }
    }
    if read.is_empty() && !record.details.rests_on.is_empty() {
        return Some("no node that reported it is left".to_owned());
    }
    // A weak point of the whole cluster shows only if all nodes can be compared.
    let mut nodes = scene.world().enrolled();
    let silent = nodes.find(|node| scene.node(&node.name).is_none())?;
    (record.rule.urgency == Urgency::WeakPoint && record.subject == Element::Cluster)
        .then(|| format!("{} does not report", silent.name))
}

/// Whether one witness speaks for all. Every node gets the same answer from Ceph. A silence that
/// several agents share is broken by any of them.
fn needs_only_one_witness(family: Family) -> bool {
    matches!(family, Family::Ceph | Family::Agent)
}

/// Returns the parts of a node without which its reading of a family means nothing. Without pmxcfs,
/// what is configured in /etc/pve looks uninstalled. Without quorum, the cluster's files are old.
fn prerequisites(name: &NodeName, family: Family) -> Vec<Element> {
    let pmxcfs = Element::Pmxcfs(name.clone());
    match family {
        Family::Ha | Family::CorosyncConf => vec![pmxcfs, Element::Membership(name.clone())],
        Family::Guests | Family::Storage | Family::Ceph => vec![pmxcfs],
        _ => Vec::new(),
    }
}

/// Whether the node was removed from the cluster, or its certificate was revoked.
fn has_left_cluster(name: &NodeName, scene: &Scene<'_>) -> bool {
    let node = scene.cluster.nodes.get(name);
    scene.cluster.gone.contains(name)
        || node.is_some_and(|node| node.seen.connection == ConnectionState::Revoked)
}

/// Returns why one fact of a node is of no use.
fn why_unreadable(name: &NodeName, family: Family, scene: &Scene<'_>) -> Option<String> {
    let Some(node) = scene.node(name) else {
        return Some(format!("{name} does not report"));
    };
    if !node.can_show_faults(family) {
        return Some(format!(
            "{name} has no complete reading of {}",
            family.key()
        ));
    }

    for element in prerequisites(name, family) {
        let status = scene.health().status(&element);
        if !status.is_absent && !status.state.is_usable() {
            return Some(format!("{element} is {}", status.state));
        }
    }
    None
}
