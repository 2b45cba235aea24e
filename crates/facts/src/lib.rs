//! The facts that a node reports, and their parsers. Facts are plain structs with public fields and
//! units in the field names. A missing or unreadable value is `None`, which means unknown and never
//! zero or "no".
//!
//! This crate uses no I/O and no clock: it turns `&str` into facts. `judge` evaluates them.

pub mod name;
pub mod text;

pub mod corosync;
pub mod journal;
pub mod network;
pub mod proxmox;
pub mod system;

pub mod change;
pub mod parse;
pub mod proof;
pub mod report;
