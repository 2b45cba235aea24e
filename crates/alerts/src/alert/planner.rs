//! Plans the next messages for one receiver, by comparing what it should know with what it was
//! already sent. Each problem has one thread, which a route can share among several.
//!
//! One outage yields many findings over minutes, and their cause is often found last. A
//! notification for each would bury the one that matters. A single one would hide that a dead
//! switch has since cost quorum. So an open thread notifies again only for news that is worse or
//! unrelated, and edits its last message for the rest. Most of this file decides what counts as
//! worse. Scenario `stall-of-eight` has several of the cases in one outage.

use std::collections::{BTreeMap, BTreeSet};

use super::compose::{Composer, news_of};
use super::lead::{Lead, LeadSelector};
use super::message::{Alarm, Message, MessageKind};
use super::policy::Route;
use super::{Alerts, MAX_PENDING, PendingMessage, Thread};
use crate::problem::wait::CAUSE_SETTLES_MS;
use crate::problem::{
    FindingRecord, Number, OUTLIVES_MS, Problems, RETURN_MS, RecordGroup, RecordId, is_recent,
};
use health::element::Element;
use health::state::Harm;
use health::words::Loss;
use health::world::votes::PartitionVotes;
use judge::finding::{Finding, Severity};
use judge::maintenance::record::rollout::Rollout;
use judge::rule::InMaintenance;

/// How long a finding that has reopened before must stay closed until it is announced as resolved.
/// A finding that comes and goes every few minutes thus causes one message, not many (test
/// `resolved_message_is_delayed_for_a_reopened_problem`). The price: the RESOLVED of a second
/// outage is this much late (scenario `quorum-lost-twice`).
const RESOLVE_DELAY_MS: i64 = 300_000;
/// The minimum interval between two edits of a message. Alarms of several nodes within this time
/// also count as one event. The number is a judgement.
const CHANGES_EVERY_MS: i64 = 30_000;
/// During a cluster-wide finding, news that is not worse notifies at most once in this time. While
/// corosync stalls, pmxcfs hangs on one node after another for minutes (scenario `stall-of-eight`).
/// But Ceph can be down for hours, and must not hide all else for that long (test
/// `lasting_cluster_wide_fault_does_not_hide_news_for_long`). The half hour is a judgement.
const CLUSTER_WIDE_QUIET_MS: i64 = 1_800_000;
/// Replaces it for critical findings that have nothing to do with the cluster-wide one. When power
/// returns, several of them can thus share a message (test
/// `unrelated_faults_that_begin_together_share_a_message`).
const UNRELATED_QUIET_MS: i64 = 60_000;

/// The cluster state from which alert messages are computed.
#[derive(Debug, Clone, Copy)]
pub struct AlertInput<'a> {
    pub problems: &'a Problems,
    /// The current findings, which have the latest news.
    pub findings: &'a [Finding],
    pub cluster_name: &'a str,
    pub cluster_id: &'a str,
    /// The votes of each partition, the quorate one first. Empty if no node reports them.
    pub votes: &'a [PartitionVotes],
    /// The latest rollout.
    pub rollout: Option<&'a Rollout>,
    pub unix_ms: i64,
}

