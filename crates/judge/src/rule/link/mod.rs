//! The rules about ports and their links.

pub mod link_errors;
pub mod link_flapping;
pub mod link_hung;
pub mod link_offload_risky;
pub mod link_slower_than_before;
pub mod link_slower_than_peers;
pub mod port_changed;
pub mod port_down;
pub mod port_hears_nothing;
pub mod port_unreachable;
