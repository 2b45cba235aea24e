//! Answers fetched from nodes just before a verdict, because their reports may be seconds old.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use facts::name::NodeName;
use facts::proxmox::ceph::Ceph;
use facts::report::read_error::ReadError;
use judge::check::{CephAnswer, CephDaemons, CephQuestion};
use judge::finding::Finding;
use judge::rule::{late_guests_on, no_answer_from, pmxcfs_hangs_on};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Semaphore};

/// The timeout for a node's `/etc/pve` check. The agent waits up to 2 s for `/etc/pve`, and up to
/// 1.5 s more to report the changes there.
pub(crate) const ETC_PVE_WITHIN: Duration = Duration::from_secs(4);

/// The answers that nodes gave for one verdict.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreshAnswers {
    pub ceph: Vec<CephAnswer>,
    pub hanging: BTreeMap<NodeName, Hang>,
}

/// The part of a node that did not answer in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hang {
    Node,
    /// With HA, such a node resets itself if another one reboots meanwhile.
    EtcPve(ReadError),
    Guests,
}

impl Hang {
    pub(crate) fn finding(&self, node: &NodeName) -> Finding {
        match self {
            Self::Node => {
                let why = format!("no report for {} s", ETC_PVE_WITHIN.as_secs());
                no_answer_from(node, &why)
            }
            Self::EtcPve(error) => pmxcfs_hangs_on(node, error),
            Self::Guests => late_guests_on(node),
        }
    }
}

impl FreshAnswers {
    /// Returns `found` plus the findings for nodes whose `/etc/pve` hangs, which the rules may not
    /// have seen yet.
    pub(crate) fn add_to_findings(&self, found: &Arc<Vec<Finding>>) -> Arc<Vec<Finding>> {
        if self.hanging.is_empty() {
            return Arc::clone(found);
        }

        let mut all = found.to_vec();
        for (node, hang) in &self.hanging {
            let hanging = hang.finding(node);
            let is_known = found
                .iter()
                .any(|known| known.rule == hanging.rule && known.subject == hanging.subject);
            if !is_known {
                all.push(hanging);
            }
        }
        Arc::new(all)
    }
}

/// The answers of all nodes to one question to Ceph.
#[derive(Debug)]
pub(crate) struct CachedAnswers {
    pub(crate) question: CephQuestion,
    /// When the first node was asked.
    pub(crate) began_ms: u64,
    /// When the last answer arrived.
    pub(crate) done_ms: u64,
    pub(crate) answers: Vec<CephAnswer>,
}

/// One round of Ceph's answers about each node, for the node table.
#[derive(Debug, Default)]
pub(crate) struct ShownAnswers {
    /// The state for which they hold. `None` if Ceph is not clean.
    pub(crate) state: Option<Ceph>,
    pub(crate) began_ms: u64,
    pub(crate) answers: Vec<CephAnswer>,
}

/// What the nodes have just answered about `/etc/pve`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EtcPveAnswers {
    pub(crate) working: Vec<NodeName>,
    pub(crate) hanging: BTreeMap<NodeName, Hang>,
}

/// The latest check of one node's guests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GuestCheck {
    pub(crate) asked_ms: u64,
    pub(crate) has_fresh_logins: bool,
    pub(crate) is_late: bool,
}

/// The latest rehearsal of all nodes.
#[derive(Debug)]
pub(crate) struct RehearsalRound {
    pub(crate) asked_ms: u64,
    /// The nodes whose guests were looked for.
    pub(crate) leaving: BTreeSet<NodeName>,
    pub(crate) late: Vec<NodeName>,
}

/// The caller holds the lock until the answer arrives.
type LastAsked = Arc<Mutex<Option<GuestCheck>>>;

/// Limits how many nodes test their logins at once. sshd drops connections from ten unfinished ones.
#[derive(Debug)]
pub(crate) struct LoginPermits(pub(crate) Semaphore);

impl Default for LoginPermits {
    fn default() -> Self {
        Self(Semaphore::new(4))
    }
}

/// Allows one question of each kind at a time. Callers that wait share its answer.
#[derive(Debug, Default)]
pub(crate) struct AnswerCache {
    /// When the nodes were asked, and their answers.
    pub(crate) etc_pve: Mutex<Option<(u64, EtcPveAnswers)>>,
    pub(crate) rehearsal: Mutex<Option<RehearsalRound>>,
    pub(crate) login_permits: LoginPermits,
    mons: Mutex<Vec<CachedAnswers>>,
    osds: Mutex<Vec<CachedAnswers>>,
    mds: Mutex<Vec<CachedAnswers>>,
    pub(crate) shown: Mutex<ShownAnswers>,
    pub(crate) tests: NetworkTestRuns,
    guests: Mutex<BTreeMap<NodeName, LastAsked>>,
}

#[derive(Debug, Default)]
pub(crate) struct NetworkTestRuns {
    /// When the last echo tests for a verdict began. They hold the lock.
    pub(crate) echoed_ms: Mutex<Option<u64>>,
    progress: std::sync::Mutex<TestProgress>,
}

/// The latest run that a person started.
#[derive(Debug, Clone, Default)]
pub(crate) struct TestProgress {
    pub(crate) is_running: bool,
    /// Whether the frame tests ended before all ports had their turn.
    pub(crate) is_unfinished: bool,
    pub(crate) lines: Vec<String>,
}

impl NetworkTestRuns {
    pub(crate) fn progress(&self) -> MutexGuard<'_, TestProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AnswerCache {
    /// Returns the shared record of when this node last checked its guests, and whether it was
    /// late.
    pub(crate) async fn last_guest_check(&self, node: &NodeName) -> LastAsked {
        Arc::clone(self.guests.lock().await.entry(node.clone()).or_default())
    }

    pub(crate) fn ceph_answers(&self, what: CephDaemons) -> &Mutex<Vec<CachedAnswers>> {
        match what {
            CephDaemons::Mon => &self.mons,
            CephDaemons::Osd => &self.osds,
            CephDaemons::Mds => &self.mds,
        }
    }
}
