//! The facts that a node reports, and their parsers. Facts are plain structs with public fields and
//! units in the field names. A missing or unreadable value is `None`, which means unknown and never
//! zero or "no".
//!
//! This crate uses no I/O and no clock: it turns `&str` into facts. `judge` evaluates them.

pub mod format;
pub mod identity;
pub mod name;
pub mod name_list;
pub mod read_error;
pub mod reading;
pub mod shell_command;
pub mod text;
pub mod word;

pub mod agent;
pub mod bond;
pub mod boot;
pub mod bridge;
pub mod ceph;
pub mod certificate;
pub mod clock;
pub mod cmap;
pub mod corosync;
pub mod corosync_conf;
mod counterparts;
pub mod guest_ports;
pub mod guests;
pub mod ha;
pub mod ha_config;
pub mod hardware_address;
pub mod host;
pub mod interfaces;
pub mod journal;
pub mod kernel;
pub mod last_working;
pub mod link;
pub mod lldp;
pub mod logins;
pub mod members;
pub mod network;
pub mod network_tests;
pub mod notification;
pub mod ovs;
pub mod packages;
pub mod past;
pub mod planned;
pub mod port_proof;
pub mod power;
pub mod proof;
pub mod pve_version;
pub mod routes;
pub mod spool;
pub mod storage;
pub mod tasks;
pub mod units;

pub mod parse;
pub mod rehearsal;
pub mod report;

pub mod change;
pub mod measure;
pub mod recheck;
