//! The header that says on whose behalf a node makes a request. Root's programs reach a collector
//! through the agent, with the node's certificate, and set this header.

pub const ON_BEHALF_OF: &str = "quorate-on-behalf-of";
pub const ROOT: &str = "root";
