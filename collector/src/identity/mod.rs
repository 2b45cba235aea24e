//! The collector's id and CA, and the tokens, certificates and names that it has issued.
//!
//! Everything is stored in `identity.db` (SQLite) and `ca/` in the state directory. Commands write
//! there directly, even while the collector runs, and the collector polls for changes
//! ([`crate::identity_watch`]). Only the collector's id and CA are cached. Monitoring data
//! is stored elsewhere.

pub(crate) mod access_token;
pub mod audit;
pub mod ca;
pub mod certificate;
pub mod enrolment;
pub mod expiry;
pub(crate) mod login_binding;
pub mod member;
mod member_key;
pub mod node;
pub mod nodelist;
pub(crate) mod password;
mod read_only;
mod replica;
mod reserve;
mod revocation;
mod root;
mod row_changes;
mod schema;
pub mod token;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use ring::rand::{SecureRandom as _, SystemRandom};
use rusqlite::{Connection, OpenFlags, Transaction, TransactionBehavior, params};
use rustls::pki_types::CertificateDer;

use crate::sql_backend::sql::DatabaseError;
use crate::sql_backend::sqlite::keep_query_plans;
use audit::AuditActor;
use ca::{Ca, CaError};

/// The database's file name in the state directory.
pub(crate) const DATABASE: &str = "identity.db";
pub(crate) use ca::DIR as CA_DIR;
/// SQLite's busy timeout: how long to wait for another writer.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error(
        "no collector is set up in {}: run `quorate-collector init`", path.display()
    )]
    NotMade { path: PathBuf },
    #[error(
        "a collector is already set up in {}; nothing was changed. For a new one, choose another state_dir", path.display()
    )]
    MadeAlready { path: PathBuf },
    #[error("cannot create {}", path.display())]
    MakeDir { path: PathBuf, source: io::Error },
    #[error("{} is writable again: the collector must restart to see changes there", path.display())]
    WritableAgain { path: PathBuf },
    #[error("cannot open {}", path.display())]
    Open {
        path: PathBuf,
        source: rusqlite::Error,
    },
    #[error("cannot open {}: the disk is full", path.display())]
    Full {
        path: PathBuf,
        source: rusqlite::Error,
    },
    #[error(
        "{} was written by a newer quorate-collector (format {found}; this version reads up to {known}): install \
         the newer version",
        path.display()
    )]
    Newer {
        path: PathBuf,
        found: i64,
        known: i64,
    },
    #[error("identity.db: {doing} failed")]
    Database {
        doing: &'static str,
        source: rusqlite::Error,
    },
    #[error(
        "identity.db holds {text:?}, which is not a valid {what}: it was changed by hand, or is damaged"
    )]
    Damaged { what: &'static str, text: String },
    #[error(transparent)]
    Ca(#[from] CaError),
    #[error("the CA was replaced: the collector must restart")]
    CaReplaced,
    #[error("cannot get random numbers from the system")]
    NoRandom,
    #[error("cannot hash a password: {0}")]
    Hash(String),
    #[error("cannot share the identities with the other members")]
    Store(#[from] DatabaseError),
    #[error(
        "change {number} in the table identity_change is missing or not from a member. Delete any forged rows; \
         if there are none, set this member up again with `quorate-collector member add`"
    )]
    BrokenList { number: i64 },
    #[error(
        "the store has lost changes that this member has. Repeat them on another member: `journalctl \
         QUORATE_AUDIT=true` lists the changes made on each. Then set this member up again with `quorate-collector member add`"
    )]
    LostChanges,
    #[error(
        "there is no member {name}: `quorate-collector member add` on another member makes one"
    )]
    NoMember { name: String },
    #[error("cannot set up TLS to the other members")]
    MemberTls(#[from] proto::tls::TlsError),
}

