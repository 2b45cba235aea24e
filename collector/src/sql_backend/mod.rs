//! SQLite and PostgreSQL behind one small interface, so that each statement is written once.

pub mod postgres;
pub mod sql;
pub mod testing;

pub(crate) mod engine;
pub(crate) mod sqlite;
