//! The secrets that give access to the page: login links and sessions for people, keys for screens
//! and programs.
//!
//! They are stored outside `identity.db`, so that restoring a backup cannot bring back a revoked
//! one. Only their hashes are on disk. A session or link is valid only while its person's
//! certificate is valid ([`super::visitor`]).

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use proto::token::fingerprint;
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior, params};

use crate::identity::{IdentityError, random};

/// The database file in the state directory.
const DATABASE: &str = "page.db";
const BUSY: Duration = Duration::from_secs(5);
const SECRET_BYTES: usize = 24;
/// The most tokens per holder and kind. Above this, the oldest are deleted.
const MAX_PER_HOLDER: u32 = 32;
pub(crate) const LINK_LIFETIME: Duration = Duration::from_secs(15 * 60);
pub(super) const SESSION_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

const TABLES: &str = include_str!("../../schema/page.sql");

#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessTokenError {
    #[error("page.db: {doing} failed")]
    Database {
        doing: &'static str,
        source: rusqlite::Error,
    },
    #[error(transparent)]
    Random(#[from] IdentityError),
}

fn doing(doing: &'static str) -> impl FnOnce(rusqlite::Error) -> AccessTokenError {
    move |source| AccessTokenError::Database { doing, source }
}

/// The kind of access that a token gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessTokenKind {
    /// A login link, good for one session. Its holder is the serial of a person's certificate.
    Link,
    /// A browser's session cookie. Its holder is the serial of a person's certificate.
    Session,
    /// A key for the wall and the glance. Its holder is a separate identity.
    Wall,
    /// A key for verdict images only, because it appears in notes that many people read. Its holder
    /// is a separate identity.
    Badge,
    /// A key for everything that a viewer sees, as JSON. Its holder is a separate identity.
    Api,
}

impl AccessTokenKind {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::Session => "session",
            Self::Wall => "wall",
            Self::Badge => "badge",
            Self::Api => "api",
        }
    }

    /// Returns `None` if the token is valid until it is revoked.
    fn lifetime(self) -> Option<Duration> {
        match self {
            Self::Link => Some(LINK_LIFETIME),
            Self::Session => Some(SESSION_LIFETIME),
            Self::Wall | Self::Badge | Self::Api => None,
        }
    }
}

/// The listing of one key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedKey {
    pub(crate) kind: String,
    pub(crate) holder: String,
    pub(crate) made_unix_s: i64,
}

/// The database of all access tokens for the page.
#[derive(Debug)]
pub(crate) struct AccessTokens {
    database: Mutex<Connection>,
}

impl AccessTokens {
    pub(crate) fn open(state_dir: &Path) -> Result<Self, AccessTokenError> {
        let set = |connection: Connection| {
            connection.busy_timeout(BUSY)?;
            connection.execute_batch(TABLES)?;
            Ok(connection)
        };
        let opened = Connection::open(state_dir.join(DATABASE)).and_then(set);
        Ok(Self {
            database: Mutex::new(opened.map_err(doing("opening it"))?),
        })
    }

