//! Decides the next incident transitions from the current findings.

use std::collections::{BTreeMap, BTreeSet};

use super::cause::{CauseTree, Move, Numbers, moves};
use super::confirm::is_confirmed;
use super::cost::CostWatch;
use super::intermittent::Intermittent;
use super::past::FindingPast;
use super::share::Shares;
use super::{
    CloseReason, Impact, Incident, IncidentDetails, IncidentStep, IncidentTransition, Incidents,
    Number, RETURN_MS,
};
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::fleet::Hearing;
use judge::cause::Causes;
use judge::delay::Delay;
use judge::finding::{Finding, Severity};
use judge::rule::{self, InMaintenance, RuleId, RuleInput, Urgency};
use judge::scene::Scene;
use judge::text::Text;

/// The time for which a finding must be absent before its incident closes.
const CALM_MS: u64 = 30_000;
/// The number of reopenings within [`RETURN_MS`] at which an incident counts as flapping. It then
/// closes only after its finding has been absent for [`RETURN_MS`].
const FLAPS: usize = 3;
/// The minimum interval between two stored changes of an incident's text. A change of severity is
/// stored at once.
const CHANGES_EVERY_MS: u64 = 600_000;

/// The longest time that an effect's incident is delayed while its cause is too new to open an
/// incident.
const CAUSE_SETTLES_MS: u64 = 60_000;

/// Replaces `CAUSE_SETTLES_MS` for effects whose alerts are sent without delay.
const URGENT_CAUSE_SETTLES_MS: u64 = 5_000;
/// The longest time that a cause stays open waiting for its effects to close. It closes after them
/// so that no effect shows up as a separate problem.
const OUTLIVES_MS: u64 = 150_000;

/// How long an incident must no longer be explained by its cause before it is detached from it.
const LEAVES_MS: u64 = 12_000;
/// A smaller difference between the two clocks does not count as a jump.
const CLOCK_JUMP_MS: u64 = 1_000;

/// The time over which rules count errors and retransmissions.
const RATE_WINDOW_MS: u64 = 600_000;

type Key = (RuleId, Element);

/// The minimum age of a finding that opens an incident. All effects of one fault arrive within this
/// time.
pub const WINDOW_MS: u64 = 300;

/// Decides when incidents open, change and close. It holds the timers between two evaluations;
/// losing them in a restart is harmless.
#[derive(Debug, Clone)]
pub struct IncidentWatch {
    window_ms: u64,
    /// The monotonic time of the first update, and the last incident from before it.
    began: Option<(u64, Number)>,
    /// The monotonic time at which the next new finding becomes old enough to open an incident.
    settled_ms: Option<u64>,
    /// The time since which each finding has been found continuously.
    found_ms: BTreeMap<Key, u64>,
    intermittent: Intermittent,
    past: FindingPast,
    /// The time since which each incident has not been found, although all of its facts are known.
    missing_ms: BTreeMap<Number, u64>,
    /// How much longer each fault lasted than its incident has been open: the time in which it
    /// settled, minus the healthy time and the jumps of the wall clock since.
    extra_ms: BTreeMap<Number, i64>,
    /// The wall clock minus the monotonic clock, at the last update.
    clock_offset_ms: Option<i64>,
    costs: CostWatch,
    changed_ms: BTreeMap<Number, u64>,
    /// For each incident, the new text that is not stored yet, and when that text appeared.
    pending_text: BTreeMap<Number, (Text, u64)>,
    /// The incidents that are about to be detached from their cause, and since when.
    leaves_ms: BTreeMap<Number, u64>,
    /// For each incident, the number of journal lines that arrived late, and when that number last
    /// changed.
    late_counts: BTreeMap<Number, (u64, u64)>,
    /// The number of findings that could not open an incident because their share was full.
    pub not_opened: u64,
}

impl Default for IncidentWatch {
    fn default() -> Self {
        Self::waiting(WINDOW_MS)
    }
}

