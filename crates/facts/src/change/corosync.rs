//! Describes changes of corosync's membership, votes and links. Each event gives one line: which
//! nodes left, which links were lost, and the effect on quorum.

use std::collections::BTreeMap;

use crate::change::pair::{ItemChange, pair_by_key};
use crate::change::sentence::value_clause;
use crate::change::{Change, Difference, differences};
use crate::corosync::{Corosync, LinkPeer, LinkStatus, Member};
use crate::name::LinkNumber;
use crate::report::Family;

/// Returns at most one change each for the membership, the quorum and every link.
pub(super) fn changes(before: &Corosync, after: &Corosync) -> Vec<Change> {
    let found = differences(before, after, &[]);
    let mut changes = Vec::new();

    let membership = membership_clauses(before, after);
    changes.extend(change_of("membership", &membership, &found, MEMBERSHIP));

    let quorum = quorum_clauses(before, after);
    changes.extend(change_of("quorum", &quorum, &found, QUORUM));

    for (link, clauses) in clauses_by_link(before, after) {
        let subject = format!("link {link}");
        let path = format!("links[{link}]");
        changes.extend(change_of(&subject, &clauses, &found, &[path.as_str()]));
    }
    changes
}

/// Joins the clauses into one change, with the differences that are below `paths`. Returns `None`
/// if there are no clauses.
fn change_of(
    subject: &str,
    clauses: &[String],
    found: &[Difference],
    paths: &[&str],
) -> Option<Change> {
    let own = found
        .iter()
        .filter(|difference| paths.iter().any(|path| difference.is_below(path)))
        .cloned()
        .collect();
    Change::of_clauses(Family::Corosync, subject, clauses, own)
}

const MEMBERSHIP: &[&str] = &["members", "ring_id"];
const QUORUM: &[&str] = &[
    "quorate",
    "expected_votes",
    "highest_expected",
    "total_votes",
    "quorum",
    "flags",
    "qdevice",
];

/// Returns phrases for the nodes that joined, left or changed their votes.
fn membership_clauses(before: &Corosync, after: &Corosync) -> Vec<String> {
    let (Some(was), Some(is)) = (&before.members, &after.members) else {
        return Vec::new();
    };
    let mut clauses = Vec::new();
    for pair in pair_by_key(was, is, |member| member.node_id) {
        match pair {
            ItemChange::Came(member) => clauses.push(format!("{} joined", member_label(member))),
            ItemChange::Went(member) => clauses.push(format!("{} left", member_label(member))),
            ItemChange::Stayed(was, is) => {
                let what = format!("votes of {}", member_label(is));
                clauses.extend(value_clause(&what, "", &was.votes, &is.votes));
            }
        }
    }
    if !clauses.is_empty() {
        clauses.push(format!(
            "{} of {} nodes are members",
            is.len(),
            node_labels_by_id(after).len().max(is.len())
        ));
    } else if before.ring_id != after.ring_id {
        clauses.push("regrouped with the same members".to_owned());
    }
    clauses
}

fn member_label(member: &Member) -> String {
    match &member.name {
        Some(name) => format!("{name} (node {})", member.node_id),
        None => format!("node {}", member.node_id),
    }
}

/// Returns phrases for changes of the quorum state, the vote counts and the qdevice.
fn quorum_clauses(before: &Corosync, after: &Corosync) -> Vec<String> {
    let mut clauses = Vec::new();
    match (before.quorate, after.quorate) {
        (Some(true), Some(false)) => clauses.push("lost".to_owned()),
        (Some(false) | None, Some(true)) => clauses.push("this node is quorate".to_owned()),
        (None, Some(false)) => clauses.push("this node is not quorate".to_owned()),
        (Some(_), None) => clauses.push("unknown whether this node is quorate".to_owned()),
        _ => {}
    }

    let has_same_votes = before.total_votes == after.total_votes
        && before.quorum == after.quorum
        && before.expected_votes == after.expected_votes;
    if !clauses.is_empty() || !has_same_votes {
        clauses.push(format!(
            "{} of {} votes, {} needed",
            or_unknown(after.total_votes),
            or_unknown(after.expected_votes),
            or_unknown(after.quorum)
        ));
    }

    if before.qdevice != after.qdevice {
        let what = value_clause("qdevice", "", &qdevice_flags(before), &qdevice_flags(after));
        clauses.push(what.unwrap_or_else(|| "the qdevice's votes changed".to_owned()));
    }

    if clauses.is_empty() {
        let was = before.flags.as_ref().map(|flags| flags.join(" "));
        let is = after.flags.as_ref().map(|flags| flags.join(" "));
        clauses.extend(value_clause("flags", "", &was, &is));
    }
    clauses
}

