//! The rules about storage and Ceph.

#[cfg(any(test, feature = "testing"))]
pub mod ceph_testing;
pub(crate) mod ceph_view;

pub mod ceph_daemons_down;
pub mod ceph_heartbeats_slow;
pub mod ceph_unavailable;
pub mod replication_failing;
