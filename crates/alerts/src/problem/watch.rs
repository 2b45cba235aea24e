//! Decides the next transitions from the current findings.
//!
//! Findings are computed from scratch in each evaluation. They flicker, move to another subject
//! while a fault spreads, and vanish when their node goes silent. People need problems that stay
//! the same meanwhile. So each kind of change has a timer: to open, to leave a cause, to store a
//! new text, and to close. Bad news counts soon, but good news must last.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::assignment::Assigner;
use super::cause::CauseFinder;
use super::cost::CostWatch;
use super::past::FindingPast;
use super::resolve::{RecoveryState, assess_recovery, missing_input_reason};
use super::share::OpenRecordQuota;
use super::wait::{Ages, WINDOW_MS};
use super::{
    Assignment, CloseReason, FindingRecord, Impact, ProblemDetails, ProblemStep, ProblemTransition,
    Problems, RETURN_MS, RecordId, is_cluster_wide, is_recent,
};
use facts::name::NodeName;
use health::fault::panic_guard::PanicGuard;
use health::words::News;
use health::world::delay::Delay;
use judge::finding::cause::Causes;
use judge::finding::{Finding, Severity};
use judge::rule;
use judge::scene::Scene;

/// The time for which a finding must be absent before it closes. A fault that returns sooner sends
/// neither a RESOLVED nor a second alert. The number is a judgement. The price: each RESOLVED is
/// this much late (scenario `switch-blinks`).
const MIN_ABSENCE_MS: u64 = 30_000;
/// The number of reopenings within [`RETURN_MS`] at which a finding counts as flapping. It then
/// closes only after it has been absent for [`RETURN_MS`] (test
/// `flapping_fault_stays_one_open_problem`).
const FLAPS: usize = 3;
/// The longest time that a vanished finding waits for its degraded element. Flaps and errors are
/// forgotten sooner, so an element that is still degraded has another fault (test
/// `fault_of_a_degraded_element_is_explained_and_ends_without_good_news`).
const DEGRADED_MS: u64 = 900_000;
/// The minimum interval between two stored changes of a finding's text. A change of severity or
/// prediction is stored at once.
const CHANGES_EVERY_MS: u64 = 600_000;

/// The longest time that a cause stays open waiting for its effects to close. It closes after them
/// so that no effect shows up as a separate problem. The number is a judgement.
pub(crate) const OUTLIVES_MS: u64 = 150_000;

/// How long a finding must no longer be explained by its cause before it is detached from it.
/// [`ProblemWatch::change_causes`] says why. The number is a judgement.
const LEAVES_MS: u64 = 12_000;
/// A smaller difference between the two clocks does not count as a jump.
const CLOCK_JUMP_MS: u64 = 1_000;

/// The time over which rules count errors and retransmissions.
const RATE_WINDOW_MS: u64 = 600_000;

/// Decides when findings open, change, move and close. It holds the timers between two evaluations;
/// losing them in a restart is harmless.
#[derive(Debug, Clone)]
pub struct ProblemWatch {
    ages: Ages,
    /// The monotonic time of the first update, and the last finding from before it.
    began: Option<(u64, RecordId)>,
    /// The monotonic time at which the next new finding becomes old enough to open a problem.
    settled_ms: Option<u64>,
    past: FindingPast,
    /// The wall clock minus the monotonic clock, at the last update.
    clock_offset_ms: Option<i64>,
    costs: CostWatch,
    timers: BTreeMap<RecordId, Timers>,
}

/// The timers of one open finding, on the monotonic clock.
#[derive(Debug, Clone, Default)]
struct Timers {
    /// What is known about the finding, unless it is found.
    recovery: Option<RecoveryState>,
    /// Since when the finding has not been found, although its element is usable.
    missing_ms: Option<u64>,
    /// How much longer the finding lasted than it has been open: the time in which it settled, minus
    /// the healthy time and the jumps of the wall clock since.
    extra_ms: i64,
    changed_ms: Option<u64>,
    /// The new text that is not stored yet, and when it appeared.
    pending_text: Option<(News, u64)>,
    /// Since when the finding has been about to leave its cause.
    leaves_ms: Option<u64>,
    /// The number of journal lines that arrived late, and when it last changed.
    late_count: Option<(u64, u64)>,
}

