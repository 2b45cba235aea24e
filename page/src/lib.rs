//! The pages of Quorate: pure functions from the collector's messages to HTML. No I/O, no clock, no state.
//!
//! Each page is a struct of what it shows and a [`Page`]: a list of regions. The whole page is [`frame::Frame::render`] around
//! them; a page that is open gets the regions that changed as [`live`] says. [`links::Links`] has every address, [`assets`] every
//! file, and nothing on a page needs another one.

pub mod assets;
pub mod failure;
pub mod form_target;
pub mod frame;
pub mod links;
pub mod live;
pub mod region;
pub mod text;

mod causes;
mod leases;
mod matrix;
mod parts;
mod time_axis;

// The pages, as the navigation has them.
pub mod cabling;
pub mod corosync;
pub mod incident;
pub mod incidents;
pub mod maintenance;
pub mod map;
pub mod now;
pub mod risks;
pub mod what_if;

// Those that a link leads to.
pub mod badge;
pub mod notice;
pub mod rules;
pub mod thing;
pub mod wall;

pub use region::{Layout, Page, PageContext, Region, Tab};
