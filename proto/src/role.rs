//! The header that says on whose behalf a node makes a request. Root's programs reach a collector
//! through the agent, with the node's certificate, and set this header. The agent sets it on its
//! own requests only if root enabled that (`quorate-agent guard-reboot enable`).

pub const ON_BEHALF_OF: &str = "quorate-on-behalf-of";
pub const ROOT: &str = "root";
