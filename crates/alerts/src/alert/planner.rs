//! Plans the next messages for one receiver, by comparing what it should know with what it was
//! already sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lead::{Lead, LeadSelector};
use super::message::{
    MAX_OTHERS, Message, MessageKind, evidence_lines, first_of, one_line, printable, quorum_line,
};
use super::policy::Route;
use super::{Alerts, MAX_OWED, Owed, Thread};
use crate::incident::{Incident, IncidentGroup, Incidents, Number, RETURN_MS, is_recent};
use health::element::Element;
use health::state::votes::PartitionVotes;
use judge::finding::{Finding, Severity};
use judge::lease::rollout::Rollout;
use judge::rule::{InMaintenance, RuleInput};
use judge::text::Text;

/// How long an incident that has reopened before must stay closed until it is announced as
/// resolved. A fault that comes and goes every few minutes thus causes one message, not many.
const HELD_BACK_MS: i64 = 300_000;
/// The minimum interval between two edits of a message.
const CHANGES_EVERY_MS: i64 = 30_000;

/// The cluster state from which alert messages are computed.
#[derive(Debug, Clone, Copy)]
pub struct AlertInput<'a> {
    pub incidents: &'a Incidents,
    /// The current findings, which supply evidence and remedies.
    pub findings: &'a [Finding],
    pub cluster_name: &'a str,
    pub cluster_id: &'a str,
    /// The votes of each partition, the quorate one first. Empty if no node reports them.
    pub votes: &'a [PartitionVotes],
    /// The latest rollout.
    pub rollout: Option<&'a Rollout>,
    pub unix_ms: i64,
}

/// A message to be added to one receiver's message thread.
pub(super) struct Update {
    pub(super) head: Number,
    pub(super) members: BTreeSet<Number>,
    pub(super) group: String,
    pub(super) ends_quietly: bool,
    pub(super) message: Message,
}

/// The next messages for one receiver, at most one for each thread.
pub(super) fn updates(
    alerts: &Alerts,
    receiver: &str,
    routes: &[&Route],
    input: &AlertInput<'_>,
    page: &str,
    groups: &[IncidentGroup<'_>],
) -> Vec<Update> {
    let is_pending = |pending: &&Arc<Owed>| pending.to.contains(receiver);
    let pending = || alerts.owed().filter(is_pending);
    let is_critical = |message: &Message| {
        message.severity == Severity::Critical && message.kind != MessageKind::Changed
    };
    if pending().filter(|one| is_critical(&one.message)).count() >= MAX_OWED {
        return Vec::new();
    }
    let mut threads: BTreeMap<Number, &Thread> = alerts.threads_of(receiver).collect();
    threads.retain(|_, thread| thread.last.kind != MessageKind::Progress);
    let covered = threads.iter().flat_map(|(head, thread)| {
        let members = thread.members.iter();
        members.map(|member| (*member, *head))
    });
    let is_open = |thread: &&&Thread| !thread.is_over;
    let open_threads = threads.values().filter(is_open);
    let selector = LeadSelector {
        routes,
        silences: alerts
            .silences()
            .filter(|silence| silence.holds_at(input.unix_ms))
            .collect(),
        in_threads: open_threads
            .flat_map(|thread| &thread.members)
            .copied()
            .collect(),
        incidents: input.incidents,
        findings: input.findings,
        cluster: [input.cluster_name, input.cluster_id],
        unix_ms: input.unix_ms,
    };
    let leads = selector.select(groups);
    let planner = ReceiverPlanner {
        alerts,
        thread_by_incident: covered.collect(),
        threads: &threads,
        wanted: &leads.by_number,
        represented_by: &leads.represented_by,
        input,
        page,
    };
    let mut words = Vec::new();
    // Each thread gets one update at a time. The next evaluation produces the others.
    let mut notified: BTreeSet<Number> = BTreeSet::new();
    for one in leads.by_number.values() {
        if let Some(word) = planner.of_wanted(one, &notified) {
            notified.insert(word.head);
            words.push(word);
        }
    }
    for (head, thread) in &threads {
        if !notified.contains(head)
            && let Some(word) = planner.of_ended(*head, thread)
        {
            words.push(word);
        }
    }
    if pending().count() >= MAX_OWED {
        words.retain(|update| is_critical(&update.message));
    }
    words
}

/// Decides the messages of one receiver.
struct ReceiverPlanner<'a> {
    alerts: &'a Alerts,
    threads: &'a BTreeMap<Number, &'a Thread>,
    /// Maps each incident number to the id of the latest message thread that covers it.
    thread_by_incident: BTreeMap<Number, Number>,
    represented_by: &'a BTreeMap<Number, Number>,
    wanted: &'a BTreeMap<Number, Lead<'a>>,
    input: &'a AlertInput<'a>,
    page: &'a str,
}