/// The transitions of one update, and the state after them.
struct Draft<'a> {
    problems: Cow<'a, Problems>,
    transitions: Vec<ProblemTransition>,
    at_unix_ms: i64,
}

impl Draft<'_> {
    /// Records a transition and applies it to the working copy of the problems.
    fn push(&mut self, record: RecordId, assignment: Assignment, step: ProblemStep) {
        let transition = ProblemTransition {
            record,
            assignment,
            at_unix_ms: self.at_unix_ms,
            step,
        };
        self.problems.to_mut().apply(&transition);
        self.transitions.push(transition);
    }

    /// Adds steps that leave their findings in place.
    fn push_in_place(&mut self, steps: Vec<(RecordId, ProblemStep)>) {
        for (id, step) in steps {
            if let Some(assignment) = self.problems.get(id).map(|record| record.assignment) {
                self.push(id, assignment, step);
            }
        }
    }
}

impl Default for ProblemWatch {
    fn default() -> Self {
        Self::waiting(WINDOW_MS)
    }
}

impl ProblemWatch {
    /// Creates a watch that opens no finding until its finding is `window_ms` old.
    pub fn waiting(window_ms: u64) -> Self {
        Self {
            ages: Ages::new(window_ms),
            began: None,
            settled_ms: None,
            past: FindingPast::default(),
            clock_offset_ms: None,
            costs: CostWatch::default(),
            timers: BTreeMap::new(),
        }
    }

    /// The time at which to evaluate again, even if no report arrives.
    pub fn settled_ms(&self) -> Option<u64> {
        self.settled_ms
    }

    /// Returns the open findings whose element works again. They will close unless they come back.
    ///
    /// One finding can turn into another, such as a dead link into a one-way link. A finding is
    /// therefore left out while a newer one is found.
    pub fn recovering(&self, problems: &Problems, findings: &[Finding]) -> BTreeSet<RecordId> {
        let mut newest_ms = None;
        for finding in self.past.without_outdated(findings).iter() {
            if finding.severity > Severity::Info {
                let record = problems.open_record_for(finding);
                newest_ms =
                    newest_ms.max(Some(record.map_or(i64::MAX, FindingRecord::since_unix_ms)));
            }
        }

        let mut recovering = BTreeSet::new();
        for record in problems.open() {
            let timers = self.timers.get(&record.id);
            let works = timers.is_some_and(Timers::element_works);
            if works && newest_ms < Some(record.opened_unix_ms) {
                recovering.insert(record.id);
            }
        }
        recovering
    }

    /// Returns the open findings that are not found now and still cannot close, each with the reason.
    pub fn unconfirmed(&self) -> BTreeMap<RecordId, String> {
        let mut reasons = BTreeMap::new();
        for (id, timers) in &self.timers {
            if let Some(RecoveryState::Degraded(why) | RecoveryState::Unconfirmed(why)) =
                &timers.recovery
            {
                reasons.insert(*id, why.clone());
            }
        }
        reasons
    }

    /// Evaluates all rules, and sets `is_settling` on the findings that are too new to report.
    pub fn findings(&self, problems: &Problems, scene: &Scene<'_>) -> Vec<Finding> {
        let mut findings = rule::findings(scene);
        for finding in &mut findings {
            finding.is_settling = problems.open_record_for(finding).is_none()
                && self.ages.found_for_ms(finding, scene) < finding.delay.ms();
        }
        findings
    }

