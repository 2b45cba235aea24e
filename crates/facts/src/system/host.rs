//! The node's uptime, load, memory use and traffic. These values change all the time.

use serde::{Deserialize, Serialize};

use crate::name::IfaceName;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct HostLoad {
    pub uptime_s: u64,
    pub load: LoadAverage,
    /// The number of CPU threads that are online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_threads: Option<u32>,
    pub memory: Option<Memory>,
    /// The kernel's pressure stall information (PSI). `None` if the kernel does not track it.
    pub pressure: Option<Pressure>,
    /// The processor's vendor, family and model, such as `GenuineIntel 6 85`. Known only on x86.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_generation: Option<String>,
    /// Whether the kernel offers KVM. It does not if virtualisation is off in the firmware.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_kvm: bool,
    /// The ports that have carried any traffic. The counters are not part of the links, which would
    /// then change with every reading.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<PortTraffic>,
}

/// The traffic counters of a port, since its driver was loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortTraffic {
    pub name: IfaceName,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    pub rx_packets: u64,
    pub tx_packets: u64,
    /// The frames that the card dropped because its buffers were full.
    pub rx_missed: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LoadAverage {
    pub over_1_min: f64,
    pub over_5_min: f64,
    pub over_15_min: f64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    pub total_bytes: u64,
    /// The kernel's estimate of the memory available without swapping, plus what ZFS's cache can
    /// give back.
    pub available_bytes: u64,
}

/// The share of time in which some process was stalled, in percent. Each value is the lower of the
/// averages over one and five minutes, so it rises slowly and falls quickly.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Pressure {
    pub cpu_percent: f64,
    pub io_percent: f64,
    pub memory_percent: f64,
}
