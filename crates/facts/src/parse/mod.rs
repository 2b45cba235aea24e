//! Parsers from text to facts, one module per format. They take a `&str` and open no files. They
//! are based on the programs' sources and manual pages, and on the captured output in
//! `crates/facts/fixtures/`.

mod assignments;
pub mod bonding;
pub mod boot_settings;
pub mod bridge_vlan;
pub mod ceph;
pub mod chronyc;
pub mod cmapctl;
pub mod corosync_conf;
pub mod corosync_test;
pub mod dpkg_status;
pub mod firewall;
pub mod grub;
pub mod guests;
pub mod ha_config;
pub mod interfaces;
pub mod ip;
pub mod journal;
mod json;
pub mod lldpcli;
pub mod lrm_status;
pub mod members;
pub mod modules;
pub mod mounts;
pub mod net_class;
pub mod openssl_x509;
pub mod ovs_bond;
pub mod ovs_fdb;
pub mod ovsdb;
pub mod past;
pub mod pkgupdates;
pub mod proc;
pub mod pve_version;
pub mod quorumtool;
pub mod ruleset;
pub mod sdn;
mod section_config;
pub mod shutdown;
pub mod ssh;
pub mod storage;
pub mod systemctl;
pub mod tasks;
pub mod timedatectl;
pub mod unit_file;
