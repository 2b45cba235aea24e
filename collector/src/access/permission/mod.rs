//! Access control: client identities, permissions, limits and refusals.

pub(crate) mod auth_layer;
pub(crate) mod concurrency_limit;
pub mod peer;
pub(crate) mod quota;
pub(crate) mod rate_limit;
pub mod refusal;
pub mod role;
