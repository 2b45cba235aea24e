//! Connections to a PostgreSQL primary. All calls block.
//!
//! If a commit's wait for the standby is cancelled, the commit is visible but on one disk only. So
//! this module never cancels a statement; it drops a slow connection instead. Each read also
//! commits a change of its own, which reaches the standby after everything that was read.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::error::Error as _;
use std::io;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use proto::token::fingerprint;
use rusqlite::types::Value;
use tokio::runtime::Runtime;
use tokio::task::AbortHandle;
use tokio_postgres::config::{LoadBalanceHosts, TargetSessionAttrs};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::parameter::{Parameter, params};
use super::postgres_tls::PostgresTls;
use super::transaction::{DatabaseError, Sql, SqlAccess, SqlResult, SqlRow};

/// The timeout for one statement, and for finding the primary.
const TIMEOUT: Duration = Duration::from_secs(6);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_IDLE: usize = 4;
/// The SQL that configures each session. Its timeouts make a collector that stalls in a transaction
/// lose its locks before others take over its clusters.
const SESSION: &str = "SET synchronous_commit = on; SET statement_timeout = 0;
    SET idle_in_transaction_session_timeout = '4s'; SET tcp_user_timeout = '4s'";
/// Makes a member that is frozen or cut off lose its advisory locks.
const LOCKING_SESSION: &str = "SET idle_session_timeout = '5s'";
const END_OF_READ: &str = "INSERT INTO barrier VALUES (1); DELETE FROM barrier; COMMIT";

/// The words that are replaced in a migration. The collation makes both engines sort alike.
const DIALECT: [(&str, &str); 5] = [
    ("INTEGER", "BIGINT"),
    ("BLOB", "BYTEA"),
    ("TEXT", r#"TEXT COLLATE "C""#),
    (", WITHOUT ROWID", ""),
    (" STRICT", ""),
];

/// Drives all connections, so that any thread can wait for one.
static DRIVER: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder
        .worker_threads(1)
        .thread_name("postgres")
        .enable_all()
        .build()
});

/// A database with a pool of idle connections.
#[derive(Debug)]
pub struct Postgres {
    config: tokio_postgres::Config,
    tls: PostgresTls,
    idle: Mutex<Vec<PostgresConnection>>,
    /// The connection that holds this member's advisory locks. The mutex is fair, so that a busy
    /// writer cannot keep the member from looking at the locks.
    session: tokio::sync::Mutex<Option<PostgresConnection>>,
}

impl Postgres {
    /// Does not connect yet. Over TCP, the default is `sslmode=verify-full`.
    pub fn new(url: &str) -> Result<Self, DatabaseError> {
        let (mut config, tls) = PostgresTls::parse(url)?;
        config
            .application_name("quorate-collector")
            .connect_timeout(CONNECT_TIMEOUT)
            // In random order, a hanging host does not block every attempt to reach the others.
            .load_balance_hosts(LoadBalanceHosts::Random)
            .target_session_attrs(TargetSessionAttrs::ReadWrite);
        Ok(Self {
            config,
            tls,
            idle: Mutex::default(),
            session: tokio::sync::Mutex::default(),
        })
    }

    /// Whether anybody on the network could pose as the server.
    pub(crate) fn is_unverified(&self) -> bool {
        self.tls.is_unverified()
    }

