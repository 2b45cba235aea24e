//! The join tokens that the collector has issued, with which nodes enrol.
//!
//! Only the hash of a token's secret is stored, so reading identity.db does not allow joining. A
//! secret has 160 random bits and is looked up by its hash, so timing reveals nothing about it.

use std::time::Duration;

use facts::identity::ClusterId;
use jiff::Timestamp;
use proto::hex::to_hex;
use proto::token::{BadToken, JoinToken};
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};
use serde::Serialize;

use super::audit::AuditActor;
use super::certificate::time;
use super::quota::TooOften;
use super::rotation::trust;
use super::{DatabaseContext, Identities, IdentityError, random};

/// The default lifetime of an operator's token.
pub const JOIN_LIFETIME: Duration = Duration::from_secs(86_400);
/// The default number of nodes that can enrol with one token. A Proxmox VE cluster rarely has more.
pub const JOIN_USES: u32 = 32;
/// How long an expired token stays in the list.
const REMEMBERED_S: i64 = 30 * 86_400;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// Made by an operator.
    Join,
    /// Requested by a node for its cluster's shared join file. Valid for nodes in the corosync
    /// nodelist that prove their machine's identity.
    ClusterFile,
}

impl TokenKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::ClusterFile => "cluster_file",
        }
    }
}

/// The state of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenStanding {
    Good,
    Expired,
    UsedUp,
    Revoked,
}

/// A token's record in identity.db.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Token {
    /// The id by which the token is listed and revoked. It reveals nothing about the secret.
    pub id: String,
    pub kind: TokenKind,
    /// The cluster that the token is limited to. `None` until a node of some cluster first uses it.
    pub cluster: Option<ClusterId>,
    pub not_after: Timestamp,
    /// How many more nodes can enrol with the token; `None` if unlimited.
    pub uses_left: Option<u32>,
    pub revoked: Option<Timestamp>,
}

impl Token {
    pub fn standing(&self, now: Timestamp) -> TokenStanding {
        if self.revoked.is_some() {
            TokenStanding::Revoked
        } else if self.not_after <= now {
            TokenStanding::Expired
        } else if self.uses_left == Some(0) {
            TokenStanding::UsedUp
        } else {
            TokenStanding::Good
        }
    }
}

/// A newly created token with its secret, which cannot be retrieved later.
#[derive(Debug)]
pub struct NewToken {
    pub id: String,
    pub token: JoinToken,
    pub not_after: Timestamp,
}

