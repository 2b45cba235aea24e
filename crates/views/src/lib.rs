//! Quorate's web pages: pure functions from the collector's messages to HTML, with no I/O, clock or
//! state.
//!
//! Each page is a struct of its data that implements [`Page`], which yields a list of regions.
//! [`frame::Frame::render`] wraps them into a whole page. An open page receives changed regions as
//! described in [`live`]. [`links::Links`] builds every URL, and [`assets`] holds every file that a
//! page needs.

// Conversions and layouts, which the terminal also uses.
pub mod convert;
pub mod network_layout;
pub mod verdict_layout;

pub mod assets;
pub mod diagnosis;
pub mod failure;
pub mod form_target;
pub mod frame;
pub mod link_measures;
pub mod links;
pub mod live;
pub mod region;
pub mod text;
pub mod trends;

mod cable_table;
mod causes;
mod leases;
mod matrix;
mod parts;
mod risks;
mod time_axis;

// The pages in the navigation.
pub mod cabling;
pub mod incident;
pub mod incidents;
pub mod maintenance;
pub mod map;
pub mod network;
pub mod now;
pub mod what_if;

// The pages that are reached only by links.
pub mod badge;
pub mod notice;
pub mod rules;
pub mod thing;
pub mod wall;

pub use region::{Layout, Page, PageContext, Region, Tab};
