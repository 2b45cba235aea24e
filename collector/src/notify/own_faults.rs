//! Decides the alerts about the collector itself, without I/O and without a clock.
//!
//! These faults are not incidents. An incident belongs to one cluster, lives in the ledger and
//! counts in verdicts. These belong to no cluster, and one of them is that the ledger fails. Their
//! messages are ordinary [`Alerts`], which the workers deliver like those of a cluster.
//!
//! The alerts of a stand-in have no ledger either, so they move here when it stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerts::alert::{
    AlertStep, AlertTransition, Alerts, MAX_OWED, Message, MessageKind, Owed, Policy, Thread, cut,
    lasting,
};
use alerts::incident::Number;
use facts::text::is_unprintable;
use judge::finding::Severity;
use judge::text::Text;
use serde::{Deserialize, Serialize};

/// The names that select these faults in the `rules` of a route.
pub(crate) const OWN_RULES: [&str; 5] = [STORE, MEMBER, RELOAD, RECEIVER, ROUTE];
const STORE: &str = "collector-store";
const MEMBER: &str = "collector-member";
const RELOAD: &str = "collector-reload";
const RECEIVER: &str = "collector-receiver";
const ROUTE: &str = "collector-route";

/// How long deliveries can fail before that is a fault. Allows for a restart of the service.
pub(super) const RECEIVER_FAILS_MS: u64 = 60_000;
/// The interval at which a receiver that refuses everything is tried again.
const PROBE_EVERY_MS: i64 = 600_000;
const MAX_DETAIL_CHARS: usize = 400;

/// A fault of the collector itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OwnFault {
    /// The ledger cannot be read or written, on SQLite or on PostgreSQL.
    Store,
    MemberDown(String),
    ReloadFailed,
    ReceiverDisabled(String),
    ReceiverFails(String),
    /// A pattern in the `clusters` of a route matches no known cluster.
    UnmatchedRoute(String),
}

/// The timing and the wording of a fault.
struct FaultSpec {
    rule: &'static str,
    subject: String,
    /// The fault is sent once it was seen for this long.
    due_ms: u64,
    /// The fault is over once it was absent for this long.
    calm_ms: u64,
    headline: String,
    recovery: String,
    remedy: &'static str,
}

impl OwnFault {
    fn spec(&self) -> FaultSpec {
        match self {
            Self::Store => FaultSpec {
                rule: STORE,
                subject: "the store".to_owned(),
                due_ms: 30_000,
                calm_ms: 30_000,
                headline: "the collector cannot use its store".to_owned(),
                recovery: "the store works again".to_owned(),
                remedy: "Check the disk or the database: `journalctl -u quorate-collector` has the details. Until then, events are not saved and maintenance cannot begin.",
            },
            Self::MemberDown(name) => FaultSpec {
                rule: MEMBER,
                subject: format!("member {name}"),
                due_ms: 120_000,
                calm_ms: 30_000,
                headline: format!("member {name} is down or cannot reach the store"),
                recovery: format!("member {name} is no longer missing"),
                remedy: "Run `systemctl status quorate-collector` on that member.",
            },
            Self::ReloadFailed => FaultSpec {
                rule: RELOAD,
                subject: "the configuration".to_owned(),
                due_ms: 30_000,
                calm_ms: 10_000,
                headline: "the collector could not reload its configuration".to_owned(),
                recovery: "the configuration is loaded".to_owned(),
                remedy: "`quorate-collector check-config` shows the mistake. Fix it, and reload again.",
            },
            Self::ReceiverDisabled(name) => FaultSpec {
                rule: RECEIVER,
                subject: format!("settings of receiver {name}"),
                due_ms: 10_000,
                calm_ms: 10_000,
                headline: format!("receiver {name} is disabled"),
                recovery: format!("receiver {name} is no longer disabled"),
                remedy: "Make the file readable for the user quorate, or fix the setting and reload. Alerts for this receiver wait.",
            },
            Self::ReceiverFails(name) => FaultSpec {
                rule: RECEIVER,
                subject: format!("receiver {name}"),
                due_ms: RECEIVER_FAILS_MS,
                calm_ms: 30_000,
                headline: format!("alerts do not reach receiver {name}"),
                recovery: format!("deliveries to receiver {name} stopped failing"),
                remedy: "`quorate-collector alert-test` with the receiver's name shows its answer.",
            },
            Self::UnmatchedRoute(pattern) => FaultSpec {
                rule: ROUTE,
                subject: format!("route for {pattern}"),
                due_ms: 300_000,
                calm_ms: 10_000,
                headline: format!("the route for {pattern:?} matches no known cluster"),
                recovery: format!("the route for {pattern:?} is in order"),
                remedy: "Fix `clusters` in that route, and reload. `quorate status` lists the clusters.",
            },
        }
    }