impl IncidentWatch {
    /// Creates a watch that opens no incident until its finding is `window_ms` old.
    pub fn waiting(window_ms: u64) -> Self {
        Self {
            window_ms,
            began: None,
            settled_ms: None,
            found_ms: BTreeMap::new(),
            intermittent: Intermittent::default(),
            past: FindingPast::default(),
            missing_ms: BTreeMap::new(),
            extra_ms: BTreeMap::new(),
            clock_offset_ms: None,
            costs: CostWatch::default(),
            changed_ms: BTreeMap::new(),
            pending_text: BTreeMap::new(),
            leaves_ms: BTreeMap::new(),
            late_counts: BTreeMap::new(),
            not_opened: 0,
        }
    }

    /// The time at which to evaluate again, even if no report arrives.
    pub fn settled_ms(&self) -> Option<u64> {
        self.settled_ms
    }

    /// Returns the open incidents whose problem no longer appears in fresh data. They will close
    /// unless it comes back.
    ///
    /// One fault can turn into another, such as a dead link into a one-way link. An incident is
    /// therefore left out while a newer fault is found.
    pub fn recovering(&self, incidents: &Incidents, findings: &[Finding]) -> BTreeSet<Number> {
        let began_ms = |found: &Finding| {
            let open = incidents
                .about(found.rule, &found.subject)
                .filter(|one| one.is_open());
            open.map_or(i64::MAX, Incident::since_unix_ms)
        };
        let faults = findings
            .iter()
            .filter(|found| found.severity > Severity::Info);
        let newest_ms = faults.map(began_ms).max();
        let missing = incidents
            .open()
            .filter(|one| self.missing_ms.contains_key(&one.number));
        missing
            .filter(|one| newest_ms < Some(one.opened_unix_ms))
            .map(|one| one.number)
            .collect()
    }

    /// Evaluates all rules, and sets `is_settling` on the findings that are too new to report.
    pub fn findings(&self, incidents: &Incidents, scene: &Scene<'_>) -> Vec<Finding> {
        let mut findings = rule::findings(scene);
        for finding in &mut findings {
            let incident = incidents.about(finding.rule, &finding.subject);
            finding.is_settling = !incident.is_some_and(Incident::is_open)
                && self.found_for_ms(finding, scene) < finding.delay.ms();
        }
        findings
    }

    fn found_for_ms(&self, finding: &Finding, scene: &Scene<'_>) -> u64 {
        let since = self.found_ms.get(&(finding.rule, finding.subject.clone()));
        since.map_or(0, |since| scene.now.mono_ms.saturating_sub(*since))
    }

