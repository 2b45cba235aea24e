//! Stores verdicts in one SQLite file.
//!
//! Readings, leases and declarations rarely change between verdicts. Each is therefore stored once
//! as a *piece*, keyed by its hash, and a verdict refers to the pieces that it is based on.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use facts::identity::ClusterId;
use judge::gate::BasisPiece;
use ring::digest::{SHA256, digest};
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};
use serde::Serialize;
use serde_json::{Error as JsonError, Value};
use views::convert::IntoMessage;

use super::{GivenVerdict, VerdictLine, VerdictsError};

/// The schema version. A file with a newer version is left untouched.
const SCHEMA_VERSION: i64 = 1;
const TABLES: &str = include_str!("../../schema/verdicts.sql");
const HOUR_MS: i64 = 3_600_000;
/// The retention period of verdicts. They are deleted earlier if the file grows too large.
const MAX_AGE_MS: i64 = 30 * 24 * HOUR_MS;
const MAX_BYTES: i64 = 512 << 20;
/// How many verdicts are deleted at once if the file is too large. The size is also checked after
/// this many new verdicts.
const REMOVAL_BATCH: u32 = 1_000;
/// The minimum interval between updates of the last-used time of a deduplicated value (a piece).
const MARKED_EVERY_MS: i64 = HOUR_MS;

/// The in-memory value behind a stored piece of verdict input. Pieces are cached by address, and
/// holding the `Arc` prevents reuse of that address.
#[derive(Debug)]
enum PieceSource {
    Fact(Arc<facts::report::Fact>),
    Leases(Arc<judge::lease::Leases>),
    Thresholds(Arc<judge::scene::Thresholds>),
    Site(Arc<health::topology::Site>),
    Found(Arc<Vec<judge::finding::Finding>>),
}

impl PieceSource {
    fn from_piece(piece: BasisPiece<'_>) -> Self {
        match piece {
            BasisPiece::Fact(fact) => Self::Fact(Arc::clone(fact)),
            BasisPiece::Leases(leases) => Self::Leases(Arc::clone(leases)),
            BasisPiece::Thresholds(thresholds) => Self::Thresholds(Arc::clone(thresholds)),
            BasisPiece::Site(site) => Self::Site(Arc::clone(site)),
            BasisPiece::Found(found) => Self::Found(Arc::clone(found)),
        }
    }

    fn address(&self) -> usize {
        match self {
            Self::Fact(fact) => Arc::as_ptr(fact).addr(),
            Self::Leases(leases) => Arc::as_ptr(leases).addr(),
            Self::Thresholds(thresholds) => Arc::as_ptr(thresholds).addr(),
            Self::Site(site) => Arc::as_ptr(site).addr(),
            Self::Found(found) => Arc::as_ptr(found).addr(),
        }
    }
}

/// A deduplicated piece of verdict input that is already in the file.
#[derive(Debug)]
struct StoredPiece {
    _source: PieceSource,
    id: i64,
    marked_unix_ms: i64,
}

/// The stored inputs of a cluster's last verdict, by memory address. The next verdict reuses most
/// of them.
type Pieces = HashMap<usize, StoredPiece>;

#[derive(Debug)]
pub(super) struct VerdictFile {
    path: PathBuf,
    connection: Connection,
    pieces: HashMap<ClusterId, Pieces>,
    tidied_unix_ms: i64,
    /// The number of verdicts stored since the last cleanup.
    new: u32,
}

/// The stored JSON form of a verdict and the data that it is based on.
#[derive(Serialize)]
struct VerdictBody<'a> {
    id: &'a str,
    cluster: &'a str,
    at_unix_ms: i64,
    asker: &'a str,
    asked: super::VerdictRequest,
    version: &'a str,
    revision: u64,
    epoch: u64,
    /// The verdict, in the format of `quorate check --json`.
    verdict: proto::v1::Verdict,
    basis: Value,
}

