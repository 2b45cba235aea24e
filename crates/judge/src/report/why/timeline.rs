//! Merges the lines of all nodes into one list of typed moments.

use std::collections::BTreeMap;

use facts::journal::past::{Detail, Past};
use facts::journal::{Daemon, JournalEvent, Meaning};
use facts::name::{IfaceName, NodeName, is_guest_interface};
use facts::parse::past::detail;

use super::clock::{MINUTE, Ms, SECOND};
use super::logged_fault::{LoggedFault, find_faults};

/// A node leaves the membership within this time after it has said so.
pub(super) const LEAVING: Ms = 30 * SECOND;
/// How long a boot logs its usual warnings, and the hardware errors that ended the last one.
pub(super) const BOOTING: Ms = 3 * MINUTE;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum What {
    CardDown(IfaceName),
    /// Many errors of a card are harmless, so they count only if an outage follows.
    CardError(Option<IfaceName>),
    /// A corosync link to the peer.
    LinkDown(u32),
    LinkUp(u32),
    CorosyncPaused,
    QdeviceLost,
    /// The peer left the node's membership without a word.
    Lost,
    /// The peer joined the node's membership.
    Joined,
    /// The node's corosync was stopped in an orderly way.
    Left,
    QuorumLost,
    QuorumGained,
    HaLockLost,
    WatchdogRanOut,
    /// HA took over the peer's lock.
    LockTaken,
    /// HA gave this service to the peer.
    Recovered(String),
    PowerButton,
    ShutdownAsked,
    /// The first of a series of lines that show this fault.
    LoggedFault(LoggedFault),
    Booted,
}

impl What {
    pub(super) fn fault(&self) -> Option<&LoggedFault> {
        match self {
            Self::LoggedFault(fault) => Some(fault),
            _ => None,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Moment {
    pub(super) at: Ms,
    /// The time of a fault's last line. Otherwise the same as `at`.
    pub(super) until: Ms,
    pub(super) node: NodeName,
    pub(super) what: What,
    pub(super) peer: Option<NodeName>,
}

impl Moment {
    pub(super) fn new(at: Ms, node: &NodeName, what: What) -> Self {
        Self {
            at,
            until: at,
            node: node.clone(),
            what,
            peer: None,
        }
    }

    /// Whether `node` logged this, or did it.
    pub(super) fn is(&self, node: &NodeName, what: &What) -> bool {
        self.what == *what && self.node == *node
    }

    /// Whether another node logged this about `peer`.
    pub(super) fn is_about(&self, peer: &NodeName, what: &What) -> bool {
        self.what == *what && self.peer.as_ref() == Some(peer)
    }

    pub(super) fn shows_return_of(&self, node: &NodeName) -> bool {
        self.is(node, &What::QuorumGained) || self.is_about(node, &What::Joined)
    }
}

/// The moments of all nodes, oldest first.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    moments: Vec<Moment>,
    /// When each node gained or lost quorum.
    quorum: BTreeMap<NodeName, Vec<(Ms, bool)>>,
}

impl Timeline {
    pub(super) fn new(past: &Past) -> Self {
        let mut moments = Vec::new();
        for (node, node_past) in &past.nodes {
            for boot in &node_past.boots {
                for line in &boot.lines {
                    moments.extend(moments_of_line(past, node, line));
                }
                moments.extend(find_faults(node, node_past, boot));
            }
        }

        let mut timeline = Self::default();
        timeline.extend(moments);
        for moment in &timeline.moments {
            if matches!(moment.what, What::QuorumLost | What::QuorumGained) {
                let changes = timeline.quorum.entry(moment.node.clone()).or_default();
                changes.push((moment.at, moment.what == What::QuorumGained));
            }
        }
        timeline
    }

    pub(super) fn extend(&mut self, moments: impl IntoIterator<Item = Moment>) {
        self.moments.extend(moments);
        self.moments.sort_by_key(|moment| moment.at);
    }

    pub(super) fn remove(&mut self, is_unwanted: impl Fn(&Self, &Moment) -> bool) {
        let kept = self.all().filter(|moment| !is_unwanted(self, moment));
        self.moments = kept.cloned().collect();
    }

    pub(super) fn all(&self) -> std::slice::Iter<'_, Moment> {
        self.moments.iter()
    }

    /// Returns the moments from `from` to `to`, both included.
    pub(super) fn between(&self, from: Ms, to: Ms) -> std::slice::Iter<'_, Moment> {
        let start = self.moments.partition_point(|moment| moment.at < from);
        let end = self.moments.partition_point(|moment| moment.at <= to);
        self.moments.get(start..end).unwrap_or_default().iter()
    }