#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    #[error("there is no token {id}: see `quorate-collector token list`")]
    NoSuch { id: String },
    #[error("cannot create a token")]
    Mint(#[source] BadToken),
    #[error("{} s is not a valid lifetime for a token", lifetime.as_secs())]
    Lifetime { lifetime: Duration },
    #[error("the requesting node's certificate is revoked or expired")]
    NotLiving,
    #[error("the requesting node is not in the nodelist that most nodes of its cluster report")]
    NotListed,
    #[error(transparent)]
    TooOften(#[from] TooOften),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

const COLUMNS: &str = "id, kind, cluster, not_after_unix_s, uses_left, revoked_unix_s";

impl Identities {
    /// Makes a token for `quorate-agent join`.
    pub fn make_token(
        &self,
        cluster: Option<&ClusterId>,
        uses: u32,
        lifetime: Duration,
        now: Timestamp,
    ) -> Result<NewToken, TokenError> {
        self.act(&AuditActor::terminal(), now, |changes| {
            forget_old(changes, now)?;
            let new = self.mint(changes, lifetime, now)?;
            keep(changes, &new, TokenKind::Join, cluster, Some(uses), now)?;
            let (id, until) = (&new.id, new.not_after);
            let did = format!("made the token {id} for {uses} nodes, until {until:.0}");
            Ok((new, Some(did)))
        })
    }

    pub fn tokens(&self) -> Result<Vec<Token>, IdentityError> {
        let reader = self.reader();
        let sql = format!("SELECT {COLUMNS} FROM token ORDER BY made_unix_s, id");
        let mut rows = reader.prepare(&sql).doing("listing tokens")?;
        let rows = rows.query_map([], |row| Columns::try_from(row));
        let rows: Vec<Columns> = rows.and_then(Iterator::collect).doing("listing tokens")?;
        rows.into_iter().map(token).collect()
    }

    pub fn revoke_token(&self, id: &str, now: Timestamp) -> Result<(), TokenError> {
        self.use_reserve();
        self.act(&AuditActor::terminal(), now, |changes| {
            let sql =
                "UPDATE token SET revoked_unix_s = coalesce(revoked_unix_s, ?1) WHERE id = ?2";
            let revoked = changes.execute(sql, params![now.as_second(), id]);
            if revoked.doing("revoking a token")? == 0 {
                return Err(TokenError::NoSuch { id: id.to_owned() });
            }
            Ok(((), Some(format!("revoked the token {id}"))))
        })
    }

    /// Returns whether any token is valid. The enrolment listener runs only then.
    pub fn is_enrolment_open(&self, now: Timestamp) -> Result<bool, IdentityError> {
        let reader = self.reader();
        let mut row = reader
            .prepare_cached(
                "SELECT EXISTS (
                    SELECT 1 FROM token
                    WHERE revoked_unix_s IS NULL AND not_after_unix_s > ?1 AND coalesce(uses_left, 1) > 0
                 )",
            )
            .doing("looking for valid tokens")?;
        row.query_row(params![now.as_second()], |row| row.get(0))
            .doing("looking for valid tokens")
    }

    /// Creates a token. It contains the fingerprint of the signing CA, by which a joining node
    /// recognises the collector.
    pub(super) fn mint(
        &self,
        changes: &Transaction<'_>,
        lifetime: Duration,
        now: Timestamp,
    ) -> Result<NewToken, TokenError> {
        let ca = trust(changes)?.signs;
        Ok(NewToken {
            id: to_hex(&random::<4>()?),
            token: JoinToken::mint(ca).map_err(TokenError::Mint)?,
            not_after: now
                .checked_add(lifetime)
                .map_err(|_| TokenError::Lifetime { lifetime })?,
        })
    }
}

pub(super) fn keep(
    changes: &Transaction<'_>,
    new: &NewToken,
    kind: TokenKind,
    cluster: Option<&ClusterId>,
    uses: Option<u32>,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO token (id, secret_hash, kind, cluster, made_unix_s, not_after_unix_s, uses_left)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
            params![
                new.id,
                new.token.secret_hash(),
                kind.as_str(),
                cluster.map(ClusterId::as_str),
                now.as_second(),
                new.not_after.as_second(),
                uses
            ],
        )
        .doing("saving a token")?;
    Ok(())
}

/// Looks up a token by its secret.
pub(super) fn find(
    connection: &Connection,
    presented: &JoinToken,
) -> Result<Option<Token>, IdentityError> {
    let sql = format!("SELECT {COLUMNS} FROM token WHERE secret_hash = ?1");
    let found = connection.query_row(&sql, params![presented.secret_hash()], |row| {
        Columns::try_from(row)
    });
    let found = found.optional().doing("looking up a token")?;
    found.map(token).transpose()
}

/// Deletes tokens that expired long ago. Clients notice no difference, because expired and unknown
/// tokens get the same error.
///
/// A token stays while a node that joined with it has a valid certificate: revoking the node that
/// requested the token must still find that node.
pub(super) fn forget_old(changes: &Transaction<'_>, now: Timestamp) -> Result<(), IdentityError> {
    changes
        .execute(
            "DELETE FROM token WHERE not_after_unix_s < ?1 AND NOT EXISTS (
                SELECT 1 FROM certificate WHERE certificate.token = token.id
                  AND certificate.revoked_unix_s IS NULL AND certificate.not_after_unix_s > ?2)",
            params![now.as_second() - REMEMBERED_S, now.as_second()],
        )
        .doing("deleting old tokens")?;
    Ok(())
}

type Columns = (
    String,
    String,
    Option<String>,
    i64,
    Option<u32>,
    Option<i64>,
);

fn token(
    (id, kind, cluster, not_after, uses_left, revoked): Columns,
) -> Result<Token, IdentityError> {
    let kind = [TokenKind::Join, TokenKind::ClusterFile]
        .into_iter()
        .find(|known| known.as_str() == kind)
        .ok_or(IdentityError::Damaged {
            what: "kind of token",
            text: kind,
        })?;
    Ok(Token {
        id,
        kind,
        cluster: cluster.map(super::node::cluster_id).transpose()?,
        not_after: time(not_after)?,
        uses_left,
        revoked: revoked.map(time).transpose()?,
    })
}