    /// Returns the next transitions, in order. The caller stores them and then applies them.
    pub fn update(
        &mut self,
        problems: &Problems,
        findings: &[Finding],
        scene: &Scene<'_>,
    ) -> Vec<ProblemTransition> {
        let now_ms = scene.now.mono_ms;
        self.began.get_or_insert((now_ms, problems.last_record));
        self.timers.retain(|id, _| problems.open.contains_key(id));
        self.compensate_clock_jump(problems, scene);

        self.past.record_counts(findings, problems, scene.now);
        let findings = &*self.past.without_outdated(findings);
        self.past.record_losses(findings, now_ms);

        let mut draft = Draft {
            problems: Cow::Borrowed(problems),
            transitions: Vec::new(),
            at_unix_ms: scene.now.unix_ms,
        };
        let mut finder = CauseFinder {
            findings,
            causes: Causes::among(findings),
            judged: BTreeSet::new(),
        };

        draft.push_in_place(self.node_reset_steps(problems, scene));
        let steps = self.update_open_records(&draft.problems, &mut finder, scene);
        draft.push_in_place(steps);

        self.open_new_records(&mut draft, &mut finder, scene);
        self.change_causes(&mut draft, &finder, now_ms);
        self.past.record_findings(&draft.problems, findings, now_ms);

        let steps = self.closing_steps(&draft.problems, scene);
        if !steps.is_empty() {
            draft.push_in_place(steps);
            // The effects of a closed cause would be sent as problems of their own, although another
            // cause explains them (recording `rollout-node-stays-away`).
            self.change_causes(&mut draft, &finder, now_ms);
        }
        self.regroup(&mut draft, &finder, now_ms);
        draft.transitions
    }

    /// Keeps a jump of the wall clock out of the durations of the open findings.
    fn compensate_clock_jump(&mut self, problems: &Problems, scene: &Scene<'_>) {
        let offset_ms = scene.now.unix_ms.saturating_sub_unsigned(scene.now.mono_ms);
        let before_ms = self.clock_offset_ms.replace(offset_ms).unwrap_or(offset_ms);
        let jump_ms = offset_ms.saturating_sub(before_ms);
        if jump_ms.unsigned_abs() < CLOCK_JUMP_MS {
            return;
        }

        for record in problems.open() {
            let timers = self.timers.entry(record.id).or_default();
            timers.extra_ms = timers.extra_ms.saturating_sub(jump_ms);
        }
    }

    /// Records each node that has just booted after a reset, in the critical findings that affect it.
    fn node_reset_steps(
        &mut self,
        problems: &Problems,
        scene: &Scene<'_>,
    ) -> Vec<(RecordId, ProblemStep)> {
        let open = problems.open();
        let predictions =
            Vec::from_iter(open.filter_map(|record| record.details.prediction.as_deref()));

        let mut steps = Vec::new();
        for node in self.costs.update(scene, &predictions) {
            for record in problems.open() {
                if is_affected_by_reset(record, &node) {
                    steps.push((record.id, ProblemStep::Reset { node: node.clone() }));
                }
            }
        }
        steps
    }

    /// Updates the timers of the open findings, and returns the steps that change their details.
    fn update_open_records(
        &mut self,
        problems: &Problems,
        finder: &mut CauseFinder<'_>,
        scene: &Scene<'_>,
    ) -> Vec<(RecordId, ProblemStep)> {
        let now_ms = scene.now.mono_ms;
        let mut changes = Vec::new();
        for finding in finder.findings {
            if let Some(record) = problems.open_record_for(finding) {
                finder.judged.insert(record.id);
                let timers = self.timers.entry(record.id).or_default();
                timers.set_recovery(None, now_ms);
                if let Some(details) = timers.details_to_store(record, finding, now_ms) {
                    changes.push((record.id, ProblemStep::Changed { details }));
                }
            }
        }

        for record in problems.open() {
            if finder.judged.contains(&record.id) || record.is_history() {
                continue;
            }

            let assessed = PanicGuard::default().run("recovery", || {
                let is_judged = !rule::has_panicked(finder.findings);
                is_judged.then(|| self.assess_recovery(record, problems, finder, scene))
            });
            let recovery = assessed.unwrap_or_else(|| {
                RecoveryState::Unconfirmed("a bug in Quorate can hide it".to_owned())
            });
            let timers = self.timers.entry(record.id).or_default();
            timers.set_recovery(Some(recovery), now_ms);
            if let Some(details) = details_after_prediction(record, scene) {
                changes.push((record.id, ProblemStep::Changed { details }));
            }

            // Planned work that can no longer be confirmed must stop hiding its effects.
            if record.is_plan() && missing_input_reason(record, scene).is_some() {
                finder.judged.insert(record.id);
            }
        }
        changes
    }

