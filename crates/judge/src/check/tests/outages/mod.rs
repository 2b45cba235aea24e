//! Outages that happened on real clusters, and healthy setups that look like them.
//!
//! These could have been known beforehand, but are out of scope:
//!
//! - An added card renames the onboard one: no node can read hardware that is not installed yet.
//! - The host firewall still names the old subnet: the agent does not read firewall rules.
//!
//! These are tested, but reported only once they have begun:
//!
//! - Stale ARP entries cut corosync between two nodes: nothing shows until the link fails.
//! - A VLAN interface on a bridge's port takes the ring's frames: it appears when a guest starts.

use super::*;

mod boot;
mod ceph;
mod failing_hosts;
mod guests;
mod rejoin;
mod remaining_nodes;
