//! The join tokens that the collector has issued, with which nodes enrol.
//!
//! Only the hash of a token's secret is stored, so reading the database does not allow joining. A
//! secret has 160 random bits and is looked up by its hash, so timing reveals nothing about it.

use std::time::Duration;

use anyhow::{Context as _, bail};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use jiff::Timestamp;
use proto::hex::to_hex;
use proto::token::{JoinToken, fingerprint};

use super::audit::AuditActor;
use super::certificate::parse_timestamp;
use super::store::Change;
use super::{DatabaseContext, Identities, IdentityError, random};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlRow};

/// The default lifetime of a token.
pub const JOIN_LIFETIME: Duration = Duration::from_secs(86_400);
/// The default number of nodes that can enrol with one token. A Proxmox VE cluster rarely has more.
pub const JOIN_USES: u32 = 32;
/// How long an expired token stays in the list.
const REMEMBERED_S: i64 = 30 * 86_400;

/// The state of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenState {
    Good,
    Expired,
    UsedUp,
    Revoked,
}

/// A token's record in the database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The id by which the token is listed and revoked. It reveals nothing about the secret.
    pub id: String,
    /// The cluster that the token is limited to. `None` until it has added a new cluster.
    pub cluster: Option<ClusterId>,
    /// The only name that can join with the token, even if it is taken. With `None`, any free name can.
    pub replaces: Option<NodeName>,
    pub not_after: Timestamp,
    /// How many more nodes can enrol with the token.
    pub uses_left: u32,
    pub revoked: Option<Timestamp>,
}

impl Token {
    pub fn state_at(&self, now: Timestamp) -> TokenState {
        if self.revoked.is_some() {
            TokenState::Revoked
        } else if self.not_after <= now {
            TokenState::Expired
        } else if self.uses_left == 0 {
            TokenState::UsedUp
        } else {
            TokenState::Good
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

const COLUMNS: &str = "id, replaces, cluster, not_after_unix_s, uses_left, revoked_unix_s";

impl Identities {
    /// Makes a token for free names in `cluster`, or else in one new cluster.
    pub fn make_token(
        &self,
        cluster: Option<&ClusterId>,
        uses: u32,
        lifetime: Duration,
        now: Timestamp,
    ) -> anyhow::Result<NewToken> {
        self.insert_token(cluster, None, uses, lifetime, now)
    }

    /// Makes a token with which one machine can take the name of this node.
    pub fn make_replacement_token(
        &self,
        cluster: &ClusterId,
        node: &NodeName,
        lifetime: Duration,
        now: Timestamp,
    ) -> anyhow::Result<NewToken> {
        self.insert_token(Some(cluster), Some(node), 1, lifetime, now)
    }

    fn insert_token(
        &self,
        cluster: Option<&ClusterId>,
        replaces: Option<&NodeName>,
        uses: u32,
        lifetime: Duration,
        now: Timestamp,
    ) -> anyhow::Result<NewToken> {
        let not_after = now.checked_add(lifetime).ok();
        let new = NewToken {
            id: to_hex(&random::<4>()?),
            token: JoinToken::mint(fingerprint(self.ca())).context("cannot create a token")?,
            not_after: not_after.with_context(|| {
                format!(
                    "{} s is not a valid lifetime for a token",
                    lifetime.as_secs()
                )
            })?,
        };
        let (id, until) = (&new.id, new.not_after);
        let did = match replaces {
            Some(node) => format!("made the token {id} to replace {node}, until {until:.0}"),
            None => format!("made the token {id} for {uses} nodes, until {until:.0}"),
        };

        let sql = "INSERT INTO token (id, secret_hash, cluster, replaces, made_unix_s, not_after_unix_s, uses_left)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
        self.write_audited(&AuditActor::terminal(), |changes| {
            delete_long_expired(changes, now)?;
            let row = params![
                new.id,
                new.token.secret_hash(),
                cluster.map(ClusterId::as_str),
                replaces.map(NodeName::as_str),
                now.as_second(),
                until.as_second(),
                uses
            ];
            changes.execute(sql, row).doing("saving a token")?;
            Ok((new, Some(did)))
        })
    }

    pub fn tokens(&self) -> Result<Vec<Token>, IdentityError> {
        let sql = format!("SELECT {COLUMNS} FROM token ORDER BY made_unix_s, id");
        let rows = self.select(&sql, &[], "listing tokens")?;
        rows.iter().map(parse_token).collect()
    }

    pub fn revoke_token(&self, id: &str, now: Timestamp) -> anyhow::Result<()> {
        self.write_as(Change::Revocation, &AuditActor::terminal(), |changes| {
            let sql =
                "UPDATE token SET revoked_unix_s = coalesce(revoked_unix_s, ?1) WHERE id = ?2 RETURNING id";
            let revoked = changes.first_row(sql, params![now.as_second(), id]);
            if revoked.doing("revoking a token")?.is_none() {
                bail!("there is no token {id}: see `quorate-collector list token`");
            }
            Ok(((), Some(format!("revoked the token {id}"))))
        })
    }

    /// Returns whether the enrolment listener should run. A token that is used up still counts,
    /// because its last node asks again if the answer was lost.
    pub fn is_enrolment_open(&self, now: Timestamp) -> Result<bool, IdentityError> {
        let sql =
            "SELECT id FROM token WHERE revoked_unix_s IS NULL AND not_after_unix_s > ?1 LIMIT 1";
        let valid = self.select(sql, params![now.as_second()], "looking for valid tokens")?;
        Ok(!valid.is_empty())
    }
}

/// Revokes the tokens that could still replace this node.
pub(super) fn revoke_replacement_tokens(
    changes: &dyn Sql,
    cluster: &ClusterId,
    node: &NodeName,
    now: Timestamp,
) -> Result<(), IdentityError> {
    let sql = "UPDATE token SET revoked_unix_s = ?1
               WHERE cluster = ?2 AND replaces = ?3 AND uses_left > 0 AND revoked_unix_s IS NULL";
    changes
        .execute(
            sql,
            params![now.as_second(), cluster.as_str(), node.as_str()],
        )
        .doing("revoking the tokens of a node")
}

/// Looks up a token by its secret.
pub(super) fn find(
    connection: &dyn Sql,
    presented: &JoinToken,
) -> Result<Option<Token>, IdentityError> {
    let sql = format!("SELECT {COLUMNS} FROM token WHERE secret_hash = ?1");
    let found = connection.first_row(&sql, params![presented.secret_hash()]);
    found
        .doing("looking up a token")?
        .as_ref()
        .map(parse_token)
        .transpose()
}

/// Deletes tokens that expired long ago. Clients notice no difference, because expired and unknown
/// tokens get the same error.
fn delete_long_expired(changes: &dyn Sql, now: Timestamp) -> Result<(), IdentityError> {
    changes
        .execute(
            "DELETE FROM token WHERE not_after_unix_s < ?1",
            params![now.as_second() - REMEMBERED_S],
        )
        .doing("deleting old tokens")
}

/// Parses a row of [`COLUMNS`].
fn parse_token(row: &SqlRow) -> Result<Token, IdentityError> {
    let (replaces, cluster): (Option<String>, Option<String>) = (row.get(1)?, row.get(2)?);
    Ok(Token {
        id: row.get(0)?,
        replaces: replaces.map(super::node::parse_node_name).transpose()?,
        cluster: cluster.map(super::node::parse_cluster_id).transpose()?,
        not_after: parse_timestamp(row.get(3)?)?,
        uses_left: row.get(4)?,
        revoked: row
            .get::<Option<i64>>(5)?
            .map(parse_timestamp)
            .transpose()?,
    })
}