/// Adds the failed operation to a database error.
trait DatabaseContext<T> {
    fn doing(self, doing: &'static str) -> Result<T, IdentityError>;
}

impl<T> DatabaseContext<T> for Result<T, rusqlite::Error> {
    fn doing(self, doing: &'static str) -> Result<T, IdentityError> {
        self.map_err(|source| IdentityError::Database { doing, source })
    }
}

/// The handle to identity.db: the collector's own id and CA, and the certificates and tokens that
/// it has issued.
#[derive(Debug)]
pub struct Identities {
    own: schema::CollectorRecord,
    path: PathBuf,
    /// The state of the file, if it could only be opened for reading. Later writes are then invisible.
    read_only: Option<read_only::Stamp>,
    writer: Mutex<Connection>,
    /// A separate connection, so that certificate lookups do not wait for a writer.
    reader: Mutex<Connection>,
    replica: Option<replica::IdentityReplica>,
}

impl Identities {
    /// Creates the CA, the collector's id and the database.
    pub fn init(
        state_dir: &Path,
        addresses: &[String],
        now: Timestamp,
    ) -> Result<Self, IdentityError> {
        create_private_dir(state_dir)?;
        let path = state_dir.join(DATABASE);
        create_private_file(&path)?;
        let mut writer = connect(&path, OpenFlags::default())?;
        schema::prepare(&mut writer, &path)?;

        // A concurrent `init` waits here, and then sees the row.
        let changes = writer
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .doing("beginning")?;
        if schema::read_collector_record(&changes)?.is_some() {
            return Err(IdentityError::MadeAlready {
                path: state_dir.to_owned(),
            });
        }

        let id = random_uuid()?;
        let ca = Ca::make(state_dir, &id)?;
        let sql =
            "INSERT INTO collector (one, id, epoch, ca, made_unix_s) VALUES (1, ?1, 1, ?2, ?3)";
        changes
            .execute(sql, params![id, ca.as_ref(), now.as_second()])
            .doing("saving the collector's id")?;
        for address in addresses {
            changes
                .execute("INSERT INTO address (text) VALUES (?1)", params![address])
                .doing("saving an address")?;
        }
        changes.commit().doing("saving the collector's id")?;
        AuditActor::terminal().log("made the collector");

        Self::open(state_dir)
    }

    pub fn open(state_dir: &Path) -> Result<Self, IdentityError> {
        let path = state_dir.join(DATABASE);
        let not_made = || IdentityError::NotMade {
            path: state_dir.to_owned(),
        };
        if !path.exists() {
            return Err(not_made());
        }

        let without_creating = OpenFlags::default() & !OpenFlags::SQLITE_OPEN_CREATE;
        let mut writer = connect(&path, without_creating)?;
        schema::prepare(&mut writer, &path)?;
        let own = schema::read_collector_record(&writer)?.ok_or_else(not_made)?;
        Ok(Self {
            own,
            replica: replica::IdentityReplica::open(state_dir, &writer)?,
            reader: Mutex::new(connect(&path, without_creating)?),
            read_only: writer
                .is_readonly("main")
                .doing("checking that it is writable")?
                .then(|| read_only::modification_stamp(&path)),
            writer: Mutex::new(writer),
            path,
        })
    }

    /// The collector's id, a UUID.
    pub fn id(&self) -> &str {
        &self.own.id
    }

    /// The CA's certificate, as it was when the database was opened.
    pub fn ca(&self) -> &CertificateDer<'static> {
        &self.own.ca
    }

    /// Loads the CA with its key.
    pub fn signer(&self) -> Result<Ca, IdentityError> {
        Ok(Ca::read(self.state_dir(), self.ca().clone())?)
    }

    /// Fails if another process or member has replaced the CA.
    pub(crate) fn check_ca(&self) -> Result<(), IdentityError> {
        match schema::read_collector_record(&self.reader())? {
            Some(stored) if stored.ca != self.own.ca => Err(IdentityError::CaReplaced),
            _ => Ok(()),
        }
    }

