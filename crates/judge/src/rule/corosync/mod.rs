//! The rules about corosync and pmxcfs.

mod blame;
pub(super) mod lowered_votes;
pub(super) mod rejoin;

pub mod corosync_expected_lowered;
pub mod corosync_latency;
pub mod corosync_link_down;
pub mod corosync_link_flapping;
pub mod corosync_membership_stuck;
pub mod corosync_network_down;
pub mod corosync_node_left;
pub mod corosync_not_running;
pub mod corosync_one_way_link;
pub mod corosync_packet_loss;
pub mod corosync_quorum_lost;
pub mod corosync_rejoin_risk;
pub mod corosync_retransmits;
pub mod corosync_two_quorate_parts;
pub mod corosync_would_not_rejoin;
pub mod pmxcfs_silent;
