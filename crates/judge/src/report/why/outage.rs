//! Finds the outages in a timeline: what became of each node, and what belongs together.
//!
//! A node that crashes logs nothing about it, and a quiet journal can end long before its node
//! does. Two nodes that lose each other both log that the other one left. So a node's fate and its
//! time come from its own boots together with what the majority saw.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::past::{Boot, Detail, NodePast, Past};
use facts::journal::{BootEnd, Ending, FenceCause, JournalEvent, boot_end};
use facts::name::NodeName;
use facts::parse::past::detail;

use super::cause::{Cause, FIRST_WAVE, Kind, Onset};
use super::clock::{MINUTE, Ms, SECOND, timestamp};
use super::logged_fault::LoggedFault;
use super::timeline::{LEAVING, Moment, Timeline, What};

/// The longest pause between the events of one outage.
pub(super) const PAUSE: Ms = 5 * MINUTE;
/// How long before an outage a line can be related to it.
pub(super) const LEAD: Ms = 30 * MINUTE;
/// An armed watchdog resets a node within this time after it was cut off.
const UNTIL_THE_RESET: Ms = 80 * SECOND;

/// What became of a node, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Ended(Ending),
    /// The node booted, and its last lines before that were not read.
    Restarted,
    LostQuorum,
    /// The majority lost the node, which kept running.
    DroppedOut,
    /// Others lost the node, and there is no journal of it from that time.
    Unknown,
    /// The node stopped corosync in an orderly way.
    Left,
}

impl Fate {
    pub(super) fn is_planned(self) -> bool {
        matches!(self, Self::Ended(Ending::ShutDown) | Self::Left)
    }

    /// Whether a working node can meet this fate just by losing contact with others.
    pub(super) fn can_follow_from_others(self) -> bool {
        match self {
            Self::Ended(Ending::Fenced(cause) | Ending::ProbablyFenced(cause)) => {
                cause == FenceCause::NoQuorum
            }
            Self::Ended(_) => false,
            _ => true,
        }
    }

    pub(super) fn is_restart(self) -> bool {
        matches!(self, Self::Ended(_) | Self::Restarted)
    }
}

/// One thing that happened to one node.
#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) node: NodeName,
    pub(super) fate: Fate,
    pub(super) at: Ms,
    /// When the node booted or was back in the cluster.
    pub(super) until: Option<Ms>,
    /// Set if a boot ended.
    pub(super) end: Option<End>,
}

#[derive(Debug, Clone)]
pub(super) struct End {
    pub(super) last_line_at: Ms,
    /// When other nodes lost the node, if that was after its last line.
    pub(super) missed_at: Option<Ms>,
    /// Whether there is evidence that HA had armed the watchdog.
    pub(super) was_armed: bool,
    pub(super) evidence: Option<JournalEvent>,
}

impl Case {
    fn new(node: &NodeName, fate: Fate, at: Ms, until: Option<Ms>) -> Self {
        Self {
            node: node.clone(),
            fate,
            at,
            until,
            end: None,
        }
    }

    /// Whether the node was not yet back at this time. After a boot, it still has to join.
    fn lasts_at(&self, timeline: &Timeline, at: Ms) -> bool {
        let Some(until) = self.until else {
            return true;
        };

        let joined = timeline.return_of(&self.node, until);
        at <= joined
            .filter(|joined| joined - until <= PAUSE)
            .unwrap_or(until)
    }

    /// Whether this case is about `node`, and the node was down at this time.
    fn is_down(&self, node: &NodeName, at: Ms) -> bool {
        let until = self.until.unwrap_or(Ms::MAX);
        self.node == *node && (self.at - 2 * SECOND..until).contains(&at)
    }

    /// Whether this restart explains why the node was lost at this time.
    fn explains_loss(&self, node: &NodeName, at: Ms) -> bool {
        if self.is_down(node, at) {
            return true;
        }

        let missed_at = self.end.as_ref().and_then(|end| end.missed_at);
        self.node == *node && missed_at.is_some_and(|missed_at| (missed_at - at).abs() < LEAVING)
    }