impl VerdictFile {
    pub(super) fn open(path: &Path) -> Result<Self, VerdictsError> {
        let failed = |source| failed(path, source);
        let connection = Connection::open(path).map_err(failed)?;
        connection
            .pragma_update(None, "journal_mode", "WAL")
            .and_then(|()| connection.pragma_update(None, "synchronous", "NORMAL"))
            .map_err(failed)?;
        let found: i64 = connection
            .query_row("PRAGMA user_version", [], |row| row.get(0))
            .map_err(failed)?;
        match found {
            0 => connection
                .execute_batch(&format!(
                    "BEGIN IMMEDIATE; {TABLES} PRAGMA user_version = {SCHEMA_VERSION}; COMMIT;"
                ))
                .map_err(failed)?,
            SCHEMA_VERSION => {}
            found => {
                let path = path.display().to_string();
                return Err(VerdictsError::Newer { path, found });
            }
        }
        Ok(Self {
            path: path.to_owned(),
            connection,
            pieces: HashMap::new(),
            tidied_unix_ms: i64::MIN,
            new: 0,
        })
    }

    /// Stores a verdict with its inputs. Deletes old verdicts first if a cleanup is due.
    pub(super) fn keep(&mut self, id: &str, given: &GivenVerdict) -> Result<(), VerdictsError> {
        let at_unix_ms = given.basis.now.unix_ms;
        // Also clean up if the clock was set back.
        let since_ms = at_unix_ms.saturating_sub(self.tidied_unix_ms);
        if since_ms.unsigned_abs() >= HOUR_MS.unsigned_abs() || self.new >= REMOVAL_BATCH {
            self.tidy(at_unix_ms, MAX_BYTES)?;
        }

        let before = self.pieces.remove(&given.cluster).unwrap_or_default();
        let path = self.path.clone();
        let failed = |source| failed(&path, source);
        let transaction = self.connection.transaction().map_err(failed)?;
        let pieces =
            insert_verdict(&transaction, id, given, before).map_err(|error| match error {
                NotWritten::File(source) => failed(source),
                NotWritten::Json(source) => VerdictsError::Damaged {
                    id: id.to_owned(),
                    what: source.to_string(),
                },
            })?;
        transaction.commit().map_err(failed)?;

        // Cache the pieces only after the commit, when they are certain to be in the file.
        self.pieces.insert(given.cluster.clone(), pieces);
        self.new += 1;
        Ok(())
    }

    /// Returns a stored verdict as JSON, with its deduplicated inputs filled in.
    pub(super) fn read(
        &self,
        cluster: &ClusterId,
        id: &str,
    ) -> Result<Option<String>, VerdictsError> {
        let body: Option<String> = self
            .connection
            .query_row(
                "SELECT body FROM verdict WHERE cluster = ?1 AND id = ?2",
                params![cluster.as_str(), id],
                |row| row.get(0),
            )
            .optional()
            .map_err(|source| failed(&self.path, source))?;
        let Some(body) = body else { return Ok(None) };

        let damaged = |what: String| VerdictsError::Damaged {
            id: id.to_owned(),
            what,
        };
        let mut json: Value =
            serde_json::from_str(&body).map_err(|error| damaged(error.to_string()))?;
        let basis = json.get_mut("basis");
        let basis = basis.ok_or_else(|| damaged("it has no basis".to_owned()))?;

        for slot in piece_slots(basis) {
            let Some(piece) = slot.as_i64() else {
                continue;
            };
            *slot = self.read_piece(piece).map_err(damaged)?;
        }
        Ok(Some(json.to_string()))
    }

    fn read_piece(&self, id: i64) -> Result<Value, String> {
        let body: String = self
            .connection
            .query_row("SELECT body FROM piece WHERE id = ?1", [id], |row| {
                row.get(0)
            })
            .map_err(|error| format!("cannot read its piece {id}: {error}"))?;
        serde_json::from_str(&body).map_err(|error| format!("its piece {id} is no JSON: {error}"))
    }

    pub(super) fn list(
        &self,
        cluster: &ClusterId,
        limit: u32,
    ) -> Result<Vec<VerdictLine>, VerdictsError> {
        list_verdicts(&self.connection, cluster, limit).map_err(|source| failed(&self.path, source))
    }