    /// The fault in one line, for `quorate status` and `check-config`.
    pub(super) fn sentence(&self, detail: &str) -> String {
        let spec = self.spec();
        format!("{}. {}", Text::new(spec.headline, detail), spec.remedy)
    }

    fn is_about(&self, receiver: &str) -> bool {
        matches!(self, Self::ReceiverDisabled(name) | Self::ReceiverFails(name) if name == receiver)
    }
}

/// The present state of a fault.
#[derive(Debug, Clone)]
pub(super) struct Observation {
    pub(super) severity: Severity,
    pub(super) detail: String,
    pub(super) audience: Audience,
}

/// The receivers that get a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// Those that a route selects, except the receiver that the fault is about.
    Routed,
    /// Also the receiver that the fault is about, to find out whether it works again.
    RoutedAndSubject,
    /// None, because another member reports the fault.
    Nobody,
}

/// The input of one update.
#[derive(Debug)]
pub(super) struct OwnInput<'a> {
    pub(super) faults: &'a BTreeMap<OwnFault, Observation>,
    /// False while the store cannot tell which members are alive.
    pub(super) knows_members: bool,
    pub(super) policy: &'a Policy,
    /// The name and the id that stand in messages where those of a cluster would.
    pub(super) sender: [&'a str; 2],
    /// The time since the last update, on a monotonic clock.
    pub(super) elapsed_ms: u64,
    pub(super) unix_ms: i64,
}

/// One occurrence of a fault.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Episode {
    fault: OwnFault,
    /// Identifies the thread. It is derived from the time, so that it differs after a restart.
    head: Number,
    began_unix_ms: i64,
    #[serde(skip)]
    seen_ms: u64,
    #[serde(skip)]
    absent_ms: u64,
}

/// The present faults and their messages. They are saved so that RESOLVED follows a restart too.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct OwnFaults {
    episodes: Vec<Episode>,
    /// The steps that are needed to build `alerts` again.
    steps: Vec<AlertTransition>,
    #[serde(skip)]
    alerts: Arc<Alerts>,
    #[serde(skip)]
    last_head: Number,
}