    /// Whether a boot ended without a trace, and no other node saw it go.
    pub(super) fn is_unseen_end(&self) -> bool {
        self.fate == Fate::Ended(Ending::NoTrace)
            && self.end.as_ref().is_some_and(|end| end.missed_at.is_none())
    }
}

#[derive(Debug)]
pub(super) struct Outage {
    pub(super) at: Ms,
    /// Oldest first, and never empty.
    pub(super) cases: Vec<Case>,
    /// `None` if nothing explains all its nodes.
    pub(super) cause: Option<Cause>,
}

impl Outage {
    /// Whether the outage consists of orderly stops. A loss of quorum counts as one if that node is
    /// shut down too, as happens when a whole cluster is.
    pub(super) fn is_planned(&self) -> bool {
        let first = self.cases.first();
        let begins_as_planned = first.is_some_and(|case| case.fate.is_planned());
        if !begins_as_planned {
            return false;
        }

        let shutdowns = self.with_fate(Fate::Ended(Ending::ShutDown));
        self.cases.iter().all(|case| match case.fate {
            Fate::LostQuorum => shutdowns.contains(&case.node),
            fate => fate.is_planned(),
        })
    }

    /// Returns the nodes that had this fate.
    pub(super) fn with_fate(&self, fate: Fate) -> BTreeSet<&NodeName> {
        let cases = self.cases.iter().filter(|case| case.fate == fate);
        cases.map(|case| &case.node).collect()
    }

    pub(super) fn nodes(&self) -> BTreeSet<&NodeName> {
        self.cases.iter().map(|case| &case.node).collect()
    }

    /// Returns the first failure of each node that was hit at once.
    pub(super) fn first_wave(&self) -> BTreeMap<&NodeName, &Case> {
        let mut hit = BTreeMap::new();
        let mut onset = None;
        for case in self.cases.iter().filter(|case| !case.fate.is_planned()) {
            if case.at <= *onset.get_or_insert(case.at) + FIRST_WAVE {
                hit.entry(&case.node).or_insert(case);
            }
        }
        hit
    }

    pub(super) fn last_case_at(&self) -> Ms {
        self.cases.last().map_or(self.at, |case| case.at)
    }

    /// The last time that is known to belong to the outage.
    pub(super) fn until(&self) -> Ms {
        let ends = self.cases.iter().map(|case| case.until.unwrap_or(case.at));
        ends.max().unwrap_or(self.at)
    }

    /// Whether a span of time touches the outage, the `lead` before it, or the return of a node. A
    /// node can stay away for weeks, and most of that time does not count.
    pub(super) fn is_near(&self, from: Ms, to: Ms, lead: Ms) -> bool {
        let touches = |start: Ms, end: Ms| from <= end + PAUSE && to >= start;

        let mut returns = self.cases.iter().filter_map(|case| case.until);
        touches(self.at - lead, self.last_case_at()) || returns.any(|back| touches(back, back))
    }

    /// Whether a fault is the cause of this outage, or comes with every outage.
    pub(super) fn covers(&self, moment: &Moment, fault: &LoggedFault) -> bool {
        if matches!(fault, LoggedFault::TokenLost | LoggedFault::WatchdogNear) {
            return self.is_near(moment.at, moment.at, FIRST_WAVE);
        }

        self.cause.as_ref().is_some_and(|cause| {
            cause.kind == Kind::LoggedFault(fault.clone())
                && cause.nodes.contains(&moment.node)
                && moment.at <= self.last_case_at() + LEAVING
                && moment.until >= self.at - LEAD
        })
    }

    /// Returns when the last of these cases ended. `None` if one of them has no known end.
    pub(super) fn end_of(&self, cases: &[&Case]) -> Option<Ms> {
        let mut latest = None;
        for &case in cases {
            // The last case of a flapping node shows whether it is back.
            let mut all = self.cases.iter();
            let until = match all.rfind(|other| other.node == case.node && other.fate == case.fate)
            {
                Some(last) if !case.fate.is_restart() => last.until?,
                _ => case.until?,
            };
            latest = latest.max(Some(until));
        }
        latest
    }