impl ReceiverPlanner<'_> {
    fn of_wanted(&self, one: &Lead<'_>, notified: &BTreeSet<Number>) -> Option<Update> {
        let number = one.incident.number;
        if let Some(head) = self.thread_by_incident.get(&number)
            && let Some(thread) = self.threads.get(head)
        {
            return (!notified.contains(head)).then(|| self.goes_on(one, *head, thread))?;
        }
        let group = one.route.group_of(one.incident);
        let is_effect = |member: &Number| self.represented_by.get(member) == Some(&number);
        let has_effect = |thread: &Thread| thread.members.iter().any(is_effect);
        let is_of_group = |thread: &Thread| !group.is_empty() && thread.group == group;
        let joined = self
            .threads
            .iter()
            .find(|(_, thread)| !thread.is_over && (has_effect(thread) || is_of_group(thread)));
        let Some((head, thread)) = joined else {
            return self.opens(one, group, notified);
        };
        if notified.contains(head) {
            return None;
        }
        let mut members = thread.members.clone();
        members.insert(number);
        let is_worse = one.incident.said.severity > thread.last.severity
            || self.has_new_alarm(one, *head, thread);
        let kind = if is_worse {
            MessageKind::Worse
        } else if has_effect(thread) {
            MessageKind::Changed
        } else {
            MessageKind::More
        };
        let lead = self.lead(&members).unwrap_or(one);
        Some(self.update(kind, *head, members, thread, lead))
    }

    /// Builds the first message of a new thread for an incident, and for all others of its group
    /// that have no thread yet.
    fn opens(&self, one: &Lead<'_>, group: String, notified: &BTreeSet<Number>) -> Option<Update> {
        let number = one.incident.number;
        let is_notified = |number: &Number| self.thread_by_incident.contains_key(number);
        let is_with =
            |other: &Lead<'_>| !group.is_empty() && other.route.group_of(other.incident) == group;
        let unreported = self
            .wanted
            .iter()
            .filter(|(number, _)| !is_notified(number));
        let with = unreported.filter(|(_, other)| is_with(other));
        let mut members: BTreeSet<Number> = with.map(|(number, _)| *number).collect();
        if members.iter().any(|member| notified.contains(member)) {
            return None;
        }
        members.insert(number);
        let lead = self.lead(&members).unwrap_or(one);
        let ends_quietly = !one.route.tells_end || one.incident.rule.input == RuleInput::LateEvents;
        let message = self.message(MessageKind::Opened, &members, lead);
        Some(Update {
            head: number,
            members,
            group,
            ends_quietly,
            message,
        })
    }

    /// The next update, if any, for an incident that already has a thread.
    fn goes_on(&self, one: &Lead<'_>, head: Number, thread: &Thread) -> Option<Update> {
        let now = self.input.unix_ms;
        let lead = self.lead(&thread.members).unwrap_or(one);
        let severity = lead.incident.said.severity;
        let is_known = self.is_acknowledged(lead.incident, lead);
        let is_due = |repeat: i64| now >= thread.called_unix_ms.saturating_add(repeat);
        let word = |kind| self.update(kind, head, thread.members.clone(), thread, lead);
        if thread.is_over {
            let has_alarm = lead
                .alarms
                .iter()
                .any(|alarm| !self.is_acknowledged(alarm, lead));
            return (!is_known || has_alarm).then(|| word(MessageKind::Again));
        }
        if self.has_new_alarm(lead, head, thread) {
            return Some(word(MessageKind::Worse));
        }
        if severity > thread.severity {
            return (!is_known).then(|| word(MessageKind::Worse));
        }
        let last = &thread.last;
        if self.has_worst_effect_ended(thread, lead) {
            return (!self.is_held_back(thread)).then(|| self.over(head, thread));
        }
        // Detect a change without building the message, because this runs on every evaluation.
        let is_other = last.severity != severity
            || last.incident != lead.incident.number
            || last.cause != lead.cause.map(|cause| cause.number)
            || last.text != printable(&self.text(lead))
            || last.explains < lead.effects
            || last.alarms != self.alarms(&thread.members, lead)
            || (thread.members.len() > 1 || !lead.alarms.is_empty())
                && last.others != self.others(&thread.members, lead);
        if is_other && !is_recent(last.at_unix_ms, CHANGES_EVERY_MS, now) {
            return Some(word(MessageKind::Changed));
        }
        let is_repeated = one.route.repeat_ms.is_some_and(is_due) && !is_known;
        is_repeated.then(|| word(MessageKind::Reminder))
    }

    /// Builds the final message of a thread whose incidents are all over, or have become effects of
    /// another incident.
    fn of_ended(&self, head: Number, thread: &Thread) -> Option<Update> {
        if thread.is_over {
            return None;
        }
        let incidents = self.input.incidents;
        let open: Vec<&Incident> = thread
            .members
            .iter()
            .filter_map(|number| incidents.get(*number))
            .filter(|incident| incident.is_open())
            .collect();
        if open.is_empty() {
            return (!self.is_held_back(thread)).then(|| self.over(head, thread));
        }
        let end = |kind, text| self.end(kind, text, head, thread);
        let mut represented = open
            .iter()
            .map(|open| self.represented_by.get(&open.number));
        let cause = *represented.clone().flatten().next()?;
        let is_notified_there = self.threads.iter().any(|(other, thread)| {
            *other != head && !thread.is_over && thread.members.contains(&cause)
        });
        let is_effect =
            represented.all(|by| by.is_some()) && open.iter().all(|open| open.under.is_some());
        // Send no final message if the cause's own alert is due: that alert takes over this thread.
        if !is_effect || (self.wanted.contains_key(&cause) && !is_notified_there) {
            return None;
        }
        let cause = incidents.get(cause)?;
        let sentence = printable(&cause.said.text).under(format!("part of #{}", cause.number));
        Some(end(MessageKind::Joined, sentence))
    }

    /// Whether the group has an urgent incident that was not yet sent to the receiver.
    fn has_new_alarm(&self, lead: &Lead<'_>, head: Number, thread: &Thread) -> bool {
        let sent = &thread.last.alarms;
        let is_in_other_thread = |number: &Number| {
            let mut others = self.threads.iter().filter(|(other, _)| **other != head);
            others.any(|(_, other)| !other.is_over && other.members.contains(number))
        };
        // One event can open incidents on several nodes within seconds. Only the first one
        // notifies; the others are added by editing the message.
        let is_same_event = |alarm: &Incident| {
            let mut sent = sent
                .iter()
                .filter_map(|number| self.input.incidents.get(*number));
            matches!(alarm.subject, Element::Node(_))
                && sent.any(|sent| {
                    sent.rule == alarm.rule
                        && (alarm.since_unix_ms() - sent.since_unix_ms()).abs() < CHANGES_EVERY_MS
                })
        };
        lead.alarms.iter().any(|alarm| {
            // The cause of an urgent incident that was already sent does not notify again, unless
            // that cause is itself a loss of quorum.
            let explains_sent = alarm.under.is_none()
                && !sent.is_empty()
                && alarm.rule.maintenance != InMaintenance::NeverExpected;
            !sent.contains(&alarm.number)
                && !explains_sent
                && !is_same_event(alarm)
                && !is_in_other_thread(&alarm.number)
                && !self.is_acknowledged(alarm, lead)
        })
    }

    /// Whether the incident is acknowledged. Acknowledging a cause also covers the effects that
    /// were open at that time.
    fn is_acknowledged(&self, incident: &Incident, lead: &Lead<'_>) -> bool {
        let cause = lead.cause.unwrap_or(lead.incident).number;
        let own = self.alerts.acknowledged(incident.number);
        let of_cause = self
            .alerts
            .acknowledged(cause)
            .filter(|_| cause != incident.number);
        own.is_some_and(|known| incident.said.severity <= known.severity)
            || of_cause.is_some_and(|known| incident.since_unix_ms() < known.at_unix_ms)
    }

    /// Whether the last message was mainly about an effect that has since closed, and only a milder
    /// incident remains.
    fn has_worst_effect_ended(&self, thread: &Thread, lead: &Lead<'_>) -> bool {
        let last = self.input.incidents.get(thread.last.incident);
        thread.group.is_empty()
            && last.is_some_and(|last| {
                // A loss of quorum can also take over the thread of a fault that outlasts it.
                let is_own_news = thread.last.cause.is_some()
                    || last.rule.maintenance == InMaintenance::NeverExpected;
                is_own_news && !last.is_open() && lead.incident.rank() < last.rank()
            })
    }

    fn over(&self, head: Number, thread: &Thread) -> Update {
        let kind = if thread.ends_quietly {
            MessageKind::Closed
        } else {
            MessageKind::Over
        };
        self.end(kind, self.resolved(&thread.last), head, thread)
    }

    fn end(&self, kind: MessageKind, text: Text, head: Number, thread: &Thread) -> Update {
        let message = Message {
            kind,
            text,
            at_unix_ms: self.input.unix_ms,
            quorum: quorum_line(self.input.votes),
            ..Message::clone(&thread.last)
        };
        Update {
            head,
            members: thread.members.clone(),
            group: thread.group.clone(),
            ends_quietly: thread.ends_quietly,
            message,
        }
    }

    /// `pve-02 is back in the cluster after 5 min: pve-02 was reset`
    fn resolved(&self, last: &Message) -> Text {
        match self.input.incidents.get(last.incident) {
            // Late history is in the past tense already.
            Some(incident) if incident.rule.input == RuleInput::LateEvents => last.text.clone(),
            Some(incident) if !incident.said.recovery.is_empty() => {
                let impact = incident.impact_since(last.began_unix_ms);
                printable(&impact.describe(&incident.said.recovery))
            }
            // The incident is forgotten, so its duration is unknown.
            _ => last.text.under("ended"),
        }
    }

    /// Whether the end of the thread is delayed because one of its incidents has come back before.
    fn is_held_back(&self, thread: &Thread) -> bool {
        let now = self.input.unix_ms;
        let known = thread
            .members
            .iter()
            .filter_map(|number| self.input.incidents.get(*number));
        known
            .filter(|over| over.returns_within(RETURN_MS, now) > 0)
            .filter_map(|over| over.closed_unix_ms)
            .any(|closed| is_recent(closed, HELD_BACK_MS, now))
    }

    /// Returns the `Lead` of the most severe incident among `members`.
    fn lead(&self, members: &BTreeSet<Number>) -> Option<&Lead<'_>> {
        let stand = members.iter().filter_map(|number| self.wanted.get(number));
        stand.max_by_key(|one| {
            (
                one.incident.said.severity,
                std::cmp::Reverse(one.incident.number),
            )
        })
    }

    /// Builds the next message of a thread. Drops incidents from it that can no longer reopen.
    fn update(
        &self,
        kind: MessageKind,
        head: Number,
        mut members: BTreeSet<Number>,
        thread: &Thread,
        lead: &Lead<'_>,
    ) -> Update {
        let stays = |number: &Number| {
            let known = self.input.incidents.get(*number);
            known.is_some_and(|known| {
                let closed = known.closed_unix_ms.unwrap_or(self.input.unix_ms);
                self.input.unix_ms < closed.saturating_add(RETURN_MS)
            })
        };
        members.retain(|number| *number == head || stays(number));
        let mut message = self.message(kind, &members, lead);
        // Outages that the receiver sees as one begin with the first of them.
        if !thread.is_over && thread.last.incident == message.incident {
            message.began_unix_ms = thread.last.began_unix_ms;
        }
        Update {
            head,
            members,
            group: thread.group.clone(),
            ends_quietly: thread.ends_quietly,
            message,
        }
    }

    fn message(&self, kind: MessageKind, members: &BTreeSet<Number>, lead: &Lead<'_>) -> Message {
        let mut message = Message {
            kind,
            others: self.others(members, lead),
            explains: lead.effects,
            alarms: self.alarms(members, lead),
            cause: lead.cause.map(|cause| cause.number),
            ..about(lead.incident, self.input, self.page)
        };
        if let Some(cause) = lead.cause {
            let (text, remedy) = lead.incident.described_with(cause, self.input.findings);
            (message.text, message.remedy) = (printable(&text), remedy);
        }
        message
    }

    /// Returns the text for an edit of the message. It uses the stored incidents, which change less
    /// often than findings.
    fn text(&self, lead: &Lead<'_>) -> Text {
        match lead.cause {
            Some(cause) => lead.incident.described_with(cause, &[]).0,
            None => lead.incident.said.text.clone(),
        }
    }

    /// The urgent incidents of all groups in a thread.
    fn alarms(&self, members: &BTreeSet<Number>, lead: &Lead<'_>) -> BTreeSet<Number> {
        let leads = members.iter().filter_map(|number| self.wanted.get(number));
        let alarms = leads.chain([lead]).flat_map(|lead| &lead.alarms);
        alarms.map(|alarm| alarm.number).collect()
    }

    /// Describes the incidents that the message lists besides `lead`: the main incidents of the
    /// thread's other groups, and the urgent effects in `lead`'s own group.
    fn others(&self, members: &BTreeSet<Number>, lead: &Lead<'_>) -> Vec<String> {
        let others = members.iter().filter_map(|number| self.wanted.get(number));
        let alarms = lead
            .alarms
            .iter()
            .copied()
            .filter(|alarm| alarm.under.is_some());
        let sentences = others
            .map(|other| other.incident)
            .chain(alarms)
            .filter(|other| other.number != lead.incident.number)
            .map(|other| one_line(&other.said.text.attributed()));
        first_of(sentences.collect(), MAX_OTHERS)
    }
}

/// Builds the message for an incident.
fn about(incident: &Incident, input: &AlertInput<'_>, page: &str) -> Message {
    let found = incident.finding(input.findings);
    let text = incident.text(input.findings);
    let evidence = found.map(evidence_lines).unwrap_or_default();
    // Incident numbers are unique only within a cluster.
    let (number, cluster) = (incident.number, input.cluster_id);
    let link = match page {
        "" => String::new(),
        page => format!("{page}/incidents/{number}?cluster={cluster}"),
    };
    Message {
        kind: MessageKind::Opened,
        cluster: input.cluster_name.to_owned(),
        cluster_id: input.cluster_id.to_owned(),
        incident: incident.number,
        severity: incident.said.severity,
        rule: incident.rule.name.to_owned(),
        subject: one_line(&incident.subject.to_string()),
        text: printable(text),
        began_unix_ms: incident.since_unix_ms(),
        at_unix_ms: input.unix_ms,
        quorum: quorum_line(input.votes),
        evidence,
        explains: 0,
        alarms: BTreeSet::new(),
        cause: None,
        others: Vec::new(),
        remedy: found.map(|found| found.remedy.clone()).unwrap_or_default(),
        link,
    }
}