    /// Deletes the oldest verdicts, and the pieces that no verdict refers to.
    pub(super) fn tidy(&mut self, now_unix_ms: i64, max_bytes: i64) -> Result<(), VerdictsError> {
        (self.tidied_unix_ms, self.new) = (now_unix_ms, 0);
        // Clear the cache, because the cleanup can delete the rows that it refers to.
        self.pieces.clear();
        let tidied = delete_old_verdicts(&mut self.connection, now_unix_ms, max_bytes);
        tidied.map_err(|source| failed(&self.path, source))
    }
}

fn failed(path: &Path, source: rusqlite::Error) -> VerdictsError {
    let path = path.display().to_string();
    VerdictsError::File { path, source }
}

#[derive(Debug, thiserror::Error)]
enum NotWritten {
    #[error("the file")]
    File(#[from] rusqlite::Error),
    #[error("the JSON")]
    Json(#[from] JsonError),
}

/// Returns a cluster's verdicts, newest first.
fn list_verdicts(
    connection: &Connection,
    cluster: &ClusterId,
    limit: u32,
) -> Result<Vec<VerdictLine>, rusqlite::Error> {
    connection
        .prepare_cached(
            "SELECT id, at_unix_ms, asker, sentence FROM verdict WHERE cluster = ?1
             ORDER BY id DESC LIMIT ?2",
        )?
        .query_map(params![cluster.as_str(), limit], |row| {
            Ok(VerdictLine {
                id: row.get(0)?,
                at_unix_ms: row.get(1)?,
                asker: row.get(2)?,
                sentence: row.get(3)?,
            })
        })?
        .collect()
}

/// Writes a verdict and returns the deduplicated inputs that it refers to.
fn insert_verdict(
    transaction: &Transaction<'_>,
    id: &str,
    given: &GivenVerdict,
    mut before: Pieces,
) -> Result<Pieces, NotWritten> {
    let at_unix_ms = given.basis.now.unix_ms;
    let mut pieces = Pieces::new();
    // The callback can only fail with a JSON error, so an SQLite error is returned after it.
    let mut file_result = Ok(());
    let basis = given.basis.to_json(|piece| {
        let source = PieceSource::from_piece(piece);
        let address = source.address();
        if let Some(known) = pieces.get(&address) {
            return Ok(known.id.into());
        }

        let known = match before.remove(&address) {
            Some(known) => mark_used(transaction, known, at_unix_ms),
            None => {
                insert_piece(transaction, &piece.to_json()?, at_unix_ms).map(|id| StoredPiece {
                    _source: source,
                    id,
                    marked_unix_ms: at_unix_ms,
                })
            }
        };
        match known {
            Ok(known) => {
                let id = known.id;
                pieces.insert(address, known);
                Ok(id.into())
            }
            Err(error) => {
                file_result = Err(error);
                Ok(Value::Null)
            }
        }
    })?;
    file_result?;

    let body = serde_json::to_string(&VerdictBody {
        id,
        cluster: given.cluster.as_str(),
        at_unix_ms,
        asker: &given.asker,
        asked: given.asked,
        version: given.version,
        revision: given.revision.0,
        epoch: given.epoch,
        verdict: given.verdict.clone().into_message(),
        basis,
    })?;
    transaction
        .prepare_cached("INSERT INTO verdict VALUES (?1, ?2, ?3, ?4, ?5, ?6)")?
        .execute(params![
            given.cluster.as_str(),
            id,
            at_unix_ms,
            given.asker,
            given.verdict.sentence(),
            body
        ])?;
    Ok(pieces)
}

/// Updates the last-used time of a stored verdict input, at most once an hour.
fn mark_used(
    transaction: &Transaction<'_>,
    mut known: StoredPiece,
    at_unix_ms: i64,
) -> Result<StoredPiece, rusqlite::Error> {
    if at_unix_ms.saturating_sub(known.marked_unix_ms) >= MARKED_EVERY_MS {
        transaction
            .prepare_cached("UPDATE piece SET used_unix_ms = ?2 WHERE id = ?1")?
            .execute(params![known.id, at_unix_ms])?;
        known.marked_unix_ms = at_unix_ms;
    }
    Ok(known)
}

/// Stores a verdict input unless an equal one exists, and returns its row id.
fn insert_piece(
    transaction: &Transaction<'_>,
    json: &Value,
    at_unix_ms: i64,
) -> Result<i64, rusqlite::Error> {
    let body = json.to_string();
    let hash = digest(&SHA256, body.as_bytes());
    transaction
        .prepare_cached(
            "INSERT INTO piece (hash, used_unix_ms, body) VALUES (?1, ?2, ?3)
             ON CONFLICT (hash) DO UPDATE SET used_unix_ms = ?2 RETURNING id",
        )?
        .query_row(params![hash.as_ref(), at_unix_ms, body], |row| row.get(0))
}

/// Returns the values in the output of [`judge::gate::Basis::to_json`] that are stored separately,
/// as deduplicated pieces.
fn piece_slots(basis: &mut Value) -> Vec<&mut Value> {
    let mut slots = Vec::new();
    for (key, value) in basis.as_object_mut().into_iter().flatten() {
        match (key.as_str(), value) {
            ("thresholds" | "site" | "leases" | "found", value) => slots.push(value),
            ("nodes", Value::Object(nodes)) => {
                for node in nodes.values_mut() {
                    if let Some(Value::Object(facts)) = node.get_mut("facts") {
                        slots.extend(facts.values_mut().filter_map(|held| held.get_mut("fact")));
                    }
                }
            }
            _ => {}
        }
    }
    slots
}

/// Deletes the verdicts older than 30 days, and then the oldest ones until the data fits
/// `max_bytes`.
fn delete_old_verdicts(
    connection: &mut Connection,
    now_unix_ms: i64,
    max_bytes: i64,
) -> Result<(), rusqlite::Error> {
    let oldest_ms = now_unix_ms.saturating_sub(MAX_AGE_MS);
    connection.execute("DELETE FROM verdict WHERE at_unix_ms < ?1", [oldest_ms])?;
    let mut before = i64::MAX;
    loop {
        delete_unused_pieces(connection, now_unix_ms)?;
        let bytes = used_bytes(connection)?;
        // Also stop if the size no longer drops. Only recently used pieces remain then, and later
        // cleanups delete them.
        if bytes <= max_bytes || bytes >= before {
            return Ok(());
        }
        before = bytes;
        let gone = connection.execute(
            "DELETE FROM verdict WHERE (cluster, id) IN
                 (SELECT cluster, id FROM verdict ORDER BY at_unix_ms LIMIT ?1)",
            [REMOVAL_BATCH],
        )?;
        if gone == 0 {
            return Ok(());
        }
    }
}

/// Deletes unused pieces. A piece's time of last use lags its newest verdict by at most an hour.
fn delete_unused_pieces(connection: &Connection, now_unix_ms: i64) -> Result<(), rusqlite::Error> {
    let oldest: Option<i64> =
        connection.query_row("SELECT MIN(at_unix_ms) FROM verdict", [], |row| row.get(0))?;
    let unused_ms = oldest
        .unwrap_or(now_unix_ms)
        .saturating_sub(2 * MARKED_EVERY_MS);
    connection.execute("DELETE FROM piece WHERE used_unix_ms < ?1", [unused_ms])?;
    Ok(())
}

/// Returns the bytes in use. The file itself never shrinks; free pages are reused.
fn used_bytes(connection: &Connection) -> Result<i64, rusqlite::Error> {
    let number = |pragma: &str| -> Result<i64, rusqlite::Error> {
        connection.query_row(&format!("PRAGMA {pragma}"), [], |row| row.get(0))
    };
    let pages = number("page_count")?.saturating_sub(number("freelist_count")?);
    Ok(pages.saturating_mul(number("page_size")?))
}
