//! The faults of a node as a machine.

use facts::journal::{Certainty, Symptom};
use facts::name::NodeName;

use crate::delay::Delay;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostFault {
    /// The journal speaks against the node. `first` is the most telling symptom.
    Fails {
        first: Symptom,
        others: Vec<Symptom>,
    },
    Unsynchronised {
        nodes: Vec<NodeName>,
        /// Those of them where chrony follows no server.
        without_server: Vec<NodeName>,
    },
    /// Certificates of Proxmox VE, each with its name and the seconds that it has left.
    Expires(Vec<(String, i64)>),
    /// At its next restart, corosync on the node splits off or exits.
    Drifted(Vec<Drift>),
}

/// One way in which a node's corosync.conf is not what it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Drift {
    FromCluster(Difference),
    FromMajority(Difference),
    NotLoaded { running: u64, file: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    Version {
        own: Option<u64>,
        other: Option<u64>,
    },
    Sections(Vec<&'static str>),
}

impl HostFault {
    pub(super) fn delay(&self) -> Delay {
        match self {
            // systemd restarts a daemon, and the line about an unplugged disk can follow its errors.
            Self::Fails { first, .. } if first.certainty == Certainty::Certain => Delay::LASTING,
            // After a boot, chrony needs some seconds to choose a server.
            Self::Unsynchronised { .. } => Delay::LASTING,
            // A changed file reaches the nodes one after another, and corosync reloads it only then.
            Self::Drifted(_) => Delay::LASTING,
            Self::Fails { .. } | Self::Expires(_) => Delay::CONFIRM,
        }
    }
}
