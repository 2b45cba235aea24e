//! The collector's id and CA, and the tokens, certificates and names that it has issued.
//!
//! The CA's key is in `ca/` in the state directory, and all else in the collector's database.
//! Commands write there directly, even while the collector runs, and the collector polls for changes
//! ([`crate::listen::revocations`]).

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
mod reserve;
mod revocation;
mod root;
pub(crate) mod set_back;
pub(crate) mod store;
pub mod token;

use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rusqlite::TransactionBehavior;
use rusqlite::types::FromSql;
use rustls::pki_types::CertificateDer;

use crate::store::files;
use crate::store::ledger::{LedgerError, sqlite_schema};
use crate::store::sql::DATABASE;
use crate::store::sql::parameter::{Parameter, params};
use crate::store::sql::schema::FORMAT;
use crate::store::sql::transaction::{DatabaseError, Sql, SqlRow};
use audit::AuditActor;
use ca::{Ca, CaError};
use store::{Change, IdentityStore, Version};

/// The cached copy of the identities, in the state directory.
pub const CACHE: &str = "identities.cache";
pub(crate) use ca::DIR as CA_DIR;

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
    #[error("cannot lock {}", path.display())]
    Lock { path: PathBuf, source: io::Error },
    #[error("{} is read-only", path.display())]
    ReadOnly { path: PathBuf },
    #[error("cannot open {}", path.display())]
    Open {
        path: PathBuf,
        source: rusqlite::Error,
    },
    #[error(transparent)]
    File(#[from] LedgerError),
    #[error(
        "the database has format {found}, and this quorate-collector writes {FORMAT}: install the version that fits"
    )]
    Format { found: u64 },
    #[error("the database holds no collector")]
    NoCollector,
    #[error("the database belongs to another collector")]
    OtherCollector,
    #[error("cannot save the cached identities")]
    Cache(#[source] LedgerError),
    #[error(
        "the revocation is in the database but not in the cache, so the key would work again if the database failed. Repeat the command once this is repaired"
    )]
    RevocationNotCached(#[source] Box<Self>),
    #[error("the database: {doing} failed")]
    Database {
        doing: &'static str,
        source: DatabaseError,
    },
    #[error(
        "the database holds {text:?}, which is not a valid {what}: it was changed by hand, or is damaged"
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
    #[error("cannot use the identities in the database")]
    Store(#[from] DatabaseError),
    #[error(
        "there is no member {name}: `quorate-collector add member` on another member makes one"
    )]
    NoMember { name: String },
    #[error("cannot set up TLS to the other members")]
    MemberTls(#[from] proto::tls::TlsError),
}

impl IdentityError {
    fn damaged(what: &'static str, text: impl Into<String>) -> Self {
        let text = text.into();
        Self::Damaged { what, text }
    }
}

/// Adds the failed operation to a database error.
trait DatabaseContext<T> {
    fn doing(self, doing: &'static str) -> Result<T, IdentityError>;
}

impl<T, E: Into<DatabaseError>> DatabaseContext<T> for Result<T, E> {
    fn doing(self, doing: &'static str) -> Result<T, IdentityError> {
        self.map_err(|source| IdentityError::Database {
            doing,
            source: source.into(),
        })
    }
}

/// The row that identifies this collector.
#[derive(Debug)]
struct CollectorRecord {
    /// The collector's id, a UUID.
    id: String,
    epoch: u64,
    ca: CertificateDer<'static>,
}

impl CollectorRecord {
    fn read(sql: &dyn Sql) -> Result<Self, IdentityError> {
        let row = sql.first_row("SELECT id, epoch, ca FROM collector", &[]);
        let row = row
            .doing("reading the collector's id")?
            .ok_or(IdentityError::NoCollector)?;
        Ok(Self {
            id: row.get(0)?,
            epoch: row.count(1)?,
            ca: row.get::<Vec<u8>>(2)?.into(),
        })
    }
}

/// The collector's own id and CA, and the certificates and tokens that it has issued.
#[derive(Debug)]
pub struct Identities {
    own: CollectorRecord,
    store: IdentityStore,
}

impl Identities {
    /// Creates the CA, the collector's id and the database.
    pub fn init(
        state_dir: &Path,
        addresses: &[String],
        now: Timestamp,
    ) -> Result<Self, IdentityError> {
        let made_already = || IdentityError::MadeAlready {
            path: state_dir.to_owned(),
        };
        // A collector that has lost its database must keep its CA.
        if state_dir.join(CACHE).exists() || Self::has_store(state_dir) {
            return Err(made_already());
        }
        create_private_dir(state_dir)?;
        let mut database = sqlite_schema::open(&state_dir.join(DATABASE))?;

        // A concurrent `init` waits here, and then sees the row.
        let changes = database
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .doing("beginning")?;
        if changes.count("SELECT count(*) FROM collector", &[])? > 0 {
            return Err(made_already());
        }

        let id = proto::random::uuid().ok_or(IdentityError::NoRandom)?;
        let ca = Ca::make(state_dir, &id)?;
        let sql = "INSERT INTO collector VALUES (1, ?1, 1, ?2, ?3, 0, ?4, NULL)";
        changes
            .execute(
                sql,
                rusqlite::params![id, ca.as_ref(), addresses.join(" "), now.as_second()],
            )
            .doing("saving the collector's id")?;
        changes.commit().doing("saving the collector's id")?;
        AuditActor::terminal().log("made the collector");

        let identities = Self::open(state_dir)?;
        identities.refresh()?;
        Ok(identities)
    }

