//! The rules about ports and their links.

pub mod bond_left_lacp;
pub mod port_changed;
pub mod port_down;
pub mod port_hears_nothing;
pub mod port_unreachable;