    /// Returns all restarts, and the worst other case of each node that did not fail outright. The
    /// worst come first.
    pub(super) fn fates(&self) -> Vec<&Case> {
        let is_planned = self.is_planned();
        let mut sorted = Vec::from_iter(&self.cases);
        sorted.retain(|case| !is_planned || case.fate.is_planned());
        sorted.sort_by_key(|case| (case.fate.is_planned(), case.fate, &case.node));

        let mut seen = BTreeSet::new();
        sorted.retain(|case| seen.insert(&case.node) || case.fate.is_restart());
        sorted
    }
}

/// Finds the outages, oldest first. Adds the boots to the timeline, and removes from it the losses
/// that are only part of an orderly shutdown.
pub(super) fn find_outages(past: &Past, timeline: &mut Timeline) -> Vec<Outage> {
    let mut cases = Vec::new();
    for (name, node) in &past.nodes {
        cases.extend(find_restarts(name, node, timeline));
    }
    timeline.remove(|timeline, moment| follows_from_orderly_stop(timeline, moment, &cases));
    timeline.extend(cases.iter().flat_map(restart_moments));
    date_unseen_ends(&mut cases);

    let mut all = Vec::new();
    for moment in timeline.all() {
        all.extend(case_opened_by(past, timeline, &cases, moment));
    }
    all.extend(cases);
    all.sort_by_key(|case| case.at);

    let mut outages = group_cases(all, timeline);
    for outage in &mut outages {
        outage.cause = Onset::new(past, timeline, outage).cause();
    }
    outages
}

fn group_cases(oldest_first: Vec<Case>, timeline: &Timeline) -> Vec<Outage> {
    let mut outages: Vec<Outage> = Vec::new();
    for case in oldest_first {
        let mut candidates = outages.iter_mut().rev();
        match candidates.find(|outage| belongs_to(&case, outage, timeline)) {
            Some(outage) => outage.cases.push(case),
            None => outages.push(Outage {
                at: case.at,
                cases: vec![case],
                cause: None,
            }),
        }
    }
    outages
}

/// Whether a case is part of the outage. An outage ends when all its nodes are back, unless it is
/// one node that flaps, or a round of planned work.
fn belongs_to(case: &Case, outage: &Outage, timeline: &Timeline) -> bool {
    let is_soon = case.at - outage.last_case_at() <= PAUSE;
    if is_soon && case.fate.is_planned() && outage.is_planned() {
        return true;
    }

    for earlier in outage.cases.iter().rev() {
        let is_same_node = earlier.node == case.node;
        if is_soon && is_same_node && earlier.fate == case.fate && !case.fate.is_restart() {
            return true;
        }

        let is_related = is_soon || (is_same_node && earlier.fate != Fate::Left);
        if is_related && earlier.lasts_at(timeline, case.at) {
            return true;
        }
    }
    false
}

/// Returns a case for each boot of the node that has ended.
fn find_restarts(name: &NodeName, node: &NodePast, timeline: &Timeline) -> Vec<Case> {
    let mut cases = Vec::new();
    for (index, boot) in node.boots.iter().enumerate() {
        let next = node.boots.get(index + 1);
        if next.is_some() || !node.is_read {
            cases.extend(end_of_boot(name, boot, next, timeline));
        }
    }

    for case in &mut cases {
        let is_unread = node
            .cut_before
            .is_some_and(|cut| case.at < cut.as_millisecond());
        if is_unread && case.fate == Fate::Ended(Ending::NoTrace) {
            case.fate = Fate::Restarted;
        }
    }

    if let (Some(booted), [_]) = (node.volatile_since, node.boots.as_slice()) {
        cases.push(restart_without_journal(
            name,
            booted.as_millisecond(),
            timeline,
        ));
    }
    cases
}

/// Dates a restart by the time at which the other nodes lost the node, or else by its boot.
fn restart_without_journal(name: &NodeName, up_at: Ms, timeline: &Timeline) -> Case {
    let lost = timeline
        .between(Ms::MIN, up_at)
        .rev()
        .take_while(|moment| !moment.shows_return_of(name))
        .find(|moment| moment.is_about(name, &What::Lost));
    let at = lost.map_or(up_at, |moment| moment.at);

    let fate = if timeline.has_just_left(name, at) {
        Fate::Left
    } else {
        Fate::Restarted
    };
    Case::new(name, fate, at, Some(up_at))
}