    /// Runs `work` in a transaction on a pooled connection.
    pub(crate) fn transaction<T>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.try_transaction(access, work)?
    }

    /// Like [`Self::transaction`], for work with errors of its own. These are the inner ones.
    pub(crate) fn try_transaction<T, E>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> SqlResult<Result<T, E>> {
        let connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.connect()?,
        };
        let done = connection.transaction(access, work);

        let mut idle = self.lock_idle();
        if !connection.is_usable() {
            // Drop the idle connections too: they lead to the same server, which may have failed.
            idle.clear();
        } else if idle.len() < MAX_IDLE {
            idle.push(connection);
        }
        done
    }

    /// Runs `work` in a write transaction of the session that holds this member's locks. If that has
    /// ended, a new one begins, without locks. The inner error is that of `work`.
    pub(crate) fn in_session<T, E>(
        &self,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> SqlResult<Result<T, E>> {
        let mut session = self.session.blocking_lock();
        let connection = match session.take().filter(PostgresConnection::is_usable) {
            Some(connection) => connection,
            None => {
                let connection = self.connect()?;
                connection.script(LOCKING_SESSION)?;
                connection
            }
        };

        let done = connection.transaction(SqlAccess::Write, work);
        *session = Some(connection).filter(PostgresConnection::is_usable);
        done
    }

    /// Gives up all locks of this member.
    pub(crate) fn end_session(&self) {
        *self.session.blocking_lock() = None;
    }

    fn take_idle(&self) -> Option<PostgresConnection> {
        let mut idle = self.lock_idle();
        idle.retain(PostgresConnection::is_usable);
        idle.pop()
    }

    fn lock_idle(&self) -> MutexGuard<'_, Vec<PostgresConnection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect(&self) -> SqlResult<PostgresConnection> {
        let config = self.config.clone();
        let tls = MakeRustlsConnect::new(self.tls.client_config()?);
        let connection = wait_for(async move {
            let (client, socket) = config.connect(tls).await?;
            Ok(PostgresConnection {
                client: Arc::new(client),
                socket: tokio::spawn(socket).abort_handle(),
                prepared: RefCell::default(),
                has_failed: Cell::new(false),
            })
        });
        let connection = connection.map_err(|error| match error {
            DatabaseError::Postgres(error) => classify_connect_error(error),
            other => other,
        })?;
        connection.script(SESSION)?;
        Ok(connection)
    }
}

/// Returns the number of the advisory lock with this name.
pub(crate) fn lock_key(name: &str) -> i64 {
    let hash = fingerprint(name.as_bytes());
    i64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default())
}

pub(crate) fn synchronous_standbys(sql: &dyn Sql) -> SqlResult<String> {
    let select = "SELECT current_setting('synchronous_standby_names')";
    let row = sql.query(select, &[])?.pop();
    row.map_or(Ok(String::new()), |row| row.get(0))
}

/// Tells the usual reasons for a failed connection apart.
fn classify_connect_error(error: tokio_postgres::Error) -> DatabaseError {
    let refusals = [
        SqlState::INVALID_PASSWORD,
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
    ];
    if error.code().is_some_and(|code| refusals.contains(code)) {
        return DatabaseError::Login(error);
    }
    if let Some(bad @ rustls::Error::InvalidCertificate(_)) = proto::dial::tls_error(&error) {
        return DatabaseError::Certificate(bad.clone());
    }

    let cause = error
        .source()
        .and_then(|cause| cause.downcast_ref::<io::Error>());
    match cause.map(io::Error::kind) {
        Some(io::ErrorKind::TimedOut) => DatabaseError::Timeout,
        _ => DatabaseError::Connect(error),
    }
}

#[derive(Debug)]
struct PostgresConnection {
    client: Arc<Client>,
    socket: AbortHandle,
    prepared: RefCell<HashMap<(String, Vec<Type>), Statement>>,
    /// Whether a statement has failed. It may still be running.
    has_failed: Cell<bool>,
}

impl Drop for PostgresConnection {
    fn drop(&mut self) {
        self.socket.abort();
    }
}

impl PostgresConnection {
    fn is_usable(&self) -> bool {
        !self.has_failed.get() && !self.client.is_closed()
    }

    /// Runs `work`, and commits unless it fails. The inner error is that of `work`.
    fn transaction<T, E>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> SqlResult<Result<T, E>> {
        let (begin, end) = match access {
            SqlAccess::Read => ("BEGIN ISOLATION LEVEL REPEATABLE READ", END_OF_READ),
            SqlAccess::Write => ("BEGIN ISOLATION LEVEL READ COMMITTED", "COMMIT"),
        };

        self.script(begin)?;
        let done = work(self);
        if done.is_ok() {
            self.script(end)?;
        } else if self.is_usable() {
            self.script("ROLLBACK")?;
        }
        Ok(done)
    }

    fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, tokio_postgres::Error>> + Send + 'static,
    ) -> SqlResult<T> {
        wait_for(work).inspect_err(|_| self.has_failed.set(true))
    }

    /// Returns the cached prepared statement, or prepares it with `?1` rewritten to `$1`.
    fn prepare(&self, statement: &str, types: Vec<Type>) -> SqlResult<Statement> {
        let key = (statement.replace('?', "$"), types);
        if let Some(prepared) = self.prepared.borrow().get(&key) {
            return Ok(prepared.clone());
        }
        let (client, (text, types)) = (Arc::clone(&self.client), key.clone());
        let prepared = self.run(async move { client.prepare_typed(&text, &types).await })?;
        self.prepared.borrow_mut().insert(key, prepared.clone());
        Ok(prepared)
    }
}

