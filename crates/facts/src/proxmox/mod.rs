//! The state and configuration of Proxmox VE: guests, HA, storages, Ceph, tasks and packages.

pub mod ceph;
pub mod certificate;
pub mod guests;
pub mod ha;
pub mod ha_config;
pub mod logins;
pub mod notification;
pub mod packages;
pub mod pve_version;
pub mod storage;
pub mod tasks;
