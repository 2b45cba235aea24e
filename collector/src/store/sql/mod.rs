//! SQLite and PostgreSQL behind one small interface, so that each statement is written once.

pub mod postgres;
mod postgres_tls;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub(crate) mod engine;
pub(crate) mod parameter;
pub(crate) mod schema;
pub(crate) mod sqlite;
pub mod transaction;

/// The SQLite file in the state directory that holds the identities and all ledgers.
pub const DATABASE: &str = "collector.db";
