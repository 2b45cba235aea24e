//! Decides when to check the cluster's join file (`identity/join_file.rs`): after a change of the
//! nodelist, and periodically.
//!
//! The node with the lowest id checks at once. The others follow after a delay, because the lowest
//! node might have no agent yet. An unreliable corosync.conf triggers nothing.

use std::time::Duration;

use facts::corosync::Corosync;
use facts::name::NodeName;
use facts::reading::Reading;
use facts::report::{Fact, Family};
use tokio::time::Instant;

use crate::identity::join_file::nodes_before;
use crate::latest_facts::LatestFacts;

/// The interval between checks, and between retries. If nothing is due, a check only reads the
/// file.
const EVERY: Duration = Duration::from_secs(1800);
/// The delay between the checks of two nodes, which take turns in the order of their ids.
const HEAD_START: Duration = Duration::from_secs(60);

/// The schedule of join file checks for one stream.
#[derive(Debug, Default)]
pub(super) struct JoinFileWatch {
    nodelist: Vec<NodeName>,
    next: Option<Instant>,
}

impl JoinFileWatch {
    /// Returns corosync's state and all node names from corosync.conf if a check is due.
    pub(super) fn due(
        &mut self,
        latest_facts: &LatestFacts,
        now: Instant,
    ) -> Option<(Corosync, Vec<NodeName>)> {
        let nodelist = names(latest_facts)?;
        let corosync = latest_facts.newest(Family::Corosync)?;
        let Fact::Corosync(Reading::Known { value, .. }) = &*corosync.fact else {
            return None;
        };
        let before = nodes_before(value)?;
        if self.nodelist != nodelist {
            (self.nodelist, self.next) = (nodelist.clone(), Some(now + HEAD_START * before));
        }
        if self.next.is_some_and(|next| now < next) {
            return None;
        }
        self.next = Some(now + EVERY);
        Some((value.clone(), nodelist))
    }
}

/// Returns the node names, unless corosync.conf has problems: a name in an unreadable line would be
/// missing, which would lock its node out.
fn names(latest_facts: &LatestFacts) -> Option<Vec<NodeName>> {
    let conf = latest_facts.newest(Family::CorosyncConf)?;
    let Fact::CorosyncConf(Reading::Known {
        value, problems, ..
    }) = &*conf.fact
    else {
        return None;
    };
    let names = facts::corosync_conf::node_names(value.cluster.as_ref()?)?;
    (problems.is_empty() && !names.is_empty()).then_some(names)
}

#[cfg(test)]
pub(super) mod tests;