    /// Judges whether a vanished finding has recovered. A collector that has restarted counts flaps
    /// and errors from zero, so a count stays unconfirmed for one counting window (test
    /// `restart_does_not_resolve_a_rate_before_it_is_counted_again`).
    fn assess_recovery(
        &self,
        record: &FindingRecord,
        problems: &Problems,
        finder: &CauseFinder<'_>,
        scene: &Scene<'_>,
    ) -> RecoveryState {
        if record.assignment.under.is_none()
            && let Some(last) = self.past.last_finding(record)
            && let Some(successor) = finder.successor(last)
            && problems.open_record_for(successor).is_none()
        {
            return RecoveryState::Unconfirmed(successor.news.cause.clone());
        }

        let is_recounting = record.details.is_count
            && self.began.is_some_and(|(at_ms, last)| {
                record.id <= last && scene.now.mono_ms < at_ms.saturating_add(RATE_WINDOW_MS)
            });

        if is_recounting {
            return RecoveryState::Unconfirmed(
                "the collector has restarted, and counts again".to_owned(),
            );
        }
        assess_recovery(record, scene)
    }

    /// Opens or reopens a problem for each finding that is old enough.
    fn open_new_records(
        &mut self,
        draft: &mut Draft<'_>,
        finder: &mut CauseFinder<'_>,
        scene: &Scene<'_>,
    ) {
        let mut ready = self.ready_findings(&draft.problems, finder, scene);
        // A finding needs the assignment of its cause, and of a cluster-wide finding.
        ready.sort_by_cached_key(|finding| {
            let is_wide = is_cluster_wide(finding.rule, &finding.subject, finding.severity);
            (finder.causes.cause_of(finding).is_some(), !is_wide)
        });

        let long_absent = self.long_absent_records(scene.now.mono_ms);
        for finding in ready {
            let problems = &*draft.problems;
            let earlier = problems.about(finding.rule, &finding.subject);
            // A rule can report one subject twice.
            if earlier.is_some_and(FindingRecord::is_open) {
                continue;
            }
            let earlier = earlier.filter(|record| can_reopen(record, scene));
            let assignment = self
                .assigner(draft, finder, &long_absent)
                .assign_new(finding, earlier);

            // A finding that returns in another problem is a new one, so that both keep their history.
            let earlier = earlier.filter(|record| record.assignment.problem == assignment.problem);
            let mut details = ProblemDetails::of(finding, earlier);
            details.head_start_ms = self.ages.lasted_ms(finding, scene.now.mono_ms);
            let (id, step) = match earlier {
                Some(record) => (record.id, ProblemStep::CameBack { details }),
                None => {
                    let (rule, subject) = (finding.rule, finding.subject.clone());
                    let step = ProblemStep::Opened {
                        rule,
                        subject,
                        details,
                    };
                    (problems.last_record + 1, step)
                }
            };
            draft.push(id, assignment, step);
            finder.judged.insert(id);

            let timers = Timers {
                extra_ms: self.ages.found_for_ms(finding, scene).cast_signed(),
                ..Timers::default()
            };
            self.timers.insert(id, timers);
        }
    }

