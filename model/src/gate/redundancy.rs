//! Is something worse than usual that would be missed now? Of what the rules find, what takes a path away; how the
//! cluster was built (one link, an even number of votes) is nobody's news here.

use super::case::Case;
use super::verdict::Reason;
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::kind::ReasonKind;
use facts::name::enumerated;
use facts::report::{Facts as _, Family};

/// What these find was there and is not any more.
pub(super) const WORSE: &[&str] = &[
    "switch-down",
    "bond-no-active-port",
    "bond-ports-missing",
    "bond-flapping",
    "bond-no-lacp-partner",
    "bond-port-churned",
    "bond-degraded",
    "link-hung",
    "link-flapping",
    "link-errors",
    "bridge-without-port",
    "corosync-network-down",
    "corosync-link-down",
    "corosync-one-way-link",
    "corosync-link-flapping",
    "corosync-retransmits",
    "corosync-qdevice-not-voting",
    "corosync-expected-lowered",
    "corosync-config-drift",
    "corosync-two-quorate-parts",
    "ha-lrm-lost-lock",
    "ha-lrm-silent",
    "ha-watchdog-expiring",
    "pmxcfs-silent",
];

/// Of another node, these say that it is about to reset itself.
const RESETS: [&str; 4] = [
    "ha-lrm-lost-lock",
    "ha-lrm-silent",
    "ha-watchdog-expiring",
    "pmxcfs-silent",
];

/// What of a node these rest on. Where it is not told, something may be worse that nobody sees.
const READ: [Family; 8] = [
    Family::Links,
    Family::Bonds,
    Family::Bridges,
    Family::Corosync,
    Family::CorosyncConf,
    Family::Members,
    Family::Ha,
    Family::Tasks,
];

pub(super) fn evaluate(case: &Case<'_>, found: &[Finding], reasons: &mut Vec<Reason>) {
    reasons.extend(case.heard.iter().filter_map(|node| unread(case, node)));
    for one in worse(case, found) {
        let (subject, sentence) = (one.subject.clone(), one.text.clone());
        let reason = if RESETS.contains(&one.rule) && one.severity == Severity::Critical {
            Reason::blocker(ReasonKind::NodeGoing, subject, sentence)
        } else {
            Reason::warning(ReasonKind::Redundancy, subject, sentence)
        };
        reasons.push(case.reason_from(reason, one));
    }
}

/// What takes a path away from those who stay, the causes of it alone.
pub(super) fn worse<'a>(
    case: &Case<'_>,
    found: &'a [Finding],
) -> impl Iterator<Item = &'a Finding> {
    let is_effect = |one: &Finding| found.iter().any(|other| other.explains(one));
    let counts = move |one: &&Finding| {
        let is_worse = WORSE.contains(&one.rule) && one.severity > Severity::Info;
        is_worse && !is_effect(one) && !is_of_target(case, &one.subject)
    };
    found.iter().filter(counts)
}

/// A family of [`READ`] in an admin's words.
fn topic(family: Family) -> &'static str {
    match family {
        Family::Links => "network interfaces",
        Family::CorosyncConf => "corosync.conf",
        Family::Members => "cluster membership",
        Family::Ha => "HA state",
        Family::Tasks => "running tasks",
        other => other.key(),
    }
}

/// Of a node asked about its own grounds say what is needed, but for corosync.
fn unread(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let counts = |family: &Family| *family == Family::Corosync || !case.is_target(node.name());
    let is_known = |family: Family| node.fact(family).is_some_and(|fact| fact.standing().known);
    let families = READ.into_iter().filter(counts);
    let unread = families.filter(|family| !is_known(*family) && !case.is_absent(node, *family));
    let topics: Vec<&str> = unread.map(topic).collect();
    if topics.is_empty() {
        return None;
    }
    let name = node.name();
    let sentence = format!(
        "{name} has sent no recent data on {}, so that was not checked",
        enumerated(topics)
    );
    let subject = Thing::Node(name.clone());
    Some(
        Reason::warning(ReasonKind::ReadingMissing, subject, sentence).remedy(format!(
            "`quorate-agent snapshot` on {name} shows what the agent cannot read, and why."
        )),
    )
}

/// Its own ports carry nothing for others.
fn is_of_target(case: &Case<'_>, subject: &Thing) -> bool {
    match subject {
        Thing::Node(node) | Thing::Iface(node, _) | Thing::Vlan(node, _, _) => case.is_target(node),
        Thing::Knet { from, to, .. } => case.is_target(from) || case.is_target(to),
        _ => false,
    }
}
