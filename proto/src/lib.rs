//! The protocol between agents, collectors and terminals: messages, their conversions from and to
//! the model, and TLS. This crate makes no decisions and stores nothing.
//!
//! The messages are documented in `proto/quorate/v1/*.proto`, from which `cargo xtask gen`
//! generates [`v1`].

pub mod broken;
pub mod codec;
mod diagnosis;
pub mod dial;
pub mod fact;
pub mod failure;
pub mod hex;
mod history;
pub mod json;
pub mod link_matrix;
mod network;
pub mod network_layout;
pub mod redirect;
pub mod role;
mod rollout;
mod subject;
pub mod text;
pub mod tls;
pub mod token;
mod verdict;
pub mod verdict_layout;
pub mod what_if;
mod words;

/// The messages and services, as generated.
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    rustdoc::all,
    reason = "generated"
)]
pub mod v1 {
    include!("generated/quorate.v1.rs");
}

/// The description of all messages and services, for reflection.
#[cfg(feature = "server")]
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/quorate.v1.bin");
