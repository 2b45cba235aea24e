//! The faults of Ceph.

use std::collections::BTreeSet;

use facts::name::NodeName;

use super::{Effect::*, Properties, Seen::*};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::world::ceph::RETURNS_MS;
use crate::world::delay::Delay;

crate::rules! {
    CEPH_UNAVAILABLE: "ceph-unavailable", Ceph, IfItLasts, NeverExpected, BINDING, "it is available again";
    CEPH_DAEMONS_DOWN: "ceph-daemons-down", Ceph, IfItLasts, Expected, BINDING, "no Ceph daemon is down any more";
    CEPH_ERROR: "ceph-error", Ceph, IfItLasts, NeverExpected, BINDING, "it reports no error any more";
    CEPH_HEARTBEATS_SLOW: "ceph-heartbeats-slow", Ceph, IfItLasts, Expected, BINDING, "Ceph's heartbeats are fast again";
}

/// Agents read Ceph's state every 15 s after a daemon has gone. This is the fourth such reading, so
/// a restart is not reported.
const RESTARTS_MS: u64 = 50_000;
/// Nodes take turns to ask Ceph, 30 s apart at most. The last one's timeout comes within this time,
/// so that a lost quorum is critical from the first message.
const TURN_MS: u64 = 35_000;
/// Ceph warns of one slow minute for at least a minute, and agents read that once a minute.
const SLOW_MINUTE_SHOWS_MS: u64 = 120_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CephFault {
    DaemonsDown(DownDaemons),
    /// Placement groups have too few OSDs, because those of these hosts are down.
    Blocked {
        groups: u64,
        hosts: BTreeSet<Element>,
    },
    /// The monitors answer none of these nodes. Without a quorum they cannot report that themselves.
    Unanswered {
        nodes: Vec<NodeName>,
        answers_others: bool,
    },
    /// The OSDs of these hosts answer each other slowly. `blamed` is what all slow pairs share.
    SlowHeartbeats {
        hosts: BTreeSet<Element>,
        blamed: Option<Element>,
        networks: BTreeSet<Purpose>,
    },
    /// Ceph's own health checks, without the usual ones. It can also give no reason.
    Complains {
        checks: Vec<Complaint>,
        is_error: bool,
    },
}

/// The daemons of one host that are down.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DownDaemons {
    pub monitors: BTreeSet<String>,
    pub osds: BTreeSet<u32>,
    /// Whether `noout` is set, which announces work such as an upgrade.
    pub is_announced: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Complaint {
    pub name: String,
    pub message: String,
    /// Whether Ceph then accepts no writes at all.
    pub stops_writes: bool,
}

impl CephFault {
    pub(super) fn properties(&self) -> Properties {
        let restarts = Delay::timer(RESTARTS_MS);
        let (rule, delay) = match self {
            Self::DaemonsDown(down) if down.is_announced => {
                (CEPH_DAEMONS_DOWN, Delay::timer(RETURNS_MS))
            }
            Self::DaemonsDown(_) => (CEPH_DAEMONS_DOWN, restarts),
            Self::Blocked { .. } => (CEPH_UNAVAILABLE, restarts),
            Self::Unanswered { .. } => (CEPH_UNAVAILABLE, Delay::timer(TURN_MS)),
            Self::SlowHeartbeats { .. } => (
                CEPH_HEARTBEATS_SLOW,
                Delay::LASTING.after_timer(SLOW_MINUTE_SHOWS_MS),
            ),
            Self::Complains { .. } if self.stops_io() => (CEPH_ERROR, Delay::SPREAD),
            Self::Complains { is_error: true, .. } => (CEPH_ERROR, restarts),
            // Ceph warns during each recovery, and `ceph health` is the place for that.
            Self::Complains { .. } => return Properties::new(None, Cause, Minor, restarts),
        };
        let effect = if self.stops_io() { Breaks } else { Impairs };
        Properties::new(rule, Cause, effect, delay)
    }

    /// Whether the disks of guests hang.
    pub fn stops_io(&self) -> bool {
        match self {
            Self::DaemonsDown(_) | Self::SlowHeartbeats { .. } => false,
            Self::Blocked { .. } => true,
            Self::Unanswered { answers_others, .. } => !answers_others,
            Self::Complains { checks, .. } => checks.iter().any(|check| check.stops_writes),
        }
    }
}