/// The next messages for one receiver, at most one for each thread. They have no id and no
/// receiver yet.
pub(super) fn plan_updates(
    alerts: &Alerts,
    receiver: &str,
    routes: &[&Route],
    input: &AlertInput<'_>,
    page: &str,
    groups: &[RecordGroup<'_>],
    muted: &BTreeSet<RecordId>,
) -> Vec<PendingMessage> {
    let mut pending = Vec::from_iter(alerts.pending());
    pending.retain(|queued| queued.to.contains(receiver));
    let critical = pending
        .iter()
        .filter(|queued| is_critical_notification(&queued.message));
    if critical.count() >= MAX_PENDING {
        return Vec::new();
    }

    let mut threads = BTreeMap::new();
    let mut in_threads = BTreeSet::new();
    for (head, thread) in alerts.threads_of(receiver) {
        if thread.last.kind == MessageKind::Progress {
            continue;
        }
        let thread = ThreadView::new(head, thread, input.problems);
        if !thread.sent.is_over {
            in_threads.extend(thread.members.iter().map(|record| record.id));
        }
        threads.insert(head, thread);
    }

    let selector = LeadSelector {
        routes,
        muted,
        in_threads,
        input,
    };
    let planner = Planner {
        muted,
        threads,
        suppressed_cluster_wide: selector.suppressed_cluster_wide(),
        input,
        composer: Composer { input, page },
    };

    let mut updates = planner.plan(&selector.select(groups));
    // A receiver that was down can have a queue full of warnings. They must not keep out a loss of
    // quorum (test `full_queue_holds_back_only_warnings`).
    if pending.len() >= MAX_PENDING {
        updates.retain(|update| is_critical_notification(&update.message));
    }
    updates
}

/// Whether the message is critical and notifies people, which an edit does not.
fn is_critical_notification(message: &Message) -> bool {
    message.severity == Severity::Critical
        && !matches!(message.kind, MessageKind::Changed | MessageKind::Located)
}

/// How well a subject tells a person where to go: not at all, to a machine, or to one part of it.
fn exactness(subject: &Element) -> u8 {
    match subject {
        Element::Iface(..) | Element::Vlan(..) | Element::Switch(_) | Element::SwitchLink(..) => 2,
        Element::Node(_) => 1,
        _ => 0,
    }
}

/// A thread, with the findings that it is still about.
struct ThreadView<'a> {
    head: RecordId,
    sent: &'a Thread,
    /// The finding in the headline of the last message.
    last: Option<&'a FindingRecord>,
    members: Vec<&'a FindingRecord>,
}

impl<'a> ThreadView<'a> {
    fn new(head: RecordId, sent: &'a Thread, problems: &'a Problems) -> Self {
        let last = problems.get(sent.last.record);
        let mut members = Vec::from_iter(sent.members.iter().filter_map(|id| problems.get(*id)));

        // A finding that has left the problem gets a thread of its own.
        if let Some(last) = last {
            members.retain(|record| {
                record.id == head || record.assignment.problem == last.assignment.problem
            });
        }
        Self {
            head,
            sent,
            last,
            members,
        }
    }

    /// Whether the thread is open and has a finding of this problem.
    fn is_open_for(&self, problem: Number) -> bool {
        let mut members = self.members.iter();
        !self.sent.is_over && members.any(|record| record.assignment.problem == problem)
    }

    fn has_lead(&self, lead: &Lead<'_>) -> bool {
        self.sent.members.contains(&lead.record.id)
    }

    /// Whether the lead is new here, and is the cause of what was sent so far.
    fn is_explained_by(&self, lead: &Lead<'_>) -> bool {
        let mut members = self.members.iter();
        !self.has_lead(lead)
            && members.any(|record| record.assignment.under == Some(lead.record.id))
    }
}

/// Returns the lead that a message about all of these is mainly about.
fn top_lead<'a, 'b>(leads: impl IntoIterator<Item = &'b Lead<'a>>) -> Option<&'b Lead<'a>> {
    leads
        .into_iter()
        .max_by_key(|lead| lead.record.precedence())
}

/// Decides the messages of one receiver.
struct Planner<'a> {
    muted: &'a BTreeSet<RecordId>,
    threads: BTreeMap<RecordId, ThreadView<'a>>,
    /// The problems whose cluster-wide findings this receiver does not get.
    suppressed_cluster_wide: BTreeSet<Number>,
    input: &'a AlertInput<'a>,
    composer: Composer<'a>,
}