/// A node's events in the timeline around the end of one of its boots.
#[derive(Default)]
struct Absence {
    /// When it lost the cluster before its last line, unless it was back by then.
    cut_off_at: Option<Ms>,
    /// When other nodes first lost it after its last line.
    missed_at: Option<Ms>,
    /// Whether HA took over its lock.
    is_taken_over: bool,
}

impl Absence {
    /// Reads from the timeline when the other nodes lost a node, between its last line and its next
    /// boot.
    fn find(name: &NodeName, last_line_at: Ms, up_at: Option<Ms>, timeline: &Timeline) -> Self {
        let until = up_at.map_or(Ms::MAX, |up_at| up_at + LEAVING);

        let mut absence = Self::default();
        for moment in timeline.between(last_line_at - UNTIL_THE_RESET, until) {
            let is_lost = moment.is_about(name, &What::Lost);
            if moment.at >= last_line_at {
                absence.missed_at = absence.missed_at.or(is_lost.then_some(moment.at));
            } else if is_lost || moment.is(name, &What::QuorumLost) {
                absence.cut_off_at = Some(moment.at);
            } else if moment.shows_return_of(name) {
                absence.cut_off_at = None;
            }
            absence.is_taken_over |= moment.is_about(name, &What::LockTaken);
        }
        absence
    }
}

/// Describes the end of a boot. Without a `next` one, the node can also be running unheard, so only
/// its own last words and the loss of it together show an end.
fn end_of_boot(
    name: &NodeName,
    boot: &Boot,
    next: Option<&Boot>,
    timeline: &Timeline,
) -> Option<Case> {
    let last_line_at = boot.last.as_millisecond();
    // A clock can be wrong until it is synchronised.
    let up_at = next.map(|next| next.first.as_millisecond().max(last_line_at));
    let next_lines = next.map_or(&[][..], |next| &next.lines);
    let BootEnd {
        mut ending,
        evidence,
    } = boot_end(&boot.lines, Some(boot.last), next_lines);

    let absence = Absence::find(name, last_line_at, up_at, timeline);
    let (cut_off_at, missed_at) = (absence.cut_off_at, absence.missed_at);
    if next.is_none() && (ending == Ending::NoTrace || cut_off_at.or(missed_at).is_none()) {
        return None;
    }

    let was_armed = absence.is_taken_over || was_watchdog_armed(boot);
    if ending == Ending::NoTrace && was_armed && cut_off_at.is_some() {
        ending = Ending::ProbablyFenced(FenceCause::NoQuorum);
    }

    let at = match (ending, evidence.and_then(|line| line.time)) {
        (Ending::ShutDown, Some(asked)) => asked.as_millisecond(),
        _ => missed_at.unwrap_or(last_line_at),
    };
    Some(Case {
        end: Some(End {
            last_line_at,
            missed_at,
            was_armed,
            evidence: evidence.map(|line| first_of_its_kind(boot, line).clone()),
        }),
        ..Case::new(name, Fate::Ended(ending), at, up_at)
    })
}

/// Returns the first line with the same meaning shortly before `line`. The watchdog logs several
/// lines as it runs out, and the first is the clearest.
fn first_of_its_kind<'a>(boot: &'a Boot, line: &'a JournalEvent) -> &'a JournalEvent {
    let near = line
        .time
        .map(|time| timestamp(time.as_millisecond() - LEAVING));
    let mut lines = boot.lines.iter();
    let first = lines.find(|other| other.meaning == line.meaning && other.time >= near);
    first.unwrap_or(line)
}

/// Whether an HA daemon had its watchdog armed at the end of this boot's journal.
fn was_watchdog_armed(boot: &Boot) -> bool {
    let mut by_daemon = BTreeMap::new();
    for line in &boot.lines {
        if let Some(Detail::Armed(is_armed)) = detail(line) {
            by_daemon.insert(&line.identifier, is_armed);
        }
    }
    by_daemon.into_values().any(|is_armed| is_armed)
}