    /// Whether the node still had quorum after the change of membership at this time.
    pub(super) fn keeps_quorum(&self, node: &NodeName, at: Ms) -> bool {
        let Some(changes) = self.quorum.get(node) else {
            return true;
        };

        let count = changes.partition_point(|(time, _)| *time <= at + SECOND);
        let (before, _) = changes.split_at(count);
        before.last().is_none_or(|(_, is_quorate)| *is_quorate)
    }

    /// Returns when the node was next in the cluster.
    pub(super) fn return_of(&self, node: &NodeName, from: Ms) -> Option<Ms> {
        let mut later = self.between(from, Ms::MAX);
        Some(later.find(|moment| moment.shows_return_of(node))?.at)
    }

    /// Whether the node of a moment has booted between that moment and this time.
    pub(super) fn has_booted_since(&self, moment: &Moment, at: Ms) -> bool {
        let mut later = self.between(moment.until, at - 1);
        later.any(|later| later.is(&moment.node, &What::Booted))
    }

    /// Whether the node stopped corosync in an orderly way shortly before this time.
    pub(super) fn has_just_left(&self, node: &NodeName, at: Ms) -> bool {
        let mut near = self.between(at - LEAVING, at + 2 * SECOND);
        near.any(|moment| moment.is(node, &What::Left))
    }
}

/// Turns a journal line into moments, one for each peer that it names.
fn moments_of_line(past: &Past, node: &NodeName, line: &JournalEvent) -> Vec<Moment> {
    let Some(at) = line.time.map(|time| time.as_millisecond()) else {
        return Vec::new();
    };

    let mut about = Vec::new();
    match detail(line) {
        Some(Detail::Membership { joined, left, .. }) => {
            about.extend(left.iter().map(|id| (What::Lost, node_name(past, *id))));
            about.extend(joined.iter().map(|id| (What::Joined, node_name(past, *id))));
            about.retain(|(_, peer)| peer.as_ref() != Some(node));
        }
        Some(Detail::Leaves(id)) => {
            let left = node_name(past, id).map(|leaver| Moment::new(at, &leaver, What::Left));
            return Vec::from_iter(left);
        }
        Some(Detail::Link { peer, link, is_up }) => {
            let what = if is_up { What::LinkUp } else { What::LinkDown };
            about.push((what(link), node_name(past, peer)));
        }
        Some(Detail::LockTaken(peer)) => about.push((What::LockTaken, Some(peer))),
        Some(Detail::Recovered { service, to }) => {
            about.push((What::Recovered(service.to_owned()), Some(to)));
        }
        Some(Detail::Armed(_) | Detail::Kernel { .. } | Detail::Retransmits | Detail::Trace) => {}
        None => about.extend(plain_event(line).map(|what| (what, None))),
    }

    let moments = about.into_iter().map(|(what, peer)| Moment {
        peer,
        ..Moment::new(at, node, what)
    });
    moments.collect()
}

/// Returns the name of a corosync node id, or `nodeid-N` for a node that was removed from the
/// cluster.
fn node_name(past: &Past, id: u32) -> Option<NodeName> {
    let known = past.ids.get(&id).cloned();
    known.or_else(|| NodeName::new(format!("nodeid-{id}")).ok())
}

/// Returns the event of a line that names no peer and is no fault.
fn plain_event(line: &JournalEvent) -> Option<What> {
    Some(match line.meaning.as_ref()? {
        Meaning::CarrierLost => {
            let card = line.card.clone();
            What::CardDown(card.filter(|card| !is_guest_interface(card.as_str()))?)
        }
        Meaning::CardError => What::CardError(line.card.clone()),
        Meaning::CorosyncPaused => What::CorosyncPaused,
        Meaning::QdeviceLost => What::QdeviceLost,
        Meaning::DaemonStopping if line.daemon == Some(Daemon::Corosync) => What::Left,
        Meaning::QuorumLost => What::QuorumLost,
        Meaning::QuorumGained => What::QuorumGained,
        Meaning::HaLockLost | Meaning::FencesItself => What::HaLockLost,
        Meaning::WatchdogRanOut => What::WatchdogRanOut,
        Meaning::PowerButton => What::PowerButton,
        _ => return None,
    })
}
