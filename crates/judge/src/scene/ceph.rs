//! The `ok-to-stop` queries that are sent to Ceph to judge a maintenance request, and its answers.

use std::collections::BTreeSet;
use std::fmt;

use facts::name::{NodeName, first_few};
use facts::proxmox::ceph::{DaemonKind, OkToStop};
use serde::{Deserialize, Serialize};

/// The maximum number of ids listed in a sentence.
const FEW: usize = 8;

/// The daemons that Ceph can be asked about. Managers are left out: another one takes over, and
/// data access does not wait for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CephDaemons {
    Mon,
    Osd,
    Mds,
}

impl CephDaemons {
    pub const ALL: [Self; 3] = [Self::Mon, Self::Osd, Self::Mds];

    pub fn kind(self) -> DaemonKind {
        match self {
            Self::Mon => DaemonKind::Mon,
            Self::Osd => DaemonKind::Osd,
            Self::Mds => DaemonKind::Mds,
        }
    }
}

/// Asks whether all of these daemons can be stopped at once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CephQuestion {
    pub what: CephDaemons,
    /// The ids of the daemons to stop. Never empty.
    pub ids: BTreeSet<String>,
}

impl fmt::Display for CephQuestion {
    /// Names the daemons: `OSDs 3 and 4`, `monitor pve-03`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (singular, plural) = match self.what {
            CephDaemons::Mon => ("monitor", "monitors"),
            CephDaemons::Osd => ("OSD", "OSDs"),
            CephDaemons::Mds => ("MDS", "MDS"),
        };

        let word = if self.ids.len() == 1 {
            singular
        } else {
            plural
        };
        write!(f, "{word} {}", first_few(sorted_ids(&self.ids), FEW))
    }
}

/// The answer to one question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephAnswer {
    pub question: CephQuestion,
    pub node: NodeName,
    /// When the question was sent, on the collector's monotonic clock.
    pub asked_at_ms: u64,
    /// Ceph's answer, or the reason why there is none.
    pub said: Result<OkToStop, String>,
}

/// Sorts numeric ids by value: 2 before 10.
fn sorted_ids(ids: &BTreeSet<String>) -> Vec<&str> {
    let mut sorted: Vec<&str> = ids.iter().map(String::as_str).collect();
    if sorted.iter().all(|id| id.parse::<u64>().is_ok()) {
        sorted.sort_by_key(|id| id.len());
    }
    sorted
}