    /// Returns the next incident transitions, in order. The caller stores them and then applies
    /// them.
    pub fn update(
        &mut self,
        incidents: &Incidents,
        findings: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<IncidentTransition> {
        let now_ms = scene.now.mono_ms;
        self.began.get_or_insert((now_ms, incidents.last()));
        self.follow_clock(incidents, scene);
        self.costs.update(scene);
        let causes = Causes::among(findings);
        let (mut steps, numbers) = self.opened(incidents, findings, &causes, scene);
        self.past.see(findings, now_ms);
        let found = numbers.values().copied().collect();
        // A maintenance incident whose facts are no longer known must stop hiding its effects.
        let is_lapsed = |open: &&Incident| {
            open.rule.maintenance == InMaintenance::Plan && !is_known(open, scene)
        };
        let lapsed = incidents.open().filter(is_lapsed).map(|open| open.number);
        let seen = lapsed.chain(numbers.values().copied()).collect();
        let moves = moves(incidents, findings, &causes, &self.past, &numbers, &seen);
        self.past.remember(incidents, findings, &numbers, now_ms);
        steps.extend(self.settled(incidents, moves, scene));
        steps.extend(self.closed(incidents, findings, &found, scene));
        let at_unix_ms = scene.now.unix_ms;
        let transition = |(number, step)| IncidentTransition {
            number,
            at_unix_ms,
            step,
        };
        steps.into_iter().map(transition).collect()
    }

    /// Keeps a jump of the wall clock out of the durations of the open incidents.
    fn follow_clock(&mut self, incidents: &Incidents, scene: &Scene<'_>) {
        let offset_ms = scene.now.unix_ms.saturating_sub_unsigned(scene.now.mono_ms);
        let before_ms = self.clock_offset_ms.replace(offset_ms).unwrap_or(offset_ms);
        let jump_ms = offset_ms.saturating_sub(before_ms);
        if jump_ms.unsigned_abs() < CLOCK_JUMP_MS {
            return;
        }
        for open in incidents.open() {
            let extra_ms = self.extra_ms.entry(open.number).or_default();
            *extra_ms = extra_ms.saturating_sub(jump_ms);
        }
    }

    /// Returns the steps that open, reopen or change incidents, and the incident number of each
    /// finding that has one.
    fn opened<'a>(
        &mut self,
        incidents: &Incidents,
        findings: &'a [Finding],
        causes: &Causes<'_>,
        scene: &Scene<'_>,
    ) -> (Vec<(Number, IncidentStep)>, Numbers<'a>) {
        let mut steps = Vec::new();
        let unsettled = self.unsettled(incidents, findings, causes, scene);
        let mut next = incidents.last();
        let mut numbers = Numbers::new();
        let mut shares = Shares::of(incidents);
        for finding in findings {
            let number = match incidents.about(finding.rule, &finding.subject) {
                Some(open) if open.is_open() => {
                    steps.extend(self.still(open, finding, scene));
                    open.number
                }
                _ if unsettled.contains(&finding.key()) => continue,
                _ if !shares.admit(finding) => {
                    self.not_opened = self.not_opened.saturating_add(1);
                    continue;
                }
                Some(over) if returns(over, scene) => {
                    let current = details(finding);
                    steps.push((over.number, IncidentStep::CameBack { said: current }));
                    over.number
                }
                _ => {
                    next += 1;
                    steps.push((next, opened(finding)));
                    next
                }
            };
            if !incidents.open.contains_key(&number) {
                let settled_ms = self.found_for_ms(finding, scene).cast_signed();
                self.extra_ms.insert(number, settled_ms);
            }
            numbers.insert(finding.key(), number);
        }
        (steps, numbers)
    }

    /// Returns the steps that close incidents.
    fn closed(
        &mut self,
        incidents: &Incidents,
        findings: &[Finding],
        found: &BTreeSet<Number>,
        scene: &Scene<'_>,
    ) -> Vec<(Number, IncidentStep)> {
        let mut steps = Vec::new();
        let hides_what_ends = |cause: &Incident| {
            incidents
                .under(cause.number)
                .any(|hidden| !found.contains(&hidden.number))
        };
        for open in incidents.open() {
            if open.rule.input == RuleInput::LateEvents {
                if self.has_all_late_lines(open, scene) {
                    steps.push(self.close(open, CloseReason::AllTold, incidents, scene));
                }
            } else if found.contains(&open.number) || has_got_worse(open, findings) {
                self.end_healthy_time(open.number, scene);
            } else if let Some(why) = self.is_over(open, hides_what_ends(open), scene) {
                steps.push(self.close(open, why, incidents, scene));
            }
        }
        steps
    }

    fn close(
        &mut self,
        open: &Incident,
        why: CloseReason,
        incidents: &Incidents,
        scene: &Scene<'_>,
    ) -> (Number, IncidentStep) {
        let (number, since_unix_ms) = (open.number, open.since_unix_ms());
        self.end_healthy_time(number, scene);
        self.changed_ms.remove(&number);
        self.pending_text.remove(&number);
        let open_ms = scene.now.unix_ms.saturating_sub(since_unix_ms);
        let extra_ms = self.extra_ms.remove(&number).unwrap_or_default();
        // A warning that lasts for weeks is not the cause of every crash meanwhile.
        let all = incidents.open().chain(incidents.closed());
        let group = all.filter(|one| one.number == number || one.under == Some(number));
        let critical = group.filter(|one| one.said.severity == Severity::Critical);
        let nodes = critical.flat_map(|one| &one.said.nodes).collect();
        let impact = Impact {
            lasted_ms: open_ms.saturating_add(extra_ms).max(0),
            cost: self.costs.cost(&nodes, since_unix_ms),
        };
        (number, IncidentStep::Closed { why, impact })
    }

