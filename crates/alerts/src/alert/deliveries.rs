//! The delivery history of each finding.

use serde::{Deserialize, Serialize};

use super::{Alerts, MessageKind, PendingMessage};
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

impl Alerts {
    /// Appends a result to the history of each finding that the message is about.
    pub(super) fn record_delivery(
        &mut self,
        pending: &PendingMessage,
        receiver: &str,
        at: i64,
        failure: Option<&str>,
    ) {
        for record in &pending.members {
            let all = self.deliveries.entry(*record).or_default();
            if all.len() >= MAX_MESSAGES {
                all.remove(1);
            }
            all.push(AlertDelivery {
                receiver: receiver.to_owned(),
                kind: pending.message.kind,
                at_unix_ms: at,
                failure: failure.map(str::to_owned),
            });
        }

        while self.deliveries.len() > MAX_FAULTS {
            self.deliveries.pop_first();
        }
    }

    /// The deliveries about a finding, oldest first.
    pub fn deliveries(&self, record: RecordId) -> &[AlertDelivery] {
        self.deliveries.get(&record).map_or(&[], Vec::as_slice)
    }
}
