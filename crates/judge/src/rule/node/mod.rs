//! The rules about nodes and their services.

pub mod cluster_out_of_sight;
pub mod late_history;
pub mod node_clock_skew;
pub mod node_overloaded;
pub mod node_shutdown_hangs;
pub mod node_shutting_down;
pub mod node_silent;
pub mod node_unreliable;
pub mod nodes_disagree;
pub mod services_unstable;
