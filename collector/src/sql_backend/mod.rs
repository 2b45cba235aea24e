//! SQLite and PostgreSQL behind one small interface, so that each statement is written once.

pub mod postgres;
mod postgres_tls;
pub mod sql;
pub mod testing;

pub(crate) mod engine;
pub(crate) mod sqlite;
