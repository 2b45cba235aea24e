//! Lays out networks and paths as tables, which the terminal and the web page only have to draw.

mod counters;
mod figures;
mod grid;
mod hops;
mod networks;
#[cfg(test)]
mod tests;
mod words;

pub use counters::error_counters;
pub use figures::echo_test_tables;
pub use grid::guest_vlans;
pub use hops::path_tables;
pub use networks::{networks, summary, unused_ports};
pub(crate) use words::{far_end_name, far_end_with_port, format_speed, number_or_empty};
