//! The secrets that give access to the web UI: login links and sessions for people, keys for
//! programs.
//!
//! Only their hashes are stored. A session or link is valid only while its person's certificate is valid.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use proto::token::fingerprint;

use super::audit::AuditActor;
use super::store::Change;
use super::{DatabaseContext as _, Identities, IdentityError, random};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

const SECRET_BYTES: usize = 24;
const SAVING: &str = "saving an access token";
/// The most tokens per holder and kind. Above this, the oldest are deleted.
const MAX_PER_HOLDER: u32 = 32;
pub(crate) const LINK_LIFETIME: Duration = Duration::from_secs(15 * 60);
pub(crate) const SESSION_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

/// The kind of access that a token gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessTokenKind {
    /// A login link, good for one session. Its holder is the serial of a person's certificate.
    Link,
    /// A browser's session cookie. Its holder is the serial of a person's certificate.
    Session,
    /// A key for the JSON API, with a viewer's rights. Its holder is an identity of its own, not a
    /// person.
    Api,
}

impl AccessTokenKind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::Session => "session",
            Self::Api => "api",
        }
    }

    /// Returns how long a token of this kind is valid, or `None` if it is valid until revoked.
    fn lifetime(self) -> Option<Duration> {
        match self {
            Self::Link => Some(LINK_LIFETIME),
            Self::Session => Some(SESSION_LIFETIME),
            Self::Api => None,
        }
    }
}

/// An access key as shown in a list, without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedKey {
    pub(crate) holder: String,
    pub(crate) made_unix_s: i64,
}

impl Identities {
    /// Creates a token and returns its secret, which cannot be retrieved later.
    pub(crate) fn make_access_token(
        &self,
        kind: AccessTokenKind,
        holder: &str,
        now: Timestamp,
    ) -> Result<String, IdentityError> {
        let secret = URL_SAFE_NO_PAD.encode(random::<SECRET_BYTES>()?);
        let not_after = kind
            .lifetime()
            .map(|lifetime| now.as_second().saturating_add_unsigned(lifetime.as_secs()));

        self.free_disk_space_for_login();
        self.write(|changes| {
            let sql = "DELETE FROM access_token WHERE not_after_unix_s <= ?1";
            changes.execute(sql, params![now.as_second()]).doing(SAVING)?;

            let sql = "INSERT INTO access_token VALUES (?1, ?2, ?3, ?4, ?5, 1 + (SELECT coalesce(max(number), 0) FROM access_token))";
            changes
                .execute(sql, params![hash_secret(&secret), kind.as_str(), holder, now.as_second(), not_after])
                .doing(SAVING)?;

            let sql = "DELETE FROM access_token WHERE kind = ?1 AND holder = ?2 AND number NOT IN (
                           SELECT number FROM access_token WHERE kind = ?1 AND holder = ?2 ORDER BY number DESC LIMIT ?3)";
            changes.execute(sql, params![kind.as_str(), holder, MAX_PER_HOLDER]).doing(SAVING)
        })?;
        Ok(secret)
    }

    /// Returns the token's holder, or `None` if the token is unknown or expired.
    pub(crate) fn access_token_holder(
        &self,
        kind: AccessTokenKind,
        secret: &str,
        now: Timestamp,
    ) -> Result<Option<String>, IdentityError> {
        let sql = "SELECT holder FROM access_token WHERE secret_hash = ?1 AND kind = ?2
                   AND (not_after_unix_s IS NULL OR not_after_unix_s > ?3)";
        let values = params![hash_secret(secret), kind.as_str(), now.as_second()];
        let found = self.select(sql, values, "looking up an access token")?;
        Ok(found.first().map(|row| row.get(0)).transpose()?)
    }

    /// Deletes a token and returns whether it existed. If two callers use the same link, only one
    /// gets `true`, even on different members.
    pub(crate) fn end_access_token(
        &self,
        kind: AccessTokenKind,
        secret: &str,
    ) -> Result<bool, IdentityError> {
        self.free_disk_space_for_login();
        self.write(|changes| {
            let sql =
                "DELETE FROM access_token WHERE secret_hash = ?1 AND kind = ?2 RETURNING kind";
            let ended = changes.first_row(sql, params![hash_secret(secret), kind.as_str()]);
            ended
                .map(|ended| ended.is_some())
                .doing("ending an access token")
        })
    }

    /// Lists the keys of programs, oldest first.
    pub(crate) fn access_keys(&self) -> Result<Vec<ListedKey>, IdentityError> {
        let sql = "SELECT holder, made_unix_s FROM access_token WHERE kind = 'api' ORDER BY made_unix_s, number";

        let mut keys = Vec::new();
        for row in self.select(sql, &[], "listing keys")? {
            keys.push(ListedKey {
                holder: row.get(0)?,
                made_unix_s: row.get(1)?,
            });
        }
        Ok(keys)
    }

    /// Deletes all keys with this name, in any cluster, and returns their number.
    pub(crate) fn end_access_keys(&self, name: &str) -> Result<usize, IdentityError> {
        self.write_as(Change::Revocation, &AuditActor::terminal(), |changes| {
            let sql = "DELETE FROM access_token
                       WHERE kind = 'api' AND substr(holder, length(holder) - length(?1) + 1) = ?1 RETURNING kind";
            let ended = changes.query(sql, params![format!("/{name}")]);
            Ok((ended.doing("ending keys")?.len(), None))
        })
    }
}