fn or_unknown(votes: Option<u32>) -> String {
    votes.map_or_else(|| "unknown".to_owned(), |votes| votes.to_string())
}

fn qdevice_flags(corosync: &Corosync) -> Option<&String> {
    corosync.qdevice.as_ref()?.flags.as_ref()
}

/// Describes, per link, which peers were lost or reconnected.
fn clauses_by_link(before: &Corosync, after: &Corosync) -> BTreeMap<LinkNumber, Vec<String>> {
    let (Some(was), Some(is)) = (&before.links, &after.links) else {
        return BTreeMap::new();
    };
    let names = node_labels_by_id(after);
    let mut by_link = BTreeMap::new();
    for pair in pair_by_key(was, is, |link| link.link) {
        match pair {
            ItemChange::Came(link) => by_link.insert(link.link, vec!["is new".to_owned()]),
            ItemChange::Went(link) => by_link.insert(link.link, vec!["is gone".to_owned()]),
            ItemChange::Stayed(was, is) => by_link.insert(is.link, link_clauses(was, is, &names)),
        };
    }
    by_link
}

/// Returns phrases for the changes of one corosync link: connected peers, MTU and address.
fn link_clauses(was: &LinkStatus, is: &LinkStatus, names: &BTreeMap<u32, String>) -> Vec<String> {
    let (Some(peers_then), Some(peers_now)) = (&was.peers, &is.peers) else {
        return Vec::new();
    };

    let mut clauses = Vec::new();
    for pair in pair_by_key(peers_then, peers_now, |peer| peer.node_id) {
        if let ItemChange::Stayed(then, now) = pair
            && let Some(clause) = value_clause("MTU", " bytes", &then.mtu_bytes, &now.mtu_bytes)
        {
            clauses.push(format!("to {}: {clause}", peer_label(now, names)));
        }
    }

    clauses.extend(connection_clauses(peers_then, peers_now, names));
    clauses.extend(value_clause("address", "", &was.address, &is.address));
    clauses
}

/// Returns phrases for the peers whose connection has changed, one for each kind of change.
fn connection_clauses(
    peers_then: &[LinkPeer],
    peers_now: &[LinkPeer],
    names: &BTreeMap<u32, String>,
) -> Vec<String> {
    let (mut lost, mut back, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    let mut apart = Vec::new();
    for pair in pair_by_key(peers_then, peers_now, |peer| peer.node_id) {
        match pair {
            ItemChange::Stayed(then, now) => match (then.connected, now.connected) {
                (Some(true), Some(false)) => lost.push(peer_label(now, names)),
                (None, Some(false)) => apart.push(peer_label(now, names)),
                (Some(false), Some(true)) => back.push(peer_label(now, names)),
                (Some(_), None) => unknown.push(peer_label(now, names)),
                _ => {}
            },
            ItemChange::Came(now) => match now.connected {
                Some(true) => back.push(peer_label(now, names)),
                Some(false) => apart.push(peer_label(now, names)),
                None => {}
            },
            ItemChange::Went(_) => {}
        }
    }

    let others: Vec<String> = peers_now
        .iter()
        .filter(|peer| peer.local != Some(true))
        .map(|peer| peer_label(peer, names))
        .collect();

    let mut clauses = Vec::new();
    for (nodes, what, all) in [
        (lost, "no longer connected to", "any other node"),
        (apart, "not connected to", "any other node"),
        (back, "connected to", "all other nodes"),
        (unknown, "unknown whether connected to", "any other node"),
    ] {
        // Without names, all nodes say the same of a dead network, and their events become one line.
        if others.len() > 1 && others.iter().all(|other| nodes.contains(other)) {
            clauses.push(format!("{what} {all}"));
        } else if !nodes.is_empty() {
            clauses.push(format!("{what} {}", nodes.join(", ")));
        }
    }
    clauses
}

fn peer_label(peer: &LinkPeer, names: &BTreeMap<u32, String>) -> String {
    match names.get(&peer.node_id) {
        Some(name) => name.clone(),
        None => format!("node {}", peer.node_id),
    }
}

/// Returns the display name of each known node.
fn node_labels_by_id(corosync: &Corosync) -> BTreeMap<u32, String> {
    let mut names = BTreeMap::new();
    for link in corosync.links.iter().flatten() {
        for peer in link.peers.iter().flatten() {
            names.insert(peer.node_id, format!("node {}", peer.node_id));
        }
    }
    for member in corosync
        .not_members
        .iter()
        .chain(&corosync.members)
        .flatten()
    {
        names.insert(member.node_id, member_label(member));
    }
    names
}