/// Whether the moment only follows from a shutdown, or from a corosync that was stopped.
fn follows_from_orderly_stop(timeline: &Timeline, moment: &Moment, restarts: &[Case]) -> bool {
    let subject = match (&moment.what, &moment.peer) {
        (What::Lost | What::LinkDown(_), Some(peer)) => peer,
        (What::QuorumLost | What::CardDown(_) | What::HaLockLost, _) => &moment.node,
        _ => return false,
    };

    let mut shutdowns = restarts.iter().filter(|case| case.fate.is_planned());
    timeline.has_just_left(subject, moment.at)
        || shutdowns.any(|case| case.is_down(subject, moment.at))
}

/// Returns the shutdown request and the next boot of a restart, as moments for the timeline.
fn restart_moments(restart: &Case) -> Vec<Moment> {
    let mut moments = Vec::new();
    if restart.fate == Fate::Ended(Ending::ShutDown) {
        moments.push(Moment::new(restart.at, &restart.node, What::ShutdownAsked));
    }
    if let Some(up_at) = restart.until {
        moments.push(Moment::new(up_at, &restart.node, What::Booted));
    }
    moments
}

/// Dates the ends of nodes that were down together, unseen by any peer, at the latest of their last
/// lines. A journal can be quiet for an hour, and none of them outlived the others.
fn date_unseen_ends(restarts: &mut [Case]) {
    let unseen = restarts.iter().filter(|case| case.is_unseen_end());
    let times = Vec::from_iter(unseen.map(|case| case.at));

    for case in restarts.iter_mut().filter(|case| case.is_unseen_end()) {
        let down = case.at..case.until.unwrap_or(case.at);
        let latest = times.iter().filter(|at| down.contains(at)).max();
        case.at = latest.copied().unwrap_or(case.at);
    }
}

/// Returns the case that a moment opens, unless a restart already covers it.
fn case_opened_by(
    past: &Past,
    timeline: &Timeline,
    restarts: &[Case],
    moment: &Moment,
) -> Option<Case> {
    let (node, fate) = match (&moment.what, &moment.peer) {
        (What::QuorumLost, _) => (&moment.node, Fate::LostQuorum),
        (What::Left, _) => (&moment.node, Fate::Left),
        (What::Lost, Some(peer)) => (peer, fate_of_lost_peer(past, timeline, moment, peer)?),
        _ => return None,
    };

    if restarts
        .iter()
        .any(|restart| restart.explains_loss(node, moment.at))
    {
        return None;
    }

    let mut later = timeline.between(moment.at + 1, Ms::MAX);
    let back = later.find(|later| ends_fate(later, node, fate));
    Some(Case::new(node, fate, moment.at, back.map(|back| back.at)))
}

/// Whether the moment ends this fate of the node.
fn ends_fate(moment: &Moment, node: &NodeName, fate: Fate) -> bool {
    if moment.is(node, &What::Booted) {
        return true;
    }

    match fate {
        Fate::LostQuorum => moment.is(node, &What::QuorumGained),
        _ => moment.shows_return_of(node),
    }
}

/// Decides the fate of a peer that a node lost contact with. `None` if that node was itself cut
/// off: it loses all others, but they have not dropped out.
fn fate_of_lost_peer(
    past: &Past,
    timeline: &Timeline,
    loss: &Moment,
    peer: &NodeName,
) -> Option<Fate> {
    let is_by_majority = timeline.keeps_quorum(&loss.node, loss.at);
    if was_running(past, peer, loss.at) {
        return is_by_majority.then_some(Fate::DroppedOut);
    }

    let mut near = timeline.between(loss.at - LEAVING, loss.at + LEAVING);
    let has_majority =
        near.any(|other| other.what == What::Lost && timeline.keeps_quorum(&other.node, other.at));
    (is_by_majority || !has_majority).then_some(Fate::Unknown)
}

/// Whether one boot of the node has lines before and after this time.
pub(super) fn was_running(past: &Past, node: &NodeName, at: Ms) -> bool {
    let Some(node) = past.nodes.get(node) else {
        return false;
    };

    let mut boots = node.boots.iter();
    boots.any(|boot| (boot.first.as_millisecond()..=boot.last.as_millisecond()).contains(&at))
}
