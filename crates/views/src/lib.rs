//! Quorate's web pages: pure functions from the collector's messages to HTML, with no I/O, clock or
//! state.
//!
//! Each page is a struct of its data that implements [`Page`], which yields a list of regions.
//! [`frame::Frame::render`] wraps them into a whole page. An open page receives changed regions as
//! described in [`live`]. [`links::Links`] builds every URL, and [`assets`] holds every file that a
//! page needs.

// Conversions and layouts, which the terminal also uses.
pub mod alerting;
pub mod causes;
pub mod convert;
pub mod details;
pub mod item;
pub mod matrix;
pub mod network_layout;
pub mod node_table;
pub mod summary;
pub mod verdict_layout;

pub mod anonymize;
pub mod assets;
pub mod diagnosis;
pub mod failure;
pub mod form_target;
pub mod frame;
pub mod links;
pub mod live;
pub mod region;
pub mod take_down;
pub mod text;
pub mod trends;
pub mod why;

mod leases;
mod parts;
mod risks;
mod time_axis;
mod vlan_change;

// The pages in the navigation.
pub mod cluster;
pub mod history;
pub mod incident;
pub mod maintenance;
pub mod network;

// The pages that are reached only by links.
pub mod notice;
pub mod rules;
pub mod search;
pub mod settings;
pub mod thing;

pub use parts::Symbol;
pub use region::{Layout, Page, PageContext, Region, Tab};