    /// Creates a token and returns its secret, which cannot be retrieved later.
    pub(crate) fn make(
        &self,
        kind: AccessTokenKind,
        holder: &str,
        now: Timestamp,
    ) -> Result<String, AccessTokenError> {
        let secret = URL_SAFE_NO_PAD.encode(random::<SECRET_BYTES>()?);
        let not_after = kind
            .lifetime()
            .map(|lifetime| now.as_second().saturating_add_unsigned(lifetime.as_secs()));
        let mut database = self.database();
        let changes = database.transaction_with_behavior(TransactionBehavior::Immediate);
        let changes = changes.map_err(doing("making a token"))?;
        changes
            .execute("DELETE FROM pass WHERE not_after_unix_s <= ?1", params![now.as_second()])
            .and_then(|_| {
                changes.execute(
                    "INSERT INTO pass (secret_hash, kind, holder, made_unix_s, not_after_unix_s) VALUES (?1, ?2, ?3, ?4, ?5)",
                    params![hash(&secret), kind.word(), holder, now.as_second(), not_after],
                )
            })
            .and_then(|_| {
                changes.execute(
                    "DELETE FROM pass WHERE rowid IN (
                        SELECT rowid FROM pass WHERE kind = ?1 AND holder = ?2 ORDER BY rowid DESC LIMIT -1 OFFSET ?3)",
                    params![kind.word(), holder, MAX_PER_HOLDER],
                )
            })
            .map_err(doing("making a token"))?;
        changes.commit().map_err(doing("making a token"))?;
        Ok(secret)
    }

    /// Returns the token's holder, or `None` if the token is unknown or expired.
    pub(crate) fn holder(
        &self,
        kind: AccessTokenKind,
        secret: &str,
        now: Timestamp,
    ) -> Result<Option<String>, AccessTokenError> {
        let sql = "SELECT holder FROM pass WHERE secret_hash = ?1 AND kind = ?2
                   AND (not_after_unix_s IS NULL OR not_after_unix_s > ?3)";
        self.database()
            .query_row(
                sql,
                params![hash(secret), kind.word(), now.as_second()],
                |row| row.get(0),
            )
            .optional()
            .map_err(doing("looking up a token"))
    }

    /// Deletes a token and returns whether it existed. If two callers use the same link, only one
    /// gets `true`.
    pub(crate) fn end(
        &self,
        kind: AccessTokenKind,
        secret: &str,
    ) -> Result<bool, AccessTokenError> {
        self.database()
            .execute(
                "DELETE FROM pass WHERE secret_hash = ?1 AND kind = ?2",
                params![hash(secret), kind.word()],
            )
            .map(|ended| ended > 0)
            .map_err(doing("ending a token"))
    }

    /// Lists the keys of screens and programs, oldest first.
    pub(crate) fn keys(&self) -> Result<Vec<ListedKey>, AccessTokenError> {
        let database = self.database();
        let sql = "SELECT kind, holder, made_unix_s FROM pass WHERE kind IN ('wall', 'badge', 'api') ORDER BY made_unix_s, rowid";
        let mut rows = database.prepare(sql).map_err(doing("listing keys"))?;
        let rows = rows.query_map([], |row| {
            Ok(ListedKey {
                kind: row.get(0)?,
                holder: row.get(1)?,
                made_unix_s: row.get(2)?,
            })
        });
        rows.and_then(Iterator::collect)
            .map_err(doing("listing keys"))
    }

    /// Deletes all keys with this name, in any cluster, and returns their number.
    pub(crate) fn end_keys(&self, name: &str) -> Result<usize, AccessTokenError> {
        self.database()
            .execute(
                "DELETE FROM pass WHERE kind IN ('wall', 'badge', 'api') AND substr(holder, -length(?1)) = ?1",
                params![format!("/{name}")],
            )
            .map_err(doing("ending keys"))
    }

    fn database(&self) -> MutexGuard<'_, Connection> {
        self.database.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Hashes a secret. With 192 random bits, a slow hash is unnecessary.
fn hash(secret: &str) -> [u8; 32] {
    fingerprint(secret.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_limited_by_kind_expiry_and_revocation() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = AccessTokens::open(dir.path()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let link = tokens.make(AccessTokenKind::Link, "4711", now).unwrap();
        let of = |kind, at| tokens.holder(kind, &link, at).unwrap();
        assert_eq!(of(AccessTokenKind::Link, now).as_deref(), Some("4711"));
        assert_eq!(of(AccessTokenKind::Session, now), None);
        assert_eq!(of(AccessTokenKind::Link, now + LINK_LIFETIME), None);
        assert!(tokens.end(AccessTokenKind::Link, &link).unwrap());
        assert!(!tokens.end(AccessTokenKind::Link, &link).unwrap());
        assert_eq!(of(AccessTokenKind::Link, now), None);
    }

    #[test]
    fn badge_key_opens_no_wall_and_is_revocable() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = AccessTokens::open(dir.path()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let badge = tokens
            .make(AccessTokenKind::Badge, "viewer/lobby", now)
            .unwrap();
        let opens = |kind| tokens.holder(kind, &badge, now).unwrap().is_some();
        assert!(opens(AccessTokenKind::Badge));
        assert!(!opens(AccessTokenKind::Wall));
        assert_eq!(tokens.end_keys("lobby").unwrap(), 1);
        assert!(!opens(AccessTokenKind::Badge));
    }

    #[test]
    fn tokens_are_hashed_and_limited_per_holder() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = AccessTokens::open(dir.path()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let make = |_| tokens.make(AccessTokenKind::Session, "4711", now).unwrap();
        let sessions: Vec<String> = (0..=MAX_PER_HOLDER).map(make).collect();
        let is_good = |session: &String| {
            let holder = tokens.holder(AccessTokenKind::Session, session, now);
            holder.unwrap().is_some()
        };
        assert!(!is_good(&sessions[0]));
        assert!(sessions[1..].iter().all(is_good));
        let file = std::fs::read(dir.path().join(DATABASE)).unwrap();
        let is_there = |session: &String| {
            let mut windows = file.windows(session.len());
            windows.any(|window| window == session.as_bytes())
        };
        assert!(!sessions.iter().any(is_there));
    }
}