    /// Returns the findings that are not open yet, and can open now.
    fn ready_findings<'a>(
        &mut self,
        problems: &Problems,
        finder: &CauseFinder<'a>,
        scene: &Scene<'_>,
    ) -> Vec<&'a Finding> {
        let now_ms = scene.now.mono_ms;
        self.ages.update(finder.findings, now_ms);

        let mut new = Vec::from_iter(finder.findings);
        new.retain(|finding| problems.open_record_for(finding).is_none());

        let shortest_ms = new
            .iter()
            .map(|finding| self.ages.remaining_ms(finding, scene))
            .filter(|left_ms| *left_ms > 0)
            .min();
        self.settled_ms = shortest_ms.map(|left_ms| now_ms.saturating_add(left_ms));

        new.retain(|finding| self.ages.can_open(finding, &finder.causes, problems, scene));
        if new.is_empty() {
            return new;
        }

        let mut quota = OpenRecordQuota::from_problems(problems);
        new.retain(|finding| quota.try_reserve(finding));
        new
    }

    /// Applies changes of cause. A finding moves under a cause at once, but leaves one only after a
    /// delay: when nodes come and go, the extent of a cause varies. Meanwhile its cause cannot move
    /// under it, which would hide both.
    fn change_causes(&mut self, draft: &mut Draft<'_>, finder: &CauseFinder<'_>, now_ms: u64) {
        let changes = finder.cause_changes(&draft.problems, &self.past);
        for (id, timers) in &mut self.timers {
            if !changes.iter().any(|(changed, _)| changed == id) {
                timers.leaves_ms = None;
            }
        }

        for (id, under) in changes {
            let problems = &*draft.problems;
            let Some(record) = problems.get(id) else {
                continue;
            };

            let timers = self.timers.entry(id).or_default();
            let since_ms = *timers.leaves_ms.get_or_insert(now_ms);
            if record.assignment.under.is_some() && now_ms < since_ms.saturating_add(LEAVES_MS) {
                continue;
            }
            timers.leaves_ms = None;

            let mut assignment = record.assignment;
            if let Some(cause) = under.and_then(|cause| problems.get(cause)) {
                let is_cycle = problems.cause_chain(cause).any(|above| above.id == id);
                if is_cycle {
                    continue;
                }
                assignment = record.assignment_in(cause.assignment.problem);
            }
            draft.push(
                id,
                Assignment {
                    under,
                    ..assignment
                },
                ProblemStep::Moved,
            );
        }
    }

    /// Returns the steps that close findings.
    fn closing_steps(
        &mut self,
        problems: &Problems,
        scene: &Scene<'_>,
    ) -> Vec<(RecordId, ProblemStep)> {
        let mut steps = Vec::new();
        for record in problems.open() {
            let why = if record.is_history() {
                let timers = self.timers.entry(record.id).or_default();
                let is_complete = timers.has_all_late_lines(record, scene.now.mono_ms);
                is_complete.then_some(CloseReason::AllTold)
            } else {
                self.close_reason(record, problems, scene)
            };

            if let Some(why) = why {
                let impact = self.closing_impact(record, problems, scene);
                steps.push((record.id, ProblemStep::Closed { why, impact }));
            }
        }

        for (id, _) in &steps {
            self.timers.remove(id);
        }
        steps
    }

    /// Returns why an open finding can close now, or `None` if it must stay open.
    fn close_reason(
        &self,
        record: &FindingRecord,
        problems: &Problems,
        scene: &Scene<'_>,
    ) -> Option<CloseReason> {
        let timers = self.timers.get(&record.id)?;
        // A finding that is still found has no recovery state.
        timers.recovery.as_ref()?;

        let (inputs, gone) = (&record.details.rests_on, &scene.cluster.gone);
        if !inputs.is_empty() && inputs.iter().all(|(node, _)| gone.contains(node)) {
            return Some(CloseReason::NodeGone);
        }

        let now_ms = scene.now.mono_ms;
        let missing_for_ms = now_ms.saturating_sub(timers.missing_ms?);
        if !timers.element_works() {
            return (missing_for_ms >= DEGRADED_MS).then_some(CloseReason::StillDegraded);
        }

        let min_absence_ms = if record.returns_within(RETURN_MS, scene.now.unix_ms) >= FLAPS {
            RETURN_MS.unsigned_abs()
        } else {
            MIN_ABSENCE_MS
        };
        if missing_for_ms < min_absence_ms {
            return None;
        }
        if missing_for_ms < OUTLIVES_MS && self.has_ending_effect(record, problems) {
            return None;
        }
        Some(CloseReason::NotFoundAnyMore)
    }

    /// Whether an effect of the finding is still open, but no longer found.
    fn has_ending_effect(&self, record: &FindingRecord, problems: &Problems) -> bool {
        problems
            .under(record.id)
            .filter_map(|effect| self.timers.get(&effect.id))
            .any(|timers| timers.recovery.is_some())
    }

    /// Computes how long a closing finding lasted, and the node restarts and guest downtime that it
    /// caused.
    fn closing_impact(
        &self,
        record: &FindingRecord,
        problems: &Problems,
        scene: &Scene<'_>,
    ) -> Impact {
        let mut timers = self.timers.get(&record.id).cloned().unwrap_or_default();
        let remains = match timers.recovery.take() {
            Some(RecoveryState::Works { remains } | RecoveryState::Degraded(remains)) => remains,
            Some(RecoveryState::Unconfirmed(_)) | None => String::new(),
        };
        timers.set_recovery(None, scene.now.mono_ms);

        // A warning that lasts for weeks is not the cause of every crash meanwhile.
        let mut nodes = BTreeSet::new();
        for member in problems.records() {
            let is_member = member.id == record.id || member.assignment.under == Some(record.id);
            if is_member && member.details.severity == Severity::Critical {
                nodes.extend(&member.details.nodes);
            }
        }

        let open_ms = scene.now.unix_ms.saturating_sub(record.since_unix_ms());
        Impact {
            lasted_ms: open_ms.saturating_add(timers.extra_ms).max(0),
            cost: self
                .costs
                .restart_cost_since(&nodes, record.since_unix_ms()),
            remains,
        }
    }

    /// Moves the open findings to the problems that they belong to now.
    fn regroup(&self, draft: &mut Draft<'_>, finder: &CauseFinder<'_>, now_ms: u64) {
        let long_absent = self.long_absent_records(now_ms);

        // Effects follow their causes.
        let open = draft.problems.open();
        let mut order =
            Vec::from_iter(open.map(|record| (record.assignment.under.is_some(), record.id)));
        order.sort_unstable();

        for (_, id) in order {
            let Some(record) = draft.problems.get(id) else {
                continue;
            };
            let timers = self.timers.get(&id);
            let is_ending = timers.is_some_and(|timers| timers.missing_ms.is_some());

            let assignment = self
                .assigner(draft, finder, &long_absent)
                .assign_open(record, is_ending);
            if assignment != record.assignment {
                draft.push(id, assignment, ProblemStep::Moved);
            }
        }
    }

    fn assigner<'a>(
        &'a self,
        draft: &'a Draft<'_>,
        finder: &'a CauseFinder<'a>,
        long_absent: &'a BTreeSet<RecordId>,
    ) -> Assigner<'a> {
        Assigner {
            problems: &draft.problems,
            finder,
            past: &self.past,
            long_absent,
            now_unix_ms: draft.at_unix_ms,
        }
    }

    /// Returns the findings that have been absent for long enough to close.
    fn long_absent_records(&self, now_ms: u64) -> BTreeSet<RecordId> {
        let mut long_absent = BTreeSet::new();
        for (id, timers) in &self.timers {
            let since_ms = timers.missing_ms.unwrap_or(now_ms);
            if now_ms.saturating_sub(since_ms) >= MIN_ABSENCE_MS {
                long_absent.insert(*id);
            }
        }
        long_absent
    }
}

