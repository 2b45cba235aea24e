//! Chooses the cause of an outage: the best candidate that explains all nodes that were affected.
//!
//! A journal is full of errors before any outage, and most did not cause it. A wrong cause sends
//! the operator to the wrong place, so none is better. A line counts only if it came before its
//! node began to fail, and fits the way in which it failed. Without such a line, only the pattern
//! of the failures is left, such as nodes that ended together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use facts::journal::past::Past;
use facts::journal::{Daemon, Ending, FenceCause, SymptomKind};
use facts::name::NodeName;

use super::clock::{MINUTE, Ms, SECOND};
use super::logged_fault::LoggedFault;
use super::outage::{Case, Fate, LEAD, Outage, PAUSE, was_running};
use super::timeline::{LEAVING, Moment, Timeline, What};

/// Nodes that went within this time of each other went together.
const TOGETHER: Ms = 15 * SECOND;
/// One cause hits all its nodes within this time. Corosync notices a failure in less.
pub(super) const FIRST_WAVE: Ms = MINUTE;
/// watchdog-mux warns 50 s after HA last fed it, and gives up after 60 s (`watchdog-mux.c` in
/// pve-ha-manager 5.2.8). HA feeds it every 10 s.
const UNTIL_WARNING: Ms = 40 * SECOND;
const UNTIL_RUN_OUT: Ms = 50 * SECOND;

type Nodes = BTreeSet<NodeName>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) kind: Kind,
    /// The nodes on which it happened.
    pub(super) nodes: Nodes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    LoggedFault(LoggedFault),
    CarrierLost,
    /// The nodes left on purpose, and the rest had too few votes.
    TooFewVotes,
    CorosyncStopped,
    /// HA did not feed the watchdog, though nothing shows a loss of quorum.
    HaStuck,
    /// The nodes ran, but their corosync did not.
    Stalled,
    /// The nodes ran while a majority could not reach them.
    CutOff,
    /// Running nodes lost each other, and no majority remained.
    SharedNetwork,
    /// The nodes ended without a trace at the same time. With armed watchdogs, that can be a fence.
    DiedTogether {
        was_armed: bool,
    },
}

impl Cause {
    fn new(kind: Kind, nodes: Nodes) -> Self {
        Self { kind, nodes }
    }
}

/// The beginning of an outage, which its cause must explain.
pub(super) struct Onset<'a> {
    past: &'a Past,
    timeline: &'a Timeline,
    outage: &'a Outage,
    at: Ms,
    /// The first failure of each node that was hit at once.
    hit: BTreeMap<&'a NodeName, &'a Case>,
}

impl<'a> Onset<'a> {
    pub(super) fn new(past: &'a Past, timeline: &'a Timeline, outage: &'a Outage) -> Self {
        let hit = outage.first_wave();
        let at = hit.values().map(|case| case.at).min().unwrap_or(outage.at);
        Self {
            past,
            timeline,
            outage,
            at,
            hit,
        }
    }

    /// Returns the cause, unless no candidate explains all nodes.
    pub(super) fn cause(&self) -> Option<Cause> {
        let stopped = self.fenced_nodes(FenceCause::CorosyncStopped);
        let mut candidates = vec![Cause::new(Kind::CorosyncStopped, stopped)];
        candidates.extend(self.logged_causes());
        candidates.extend(self.inferred_causes());
        candidates.into_iter().find(|cause| self.explains(cause))
    }

    /// Whether every other node only lost the nodes of the cause, and its quorum with them.
    fn explains(&self, cause: &Cause) -> bool {
        for (node, case) in &self.hit {
            if !cause.nodes.contains(*node) && !case.fate.can_follow_from_others() {
                return false;
            }
        }
        for (loss, peer) in self.losses() {
            if !cause.nodes.contains(&loss.node) && !cause.nodes.contains(peer) {
                return false;
            }
        }
        !cause.nodes.is_empty()
    }

