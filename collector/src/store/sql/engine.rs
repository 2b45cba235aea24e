//! An enum over SQLite and PostgreSQL, for code that works with both.

use std::sync::Arc;

use super::postgres::Postgres;
use super::sqlite::SqliteFile;
use super::transaction::{Sql, SqlAccess, SqlResult};

#[derive(Debug)]
pub(crate) enum DatabaseEngine {
    Sqlite(SqliteFile),
    Postgres(Arc<Postgres>),
}

impl DatabaseEngine {
    /// Runs `work` in a blocking transaction. If the commit returns an error, the outcome is
    /// unknown. A member writes only in the session that holds its locks.
    pub(crate) fn transaction<T>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> SqlResult<T>,
    ) -> SqlResult<T> {
        match self {
            Self::Sqlite(file) => file.transaction(access, work),
            Self::Postgres(server) if access == SqlAccess::Write => server.in_session(work)?,
            Self::Postgres(server) => server.transaction(access, work),
        }
    }
}
