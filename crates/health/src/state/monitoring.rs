//! Whether the collector can tell how its own parts are. Whatever is wrong with them is a fault.

use super::{Health, State, Status};
use crate::element::CollectorPart;

impl Health<'_> {
    pub(super) fn collector_status(&self, part: &CollectorPart) -> Status {
        let (state, words) = match (part, &self.world.cluster.monitoring.collector) {
            // Only an agent's report shows its version.
            (CollectorPart::Version, _) if self.world.nodes.is_empty() => {
                (State::Unknown, "no agent reports")
            }
            (CollectorPart::Version | CollectorPart::Renewals, _) => {
                (State::Working, "is in order")
            }
            (_, None) => return Status::absent(),
            (CollectorPart::Member(_), Some(collector)) if collector.store_error.is_some() => {
                (State::Unknown, "the store does not answer")
            }
            (CollectorPart::Route(_), Some(collector)) if !collector.has_clusters => {
                (State::Unknown, "no cluster is known")
            }
            _ => (State::Working, "is in order"),
        };
        Status::new(state, words)
    }
}
