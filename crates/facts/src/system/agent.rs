//! The agent's own state: its blind spots and the limits it has hit.

use std::collections::BTreeMap;

use crate::name::IfaceName;
use crate::name::hardware_address::HardwareAddress;
use crate::network::port_proof::PortProof;
use crate::system::spool::SpoolState;

use serde::{Deserialize, Serialize};

/// The state that an agent reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Agent {
    pub version: String,
    /// What the agent cannot observe, each as a sentence with the reason.
    pub blind_spots: Vec<String>,
    /// How often each named limit was hit since the agent started.
    pub limits_hit: BTreeMap<String, u64>,
    /// The state of the on-disk event queue. `None` if the agent stores nothing on disk, as in the
    /// `snapshot` command.
    pub spool: Option<SpoolState>,
    /// The cards as they were when they last worked, also before this boot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_working: Vec<WorkingCard>,
    /// The VLANs that the ports have carried, also before this boot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proofs: Vec<PortProof>,
}

/// A card that had a link while its node had quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkingCard {
    pub name: IfaceName,
    /// The card's own address, which identifies it under any name.
    pub mac: HardwareAddress,
    pub driver: Option<String>,
    pub speed_mbps: Option<u32>,
}