    /// Raises the epoch after a restore, above any that this collector or a copy of it has had.
    /// Also ends all access tokens and passwords: some may have been revoked since the backup.
    pub(crate) fn raise_epoch_after_restore(&self, now: Timestamp) -> Result<(), IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            changes
                .execute(
                    "UPDATE collector SET epoch = MAX(epoch + 1, ?1)",
                    params![now.as_second()],
                )
                .doing("raising the epoch")?;
            access_token::delete_tokens_and_passwords(changes)?;
            Ok(((), Some("restored a backup".to_owned())))
        })
    }

    /// Records that a backup was made.
    pub fn record_backup(&self, now: Timestamp) -> Result<(), IdentityError> {
        self.write_audited(&AuditActor::terminal(), |changes| {
            changes
                .execute(
                    "UPDATE collector SET backup_unix_s = ?1",
                    params![now.as_second()],
                )
                .doing("saving when a backup was made")?;
            Ok(((), Some("made a backup".to_owned())))
        })
    }

    pub fn newest_backup(&self) -> Result<Option<Timestamp>, IdentityError> {
        let sql = "SELECT backup_unix_s FROM collector";
        let at: Option<i64> = self
            .reader()
            .query_row(sql, [], |row| row.get(0))
            .doing("reading the time of the last backup")?;
        at.map(certificate::parse_timestamp).transpose()
    }

    /// Returns the epoch, a number that increases with each restore from a backup.
    pub fn epoch(&self) -> u64 {
        self.own.epoch
    }

    /// Returns the id and epoch by which agents tell this collector from a restored copy.
    pub fn authority(&self) -> proto::v1::Authority {
        proto::v1::Authority {
            collector: self.own.id.clone(),
            epoch: self.own.epoch,
        }
    }

    /// Returns the addresses given to `init`, as HOST or HOST:PORT.
    pub fn addresses(&self) -> Result<Vec<String>, IdentityError> {
        let sql = "SELECT text FROM address ORDER BY place";
        query_all(&self.reader(), sql, [], |row| row.get(0)).doing("reading the addresses")
    }

    /// Returns whether the database is read-only, which prevents enrolment and revocation.
    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only.is_some()
    }

    /// Fails if the disk was read-only or full on opening and has become writable.
    pub(crate) fn check_no_restart_needed(&self) -> Result<(), IdentityError> {
        let Some(stamp_at_opening) = self.read_only else {
            return Ok(());
        };

        if !read_only::is_unwritable(&self.path)
            || read_only::modification_stamp(&self.path) != stamp_at_opening
        {
            let path = self.path.clone();
            return Err(IdentityError::WritableAgain { path });
        }
        Ok(())
    }

    /// Opens a separate read-only connection, for example to poll for changes.
    pub(crate) fn open_read_connection(&self) -> Result<Connection, IdentityError> {
        connect(&self.path, OpenFlags::SQLITE_OPEN_READ_ONLY)
    }

    fn state_dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn reader(&self) -> MutexGuard<'_, Connection> {
        self.reader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` in a transaction and replicates its changes. Any error rolls it back.
    fn write<T, E: From<IdentityError>>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        self.write_local(|changes| match &self.replica {
            Some(replica) => replica.write(changes, || work(changes)),
            None => work(changes),
        })
    }

    /// Runs `work` in a transaction on the local identity.db, without replicating it to other
    /// members.
    fn write_local<T, E: From<IdentityError>>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let changes = writer
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .doing("beginning")?;
        let done = work(&changes)?;
        changes.commit().doing("committing")?;
        Ok(done)
    }
}

/// Runs a query and returns all its rows.
fn query_all<T>(
    connection: &Connection,
    sql: &str,
    values: impl rusqlite::Params,
    read_row: impl FnMut(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    let mut statement = connection.prepare_cached(sql)?;
    let rows = statement.query_map(values, read_row)?;
    rows.collect()
}

/// Opens the database. On a full or read-only disk, tries to open it at least for reading.
fn connect(path: &Path, flags: OpenFlags) -> Result<Connection, IdentityError> {
    let mut opened = Connection::open_with_flags(path, flags).and_then(configure_connection);
    // Even reading needs space, for the index of the write-ahead log.
    if opened.is_err() && reserve::release_if_disk_full(path) {
        opened = Connection::open_with_flags(path, flags).and_then(configure_connection);
    }
    if opened.is_err() && read_only::can_open_immutable(path) {
        opened = read_only::open_immutable(path).and_then(configure_connection);
    }

    let path = path.to_owned();
    match opened {
        Err(source) if reserve::is_disk_full(&path) => Err(IdentityError::Full { path, source }),
        opened => opened.map_err(|source| IdentityError::Open { path, source }),
    }
}

fn configure_connection(connection: Connection) -> rusqlite::Result<Connection> {
    connection.busy_timeout(BUSY_TIMEOUT)?;
    keep_query_plans(&connection)?;
    connection.execute_batch("PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON;")?;
    // SQLite does not read the file until the first query.
    connection.query_row("PRAGMA user_version", [], |_| Ok(()))?;
    Ok(connection)
}

/// Creates a directory that only its owner can read.
fn create_private_dir(path: &Path) -> Result<(), IdentityError> {
    use std::os::unix::fs::DirBuilderExt as _;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| IdentityError::MakeDir {
            path: path.to_owned(),
            source,
        })
}

/// Creates the file with mode 0600; SQLite would make it world-readable. Its auxiliary files
/// inherit the mode.
fn create_private_file(path: &Path) -> Result<(), IdentityError> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let made = std::fs::OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path);
    match made {
        Ok(_) => Ok(()),
        Err(source) => Err(IdentityError::MakeDir {
            path: path.to_owned(),
            source,
        }),
    }
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], IdentityError> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| IdentityError::NoRandom)?;
    Ok(bytes)
}

/// A random UUID (RFC 9562, version 4).
fn random_uuid() -> Result<String, IdentityError> {
    let mut number = u128::from_be_bytes(random::<16>()?);
    number = number & !(0xf << 76) | 4 << 76;
    number = number & !(0x3 << 62) | 2 << 62;

    let digits = format!("{number:032x}");
    let mut uuid = String::with_capacity(36);
    for (at, digit) in digits.chars().enumerate() {
        if [8, 12, 16, 20].contains(&at) {
            uuid.push('-');
        }
        uuid.push(digit);
    }
    Ok(uuid)
}

#[cfg(test)]
mod tests;
