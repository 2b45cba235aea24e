//! What Proxmox VE and Ceph know: guests, HA, storages, tasks and packages.

pub(crate) mod ceph;
pub(crate) mod certificates;
pub(crate) mod guests;
pub(crate) mod ha;
pub(crate) mod members;
pub(crate) mod packages;
pub(crate) mod pve_version;
pub(crate) mod storage;
pub(crate) mod task_logs;
pub(crate) mod tasks;