impl Planner<'_> {
    /// Returns the messages that open, continue or end this receiver's threads, given the current
    /// leads.
    fn plan(&self, leads: &[Lead<'_>]) -> Vec<PendingMessage> {
        let targets = self.assign_threads(leads);

        let mut updates = Vec::new();
        for (head, own) in &targets {
            let Some(top) = top_lead(own.iter().copied()) else {
                continue;
            };
            updates.extend(match self.threads.get(head) {
                None => Some(self.open_thread(*head, own, top)),
                Some(thread) if thread.sent.is_over => Some(self.reopen_thread(thread, own, top)),
                Some(thread) => self.next_update(thread, own, top),
            });
        }

        for thread in self.threads.values() {
            if !thread.sent.is_over && !targets.contains_key(&thread.head) {
                updates.extend(self.end_thread(thread, leads));
            }
        }
        updates
    }

    /// Assigns each problem's leads to a thread. The key is the finding that started the thread.
    fn assign_threads<'a>(&self, leads: &'a [Lead<'a>]) -> BTreeMap<RecordId, Vec<&'a Lead<'a>>> {
        let mut by_problem: BTreeMap<Number, Vec<&Lead<'_>>> = BTreeMap::new();
        for lead in leads {
            let problem = lead.record.assignment.problem;
            by_problem.entry(problem).or_default().push(lead);
        }

        let mut targets: BTreeMap<RecordId, Vec<&Lead<'_>>> = BTreeMap::new();
        for (problem, leads) in by_problem {
            let Some(top) = top_lead(leads.iter().copied()) else {
                continue;
            };
            let head = self.existing_thread_for(problem, &leads);
            let head = head.unwrap_or(top.record.id);
            targets.entry(head).or_default().extend(leads);
        }
        targets
    }

    /// Returns the existing thread that a problem belongs in: its open one, else its last ended one.
    fn existing_thread_for(&self, problem: Number, leads: &[&Lead<'_>]) -> Option<RecordId> {
        if let Some(open) = self
            .threads
            .values()
            .find(|thread| thread.is_open_for(problem))
        {
            return Some(open.head);
        }

        for thread in self.threads.values().rev() {
            if thread.sent.is_over && leads.iter().any(|lead| thread.has_lead(lead)) {
                return Some(thread.head);
            }
        }
        None
    }

    /// Builds the first message of a new thread.
    fn open_thread(&self, head: RecordId, leads: &[&Lead<'_>], top: &Lead<'_>) -> PendingMessage {
        PendingMessage {
            id: 0,
            to: BTreeSet::new(),
            head,
            members: leads.iter().map(|lead| lead.record.id).collect(),
            ends_quietly: !top.route.sends_resolved || top.record.is_history(),
            message: self.composer.message(MessageKind::Opened, top, leads),
        }
    }

    /// Builds the message that an ended thread's problem has come back.
    fn reopen_thread(
        &self,
        thread: &ThreadView<'_>,
        leads: &[&Lead<'_>],
        top: &Lead<'_>,
    ) -> PendingMessage {
        // The end of a cluster-wide finding was announced, so its return is news again (test
        // `cluster_wide_fault_that_returns_after_resolved_notifies`).
        let mut update = self.build_update(MessageKind::Again, thread, top, leads);
        for record in &thread.members {
            if record.is_cluster_wide() && !record.is_open() {
                update.members.remove(&record.id);
            }
        }
        update
    }

    /// Returns the next message of an open thread, if one is due. In order of priority: worse news,
    /// the end, another problem, an edit, a reminder.
    fn next_update(
        &self,
        thread: &ThreadView<'_>,
        leads: &[&Lead<'_>],
        top: &Lead<'_>,
    ) -> Option<PendingMessage> {
        let (now, sent) = (self.input.unix_ms, thread.sent);

        let worse = leads.iter().filter(|lead| self.is_worse_news(lead, thread));
        if let Some(news) = top_lead(worse.copied()) {
            let is_milder = news.record.details.severity < top.record.details.severity;
            let headline = if is_milder { top } else { news };
            return Some(self.build_update(MessageKind::Worse, thread, headline, leads));
        }

        if let Some(last) = thread.last
            && !last.is_open()
        {
            if self.waits_for_lead_to_close(top, last) {
                return None;
            }
            if self.is_end_worth_announcing(last, top, thread) {
                return self.resolve_thread(thread);
            }
        }

        let unrelated = leads
            .iter()
            .filter(|lead| self.is_unrelated_news(lead, thread));
        if let Some(news) = top_lead(unrelated.copied()) {
            return Some(self.build_update(MessageKind::More, thread, news, leads));
        }
        if leads
            .iter()
            .any(|lead| self.needs_notification(lead, thread))
        {
            return Some(self.build_update(MessageKind::More, thread, top, leads));
        }

        if self.has_found_the_cause(thread, top) {
            return Some(self.build_update(MessageKind::Located, thread, top, leads));
        }

        let can_edit = !is_recent(sent.last.at_unix_ms, CHANGES_EVERY_MS, now);
        if thread.is_explained_by(top) || (can_edit && self.has_changed(thread, leads, top)) {
            return Some(self.build_update(MessageKind::Changed, thread, top, leads));
        }

        let repeat_at_ms = sent.notified_unix_ms.saturating_add(top.route.repeat_ms?);
        if now < repeat_at_ms {
            return None;
        }
        Some(self.build_update(MessageKind::Reminder, thread, top, leads))
    }

    /// Whether a more exact cause has replaced the one that was sent, so that there is something
    /// else to do: first a storage is down, then the dead port under it is found. Mail and ntfy
    /// never show an edit, so they get one more message for that, and only one (test
    /// `vague_alert_gets_its_cause_in_one_more_message`).
    fn has_found_the_cause(&self, thread: &ThreadView<'_>, top: &Lead<'_>) -> bool {
        let (input, sent) = (self.input, thread.sent);
        let (root, Some(last)) = (top.cause.unwrap_or(top.record), thread.last) else {
            return false;
        };
        let Some(found) = root.finding(input.findings) else {
            return false;
        };

        // Further probes place a loss better by ending one finding, and beginning another.
        let replaces_last = last.rule == root.rule && last.finding(input.findings).is_none();
        let told = sent.last.cause.and_then(|id| input.problems.get(id));
        !sent.is_located
            && exactness(&root.subject) > exactness(&told.unwrap_or(last).subject)
            && !root.is_plan()
            && found.news.step != sent.last.news.step
            && (replaces_last || input.problems.root_of(last).id == root.id)
    }

    /// Whether the thread has a new lead, or its last message is out of date.
    fn has_changed(&self, thread: &ThreadView<'_>, leads: &[&Lead<'_>], top: &Lead<'_>) -> bool {
        leads.iter().any(|lead| !thread.has_lead(lead))
            || self.composer.has_changed(&thread.sent.last, top, leads)
    }

    /// Whether the lead is more severe than what the thread has reported, brings a new urgent
    /// finding, or hurts more guests.
    fn is_worse_news(&self, lead: &Lead<'_>, thread: &ThreadView<'_>) -> bool {
        let mut alarms = lead.alarms.iter();
        if alarms.any(|alarm| self.is_new_alarm(alarm, thread)) {
            return true;
        }
        if self.hurts_more_guests(lead, thread.sent) {
            return true;
        }

        let severity = lead.record.details.severity;
        if thread.has_lead(lead) {
            return severity > thread.sent.severity;
        }
        severity > thread.sent.last.severity
            || (lead.record.is_cluster_wide() && !thread.is_explained_by(lead))
            || self.is_later_and_wider(lead.record, thread.sent)
    }

    /// Whether a critical finding began long after those already reported, and affects further
    /// nodes. It is then a new problem, even if it would explain the earlier one.
    ///
    /// A loop that begins while one port loses packets explains that loss, and would only edit the
    /// message about the port (trial `net-loop-after-loss`). A cause that follows within
    /// [`CAUSE_SETTLES_MS`], or stays on the same nodes, is the same event (test
    /// `much_later_cause_notifies_if_it_affects_further_nodes`).
    fn is_later_and_wider(&self, record: &FindingRecord, sent: &Thread) -> bool {
        let (problem, notified_ms) = (record.assignment.problem, sent.notified_unix_ms);

        // A start in the future dates from before the clock was set back. Such a finding is old,
        // and would replace the headline of a newer loss of quorum.
        let since_ms = record.since_unix_ms();
        let is_later = notified_ms < since_ms && since_ms <= self.input.unix_ms;
        if !is_later || record.details.severity != Severity::Critical || record.is_attached() {
            return false;
        }

        let mut further = record.details.nodes.clone();
        let mut last_start_ms = None;
        for earlier in self.input.problems.records() {
            if earlier.is_part_of(problem) && earlier.since_unix_ms() <= notified_ms {
                // A finding of the cluster has covered all nodes already.
                if earlier.subject == Element::Cluster {
                    return false;
                }
                further.retain(|node| !earlier.details.nodes.contains(node));
                last_start_ms = last_start_ms.max(Some(earlier.since_unix_ms()));
            }
        }

        // A reminder, or a message that an old finding got worse, does not make that finding recent
        // (test `wider_cause_notifies_even_just_after_an_old_fault_got_worse`).
        let last_start_ms = last_start_ms.unwrap_or(notified_ms);
        last_start_ms.saturating_add_unsigned(CAUSE_SETTLES_MS) < since_ms && !further.is_empty()
    }

    /// Whether an effect that began after the last notification has brought harm that none has told
    /// of. Each effect notifies once at most, however many guests follow.
    ///
    /// A dead switch is critical from its first message, so the severity cannot show that guests
    /// have since lost their storage (test `later_effect_that_hurts_guests_notifies_once`).
    fn hurts_more_guests(&self, lead: &Lead<'_>, sent: &Thread) -> bool {
        let Some(since_ms) = lead.harm_since_unix_ms else {
            return false;
        };
        if since_ms <= sent.notified_unix_ms || since_ms > self.input.unix_ms {
            return false;
        }

        // After a harmless alert, any guest that suffers from the same cause is news.
        if sent.hurt.is_empty() && sent.last.news.loss > Loss::Node {
            return !news_of(lead.record, self.input, self.input.findings)
                .hurt
                .is_empty();
        }
        // That a node has gone silent proves no harm to its guests, so an edit is enough for it
        // (scenario `minority-reads-yesterday`).
        let mut guests = lead.record.news(self.input.findings).hurt.iter();
        guests.any(|hurt| hurt.harm != Harm::MayBeOffline && !sent.has_told_of(hurt))
    }

    /// Whether an urgent finding tells the receiver more than those that were already sent.
    fn is_new_alarm(&self, record: &FindingRecord, thread: &ThreadView<'_>) -> bool {
        if self.is_in_other_thread(record, thread) {
            return false;
        }

        let last = &thread.sent.last.alarms;
        let is_listed = last.iter().any(|alarm| alarm.record == record.id);
        let is_cluster_wide = self.has_cluster_wide_record(record.assignment.problem);
        let is_of_node = matches!(record.subject, Element::Node(_));

        // Whichever rule predicts it, only the first reset is news. A stopped HA manager and the
        // watchdog's own warning announce the same reset (scenario `stall-of-eight`).
        if is_of_node && Alarm::of(record).is_countdown && (is_cluster_wide || !is_listed) {
            return !self
                .has_similar_alarm(record, thread, is_cluster_wide, |alarm| alarm.is_countdown);
        }

        // The cause of an alarm that was already sent is no news, unless it is a loss of quorum
        // (test `cluster_wide_quorum_loss_notifies_again_after_partial_loss`).
        let is_cause_or_unrelated = record.assignment.under.is_none()
            && !last.is_empty()
            && record.rule.maintenance != InMaintenance::NeverExpected;
        if is_listed || is_cause_or_unrelated {
            return false;
        }
        // Guests that are known to be cut off need no second call from another of their paths. Two
        // swapped cables cut off a guest's storage first, and its network half a minute later
        // (trial `net-cables-swapped`).
        if matches!(record.subject, Element::Need(..) | Element::Iface(..)) {
            let hurt = &record.news(self.input.findings).hurt;
            let is_told = hurt.iter().all(|guest| thread.sent.has_told_of(guest));
            return record.details.severity >= thread.sent.severity
                && (hurt.is_empty() || !is_told);
        }
        if !is_of_node {
            return true;
        }
        !self.has_similar_alarm(record, thread, is_cluster_wide, |alarm| {
            alarm.rule == record.rule
        })
    }

    /// Whether an open thread other than `thread` is about the finding.
    fn is_in_other_thread(&self, record: &FindingRecord, thread: &ThreadView<'_>) -> bool {
        self.threads.values().any(|other| {
            other.head != thread.head
                && !other.sent.is_over
                && other.sent.members.contains(&record.id)
        })
    }

    /// Whether the thread had such an alarm about the same event. One event can affect several nodes
    /// within seconds, and a cluster-wide finding for much longer.
    fn has_similar_alarm(
        &self,
        record: &FindingRecord,
        thread: &ThreadView<'_>,
        is_cluster_wide: bool,
        is_similar: impl Fn(&Alarm) -> bool,
    ) -> bool {
        let window_ms = if is_cluster_wide {
            CLUSTER_WIDE_QUIET_MS
        } else {
            CHANGES_EVERY_MS
        };

        for alarm in thread.sent.alarms.iter().filter(|alarm| is_similar(alarm)) {
            let Some(sent) = self.input.problems.get(alarm.record) else {
                continue;
            };
            if !record.is_attached() && record.is_same_or_counterpart(sent) {
                return true;
            }

            let apart_ms = record.since_unix_ms().abs_diff(sent.since_unix_ms());
            if apart_ms < window_ms.unsigned_abs() && (is_cluster_wide || sent.id != record.id) {
                return true;
            }
        }
        false
    }

    /// Whether the problem has an open critical finding of the whole cluster.
    fn has_cluster_wide_record(&self, problem: Number) -> bool {
        let mut open = self.input.problems.open();
        open.any(|record| record.assignment.problem == problem && record.is_cluster_wide())
    }

    /// Whether a critical lead is in its problem only because it began during a cluster-wide
    /// finding, and nobody was notified of it.
    ///
    /// A loss of quorum accounts for a node that leaves, but not for a storage that fails (test
    /// `unrelated_critical_fault_notifies_during_a_cluster_wide_one`).
    fn is_unrelated_news(&self, lead: &Lead<'_>, thread: &ThreadView<'_>) -> bool {
        let (record, root) = (lead.record, lead.cause.unwrap_or(lead.record));
        let (input, sent) = (self.input, thread.sent);

        let is_unrelated = root.is_attached() && !root.can_follow_from_lost_nodes();
        if !is_unrelated
            || record.details.severity != Severity::Critical
            || record.finding(input.findings).is_none()
            || is_recent(sent.notified_unix_ms, UNRELATED_QUIET_MS, input.unix_ms)
        {
            return false;
        }

        // It can have had a thread of its own before the cluster-wide finding took it in.
        let was_sent = self.threads.values().any(|other| {
            other.sent.notified.contains(&record.id)
                && other.sent.notified_unix_ms >= record.since_unix_ms()
        });
        let mut notified = sent
            .notified
            .iter()
            .filter_map(|id| input.problems.get(*id));
        !was_sent && !notified.any(|known| known.shares_line_with(record))
    }

    /// Whether a lead that is not worse must still notify: a cluster-wide finding has long kept it
    /// quiet, or the receiver does not get that finding.
    fn needs_notification(&self, lead: &Lead<'_>, thread: &ThreadView<'_>) -> bool {
        let (record, sent) = (lead.record, thread.sent);
        if sent.notified.contains(&record.id) {
            return false;
        }

        let notified = sent.notified.iter();
        let mut notified = notified.filter_map(|id| self.input.problems.get(*id));
        let problem = record.assignment.problem;

        let root = lead.cause.unwrap_or(record);
        if !root.is_attached() || record.finding(self.input.findings).is_none() {
            return false;
        }
        // A receiver whose route takes only bonds has not heard of the outage that took these
        // findings in (test `cluster_wide_fault_on_no_route_hides_nothing`).
        if self.suppressed_cluster_wide.contains(&problem)
            && !notified.any(|known| known.id == root.id || known.is_same_or_counterpart(record))
        {
            return true;
        }
        !is_recent(
            sent.notified_unix_ms,
            CLUSTER_WIDE_QUIET_MS,
            self.input.unix_ms,
        )
    }

    /// Whether the thread waits for `top`, which has vanished too and is likely to close after
    /// `last`. A RESOLVED now could be followed by an alert about `top`, which is over too.
    fn waits_for_lead_to_close(&self, top: &Lead<'_>, last: &FindingRecord) -> bool {
        let closed_ms = last.closed_unix_ms.unwrap_or_default();
        top.record.finding(self.input.findings).is_none()
            && !top.record.was_effect
            && last.assignment.under.is_none()
            && is_recent(closed_ms, OUTLIVES_MS.cast_signed(), self.input.unix_ms)
    }

    /// Whether the closing of `last`, the previous headline finding, gets a RESOLVED message
    /// although `top` is still open.
    ///
    /// People want to know that quorum is back, even if its cause is not repaired yet (test
    /// `end_of_the_worst_effect_is_sent_while_its_cause_remains`). The price: RESOLVED is followed
    /// at once by a message about what remains.
    fn is_end_worth_announcing(
        &self,
        last: &FindingRecord,
        top: &Lead<'_>,
        thread: &ThreadView<'_>,
    ) -> bool {
        let is_milder = top.record.rank() < last.rank();
        // Nodes and even quorum come and go while corosync stalls. None of that ends the outage
        // (scenario `stall-of-eight`).
        if self.has_cluster_wide_record(top.record.assignment.problem) {
            return last.is_cluster_wide() && is_milder;
        }
        // The same fault on several nodes gets one RESOLVED, with the last node (scenario
        // `one-fault-on-eight`).
        if last.is_same_or_counterpart(top.record) || thread.is_explained_by(top) {
            return false;
        }

        // A loss of quorum can also take over the thread of a finding that outlasts it (test
        // `return_of_quorum_is_sent_while_a_node_stays_down`).
        let is_own_news = thread.sent.last.cause.is_some()
            || last.rule.maintenance == InMaintenance::NeverExpected
            || last.subject == top.record.subject;
        let is_unknown = top.cause.is_none() && !thread.sent.notified.contains(&top.record.id);
        last.is_cluster_wide() || is_unknown || (is_own_news && is_milder)
    }

    /// Ends a thread that no lead needs: its findings are over, or are now part of another problem.
    fn end_thread(&self, thread: &ThreadView<'_>, leads: &[Lead<'_>]) -> Option<PendingMessage> {
        let mut open = thread.members.clone();
        open.retain(|record| record.is_open());
        let Some(first) = open.first() else {
            return self.resolve_thread(thread);
        };

        if open.iter().all(|record| self.muted.contains(&record.id)) {
            // Worse news that came through the mute must also be resolved (test
            // `worse_effect_is_sent_and_resolved`).
            let last = thread.last.filter(|last| !last.is_open())?;
            if open
                .iter()
                .any(|record| record.is_same_or_counterpart(last))
            {
                return None;
            }
            return self.resolve_thread(thread);
        }

        // Without its ledger, a collector sends a finding again. Both alerts must be resolved (the
        // lost ledgers of test `alert_always_arrives_and_is_resolved`).
        let is_duplicate = self.threads.values().any(|other| {
            other.head != thread.head
                && other.is_open_for(first.assignment.problem)
                && other.sent.last.record == thread.sent.last.record
        });
        if is_duplicate {
            return None;
        }

        // Other findings are only muted, or outside the hours of their route.
        for record in &open {
            let problem = record.assignment.problem;
            let has_lead = leads
                .iter()
                .any(|lead| lead.record.assignment.problem == problem);
            if record.assignment.under.is_none() && !has_lead {
                return None;
            }
        }

        let problem = self.input.problems.problem(first.assignment.problem)?;
        let text = format!(
            "part of #{}: {}",
            problem.number,
            problem.cause.details.news.headline()
        )
        .into();
        let message = self
            .composer
            .closing_message(MessageKind::Joined, &text, thread.sent);
        Some(self.append_to_thread(thread, &[], message))
    }

    /// Announces the end of a thread, unless one of its findings is likely to come back once more.
    fn resolve_thread(&self, thread: &ThreadView<'_>) -> Option<PendingMessage> {
        let now = self.input.unix_ms;
        let is_held_back = thread.members.iter().any(|record| {
            record.returns_within(RETURN_MS, now) > 0
                && record
                    .closed_unix_ms
                    .is_some_and(|closed_ms| is_recent(closed_ms, RESOLVE_DELAY_MS, now))
        });
        if is_held_back {
            return None;
        }

        let message = self.composer.resolved_message(thread.sent, &thread.members);
        Some(self.append_to_thread(thread, &[], message))
    }

    /// Composes a message of this kind about `leads`, as the next one of an existing thread.
    fn build_update(
        &self,
        kind: MessageKind,
        thread: &ThreadView<'_>,
        top: &Lead<'_>,
        leads: &[&Lead<'_>],
    ) -> PendingMessage {
        let mut message = self.composer.message(kind, top, leads);
        // Outages that the receiver sees as one begin with the first of them.
        if !thread.sent.is_over
            && thread
                .last
                .is_some_and(|last| last.is_same_or_counterpart(top.record))
        {
            message.began_unix_ms = thread.sent.last.began_unix_ms;
        }
        self.append_to_thread(thread, leads, message)
    }

    /// Adds a message and its leads to a thread. Drops the findings that can no longer reopen.
    fn append_to_thread(
        &self,
        thread: &ThreadView<'_>,
        leads: &[&Lead<'_>],
        message: Message,
    ) -> PendingMessage {
        let now = self.input.unix_ms;
        let mut members = BTreeSet::from_iter(leads.iter().map(|lead| lead.record.id));
        for record in &thread.members {
            let closed_ms = record.closed_unix_ms.unwrap_or(now);
            if record.id == thread.head || now < closed_ms.saturating_add(RETURN_MS) {
                members.insert(record.id);
            }
        }

        PendingMessage {
            id: 0,
            to: BTreeSet::new(),
            head: thread.head,
            members,
            ends_quietly: thread.sent.ends_quietly,
            message,
        }
    }
}
