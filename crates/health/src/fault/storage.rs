//! A storage that some nodes cannot use, and replication that does not work.

use core::net::IpAddr;
use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::proxmox::storage::ReplicationJob;

use super::{Effect::*, Properties, Seen::*};
use crate::element::guest::Guest;
use crate::world::delay::Delay;

crate::rules! {
    STORAGE_INACTIVE: "storage-inactive", Storage, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "it is active again (or no longer needed)";
    REPLICATION_FAILING: "replication-failing", Storage, IfItLasts, Expected, BINDING, "its enabled replication jobs work";
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageFault {
    pub server: Option<IpAddr>,
    /// The server's host name, if it does not resolve.
    pub unresolved: Option<String>,
    /// Whether the server answers the tests of a node that has lost the storage.
    pub is_server_up: bool,
    pub outages: Vec<StorageOutage>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageOutage {
    pub node: NodeName,
    /// Whether the server does not answer. Otherwise only pvestatd has stopped reporting it.
    pub is_unanswered: bool,
    /// The interface on which the server, or the router before it, does not even answer ARP.
    pub silent_hop: Option<IfaceName>,
    /// Whether guests run from it, so that it was active before.
    pub was_active: bool,
}

impl StorageFault {
    pub(super) fn properties(&self) -> Properties {
        // A newly enabled storage has to become active.
        let delay = match self.outages.iter().any(|outage| outage.was_active) {
            true => Delay::SPREAD,
            false => Delay::LASTING,
        };
        Properties::new(STORAGE_INACTIVE, Symptom, Breaks, delay)
    }
}

/// The jobs of one node whose replicas grow old. A crash then loses more data than was planned for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationFault {
    pub jobs: Vec<(Guest, ReplicationJob)>,
}

impl ReplicationFault {
    /// Whether a job fails. Otherwise they are only overdue.
    pub(crate) fn keeps_failing(&self) -> bool {
        self.jobs.iter().any(|(_, job)| job.keeps_failing())
    }

    pub(crate) fn targets(&self) -> BTreeSet<&NodeName> {
        self.jobs
            .iter()
            .filter_map(|(_, job)| job.target.as_ref())
            .collect()
    }

    pub(super) fn properties(&self) -> Properties {
        // After a long downtime, overdue jobs need a while to catch up.
        let delay = match self.keeps_failing() {
            true => Delay::CONFIRM,
            false => Delay::TREND,
        };
        Properties::new(REPLICATION_FAILING, Cause, Latent, delay)
    }
}
