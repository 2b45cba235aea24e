//! Everything that the collector keeps on disk, except for the identities.

pub(crate) mod files;
pub mod ledger;
pub mod recording;
pub mod sql;
pub(crate) mod trends;