impl Timers {
    /// Records what is known about the finding now. `None` means that it is found.
    fn set_recovery(&mut self, recovery: Option<RecoveryState>, now_ms: u64) {
        match recovery {
            Some(RecoveryState::Works { .. } | RecoveryState::Degraded(_)) => {
                self.missing_ms.get_or_insert(now_ms);
            }
            Some(RecoveryState::Unconfirmed(_)) | None => {
                let healthy_ms = now_ms.saturating_sub(self.missing_ms.take().unwrap_or(now_ms));
                self.extra_ms = self.extra_ms.saturating_sub_unsigned(healthy_ms);
            }
        }
        self.recovery = recovery;
    }

    fn element_works(&self) -> bool {
        matches!(self.recovery, Some(RecoveryState::Works { .. }))
    }

    /// Returns the details of a finding that is still found, if they must be stored again. What it has
    /// touched is stored at once, because that can pass before its text has settled.
    fn details_to_store(
        &mut self,
        record: &FindingRecord,
        finding: &Finding,
        now_ms: u64,
    ) -> Option<ProblemDetails> {
        let current = ProblemDetails::of(finding, Some(record));
        if self.is_change_due(record, &current, finding.delay, now_ms) {
            return Some(current);
        }

        (current.touched != record.details.touched).then(|| ProblemDetails {
            touched: current.touched,
            ..record.details.clone()
        })
    }

