//! Tables and summaries that are laid out once, for the page and the terminal.

pub mod alerting;
pub mod causes;
pub mod details;
pub mod item;
pub mod matrix;
pub mod network;
pub mod node_table;
pub(crate) mod risks;
pub mod rollout;
pub mod summary;
pub mod table;
pub mod take_down;
pub(crate) mod vlan_change;