    /// Ends the time in which an incident's fault is known to be absent.
    fn end_healthy_time(&mut self, number: Number, scene: &Scene<'_>) {
        if let Some(since_ms) = self.missing_ms.remove(&number) {
            let healthy_ms = scene.now.mono_ms.saturating_sub(since_ms);
            let extra_ms = self.extra_ms.entry(number).or_default();
            *extra_ms = extra_ms.saturating_sub_unsigned(healthy_ms);
        }
    }

    /// Applies changes of cause. An incident moves under a cause at once, but leaves one only after
    /// a delay: when nodes come and go, the extent of a cause varies. Meanwhile its cause cannot
    /// move under it, which would hide both.
    fn settled(
        &mut self,
        incidents: &Incidents,
        moves: Vec<Move>,
        scene: &Scene<'_>,
    ) -> Vec<(Number, IncidentStep)> {
        let now_ms = scene.now.mono_ms;
        let before = std::mem::take(&mut self.leaves_ms);
        let mut places = CauseTree::from_incidents(incidents);
        let mut settled = Vec::new();
        for Move { number, cause } in moves {
            let since = before.get(&number).copied().unwrap_or(now_ms);
            let is_soon = now_ms < since.saturating_add(LEAVES_MS);
            if places.is_hidden(number) && is_soon {
                self.leaves_ms.insert(number, since);
            } else if places.go(number, cause) {
                settled.push((number, IncidentStep::Under { cause }));
            }
        }
        settled
    }

