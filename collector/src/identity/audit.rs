//! The audit log of changes to identities, leases and silences by people, nodes and the collector.
//!
//! Each entry's hash covers the previous hash, which reveals missing or changed entries. Anyone who
//! can write identity.db can rebuild the whole chain, so the collector also logs each entry with
//! its hash.

use std::fmt;
use std::net::SocketAddr;
use std::sync::LazyLock;

use facts::text::{error_chain, escape_unprintable};
use jiff::Timestamp;
use nix::unistd::{User, getuid};
use proto::hex::to_hex;
use ring::digest::{Context, SHA256};
use rusqlite::{Connection, Transaction, params};
use serde::Serialize;

use super::certificate::time;
use super::{DatabaseContext, Identities, IdentityError};
use crate::authorization::peer::Peer;

/// The number of audit entries retained: years of history for a large site, about 20 MB.
const MAX_ENTRIES: i64 = 50_000;
/// The maximum length of a text in an audit entry. Longer texts are truncated.
const MAX_CHARS: usize = 2_000;
/// Further logins of one person go only to the collector's log.
const MAX_LOGINS_PER_HOUR: u32 = 20;
const LOGGED_IN: &str = "logged in to the page";

/// The SQL that creates the audit tables. `audit_ends` holds both ends of the hash chain (the entry
/// before the oldest one, and the newest one), and `logged`, the last entry that was also written
/// to the process log.
pub(super) const TABLES: &str = include_str!("../../schema/identity/4_audit.sql");

/// The user who runs the command. Must be initialised before root switches to another user.
static TERMINAL_USER: LazyLock<String> = LazyLock::new(|| {
    let by_sudo = std::env::var("SUDO_USER").ok();
    by_sudo.unwrap_or_else(|| match User::from_uid(getuid()) {
        Ok(Some(user)) => user.name,
        _ => format!("user {}", getuid()),
    })
});

/// The author of an audited action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditActor {
    pub who: String,
    /// Where the action came from: a network address or the terminal. `None` if the collector
    /// itself acted.
    pub from: Option<String>,
}

impl fmt::Display for AuditActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.from {
            Some(from) => write!(f, "{} at {from}", self.who),
            None => f.write_str(&self.who),
        }
    }
}

impl AuditActor {
    /// Returns the actor for a client that connected from `address`.
    pub fn remote(who: String, address: SocketAddr) -> Self {
        let from = Some(address.to_string());
        Self { who, from }
    }

    /// The user who runs a `quorate-collector` command.
    pub fn terminal() -> Self {
        Self {
            who: TERMINAL_USER.clone(),
            from: Some("the terminal".to_owned()),
        }
    }

    pub fn collector() -> Self {
        Self {
            who: "the collector".to_owned(),
            from: None,
        }
    }
}