impl OwnFaults {
    /// Reads what [`Self::to_json`] returned. Invalid data counts as no faults.
    pub(super) fn from_json(json: &[u8], unix_ms: i64) -> Self {
        let mut own: Self = serde_json::from_slice(json).unwrap_or_default();
        let alerts = Arc::make_mut(&mut own.alerts);
        own.steps.iter().for_each(|step| alerts.fold(step));
        // A fault that was never sent starts over, because the restart may have taken any time.
        let was_sent = |head| own.steps.iter().any(|step| step.head() == Some(head));
        own.episodes.retain(|episode| was_sent(episode.head));
        for episode in &mut own.episodes {
            episode.seen_ms = unix_ms.abs_diff(episode.began_unix_ms);
        }
        own
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn alerts(&self) -> Arc<Alerts> {
        Arc::clone(&self.alerts)
    }

    pub(super) fn record(&mut self, step: AlertStep, at_unix_ms: i64) {
        let step = AlertTransition { at_unix_ms, step };
        Arc::make_mut(&mut self.alerts).fold(&step);
        self.steps.push(step);
    }

    /// Takes over the messages of a stand-in that has stopped, with their keys and threads.
    pub(super) fn adopt(&mut self, steps: Vec<AlertTransition>, unix_ms: i64) {
        for step in steps.into_iter().filter(|step| step.message() != 0) {
            self.record(step.step, unix_ms);
        }
    }

    /// Opens and ends episodes, and decides their messages. Returns whether there is a new message.
    pub(super) fn update(&mut self, input: &OwnInput<'_>) -> bool {
        let next_message = self.alerts.next_message();
        for mut episode in std::mem::take(&mut self.episodes) {
            if let Some(seen) = input.faults.get(&episode.fault) {
                episode.seen_ms = episode.seen_ms.saturating_add(input.elapsed_ms);
                episode.absent_ms = 0;
                self.report(&episode, seen, input);
            } else if input.knows_members || !matches!(episode.fault, OwnFault::MemberDown(_)) {
                episode.absent_ms = episode.absent_ms.saturating_add(input.elapsed_ms);
            }
            if episode.absent_ms < episode.fault.spec().calm_ms {
                self.episodes.push(episode);
            } else {
                self.resolve(&episode, input);
            }
        }
        for fault in input.faults.keys() {
            if !self.episodes.iter().any(|open| open.fault == *fault) {
                self.last_head = input.unix_ms.unsigned_abs().max(self.last_head + 1);
                self.episodes.push(Episode {
                    fault: fault.clone(),
                    head: self.last_head,
                    began_unix_ms: input.unix_ms,
                    seen_ms: 0,
                    absent_ms: 0,
                });
            }
        }
        if input.knows_members {
            self.end_adopted(input);
        }
        self.prune(input);
        self.alerts.next_message() != next_message
    }

    fn report(&mut self, episode: &Episode, seen: &Observation, input: &OwnInput<'_>) {
        let spec = episode.fault.spec();
        if episode.seen_ms < spec.due_ms || seen.audience == Audience::Nobody {
            return;
        }
        for (receiver, routes) in input.policy.by_receiver() {
            // The fault affects every cluster and no particular node.
            let route = routes.into_iter().find(|route| {
                route.nodes.is_empty() && route.fits_rule(spec.rule, seen.severity, input.unix_ms)
            });
            let (repeat_ms, ends_quietly) = match (episode.fault.is_about(receiver), route) {
                (true, _) if seen.audience == Audience::RoutedAndSubject => {
                    (Some(PROBE_EVERY_MS), false)
                }
                (false, Some(route)) => (route.repeat_ms, !route.tells_end),
                _ => continue,
            };
            let is_due = |since: i64| {
                repeat_ms.is_some_and(|repeat| input.unix_ms >= since.saturating_add(repeat))
            };
            let is_waiting = self
                .alerts
                .owed_to(receiver)
                .any(|it| it.head == episode.head);
            let kind = match self.alerts.thread(receiver, episode.head) {
                None if self.alerts.owed_to(receiver).count() < MAX_OWED => MessageKind::Opened,
                Some(thread) if seen.severity > thread.severity => MessageKind::Worse,
                Some(thread) if !is_waiting && is_due(thread.called_unix_ms) => {
                    MessageKind::Reminder
                }
                _ => continue,
            };
            let message = message(kind, episode, seen, input);
            self.add(receiver, episode.head, ends_quietly, message);
        }
    }

    fn resolve(&mut self, episode: &Episode, input: &OwnInput<'_>) {
        let lasted = lasting(i64::try_from(episode.seen_ms).unwrap_or(i64::MAX));
        let text = format!("{} after {lasted}", episode.fault.spec().recovery);
        for receiver in &input.policy.receivers {
            let Some(thread) = self.alerts.thread(receiver, episode.head) else {
                continue;
            };
            let ends_quietly = thread.ends_quietly;
            let message = Message {
                kind: if ends_quietly {
                    MessageKind::Closed
                } else {
                    MessageKind::Over
                },
                text: text.as_str().into(),
                at_unix_ms: input.unix_ms,
                ..Message::clone(&thread.last)
            };
            self.add(receiver, episode.head, ends_quietly, message);
        }
    }

    /// Ends the threads of former stand-ins, once a deciding member reports in threads of its own.
    /// The fault may persist, so this is no RESOLVED.
    fn end_adopted(&mut self, input: &OwnInput<'_>) {
        let alerts = self.alerts();
        for (receiver, head, thread) in open_adopted(&alerts, input.policy) {
            let detail = "the store is back; a new alert follows if the fault persists";
            let headline = format!("handed over: {}", thread.last.text.headline);
            let message = Message {
                kind: MessageKind::Joined,
                text: Text::new(headline, detail),
                at_unix_ms: input.unix_ms,
                quorum: String::new(),
                ..Message::clone(&thread.last)
            };
            self.add(receiver, head, thread.ends_quietly, message);
        }
    }

    fn add(&mut self, receiver: &str, head: Number, ends_quietly: bool, message: Message) {
        let at_unix_ms = message.at_unix_ms;
        let pending = Owed {
            id: self.alerts.next_message(),
            to: BTreeSet::from([receiver.to_owned()]),
            head,
            members: BTreeSet::new(),
            group: String::new(),
            ends_quietly,
            message,
        };
        self.record(AlertStep::Owed(Box::new(pending)), at_unix_ms);
    }

    /// Drops the messages for removed receivers, and the steps that a restart would not need.
    fn prune(&mut self, input: &OwnInput<'_>) {
        for pending in self.alerts().owed() {
            for receiver in pending.to.difference(&input.policy.receivers) {
                let (id, receiver) = (pending.id, receiver.clone());
                self.record(AlertStep::Overtaken { id, receiver }, input.unix_ms);
            }
        }
        let pending = || self.alerts.owed();
        let open = self.episodes.iter().map(|episode| episode.head);
        let open = open.chain(open_adopted(&self.alerts, input.policy).map(|(_, head, _)| head));
        let heads: BTreeSet<_> = open.chain(pending().map(|it| it.head)).collect();
        let mut needed: BTreeSet<_> = pending().map(|it| it.id).collect();
        for step in &self.steps {
            if let AlertStep::Owed(sent) = &step.step
                && heads.contains(&sent.head)
                && sent.message.kind != MessageKind::Reminder
            {
                needed.insert(sent.id);
            }
        }
        self.steps.retain(|step| needed.contains(&step.message()));
    }
}

/// The open threads of former stand-ins, with receiver and head. Only they are about an incident.
fn open_adopted<'a>(
    alerts: &'a Alerts,
    policy: &'a Policy,
) -> impl Iterator<Item = (&'a str, Number, &'a Thread)> {
    let threads = policy.receivers.iter().flat_map(|receiver| {
        let threads = alerts.threads_of(receiver);
        threads.map(|(head, thread)| (receiver.as_str(), head, thread))
    });
    threads.filter(|(_, _, thread)| !thread.is_over && thread.last.incident != 0)
}

fn message(
    kind: MessageKind,
    episode: &Episode,
    seen: &Observation,
    input: &OwnInput<'_>,
) -> Message {
    let (spec, [name, id]) = (episode.fault.spec(), input.sender);
    // The detail can quote a server.
    let detail = cut(&seen.detail.replace(is_unprintable, " "), MAX_DETAIL_CHARS);
    Message {
        kind,
        cluster: name.to_owned(),
        cluster_id: id.to_owned(),
        incident: 0,
        severity: seen.severity,
        rule: spec.rule.to_owned(),
        subject: spec.subject,
        text: Text::new(spec.headline, detail),
        began_unix_ms: episode.began_unix_ms,
        at_unix_ms: input.unix_ms,
        quorum: String::new(),
        evidence: Vec::new(),
        explains: 0,
        alarms: BTreeSet::new(),
        cause: None,
        others: Vec::new(),
        remedy: vec![spec.remedy.to_owned()],
        link: String::new(),
    }
}

#[cfg(test)]
mod tests;
