//! An open transaction on either engine.
//!
//! Values use SQLite's integer, text and blob types. Parameters are written `?1`, `?2`.

use rusqlite::types::{FromSql, Value};

use super::parameter::Parameter;

#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error("PostgreSQL")]
    Postgres(#[from] tokio_postgres::Error),
    #[error("PostgreSQL does not answer")]
    Timeout,
    #[error("PostgreSQL refused the login (check user, password and pg_hba.conf)")]
    Login(#[source] tokio_postgres::Error),
    #[error(
        "PostgreSQL's certificate is not trusted (check `sslrootcert` and the host name in the URL)"
    )]
    Certificate(#[source] rustls::Error),
    #[error("cannot connect to PostgreSQL")]
    Connect(#[source] tokio_postgres::Error),
    #[error("{0}")]
    Url(&'static str),
    #[error("cannot read the certificates in {} (`sslrootcert`)", path.display())]
    RootCertificates {
        path: std::path::PathBuf,
        source: rustls::pki_types::pem::Error,
    },
    #[error("cannot set up TLS to PostgreSQL")]
    Tls(#[from] rustls::Error),
    #[error("cannot start the thread for PostgreSQL")]
    Thread,
    #[error("cannot decode a row")]
    Row(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl DatabaseError {
    pub(crate) fn row(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Row(why.into())
    }
}

pub(crate) type SqlResult<T> = Result<T, DatabaseError>;

/// The kind of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SqlAccess {
    /// Sees one consistent snapshot, with only durable data.
    Read,
    Write,
}

pub(crate) trait Sql {
    fn query(&self, statement: &str, parameters: &[&dyn Parameter]) -> SqlResult<Vec<SqlRow>>;

    /// Runs several statements without parameters.
    fn script(&self, statements: &str) -> SqlResult<()>;

    /// Returns the number of migrations that the database has had.
    fn format(&self) -> SqlResult<u64>;

    /// Runs a migration, which is written for SQLite, and records the format that it leads to.
    fn run_migration(&self, migration: &str, format: u64) -> SqlResult<()>;

    /// Returns the number of bytes in use, if the engine can tell.
    fn used_bytes(&self) -> SqlResult<Option<u64>>;

    /// Keeps other members from taking the cluster until the transaction ends. Returns `false` if
    /// one of them has it, and this one must not write.
    fn can_write_cluster(&self, cluster: &str) -> SqlResult<bool>;

    fn execute(&self, statement: &str, parameters: &[&dyn Parameter]) -> SqlResult<()> {
        self.query(statement, parameters).map(drop)
    }

    fn first_row(
        &self,
        statement: &str,
        parameters: &[&dyn Parameter],
    ) -> SqlResult<Option<SqlRow>> {
        Ok(self.query(statement, parameters)?.into_iter().next())
    }

    /// Returns the first column of the first row, or 0 if there is no row.
    fn count(&self, statement: &str, parameters: &[&dyn Parameter]) -> SqlResult<u64> {
        let rows = self.query(statement, parameters)?;
        rows.first().map_or(Ok(0), |row| row.count(0))
    }

    /// Inserts rows in batches of a few fixed sizes: each statement costs a round trip, and each
    /// size stays prepared.
    fn insert(&self, table: &str, mut rows: &[SqlRow]) -> SqlResult<()> {
        let columns = rows.first().map_or(0, |row| row.0.len());
        for size in [64, 8, 1] {
            if rows.len() < size {
                continue;
            }

            let statement = format!("INSERT INTO {table} VALUES {}", placeholders(size, columns));
            while let Some((batch, rest)) = rows.split_at_checked(size) {
                let mut values: Vec<&dyn Parameter> = Vec::new();
                for value in batch.iter().flat_map(|row| &row.0) {
                    values.push(value);
                }
                self.execute(&statement, &values)?;
                rows = rest;
            }
        }
        Ok(())
    }
}

/// Returns the parameters of an `INSERT`, such as `(?1,?2),(?3,?4)`.
fn placeholders(rows: usize, columns: usize) -> String {
    let mut tuples = Vec::new();
    for row in 0..rows {
        let marks = (1..=columns).map(|column| format!("?{}", row * columns + column));
        tuples.push(format!("({})", Vec::from_iter(marks).join(",")));
    }
    tuples.join(",")
}

#[derive(Debug)]
pub(crate) struct SqlRow(pub(crate) Vec<Value>);

impl SqlRow {
    pub(crate) fn get<T: FromSql>(&self, column: usize) -> SqlResult<T> {
        let value = self
            .0
            .get(column)
            .ok_or_else(|| DatabaseError::row("a column is missing"))?;
        T::column_result(value.into()).map_err(DatabaseError::row)
    }

    /// Reads a column as a count. NULL counts as 0.
    pub(crate) fn count(&self, column: usize) -> SqlResult<u64> {
        let number: Option<i64> = self.get(column)?;
        u64::try_from(number.unwrap_or_default()).map_err(DatabaseError::row)
    }

    pub(crate) fn json<T: serde::de::DeserializeOwned>(&self, column: usize) -> SqlResult<T> {
        serde_json::from_str(&self.get::<String>(column)?).map_err(DatabaseError::row)
    }
}

pub(crate) fn to_json(value: &impl serde::Serialize) -> SqlResult<String> {
    serde_json::to_string(value).map_err(DatabaseError::row)
}

/// Converts a count to SQL's signed integer. Our counts never reach its limit.
pub(crate) fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
