//! Reads and writes the identities in the collector's database, and keeps a cached copy of them.
//!
//! The cache is a SQLite file with the same tables and an empty ledger, and is always replaced as a
//! whole. A standalone collector reads it while its database is unusable. A member reads nothing
//! else, so that no handshake waits for PostgreSQL.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use rusqlite::{Connection, OpenFlags, TransactionBehavior};

use super::member::Membership;
use super::{CACHE, DatabaseContext as _, IdentityError, reserve, set_back};
use crate::store::ledger::sqlite_schema;
use crate::store::sql::DATABASE;
use crate::store::sql::parameter::params;
use crate::store::sql::schema::{self, FORMAT, MIGRATIONS};
use crate::store::sql::sqlite::configure;
use crate::store::sql::transaction::{Sql, SqlAccess, SqlResult};

/// The kind of a write, which decides when it must reach the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// Hundreds of nodes can join at once, so a standalone collector caches them in the background.
    Enrolment,
    /// It is cached at once, if that is possible.
    Ordinary,
    /// It must be cached, or the key would work again when the database fails.
    Revocation,
}

#[derive(Debug)]
pub(super) struct IdentityStore {
    pub(super) state_dir: PathBuf,
    /// `None` for a standalone collector. A member uses neither `writer` nor `reader`.
    pub(super) membership: Option<Membership>,
    writer: OpenFile,
    /// A separate connection, so that certificate lookups do not wait for a writer.
    reader: OpenFile,
    cache: OpenFile,
    /// Whether the database is older than the cache, and could not be repaired yet.
    is_set_back: AtomicBool,
}

impl IdentityStore {
    pub(super) fn open(state_dir: &Path) -> Result<Self, IdentityError> {
        let (database, cache) = (state_dir.join(DATABASE), state_dir.join(CACHE));
        let membership = Membership::read(state_dir)?;
        if membership.is_none() && !database.exists() && !cache.exists() {
            let path = state_dir.to_owned();
            return Err(IdentityError::NotMade { path });
        }

        // This connection stays open. On a full disk, the index of the log may not fit a second time.
        let reader = OpenFile::new(&database, open_database);
        match reader.transaction(SqlAccess::Read, Version::read) {
            // If the migration fails, the cache serves, and the ledger reports why.
            Err(IdentityError::Format { found }) if found < FORMAT => {
                drop(sqlite_schema::open(&database))
            }
            // Even reading needs space, for that index.
            Err(IdentityError::Open { .. } | IdentityError::Database { .. }) => {
                reserve::release_if_disk_full(state_dir)
            }
            _ => {}
        }

        let store = Self {
            state_dir: state_dir.to_owned(),
            membership,
            is_set_back: AtomicBool::new(false),
            writer: OpenFile::new(&database, open_database),
            reader,
            cache: OpenFile::new(&cache, open_cache),
        };
        // A standalone collector reads the database itself, so it must know before its first handshake.
        if store.membership.is_none()
            && let Ok(Ok(stored)) = store.reader.transaction(SqlAccess::Read, Version::read)
            && store.newer_cache(&stored).is_some()
        {
            drop(store.repair());
        }
        Ok(store)
    }

    /// Runs a query, always on SQLite.
    pub(super) fn read<T>(
        &self,
        query: impl Fn(&dyn Sql) -> Result<T, IdentityError>,
    ) -> Result<T, IdentityError> {
        let cached = || self.cache.transaction(SqlAccess::Read, &query)?;
        if self.membership.is_some() || self.is_set_back.load(Ordering::Relaxed) {
            return cached();
        }

        let stored = self.reader.transaction(SqlAccess::Read, &query).flatten();
        stored.or_else(|error| cached().map_err(|_| error))
    }

