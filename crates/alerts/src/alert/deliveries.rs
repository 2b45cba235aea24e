//! The delivery history of each incident.

use std::collections::BTreeMap;

use super::{MessageKind, Owed};
use crate::incident::Number;

/// The number of incidents whose deliveries are remembered. The newest are kept.
const MAX_INCIDENTS: usize = 500;
/// The maximum number of deliveries stored per incident. The first and the newest are kept.
const MAX_MESSAGES: usize = 50;

/// The final result of one message about an incident to one receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlertDelivery {
    pub receiver: String,
    pub kind: MessageKind,
    /// The time at which the message was delivered or given up.
    pub at_unix_ms: i64,
    /// The reason why delivery failed, or `None` if it succeeded.
    pub failure: Option<String>,
}

/// The deliveries of each incident, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Deliveries(BTreeMap<Number, Vec<AlertDelivery>>);

impl Deliveries {
    pub(super) fn add(&mut self, pending: &Owed, delivery: &AlertDelivery) {
        for incident in &pending.members {
            let all = self.0.entry(*incident).or_default();
            if all.len() >= MAX_MESSAGES {
                all.remove(1);
            }
            all.push(delivery.clone());
        }
        while self.0.len() > MAX_INCIDENTS {
            self.0.pop_first();
        }
    }

    pub(super) fn of(&self, incident: Number) -> &[AlertDelivery] {
        self.0.get(&incident).map_or(&[], Vec::as_slice)
    }
}
