//! The form in which [`Alerts`] is stored: small records, each of which can be read alone.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::weekly::Week;
use super::{AlertDelivery, Alerts, MessageId, Mute, PendingMessage, Thread};
use crate::problem::RecordId;

/// One part of a cluster's present alert state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertRecord {
    Counters {
        last_message: MessageId,
        clock_unix_ms: i64,
        given_up: u64,
    },
    Message(Arc<PendingMessage>),
    Thread {
        receiver: String,
        head: RecordId,
        thread: Thread,
    },
    Deliveries {
        #[serde(alias = "fault")]
        record: RecordId,
        deliveries: Vec<AlertDelivery>,
    },
    Mute(Mute),
    Week(Week),
}

impl AlertRecord {
    /// The name that is unique among a cluster's records.
    pub fn name(&self) -> String {
        match self {
            Self::Counters { .. } => "counters".to_owned(),
            Self::Message(pending) => format!("message {}", pending.id),
            Self::Thread { receiver, head, .. } => format!("thread {head} {receiver}"),
            Self::Deliveries { record, .. } => format!("deliveries {record}"),
            Self::Mute(mute) => format!("mute {}", mute.problem),
            Self::Week(_) => "week".to_owned(),
        }
    }
}

impl Alerts {
    pub fn from_records(records: impl IntoIterator<Item = AlertRecord>) -> Self {
        let mut alerts = Self::default();
        for record in records {
            match record {
                AlertRecord::Counters {
                    last_message,
                    clock_unix_ms,
                    given_up,
                } => {
                    alerts.last_message = alerts.last_message.max(last_message);
                    alerts.clock_unix_ms = clock_unix_ms;
                    alerts.given_up = given_up;
                }
                AlertRecord::Message(pending) => {
                    // Even if the counters are lost, a new message must not replace this one.
                    alerts.last_message = alerts.last_message.max(pending.id);
                    alerts.pending.insert(pending.id, pending);
                }
                AlertRecord::Thread {
                    receiver,
                    head,
                    thread,
                } => {
                    alerts.threads.insert((receiver, head), thread);
                }
                AlertRecord::Deliveries { record, deliveries } => {
                    alerts.deliveries.insert(record, deliveries);
                }
                AlertRecord::Mute(mute) => {
                    alerts.mutes.insert(mute.problem, mute);
                }
                AlertRecord::Week(week) => alerts.week = Some(week),
            }
        }
        alerts
    }

    pub fn into_records(self) -> Vec<AlertRecord> {
        let mut records = vec![AlertRecord::Counters {
            last_message: self.last_message,
            clock_unix_ms: self.clock_unix_ms,
            given_up: self.given_up,
        }];
        records.extend(self.pending.into_values().map(AlertRecord::Message));
        records.extend(self.mutes.into_values().map(AlertRecord::Mute));
        records.extend(self.week.map(AlertRecord::Week));

        for ((receiver, head), thread) in self.threads {
            records.push(AlertRecord::Thread {
                receiver,
                head,
                thread,
            });
        }
        for (record, deliveries) in self.deliveries {
            records.push(AlertRecord::Deliveries { record, deliveries });
        }
        records
    }

    /// Forgets what the receivers were sent in a thread. If its problem is open, they are told again.
    pub fn forget_thread(&mut self, head: RecordId) {
        self.threads.retain(|(_, thread), _| *thread != head);
    }
}
