//! Quorate's web pages: pure functions from the collector's messages to HTML, with no I/O, clock or
//! state.
//!
//! Each page is a struct of its data that implements [`Page`], which yields a list of regions.
//! [`html::frame::Frame::render`] wraps them into a whole page. An open page receives changed regions as
//! described in [`html::live`]. [`html::links::Links`] builds every URL, and [`html::assets`] holds every file that a
//! page needs.

pub mod block;
pub mod convert;
pub mod html;
pub mod layout;
pub mod page;
pub mod text;
pub mod verdict;

pub use html::parts::Symbol;
pub use html::region::{Content, Layout, Page, PageContext, Region, Tab};