    /// Whether it is time to store other details than the finding has.
    fn is_change_due(
        &mut self,
        record: &FindingRecord,
        current: &ProblemDetails,
        delay: Delay,
        now_ms: u64,
    ) -> bool {
        if record.details == *current {
            self.pending_text = None;
            return false;
        }

        let is_minor = record.details.severity == current.severity
            && record.details.prediction.is_some() == current.prediction.is_some();
        let is_soon = self
            .changed_ms
            .is_some_and(|last_ms| now_ms < last_ms.saturating_add(CHANGES_EVERY_MS));
        if is_minor && is_soon {
            return false;
        }

        // Harm can come and go while its cause stays, as that of a loop does.
        let ends_harm =
            current.severity == Severity::Info && record.details.severity > Severity::Info;
        let least = if ends_harm {
            Delay::LASTING
        } else {
            Delay::CONFIRM
        };

        // Skip transient texts. A text that never stops changing is still stored now and then.
        let (text, since_ms) = self
            .pending_text
            .get_or_insert_with(|| (current.news.clone(), now_ms));
        let due_ms = if *text == current.news {
            since_ms.saturating_add(delay.max(least).ms())
        } else {
            let began_ms = self.changed_ms.unwrap_or(*since_ms);
            (*text, *since_ms) = (current.news.clone(), now_ms);
            began_ms.saturating_add(CHANGES_EVERY_MS)
        };
        if now_ms < due_ms {
            return false;
        }

        self.pending_text = None;
        self.changed_ms = Some(now_ms);
        true
    }

    /// Whether no late journal line has arrived for `MIN_ABSENCE_MS`. A new line restarts that
    /// timer.
    fn has_all_late_lines(&mut self, record: &FindingRecord, now_ms: u64) -> bool {
        self.late_count
            .take_if(|(count, _)| *count != record.history.told);
        let (_, since_ms) = self.late_count.get_or_insert((record.history.told, now_ms));
        now_ms >= since_ms.saturating_add(MIN_ABSENCE_MS)
    }
}

/// Returns the details of a vanished finding, once its prediction has ended.
fn details_after_prediction(record: &FindingRecord, scene: &Scene<'_>) -> Option<ProblemDetails> {
    let prediction = record.details.prediction.as_ref()?;
    let news = prediction.outcome(scene.cluster, scene.now, &record.resets)?;
    Some(ProblemDetails {
        news,
        prediction: None,
        ..record.details.clone()
    })
}

/// Whether a watchdog reset of this node belongs in the finding's history.
fn is_affected_by_reset(record: &FindingRecord, node: &NodeName) -> bool {
    let prediction = record.details.prediction.as_ref();
    record.is_cluster_wide()
        || prediction.is_some_and(|prediction| prediction.boot_ids.contains_key(node))
        || (record.details.severity == Severity::Critical
            && !record.is_attached()
            && record.details.nodes.contains(node))
}

/// Whether the finding closed so recently that a returning finding reopens it.
fn can_reopen(record: &FindingRecord, scene: &Scene<'_>) -> bool {
    let closed_ms = record.closed_unix_ms.unwrap_or_default();
    is_recent(closed_ms, RETURN_MS, scene.now.unix_ms)
}