/// Deletes all login links, sessions, keys and passwords of the web UI.
pub(super) fn delete_tokens_and_passwords(changes: &dyn Sql) -> Result<(), IdentityError> {
    let ended = changes.script("DELETE FROM access_token; DELETE FROM password");
    ended.doing("ending the access tokens")
}

/// Hashes a secret. With 192 random bits, a slow hash is unnecessary.
fn hash_secret(secret: &str) -> [u8; 32] {
    fingerprint(secret.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_rejected_if_of_wrong_kind_or_expired_or_revoked() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Identities::init(dir.path(), &[], Timestamp::now()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let link = tokens
            .make_access_token(AccessTokenKind::Link, "4711", now)
            .unwrap();
        let of = |kind, at| tokens.access_token_holder(kind, &link, at).unwrap();
        assert_eq!(of(AccessTokenKind::Link, now).as_deref(), Some("4711"));
        assert_eq!(of(AccessTokenKind::Session, now), None);
        assert_eq!(of(AccessTokenKind::Link, now + LINK_LIFETIME), None);
        assert!(
            tokens
                .end_access_token(AccessTokenKind::Link, &link)
                .unwrap()
        );
        assert!(
            !tokens
                .end_access_token(AccessTokenKind::Link, &link)
                .unwrap()
        );
        assert_eq!(of(AccessTokenKind::Link, now), None);
    }

    #[test]
    fn key_is_valid_only_for_the_api_until_revoked() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Identities::init(dir.path(), &[], Timestamp::now()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let key = tokens
            .make_access_token(AccessTokenKind::Api, "viewer/lobby", now)
            .unwrap();
        let opens = |kind| {
            tokens
                .access_token_holder(kind, &key, now)
                .unwrap()
                .is_some()
        };
        assert!(opens(AccessTokenKind::Api));
        assert!(!opens(AccessTokenKind::Session));
        assert_eq!(tokens.end_access_keys("lobby").unwrap(), 1);
        assert!(!opens(AccessTokenKind::Api));
    }

    #[test]
    fn tokens_are_hashed_and_limited_per_holder() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Identities::init(dir.path(), &[], Timestamp::now()).unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let make = |_| {
            tokens
                .make_access_token(AccessTokenKind::Session, "4711", now)
                .unwrap()
        };
        let sessions: Vec<String> = (0..=MAX_PER_HOLDER).map(make).collect();
        let is_good = |session: &String| {
            let holder = tokens.access_token_holder(AccessTokenKind::Session, session, now);
            holder.unwrap().is_some()
        };
        assert!(!is_good(&sessions[0]));
        assert!(sessions[1..].iter().all(is_good));
        let read = |name| std::fs::read(dir.path().join(name)).unwrap();
        let file = [
            read("collector.db"),
            read("collector.db-wal"),
            read("identities.cache"),
        ]
        .concat();
        let is_there = |session: &String| {
            let mut windows = file.windows(session.len());
            windows.any(|window| window == session.as_bytes())
        };
        assert!(!sessions.iter().any(is_there));
    }

    #[test]
    fn restore_ends_all_tokens() {
        let (dir, now) = (tempfile::tempdir().unwrap(), Timestamp::now());
        let tokens = Identities::init(dir.path(), &[], now).unwrap();
        tokens
            .make_access_token(AccessTokenKind::Api, "viewer/script", now)
            .unwrap();
        assert_eq!(tokens.access_keys().unwrap().len(), 1);
        tokens.raise_epoch_after_restore(now).unwrap();
        assert_eq!(tokens.access_keys().unwrap(), []);
    }
}
