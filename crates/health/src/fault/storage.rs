//! A storage that some nodes cannot use.

use core::net::IpAddr;

use facts::name::{IfaceName, NodeName};

use crate::delay::Delay;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StorageFault {
    pub server: Option<IpAddr>,
    pub outages: Vec<StorageOutage>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StorageOutage {
    pub node: NodeName,
    /// Whether the server does not answer. Otherwise only pvestatd has stopped reporting it.
    pub is_unanswered: bool,
    /// The server or the router before it, if it does not even answer ARP on this interface.
    pub silent_hop: Option<(IpAddr, IfaceName)>,
    /// Whether guests run from it, so that it was active before.
    pub was_active: bool,
}

impl StorageFault {
    /// A newly enabled storage has to become active.
    pub(super) fn delay(&self) -> Delay {
        match self.outages.iter().any(|outage| outage.was_active) {
            true => Delay::SPREAD,
            false => Delay::LASTING,
        }
    }
}
