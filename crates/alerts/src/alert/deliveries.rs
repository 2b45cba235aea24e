//! The delivery history of each finding.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{MessageKind, PendingMessage};
use crate::problem::RecordId;

/// The number of findings whose deliveries are remembered. The newest are kept.
const MAX_FAULTS: usize = 500;
/// The maximum number of deliveries stored per finding. The first and the newest are kept.
const MAX_MESSAGES: usize = 50;

/// The final result of one message about a problem to one receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertDelivery {
    pub receiver: String,
    pub kind: MessageKind,
    /// The time at which the message was delivered or given up.
    pub at_unix_ms: i64,
    /// The reason why delivery failed, or `None` if it succeeded.
    pub failure: Option<String>,
}

/// The deliveries of each finding, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Deliveries(pub(super) BTreeMap<RecordId, Vec<AlertDelivery>>);

impl Deliveries {
    /// Appends the delivery to the history of each finding that the message is about.
    pub(super) fn add(&mut self, pending: &PendingMessage, delivery: &AlertDelivery) {
        for record in &pending.members {
            let all = self.0.entry(*record).or_default();
            if all.len() >= MAX_MESSAGES {
                all.remove(1);
            }
            all.push(delivery.clone());
        }

        while self.0.len() > MAX_FAULTS {
            self.0.pop_first();
        }
    }

    pub(super) fn for_record(&self, record: RecordId) -> &[AlertDelivery] {
        self.0.get(&record).map_or(&[], Vec::as_slice)
    }
}
