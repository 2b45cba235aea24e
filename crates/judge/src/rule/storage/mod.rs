//! The rules about storage and Ceph.

#[cfg(any(test, feature = "testing"))]
pub mod ceph_testing;

pub mod ceph_heartbeats_slow;
pub mod replication_failing;