    /// Runs `work` in a transaction, which any error rolls back. Also returns whether the committed
    /// change has reached the cache.
    pub(super) fn write<T, E: From<IdentityError>>(
        &self,
        change: Change,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> Result<(T, Result<(), IdentityError>), E> {
        if change == Change::Revocation {
            let _lock = self.lock_cache()?;
            reserve::release_if_disk_full(&self.state_dir);
            // Save within the transaction, so that the ledger cannot use up the freed space first.
            return self.write_database(|sql| Ok((work(sql)?, self.save_cache_of(sql))));
        }

        let done = self.write_database(work)?;
        if change == Change::Enrolment && self.membership.is_none() {
            return Ok((done, Ok(())));
        }
        Ok((done, self.refresh()))
    }

    /// Replaces the cache if it differs from the database.
    pub(super) fn refresh(&self) -> Result<(), IdentityError> {
        let mut stored = self.transaction(SqlAccess::Read, Version::read)??;
        if stored.format < FORMAT {
            let migrated =
                self.transaction(SqlAccess::Write, |sql| schema::migrate(sql, MIGRATIONS))?;
            migrated.doing("upgrading the format")?;
            stored.format = FORMAT;
        }
        check_format(stored.format)?;

        match open_cache(&self.cache.path).and_then(|cache| Version::read(&cache)) {
            Ok(cached) if cached == stored => {
                self.is_set_back.store(false, Ordering::Relaxed);
                return Ok(());
            }
            Ok(cached) if cached.collector != stored.collector => {
                return Err(IdentityError::OtherCollector);
            }
            Ok(cached) if set_back::is_later(cached.stamp, stored.stamp) => return self.repair(),
            _ => {}
        }

        let _lock = self.lock_cache()?;
        let copy = self.transaction(SqlAccess::Read, copy_identities)?;
        self.save_cache(copy.doing("copying the identities")?)
    }

    /// Returns the cache if it has changes that the database lacks.
    fn newer_cache(&self, stored: &Version) -> Option<Connection> {
        let cache = open_cache(&self.cache.path).ok()?;
        let cached = Version::read(&cache).ok()?;
        let is_comparable =
            (cached.format, &cached.collector) == (stored.format, &stored.collector);
        (is_comparable && set_back::is_later(cached.stamp, stored.stamp)).then_some(cache)
    }

    /// Repairs a database that seems older than the cache. Until that succeeds, the cache serves.
    fn repair(&self) -> Result<(), IdentityError> {
        self.is_set_back.store(true, Ordering::Relaxed);
        self.transaction(SqlAccess::Write, |sql| self.lock_and_repair(sql))??;
        self.is_set_back.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Begins a change. Only under the lock is a newer cache certain not to come from a concurrent change.
    fn lock_and_repair(&self, sql: &dyn Sql) -> Result<(), IdentityError> {
        // The lock on this row makes the writers on PostgreSQL take turns.
        sql.execute("UPDATE collector SET stamp = stamp", &[])
            .doing("beginning a change")?;
        let stored = Version::read(sql)?;
        check_format(stored.format)?;

        match self.newer_cache(&stored) {
            Some(cache) => set_back::repair(sql, &cache, &self.state_dir),
            None => Ok(()),
        }
    }

    fn write_database<T, E: From<IdentityError>>(
        &self,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> Result<T, E> {
        self.transaction(SqlAccess::Write, |sql| {
            self.lock_and_repair(sql)?;
            renew_stamp(sql)?;
            if let Some(membership) = &self.membership {
                membership.check_not_removed(sql)?;
            }
            work(sql)
        })?
    }

    /// Runs `work` on the database. The inner error is that of `work`.
    fn transaction<T, E>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> Result<Result<T, E>, IdentityError> {
        match &self.membership {
            Some(membership) => Ok(membership.server.try_transaction(access, work)?),
            None => self.writer.transaction(access, work),
        }
    }

    /// Keeps other threads and processes from saving the cache, so that an older copy cannot replace
    /// a newer one.
    fn lock_cache(&self) -> Result<File, IdentityError> {
        let locked = File::open(&self.state_dir).and_then(|dir| dir.lock().map(|()| dir));
        locked.map_err(|source| IdentityError::Lock {
            path: self.state_dir.clone(),
            source,
        })
    }

    fn save_cache_of(&self, sql: &dyn Sql) -> Result<(), IdentityError> {
        self.save_cache(copy_identities(sql).doing("copying the identities")?)
    }

    /// Writes the cache's file. If that fails, this process goes on with the copy in memory.
    fn save_cache(&self, copy: Connection) -> Result<(), IdentityError> {
        let saved = sqlite_schema::save_copy(&copy, &self.cache.path);
        if saved.is_err() {
            self.cache.use_until_replaced(copy);
        }
        saved.map_err(IdentityError::Cache)
    }
}

/// The mark that tells two copies of the identities apart.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Version {
    format: u64,
    collector: String,
    stamp: i64,
}

impl Version {
    pub(super) fn read(sql: &dyn Sql) -> Result<Self, IdentityError> {
        let row = sql.first_row("SELECT id, stamp FROM collector", &[]);
        let row = row
            .doing("checking for changes")?
            .ok_or(IdentityError::NoCollector)?;
        Ok(Self {
            format: sql.format()?,
            collector: row.get(0)?,
            stamp: row.get(1)?,
        })
    }
}

/// Marks the identities as changed.
pub(super) fn renew_stamp(sql: &dyn Sql) -> Result<(), IdentityError> {
    let stamp = set_back::next_stamp(Version::read(sql)?.stamp)?;
    sql.execute("UPDATE collector SET stamp = ?1", params![stamp])
        .doing("beginning a change")
}

fn check_format(found: u64) -> Result<(), IdentityError> {
    if found == FORMAT {
        return Ok(());
    }
    Err(IdentityError::Format { found })
}

fn copy_identities(from: &dyn Sql) -> SqlResult<Connection> {
    let copy = Connection::open_in_memory()?;
    schema::migrate(&copy, MIGRATIONS)?;
    set_back::copy_tables(from, &copy)?;
    Ok(copy)
}

fn open_database(path: &Path) -> Result<Connection, IdentityError> {
    sqlite_schema::existing(path)?;
    let failed = |source| IdentityError::Open {
        path: path.to_owned(),
        source,
    };
    let without_creating = OpenFlags::default() & !OpenFlags::SQLITE_OPEN_CREATE;
    let mut connection = Connection::open_with_flags(path, without_creating).map_err(failed)?;
    // The connections of a process share the index of the log. A read-only one would keep the
    // others from writing after the disk is repaired.
    if connection.is_readonly("main").map_err(failed)? {
        let path = path.to_owned();
        return Err(IdentityError::ReadOnly { path });
    }

    configure(&mut connection).map_err(failed)?;
    check_format(Version::read(&connection)?.format)?;
    Ok(connection)
}

/// The cache has no write-ahead log, so it can be read on a full or read-only disk.
fn open_cache(path: &Path) -> Result<Connection, IdentityError> {
    let opened = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY);
    opened.map_err(|source| IdentityError::Open {
        path: path.to_owned(),
        source,
    })
}

/// A connection to a SQLite file. It is opened on first use, and again after the file was replaced.
#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    open: fn(&Path) -> Result<Connection, IdentityError>,
    /// The connection, and the file's inode when it was opened.
    current: Mutex<Option<(Connection, Option<u64>)>>,
}