    /// The findings that cannot open an incident yet, because they or their causes are too new.
    fn unsettled<'a>(
        &mut self,
        incidents: &Incidents,
        findings: &'a [Finding],
        causes: &Causes<'_>,
        scene: &Scene<'_>,
    ) -> BTreeSet<(RuleId, &'a Element)> {
        let now_ms = scene.now.mono_ms;
        let keys = findings
            .iter()
            .map(|finding| (finding.rule, finding.subject.clone()));
        let before = std::mem::take(&mut self.found_ms);
        let since = |key: Key| {
            let since = before.get(&key).copied().unwrap_or(now_ms);
            (key, since)
        };
        self.found_ms = keys.map(since).collect();
        let is_open = |finding: &Finding| {
            let about = incidents.about(finding.rule, &finding.subject);
            about.is_some_and(Incident::is_open)
        };
        let unopened = findings.iter().filter(|finding| !is_open(finding));
        self.intermittent.update(unopened, now_ms);
        let found_for_ms = |finding: &Finding| self.found_for_ms(finding, scene);
        let settles_ms = |finding: &Finding| finding.delay.ms().max(self.window_ms);
        let is_settled = |finding: &Finding| found_for_ms(finding) >= settles_ms(finding);
        let will_be = findings
            .iter()
            .filter(|finding| !is_open(finding) && !is_settled(finding));
        let left_ms =
            will_be.map(|finding| settles_ms(finding).saturating_sub(found_for_ms(finding)));
        let settled_ms = left_ms.min().map(|left_ms| now_ms.saturating_add(left_ms));
        let is_settled = |finding: &Finding| {
            is_settled(finding) && is_confirmed(finding, found_for_ms(finding), scene)
        };
        let cause_settles = |finding: &Finding| {
            let cause = causes.cause_of(finding);
            cause.is_some_and(|cause| !is_open(cause) && !is_settled(cause))
        };
        let waits = |finding: &&Finding| {
            let longest_ms = match finding.rule.urgency {
                Urgency::AtOnce => URGENT_CAUSE_SETTLES_MS,
                Urgency::IfItLasts | Urgency::WeakPoint => CAUSE_SETTLES_MS,
            };
            !is_settled(finding) || (found_for_ms(finding) < longest_ms && cause_settles(finding))
        };
        let unsettled = findings.iter().filter(waits);
        let unsettled = unsettled.filter(|finding| !self.intermittent.is_settled(finding));
        let unsettled = unsettled.map(Finding::key).collect();
        self.settled_ms = settled_ms;
        unsettled
    }

    fn still(
        &mut self,
        open: &Incident,
        finding: &Finding,
        scene: &Scene<'_>,
    ) -> Option<(Number, IncidentStep)> {
        let current = details(finding);
        if open.said == current {
            self.pending_text.remove(&open.number);
            return None;
        }
        let now_ms = scene.now.mono_ms;
        let last = self.changed_ms.get(&open.number);
        let is_soon = last.is_some_and(|last| now_ms < last.saturating_add(CHANGES_EVERY_MS));
        if open.said.severity == current.severity && is_soon {
            return None;
        }
        // Skip transient texts. A text that never stops changing is still stored now and then.
        let (words, since) = self
            .pending_text
            .entry(open.number)
            .or_insert((current.text.clone(), now_ms));
        if *words != current.text {
            let began = last.copied().unwrap_or(*since);
            (*words, *since) = (current.text.clone(), now_ms);
            if now_ms < began.saturating_add(CHANGES_EVERY_MS) {
                return None;
            }
        } else if now_ms < since.saturating_add(finding.delay.max(Delay::CONFIRM).ms()) {
            return None;
        }
        self.pending_text.remove(&open.number);
        self.changed_ms.insert(open.number, now_ms);
        Some((open.number, IncidentStep::Changed { said: current }))
    }

    fn has_all_late_lines(&mut self, open: &Incident, scene: &Scene<'_>) -> bool {
        let (now_ms, count) = (scene.now.mono_ms, open.history.told);
        let seen = self
            .late_counts
            .entry(open.number)
            .or_insert((count, now_ms));
        if seen.0 != count {
            *seen = (count, now_ms);
        }
        let is_calm = now_ms >= seen.1.saturating_add(CALM_MS);
        if is_calm {
            self.late_counts.remove(&open.number);
        }
        is_calm
    }

    /// Whether the incident rests on a rate from before a restart, which is not known again yet.
    fn is_recounting(&self, open: &Incident, scene: &Scene<'_>) -> bool {
        let window_ms = RATE_WINDOW_MS.max(u64::from(scene.thresholds.flap_window_s) * 1_000);
        open.rule.input == RuleInput::Rates
            && self.began.is_some_and(|(at_ms, last)| {
                open.number <= last && scene.now.mono_ms < at_ms.saturating_add(window_ms)
            })
    }

    fn is_over(
        &mut self,
        open: &Incident,
        hides_what_ends: bool,
        scene: &Scene<'_>,
    ) -> Option<CloseReason> {
        let rests_on = &open.said.rests_on;
        let is_gone = |node| scene.cluster.gone.contains(node);
        if !rests_on.is_empty() && rests_on.iter().all(|(node, _)| is_gone(node)) {
            return Some(CloseReason::NodeGone);
        }
        if !is_known(open, scene) || self.is_recounting(open, scene) {
            self.end_healthy_time(open.number, scene);
            return None;
        }
        let now_ms = scene.now.mono_ms;
        let since = *self.missing_ms.entry(open.number).or_insert(now_ms);
        let waits = now_ms < since.saturating_add(OUTLIVES_MS) && hides_what_ends;
        let calm_ms = if open.returns_within(RETURN_MS, scene.now.unix_ms) >= FLAPS {
            RETURN_MS.unsigned_abs()
        } else {
            CALM_MS
        };
        (now_ms >= since.saturating_add(calm_ms) && !waits).then_some(CloseReason::NotFoundAnyMore)
    }
}

/// Whether the incident's subject now has a more severe fault. Its own rule can then find nothing,
/// as in a degraded bond that loses its last port.
fn has_got_worse(open: &Incident, findings: &[Finding]) -> bool {
    // A node or a cluster can have unrelated faults.
    if matches!(open.subject, Element::Cluster | Element::Node(_)) {
        return false;
    }

    findings.iter().any(|finding| {
        finding.severity > open.said.severity
            && (finding.subject == open.subject || finding.takes.contains(&open.subject))
    })
}

