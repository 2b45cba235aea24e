//! Manual approval of nodes that cannot prove their identity (`quorate-collector node approve`).
//!
//! An approval is for one key, and is consumed when the node joins.

use facts::identity::{ClusterId, Identity};
use jiff::{SignedDuration, Timestamp};
use proto::hex::to_hex;
use proto::token::Fingerprint;
use rusqlite::{Transaction, params};

use super::audit::AuditActor;
use super::certificate::time;
use super::node::{KnownCluster, NodeError, cluster_id};
use super::{DatabaseContext, Identities, IdentityError};

/// How long a pending join request or an approval stays valid.
const WAITS: SignedDuration = SignedDuration::from_hours(24);
/// The maximum number of pending join requests per cluster; the oldest are dropped. A node whose
/// request was dropped can still be approved by its key.
const MAX_PER_CLUSTER: u32 = 64;
/// The number of hex digits of a key's fingerprint that a person compares. It is large enough to
/// rule out a brute-force match.
const SHOWN: usize = 20;

/// A node that waits for approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    pub cluster: KnownCluster,
    /// The first digits of its key's SHA-256, as the node itself prints them.
    pub key: String,
    pub since: Timestamp,
}

#[derive(Debug, thiserror::Error)]
pub enum ApprovalError {
    #[error(
        "no node waits to join as {name}: run `quorate-agent join` there first, then approve it within a day"
    )]
    NobodyWaits { name: String },
    #[error(
        "several machines ask to join as {name}: choose one with --key. Each has printed its own key:\n{}",
        lines(waiting)
    )]
    Several { name: String, waiting: Vec<Waiting> },
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

fn lines(waiting: &[Waiting]) -> String {
    let line = |one: &Waiting| {
        let Waiting {
            cluster,
            key,
            since,
        } = one;
        format!(
            "  {key}  {} ({}), since {since:.0}",
            cluster.name, cluster.id
        )
    };
    let lines: Vec<String> = waiting.iter().map(line).collect();
    lines.join("\n")
}

impl Identities {
    /// Lets the node with this key join once under `name`. Without `key`, exactly one node must be
    /// waiting for the name.
    pub fn approve(
        &self,
        name: &str,
        cluster: Option<&str>,
        key: Option<&str>,
        now: Timestamp,
    ) -> Result<Waiting, ApprovalError> {
        let within = cluster.map(|text| self.find_cluster(text)).transpose()?;
        let mut waiting = self.waiting(name, now)?;
        waiting.retain(|one| {
            let is_there = within.as_ref().is_none_or(|only| only.id == one.cluster.id);
            is_there && key.is_none_or(|key| one.key == key)
        });
        let name = name.to_owned();
        let one = match (waiting.pop(), key) {
            (Some(one), _) if waiting.is_empty() => one,
            (Some(one), _) => {
                waiting.push(one);
                return Err(ApprovalError::Several { name, waiting });
            }
            // No request is pending, perhaps because a flood of others evicted it. Approve by key
            // anyway.
            (None, Some(key)) if is_key(key) => Waiting {
                cluster: within.map_or_else(|| self.find_cluster(""), Ok)?,
                key: key.to_owned(),
                since: now,
            },
            (None, _) => return Err(ApprovalError::NobodyWaits { name }),
        };
        self.act(&AuditActor::terminal(), now, |changes| {
            keep(changes, one.cluster.id.as_str(), &name, &one.key, true, now)?;
            let did = format!(
                "let the node {name} join the cluster {} with the key {}",
                one.cluster, one.key
            );
            Ok::<_, IdentityError>(((), Some(did)))
        })?;
        Ok(one)
    }

    /// Returns the nodes that wait to join under this name.
    fn waiting(&self, name: &str, now: Timestamp) -> Result<Vec<Waiting>, IdentityError> {
        let reader = self.reader();
        let mut rows = reader
            .prepare_cached(
                "SELECT cluster.id, cluster.name, approval.key, approval.since_unix_s
                 FROM approval JOIN cluster ON cluster.id = approval.cluster
                 WHERE approval.name = ?1 AND approval.since_unix_s > ?2 ORDER BY approval.since_unix_s",
            )
            .doing("listing join requests")?;
        let rows = rows.query_map(params![name, oldest(now)], |row| {
            Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?))
        });
        let rows: Vec<(String, String, String, i64)> = rows
            .and_then(Iterator::collect)
            .doing("listing join requests")?;
        let waiting = rows.into_iter().map(|(id, name, key, since)| {
            Ok(Waiting {
                cluster: KnownCluster {
                    id: cluster_id(id)?,
                    name,
                },
                key,
                since: time(since)?,
            })
        });
        waiting.collect()
    }

    /// Records a join request for later approval.
    pub(super) fn await_approval(
        &self,
        identity: &Identity,
        key: &str,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        let cluster = identity.cluster().map_or("", ClusterId::as_str);
        self.write(|changes| {
            keep(changes, cluster, identity.name().as_str(), key, false, now)?;
            changes
                .execute(
                    "DELETE FROM approval WHERE since_unix_s <= ?1 OR cluster = ?2 AND said_yes = 0 AND rowid NOT IN (
                         SELECT rowid FROM approval WHERE cluster = ?2 ORDER BY since_unix_s DESC, rowid DESC LIMIT ?3)",
                    params![oldest(now), cluster, MAX_PER_CLUSTER],
                )
                .doing("deleting old join requests")?;
            Ok(())
        })
    }
}

fn keep(
    changes: &Transaction<'_>,
    cluster: &str,
    name: &str,
    key: &str,
    is_approved: bool,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "INSERT INTO approval (cluster, name, key, since_unix_s, said_yes) VALUES (?1, ?2, ?3, ?4, ?5)
             ON CONFLICT DO UPDATE SET since_unix_s = ?4, said_yes = max(said_yes, ?5)",
            params![cluster, name, key, now.as_second(), is_approved],
        )
        .doing("saving a join request")?;
    Ok(())
}

/// Returns whether this key was approved for this name. Deletes all requests for the name, so an
/// approval works only once.
pub(super) fn take_approval(
    changes: &Transaction<'_>,
    identity: &Identity,
    key: &str,
    now: Timestamp,
) -> Result<bool, IdentityError> {
    let cluster = identity.cluster().map_or("", ClusterId::as_str);
    let name = identity.name().as_str();
    let has_yes = changes
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM approval
             WHERE cluster = ?1 AND name = ?2 AND key = ?3 AND said_yes = 1 AND since_unix_s > ?4)",
            params![cluster, name, key, oldest(now)],
            |row| row.get(0),
        )
        .doing("looking for an approval")?;
    let sql = "DELETE FROM approval WHERE cluster = ?1 AND name = ?2";
    changes
        .execute(sql, params![cluster, name])
        .doing("using an approval")?;
    Ok(has_yes)
}

fn is_key(text: &str) -> bool {
    text.len() == SHOWN && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the key prefix that a node prints and a person compares.
pub(super) fn shown(key: &Fingerprint) -> String {
    to_hex(key).chars().take(SHOWN).collect()
}

fn oldest(now: Timestamp) -> i64 {
    now.saturating_sub(WAITS)
        .unwrap_or(Timestamp::MIN)
        .as_second()
}