impl Sql for PostgresConnection {
    fn query(&self, statement: &str, parameters: &[&dyn Parameter]) -> SqlResult<Vec<SqlRow>> {
        let values: Vec<Value> = parameters
            .iter()
            .map(|value| to_value(*value))
            .collect::<SqlResult<_>>()?;
        let statement = self.prepare(statement, values.iter().map(parameter_type).collect())?;
        let typed = values.into_iter().zip(statement.params());
        let values = Vec::from_iter(typed.map(|(value, kind)| convert_parameter(value, kind)));

        let client = Arc::clone(&self.client);
        let rows = self.run(async move {
            let values = Vec::from_iter(values.iter().map(|value| &**value as _));
            client.query(&statement, &values).await
        })?;
        rows.iter().map(convert_row).collect()
    }

    fn script(&self, statements: &str) -> SqlResult<()> {
        let (client, text) = (Arc::clone(&self.client), statements.to_owned());
        self.run(async move { client.batch_execute(&text).await })
    }

    fn format(&self) -> SqlResult<u64> {
        if self.count("SELECT count(to_regclass('migration'))", &[])? == 0 {
            return Ok(0);
        }
        self.count("SELECT max(format) FROM migration", &[])
    }

    /// If two members migrate at once, the primary key lets only one succeed.
    fn run_migration(&self, migration: &str, format: u64) -> SqlResult<()> {
        self.script("CREATE TABLE IF NOT EXISTS migration (format BIGINT PRIMARY KEY)")?;
        self.script(&format!("INSERT INTO migration VALUES ({format})"))?;

        let mut migration = migration.to_owned();
        for (sqlite, postgres) in DIALECT {
            migration = migration.replace(sqlite, postgres);
        }
        self.script(&migration)
    }

    /// Returns `None`: PostgreSQL's files do not shrink when rows are deleted.
    fn used_bytes(&self) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    /// Succeeds if this session holds the cluster's lock, or if nobody does.
    fn can_write_cluster(&self, cluster: &str) -> SqlResult<bool> {
        let select = "SELECT pg_try_advisory_xact_lock(?1)::int::bigint";
        Ok(self.count(select, params![lock_key(cluster)])? == 1)
    }
}

/// Runs `work` on the driver's thread, and blocks until it ends or times out.
fn wait_for<T: Send + 'static>(
    work: impl Future<Output = Result<T, tokio_postgres::Error>> + Send + 'static,
) -> SqlResult<T> {
    let driver = DRIVER.as_ref().map_err(|_| DatabaseError::Thread)?;
    let (done, result) = mpsc::channel();
    let task = driver.spawn(async move { drop(done.send(work.await)) });
    let result = result.recv_timeout(TIMEOUT);
    task.abort();
    Ok(result.map_err(|_| DatabaseError::Timeout)??)
}

fn to_value(parameter: &dyn Parameter) -> SqlResult<Value> {
    Value::try_from(parameter.value()).map_err(DatabaseError::row)
}

fn parameter_type(value: &Value) -> Type {
    match value {
        // The server infers the type of a NULL.
        Value::Null => Type::UNKNOWN,
        Value::Integer(_) => Type::INT8,
        Value::Real(_) => Type::FLOAT8,
        Value::Text(_) => Type::TEXT,
        Value::Blob(_) => Type::BYTEA,
    }
}

fn convert_parameter(
    value: Value,
    kind: &Type,
) -> Box<dyn tokio_postgres::types::ToSql + Send + Sync> {
    match value {
        Value::Null if *kind == Type::INT8 => Box::new(None::<i64>),
        Value::Null => Box::new(None::<String>),
        Value::Integer(number) => Box::new(number),
        Value::Real(number) => Box::new(number),
        Value::Text(text) => Box::new(text),
        Value::Blob(bytes) => Box::new(bytes),
    }
}

fn convert_row(row: &Row) -> SqlResult<SqlRow> {
    let mut values = Vec::with_capacity(row.len());
    for (index, column) in row.columns().iter().enumerate() {
        values.push(match *column.type_() {
            Type::INT8 => Value::from(row.try_get::<_, Option<i64>>(index)?),
            Type::BYTEA => Value::from(row.try_get::<_, Option<Vec<u8>>>(index)?),
            _ => Value::from(row.try_get::<_, Option<String>>(index)?),
        });
    }
    Ok(SqlRow(values))
}