impl Peer {
    /// Returns this peer as an actor in the audit log.
    pub fn actor(&self) -> AuditActor {
        AuditActor::remote(self.identity.to_string(), self.address)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditEntry {
    pub number: i64,
    pub at: Timestamp,
    #[serde(flatten)]
    pub actor: AuditActor,
    pub did: String,
    /// The entry's SHA-256 in hex. It also covers the previous entry's hash.
    pub hash: String,
}

impl AuditEntry {
    /// Computes the entry's hash, given the previous entry's hash `before`.
    fn expected_hash(&self, before: &str) -> String {
        let from = self.actor.from.as_deref().unwrap_or_default();
        let (number, at) = (self.number.to_string(), self.at.as_second().to_string());
        let mut hash = Context::new(&SHA256);
        for part in [before, &number, &at, &self.actor.who, from, &self.did] {
            // Hash each part's length too, so that moving bytes from one part to the next changes
            // the hash.
            hash.update(format!("{}:", part.len()).as_bytes());
            hash.update(part.as_bytes());
        }
        to_hex(hash.finish().as_ref())
    }
}

/// A defect in the hash chain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokenChain {
    #[error("entry {0} of the audit log was changed")]
    Changed(i64),
    #[error("entry {0} of the audit log is missing")]
    Missing(i64),
}

impl Identities {
    /// Runs `what` and appends its audit entry in one transaction.
    ///
    /// `what` returns its result and the text of the entry, or `None` for the text if it did
    /// nothing.
    pub(super) fn act<T, E: From<IdentityError>>(
        &self,
        actor: &AuditActor,
        now: Timestamp,
        what: impl FnOnce(&Transaction<'_>) -> Result<(T, Option<String>), E>,
    ) -> Result<T, E> {
        self.write(|changes| {
            let (done, did) = what(changes)?;
            if let Some(did) = did {
                append(changes, actor, &did, now)?;
            }
            Ok(done)
        })
    }

    /// Appends an audit entry for an action that does not itself change identity.db.
    pub fn record(
        &self,
        actor: &AuditActor,
        did: &str,
        now: Timestamp,
    ) -> Result<(), IdentityError> {
        self.act(actor, now, |_| Ok(((), Some(did.to_owned()))))
    }

    /// Records a login to the page. It goes only to the collector's log if writing fails, or if the
    /// person has logged in often: a viewer must not be able to push other entries out.
    pub(crate) fn record_login(&self, person: &Peer, now: Timestamp) {
        let actor = person.actor();
        let recorded = self.act(&actor, now, |changes| {
            let sql = "SELECT count(*) FROM audit WHERE who = ?1 AND did = ?2 AND at_unix_s > ?3";
            let values = params![actor.who, LOGGED_IN, now.as_second() - 3_600];
            let recent = changes.query_row(sql, values, |row| row.get::<_, u32>(0));
            let has_room = recent.doing(READING)? < MAX_LOGINS_PER_HOUR;
            Ok::<_, IdentityError>((has_room, has_room.then(|| LOGGED_IN.to_owned())))
        });
        match recorded {
            Ok(true) => {}
            Ok(false) => tracing::info!("{actor} {LOGGED_IN}"),
            Err(error) => {
                let why = error_chain(&error);
                tracing::error!("{actor} {LOGGED_IN}; the audit log cannot be written: {why}");
            }
        }
    }

    /// Returns the entries from `since` on, oldest first.
    pub fn audit_log(&self, since: Timestamp) -> Result<Vec<AuditEntry>, IdentityError> {
        entries(&self.reader(), "at_unix_s >= ?1", since.as_second())
    }

    /// Returns the audit entries that were not yet written to the process log.
    pub(crate) fn unlogged_audit(&self) -> Result<Vec<AuditEntry>, IdentityError> {
        let after = "number > max(?1, (SELECT logged FROM audit_ends))";
        entries(&self.reader(), after, 0)
    }

    /// Marks the audit entries up to this number as written to the process log.
    pub(crate) fn logged_audit(&self, up_to: i64) -> Result<(), IdentityError> {
        self.write_here(|changes| {
            let sql = "UPDATE audit_ends SET logged = ?1";
            changes.execute(sql, params![up_to]).doing(WRITING)?;
            Ok(())
        })
    }

    /// Verifies the audit log's hash chain and returns all entries.
    pub fn verified_audit_log(
        &self,
    ) -> Result<Result<Vec<AuditEntry>, BrokenChain>, IdentityError> {
        let reader = self.reader();
        // One transaction gives both reads the same snapshot.
        let looks = reader.unchecked_transaction().doing(READING)?;
        let (before, newest) = ends(&looks)?;
        let all = entries(&looks, "number >= ?1", 0)?;
        Ok(check_chain(&all, before, &newest).map(|()| all))
    }
}

const READING: &str = "reading the audit log";
const WRITING: &str = "writing the audit log";

/// An entry's number and its hash.
type End = (i64, String);

fn check_chain(all: &[AuditEntry], mut before: End, newest: &End) -> Result<(), BrokenChain> {
    for entry in all {
        let next = before.0 + 1;
        if entry.number != next {
            return Err(BrokenChain::Missing(next));
        }
        if entry.hash != entry.expected_hash(&before.1) {
            return Err(BrokenChain::Changed(next));
        }
        before = (next, entry.hash.clone());
    }
    match before {
        last if last == *newest => Ok(()),
        (number, _) if number < newest.0 => Err(BrokenChain::Missing(number + 1)),
        (number, _) => Err(BrokenChain::Changed(number)),
    }
}

/// Appends an entry, and deletes the oldest one if the log is full.
pub(super) fn append(
    changes: &Transaction<'_>,
    actor: &AuditActor,
    did: &str,
    now: Timestamp,
) -> Result<AuditEntry, IdentityError> {
    let (_, (newest, hash)) = ends(changes)?;
    let mut entry = AuditEntry {
        number: newest + 1,
        at: time(now.as_second())?,
        actor: AuditActor {
            who: one_line(&actor.who),
            from: actor.from.as_deref().map(one_line),
        },
        did: one_line(did),
        hash: String::new(),
    };
    entry.hash = entry.expected_hash(&hash);
    let AuditEntry { number, at, .. } = entry;
    let sql = "INSERT INTO audit (number, at_unix_s, who, origin, did, hash) VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
    let row = params![
        number,
        at.as_second(),
        entry.actor.who,
        entry.actor.from,
        entry.did,
        entry.hash
    ];
    changes.execute(sql, row).doing(WRITING)?;
    let sql = "UPDATE audit_ends SET newest = ?1, newest_hash = ?2";
    changes
        .execute(sql, params![number, entry.hash])
        .doing(WRITING)?;
    forget(changes, number - MAX_ENTRIES)?;
    Ok(entry)
}

/// Escapes and truncates a text. It can quote an agent, which must not be able to add a line.
fn one_line(text: &str) -> String {
    escape_unprintable(text).chars().take(MAX_CHARS).collect()
}

/// Deletes the entries up to `last`, whose hash becomes the start of the chain.
fn forget(changes: &Transaction<'_>, last: i64) -> Result<(), IdentityError> {
    let sql =
        "UPDATE audit_ends SET before = number, before_hash = hash FROM audit WHERE number = ?1";
    changes.execute(sql, params![last]).doing(WRITING)?;
    let sql = "DELETE FROM audit WHERE number <= ?1";
    changes.execute(sql, params![last]).doing(WRITING)?;
    Ok(())
}

/// Returns the number and hash at both ends of the chain: of the entry before the oldest retained
/// one, and of the newest entry.
fn ends(connection: &Connection) -> Result<(End, End), IdentityError> {
    let sql = "SELECT before, before_hash, newest, newest_hash FROM audit_ends";
    connection
        .query_row(sql, [], |row| {
            Ok(((row.get(0)?, row.get(1)?), (row.get(2)?, row.get(3)?)))
        })
        .doing(READING)
}

fn entries(
    connection: &Connection,
    which: &str,
    from: i64,
) -> Result<Vec<AuditEntry>, IdentityError> {
    let sql = format!(
        "SELECT number, at_unix_s, who, origin, did, hash FROM audit WHERE {which} ORDER BY number"
    );
    let mut rows = connection.prepare_cached(&sql).doing(READING)?;
    let rows = rows.query_map(params![from], |row| {
        Ok(AuditEntry {
            number: row.get(0)?,
            at: Timestamp::from_second(row.get(1)?).unwrap_or_default(),
            actor: AuditActor {
                who: row.get(2)?,
                from: row.get(3)?,
            },
            did: row.get(4)?,
            hash: row.get(5)?,
        })
    });
    rows.and_then(Iterator::collect).doing(READING)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identities() -> (tempfile::TempDir, Identities) {
        let dir = tempfile::tempdir().unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let identities = Identities::init(dir.path(), &[], now).unwrap();
        for number in 2..=6 {
            let did = format!("did {number}");
            identities
                .record(&AuditActor::collector(), &did, now)
                .unwrap();
        }
        (dir, identities)
    }

    /// Tampers with the database using `sql`, then checks the result of verification.
    #[track_caller]
    fn check(sql: &str, expect: &Result<usize, BrokenChain>) {
        let (_dir, identities) = identities();
        identities
            .write(|changes| changes.execute_batch(sql).doing("changing by hand"))
            .unwrap();
        let verified = identities.verified_audit_log().unwrap();
        assert_eq!(&verified.map(|all| all.len()), expect, "{sql}");
    }

    #[test]
    fn missing_or_changed_audit_entries_are_detected() {
        use BrokenChain::{Changed, Missing};
        check("", &Ok(6));
        check(
            "UPDATE audit SET did = 'x' WHERE number = 3",
            &Err(Changed(3)),
        );
        check(
            "UPDATE audit SET at_unix_s = 1 WHERE number = 6",
            &Err(Changed(6)),
        );
        check("DELETE FROM audit WHERE number = 1", &Err(Missing(1)));
        check("DELETE FROM audit WHERE number = 4", &Err(Missing(4)));
        check("DELETE FROM audit WHERE number = 6", &Err(Missing(6)));
        check("DELETE FROM audit", &Err(Missing(1)));
    }

    #[test]
    fn repeated_logins_do_not_fill_the_log() {
        let (_dir, identities) = identities();
        let viewer = Peer {
            identity: facts::identity::Identity::parse("quorate://all/viewer/ben").unwrap(),
            serial: String::new(),
            ca: [0; 32],
            address: ([192, 0, 2, 1], 4711).into(),
        };
        let at = |second: i64| Timestamp::from_second(1_800_000_001 + second).unwrap();
        for second in (0..30).chain([3_700]) {
            identities.record_login(&viewer, at(second));
        }
        assert_eq!(identities.audit_log(at(0)).unwrap().len(), 20 + 1);
    }

    #[test]
    fn chain_stays_valid_after_pruning() {
        let (_dir, identities) = identities();
        identities.write(|changes| forget(changes, 4)).unwrap();
        let now = Timestamp::from_second(1_800_000_100).unwrap();
        identities
            .record(&AuditActor::terminal(), "did 7", now)
            .unwrap();
        let all = identities.verified_audit_log().unwrap().unwrap();
        let numbers: Vec<i64> = all.iter().map(|entry| entry.number).collect();
        assert_eq!(numbers, [5, 6, 7]);
        assert_eq!(identities.audit_log(now).unwrap(), all[2..]);
    }
}
