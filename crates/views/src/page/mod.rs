//! The web pages, and the reports that are one HTML file.

pub mod cluster;
pub mod doctor;
pub mod explain;
pub mod history;
pub mod maintenance;
pub mod network;
pub mod notice;
pub mod problem;
pub mod search;
pub mod settings;
pub mod thing;
pub mod trends;
pub mod why;
