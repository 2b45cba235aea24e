//! The rack: a cluster of real corosyncs in network namespaces on this machine, with a real agent
//! on each node. Tests can cut cables, kill switches and stop nodes.
//!
//! It needs root and Debian's corosync, iproute2 and util-linux. Each rack has its own namespaces,
//! so any number of racks can run side by side. Nothing outlives the process that built the rack,
//! even if that process is killed: see [`container`].

mod agent;
mod binary;
pub mod boot;
mod browser;
mod cable;
pub mod chats;
mod clock;
mod cluster;
mod collector;
mod container;
mod corosync;
mod disk;
pub mod documents;
mod fault;
pub mod fleet;
mod history;
mod hook;
mod journal;
mod past;
pub mod pictures;
mod plan;
mod program;
pub mod python;
mod rack;
mod simulated;

// Cargo.toml says why this is no dev-dependency.
use expect_test as _;

pub use agent::{Agent, give_cluster_id, is_agent_ready, write_pve_keys};
pub use binary::{agent_binary, collector_binary, fleet_binary, terminal_binary};
pub use browser::{Browser, Look};
pub use cable::{Cable, in_network_of};
pub use clock::{TIMEOUT, wait_until};
pub use cluster::{CLUSTER_ID, RELAXED_THRESHOLDS, TestCluster, declaration};
pub use collector::Collector;
pub use container::Container;
pub use corosync::Membership;
pub use disk::Disk;
pub use fault::DemoFault;
pub use history::History;
pub use hook::{Delivery, Hook, Reply};
pub use journal::{Journal, Speaker, spoken};
pub use plan::{Plan, switch_name};
pub use program::{Line, Lines, Program, children};
pub use rack::Rack;
pub use simulated::{SimulatedCluster, SiteSize};
