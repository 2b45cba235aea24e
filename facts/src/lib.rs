//! What a node can tell us, and how it is read from text: plain structs with public fields and units in their names. A field that
//! the text did not state, or that could not be read, is `None`: unknown, which is never the same as zero or "no".
//!
//! No I/O and no clock: text comes in as `&str`, facts go out. `model` judges them.

pub mod identity;
pub mod name;
pub mod name_list;
pub mod read_error;
pub mod reading;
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
pub mod guests;
pub mod ha;
pub mod ha_config;
pub mod hardware_address;
pub mod host;
pub mod interfaces;
pub mod journal;
pub mod link;
pub mod lldp;
pub mod members;
pub mod ovs;
pub mod packages;
pub mod power;
pub mod pve_version;
pub mod spool;
pub mod storage;
pub mod tasks;

pub mod parse;
pub mod report;

pub mod change;
pub mod measure;