    /// Opens the identities. That also works without the database, from the cache.
    pub fn open(state_dir: &Path) -> Result<Self, IdentityError> {
        let store = IdentityStore::open(state_dir)?;
        let own = match store.read(CollectorRecord::read) {
            Ok(own) => own,
            // A member has lost its cache.
            Err(_) => store
                .refresh()
                .and_then(|()| store.read(CollectorRecord::read))?,
        };
        Ok(Self { own, store })
    }

    /// Brings the cache up to date. A member then knows what the others have changed.
    pub(crate) fn refresh(&self) -> Result<(), IdentityError> {
        self.store.refresh()
    }

    /// Saves the nodes that have joined in the cache. A member does that at once. Ignores errors:
    /// the ledger reports a disk that fails.
    pub(crate) fn cache_new_nodes(&self) {
        if self.membership().is_none() {
            drop(self.refresh());
        }
    }

    /// Returns a value that differs after each change, made by any process.
    pub(crate) fn version(&self) -> Result<Version, IdentityError> {
        self.store.read(Version::read)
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
        if self.store.read(CollectorRecord::read)?.ca == self.own.ca {
            return Ok(());
        }
        Err(IdentityError::CaReplaced)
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
        let at: Option<i64> = self.own_column("backup_unix_s")?;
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

    /// Returns the addresses given to `init` or `add member`, as HOST or HOST:PORT.
    pub fn addresses(&self) -> Result<Vec<String>, IdentityError> {
        if let Some((name, _)) = self.membership() {
            let own = self
                .members()?
                .into_iter()
                .find(|member| member.name == name);
            return Ok(own.map(|member| member.addresses).unwrap_or_default());
        }
        let addresses: String = self.own_column("addresses")?;
        Ok(addresses.split_whitespace().map(str::to_owned).collect())
    }

    /// Reads one column of the collector's own row.
    fn own_column<T: FromSql>(&self, column: &str) -> Result<T, IdentityError> {
        let rows = self.select(
            &format!("SELECT {column} FROM collector"),
            &[],
            "reading the collector's row",
        )?;
        Ok(rows.first().ok_or(IdentityError::NoCollector)?.get(0)?)
    }

    fn state_dir(&self) -> &Path {
        &self.store.state_dir
    }

    /// Runs one query. `doing` names it in an error.
    fn select(
        &self,
        statement: &str,
        parameters: &[&dyn Parameter],
        doing: &'static str,
    ) -> Result<Vec<SqlRow>, IdentityError> {
        self.store
            .read(|sql| sql.query(statement, parameters).doing(doing))
    }

    /// Runs `work` in a transaction. Any error rolls it back.
    fn write<T>(
        &self,
        work: impl FnOnce(&dyn Sql) -> Result<T, IdentityError>,
    ) -> Result<T, IdentityError> {
        // The running collector saves the cache later if that fails now.
        let (done, _cached) = self.store.write(Change::Ordinary, work)?;
        Ok(done)
    }
}

/// Creates a directory that only its owner can read.
fn create_private_dir(path: &Path) -> Result<(), IdentityError> {
    files::create_private_dir(path).map_err(|source| IdentityError::MakeDir {
        path: path.to_owned(),
        source,
    })
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], IdentityError> {
    proto::random::bytes().ok_or(IdentityError::NoRandom)
}

#[cfg(test)]
mod tests;
