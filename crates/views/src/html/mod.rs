//! What all pages are made of: the frame, regions, URLs, fragments and static files.

pub mod assets;
pub mod failure;
pub mod form_target;
pub mod frame;
pub mod links;
pub mod live;
pub(crate) mod parts;
pub mod region;
pub(crate) mod time_axis;