    /// Returns the candidates that a line names. Those on more nodes come first, then those of the
    /// network, then the older ones.
    fn logged_causes(&self) -> Vec<Cause> {
        let mut found: Vec<Cause> = Vec::new();
        // A driver reports a hang after a timeout, so corosync can notice it first.
        for moment in self.timeline.between(Ms::MIN, self.at + LEAVING) {
            let Some(kind) = self.cause_shown_by(moment) else {
                continue;
            };
            if self.timeline.has_booted_since(moment, self.at) {
                continue;
            }

            match found.iter_mut().find(|cause| cause.kind == kind) {
                Some(cause) => drop(cause.nodes.insert(moment.node.clone())),
                None => found.push(Cause::new(kind, Nodes::from([moment.node.clone()]))),
            }
        }

        found.sort_by_key(|cause| {
            // A driver that resets a hung card also takes its link down.
            let is_hang = matches!(cause.kind, Kind::LoggedFault(LoggedFault::CardHung(_)));
            (
                Reverse(cause.nodes.len()),
                !is_hang,
                cause.kind != Kind::CarrierLost,
            )
        });
        found
    }

    /// Returns the latest time at which the node's failure can have begun. A cause is not later: what
    /// happens while the watchdog runs out has not caused that.
    pub(super) fn first_sign(&self, node: &NodeName) -> Ms {
        let mut sign = self.at;
        for moment in self.moments() {
            let lead = match moment.what {
                _ if moment.node != *node => continue,
                What::LoggedFault(LoggedFault::WatchdogNear) => UNTIL_WARNING,
                What::WatchdogRanOut => UNTIL_RUN_OUT,
                _ => continue,
            };
            sign = sign.min(moment.at - lead);
        }
        // Two lines of one event can come in either order.
        sign + 2 * SECOND
    }

    /// Returns the cause that a moment stands for, if that fits the way in which its node failed.
    fn cause_shown_by(&self, moment: &Moment) -> Option<Kind> {
        let case = self.hit.get(&moment.node)?;
        let age = self.at - moment.until;
        let is_cut_off = age <= FIRST_WAVE && case.fate.can_follow_from_others();
        let fault = match &moment.what {
            What::CardDown(_) if is_cut_off => return Some(Kind::CarrierLost),
            What::CardError(_) if is_cut_off => {
                return Some(Kind::LoggedFault(LoggedFault::Host(
                    SymptomKind::CardErrors,
                )));
            }
            what => what.fault()?,
        };

        let fits = match fault {
            LoggedFault::CardHung(_) => age <= PAUSE,
            // A node that sees its peers go is working. Its trouble is in the network.
            _ if self.has_noticed(&moment.node) => false,
            // The kernel reports these after a timeout too.
            LoggedFault::Host(SymptomKind::StorageFailure | SymptomKind::KernelFault) => {
                age <= LEAD
            }
            _ if moment.at > self.first_sign(&moment.node) => false,
            LoggedFault::Host(SymptomKind::MachineCheck) => age <= LEAD,
            LoggedFault::Host(SymptomKind::OutOfMemory)
            | LoggedFault::PmxcfsFailed
            | LoggedFault::DaemonFailed(
                Daemon::Corosync | Daemon::Pmxcfs | Daemon::HaLrm | Daemon::WatchdogMux,
            ) => age <= PAUSE,
            // Nodes run for weeks with the other faults.
            LoggedFault::Host(_)
            | LoggedFault::DaemonFailed(_)
            | LoggedFault::BondDown
            | LoggedFault::HaLoopSlow
            | LoggedFault::WatchdogNear
            | LoggedFault::TokenLost => false,
        };
        fits.then(|| Kind::LoggedFault(fault.clone()))
    }