/// Whether the facts that an incident is based on are read and fresh. An incident without such
/// facts can never close, unless it is based on the collector's own records.
fn is_known(open: &Incident, scene: &Scene<'_>) -> bool {
    match open.rule.input {
        RuleInput::Leases => return scene.leases.is_some(),
        RuleInput::Identities => return true,
        RuleInput::Monitoring => {
            let status = scene.health().status(&open.subject);
            return status.is_absent || status.state.is_usable();
        }
        RuleInput::Facts
        | RuleInput::Rates
        | RuleInput::Quorate
        | RuleInput::Guests
        | RuleInput::LateEvents => {}
    }
    let is_read = |(node, family): &(_, _)| {
        let fresh = scene.node(node);
        fresh.is_some_and(|node| {
            has_answer(&node, *family) && is_witness(&node, open.rule.input, scene)
        })
    };
    let rests_on = &open.said.rests_on;
    // A revoked node reports no more, so the other witnesses decide.
    let is_revoked = |node| {
        let known = scene.cluster.nodes.get(node);
        known.is_some_and(|node| node.seen.hearing == Hearing::Revoked)
    };
    let mut others = rests_on
        .iter()
        .filter(|(node, _)| !scene.cluster.gone.contains(node) && !is_revoked(node));
    !rests_on.iter().all(|(node, _)| is_revoked(node))
        && !rule::may_persist(open.rule, &open.subject, &open.said.nodes, scene)
        && if open.said.is_over_by_any {
            others.any(is_read)
        } else {
            others.all(is_read)
        }
}

/// Whether the fact has the parts in which rules look for faults. An absent fact counts, because
/// what is not installed has no fault.
fn has_answer(node: &FreshNode<'_>, family: Family) -> bool {
    let Some(standing) = node.fact(family).map(|fact| fact.standing()) else {
        return false;
    };
    let is_whole = standing.problems.is_empty();
    let has_parts = match family {
        Family::Ha => node.ha().is_none_or(|ha| ha.manager.is_some() || is_whole),
        Family::Storage => node.storage().is_none_or(|storage| {
            storage.inactive.is_some() || (storage.configured.is_none() && is_whole)
        }),
        Family::Ceph => node.ceph().is_none_or(|ceph| {
            ceph.monitors_down().is_some()
                && ceph.daemons.is_some()
                && ceph.osds_down.is_some()
                && ceph.pgmap.is_some()
                && ceph.slow_heartbeats.is_some()
        }),
        _ => true,
    };
    // Without pmxcfs, what is configured in /etc/pve can look uninstalled.
    let needs_pmxcfs = matches!(family, Family::Ha | Family::Storage | Family::Ceph);
    standing.failed.is_none() && has_parts && !(needs_pmxcfs && node.has_failed(Family::Members))
}

/// Whether a rule with this input would find its fault in the node's report.
fn is_witness(node: &FreshNode<'_>, input: RuleInput, scene: &Scene<'_>) -> bool {
    match input {
        RuleInput::Quorate => {
            let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
            // A node that is no longer part of a cluster never gets quorum again.
            let conf = node.fact(Family::CorosyncConf);
            let is_standalone = conf.is_some_and(|it| *it == Family::CorosyncConf.absent());
            let is_quorate = witness::is_among(node, &witness::quorate(&nodes));
            (is_quorate || is_standalone) && !node.has_failed(Family::Members)
        }
        RuleInput::Guests => !node.has_failed(Family::Members) && !node.has_failed(Family::Guests),
        RuleInput::Facts
        | RuleInput::Rates
        | RuleInput::Leases
        | RuleInput::Identities
        | RuleInput::Monitoring
        | RuleInput::LateEvents => true,
    }
}

fn returns(over: &Incident, scene: &Scene<'_>) -> bool {
    let closed = over.closed_unix_ms.unwrap_or_default();
    super::is_recent(closed, RETURN_MS, scene.now.unix_ms)
}

fn opened(finding: &Finding) -> IncidentStep {
    IncidentStep::Opened {
        rule: finding.rule,
        subject: finding.subject.clone(),
        said: details(finding),
    }
}

fn details(finding: &Finding) -> IncidentDetails {
    let rests_on = finding.evidence.iter();
    IncidentDetails {
        severity: finding.severity,
        text: finding.text.clone(),
        recovery: finding.recovery.clone(),
        rests_on: rests_on
            .map(|evidence| (evidence.node.clone(), evidence.family))
            .chain(finding.other_inputs.iter().cloned())
            .collect(),
        nodes: finding.nodes.clone(),
        is_over_by_any: finding.is_over_by_any,
        recalls: finding.recalls.clone(),
    }
}