impl OpenFile {
    fn new(path: &Path, open: fn(&Path) -> Result<Connection, IdentityError>) -> Self {
        Self {
            path: path.to_owned(),
            open,
            current: Mutex::default(),
        }
    }

    /// Runs `work`, and commits unless it fails. The inner error is that of `work`.
    fn transaction<T, E>(
        &self,
        access: SqlAccess,
        work: impl FnOnce(&dyn Sql) -> Result<T, E>,
    ) -> Result<Result<T, E>, IdentityError> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let inode = self.inode();
        let open = match current.take().filter(|(_, opened)| *opened == inode) {
            Some(open) => open,
            None => ((self.open)(&self.path)?, inode),
        };
        let (connection, _) = current.insert(open);

        let behavior = match access {
            SqlAccess::Read => TransactionBehavior::Deferred,
            SqlAccess::Write => TransactionBehavior::Immediate,
        };
        let transaction = connection
            .transaction_with_behavior(behavior)
            .doing("beginning")?;
        let done = work(&*transaction);
        if done.is_ok() {
            transaction.commit().doing("committing")?;
        }
        Ok(done)
    }

    fn use_until_replaced(&self, connection: Connection) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        *current = Some((connection, self.inode()));
    }

    /// Returns `None` if the file is missing or empty.
    fn inode(&self) -> Option<u64> {
        Some(sqlite_schema::existing(&self.path).ok()?.ino())
    }
}
