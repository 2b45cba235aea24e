//! The protocol between agents, collectors and terminals: messages, their conversions from and to
//! `health`, and TLS. This crate makes no decisions and stores nothing.
//!
//! The messages are documented in `proto/quorate/v1/*.proto`, from which `cargo xtask gen`
//! generates [`v1`].

pub mod broken;
pub mod codec;
pub mod dial;
pub mod fact;
mod failure;
pub mod hex;
mod history;
pub mod json;
mod overview;
pub mod random;
pub mod redirect;
pub mod role;
mod subject;
pub mod tls;
pub mod token;
mod what_if;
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