    /// Returns the candidates that follow from how the nodes failed, the most specific first.
    fn inferred_causes(&self) -> [Cause; 7] {
        let mut left = Nodes::new();
        for moment in self.timeline.between(self.at - TOGETHER, self.at + SECOND) {
            if moment.what == What::Left {
                left.insert(moment.node.clone());
            }
        }

        let (mut split, mut cut_off) = (Nodes::new(), Nodes::new());
        for (loss, peer) in self.losses() {
            if was_running(self.past, peer, loss.at) {
                split.insert(peer.clone());
                if self.timeline.keeps_quorum(&loss.node, loss.at) {
                    cut_off.insert(peer.clone());
                }
            }
        }
        let mut stalled = split.clone();
        stalled.retain(|node| {
            self.has_paused(node) || (cut_off.contains(node) && !self.has_noticed(node))
        });
        if !cut_off.is_empty() {
            split.clear();
        }

        let crashed = self.nodes_with(Fate::Ended(Ending::Crashed));
        [
            Cause::new(Kind::TooFewVotes, left),
            Cause::new(
                Kind::LoggedFault(LoggedFault::Host(SymptomKind::KernelFault)),
                crashed,
            ),
            Cause::new(Kind::HaStuck, self.fenced_nodes(FenceCause::HaStuck)),
            Cause::new(Kind::Stalled, stalled),
            self.died_together(),
            Cause::new(Kind::CutOff, cut_off),
            Cause::new(Kind::SharedNetwork, split),
        ]
    }

    /// Blames something shared, if several nodes ended without a trace at the same time.
    fn died_together(&self) -> Cause {
        let mut silent = Vec::from_iter(self.hit.values().copied());
        silent.retain(|case| case.fate == Fate::Ended(Ending::NoTrace));
        silent.sort_by_key(|case| case.at);
        if silent.len() < 2 || simultaneous_groups(&silent).count() > 1 {
            silent.clear();
        }

        let mut ends = silent.iter().filter_map(|case| case.end.as_ref());
        let was_armed = ends.any(|end| end.was_armed);
        let nodes = silent.iter().map(|case| case.node.clone()).collect();
        Cause::new(Kind::DiedTogether { was_armed }, nodes)
    }

    fn moments(&self) -> std::slice::Iter<'a, Moment> {
        self.timeline
            .between(self.at - FIRST_WAVE, self.at + FIRST_WAVE)
    }

    /// Returns each loss of a peer, with that peer.
    fn losses(&self) -> impl Iterator<Item = (&'a Moment, &'a NodeName)> {
        let moments = self
            .timeline
            .between(self.outage.at - LEAVING, self.at + FIRST_WAVE);
        let losses = moments.filter(|moment| moment.what == What::Lost);
        losses.filter_map(|loss| Some((loss, loss.peer.as_ref()?)))
    }

    fn has_paused(&self, node: &NodeName) -> bool {
        let mut moments = self.moments();
        moments.any(|moment| moment.is(node, &What::CorosyncPaused))
    }

    /// Whether the node's corosync ran, and saw its peers go.
    fn has_noticed(&self, node: &NodeName) -> bool {
        let mut own = self.moments().filter(|moment| moment.node == *node);
        own.any(|moment| matches!(moment.what, What::LinkDown(_) | What::Lost))
            && !self.has_paused(node)
    }

    fn nodes_with(&self, fate: Fate) -> Nodes {
        let cases = self.hit.values().filter(|case| case.fate == fate);
        cases.map(|case| case.node.clone()).collect()
    }

    /// Returns the nodes that were fenced for this cause, certainly or probably.
    fn fenced_nodes(&self, cause: FenceCause) -> Nodes {
        let mut nodes = self.outage.with_fate(Fate::Ended(Ending::Fenced(cause)));
        nodes.extend(
            self.outage
                .with_fate(Fate::Ended(Ending::ProbablyFenced(cause))),
        );
        nodes.retain(|node| self.hit.contains_key(node));
        nodes.into_iter().cloned().collect()
    }
}

/// Splits cases, oldest first, into those that happened together.
pub(super) fn simultaneous_groups<'a>(
    cases: &'a [&'a Case],
) -> impl Iterator<Item = &'a [&'a Case]> {
    cases.chunk_by(|case, next| next.at - case.at <= TOGETHER)
}
