//! The audit log of changes to identities, leases and mutes by people, nodes and the collector.
//!
//! Anyone who can write identity.db can change it, so each entry also goes to the journal.

use std::fmt;
use std::net::SocketAddr;
use std::sync::LazyLock;

use facts::text::{error_chain, escape_unprintable};
use jiff::Timestamp;
use nix::unistd::{User, getuid};
use rusqlite::{Connection, Transaction, params};
use serde::Serialize;

use super::{DatabaseContext, Identities, IdentityError, query_all};
use crate::authorization::peer::Peer;

/// The number of audit entries retained: years of history for a large site, about 20 MB.
const MAX_ENTRIES: i64 = 50_000;
/// The maximum length of a text in an audit entry. Longer texts are truncated.
const MAX_CHARS: usize = 2_000;
/// Further logins of one person go only to the collector's log.
const MAX_LOGINS_PER_HOUR: u32 = 20;
const LOGGED_IN: &str = "logged in to the page";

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
}

impl Identities {
    /// Runs `work` and appends its audit entry in one transaction.
    ///
    /// `work` returns its result and the text of the entry, or `None` for the text if it did
    /// nothing.
    pub(super) fn write_audited<T, E: From<IdentityError>>(
        &self,
        actor: &AuditActor,
        now: Timestamp,
        work: impl FnOnce(&Transaction<'_>) -> Result<(T, Option<String>), E>,
    ) -> Result<T, E> {
        self.write(|changes| {
            let (done, did) = work(changes)?;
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
        self.write_audited(actor, now, |_| Ok(((), Some(did.to_owned()))))
    }

    /// Records a login to the page. It goes only to the collector's log if writing fails, or if the
    /// person has logged in often: a viewer must not be able to push other entries out.
    pub(crate) fn record_login(&self, person: &Peer, now: Timestamp) {
        let actor = person.actor();
        let recorded = self.write_audited(&actor, now, |changes| {
            let is_audited = is_within_hourly_limit(changes, &actor, LOGGED_IN, now)?;
            Ok::<_, IdentityError>((is_audited, is_audited.then(|| LOGGED_IN.to_owned())))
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
        query_entries(&self.reader(), "at_unix_s >= ?1", since.as_second())
    }

    /// Returns the audit entries that were not yet written to the process log.
    pub(crate) fn unlogged_audit_entries(&self) -> Result<Vec<AuditEntry>, IdentityError> {
        let after = "number > max(?1, (SELECT logged FROM audit_position))";
        query_entries(&self.reader(), after, 0)
    }

    /// Marks the audit entries up to this number as written to the process log.
    pub(crate) fn mark_audit_logged(&self, up_to: i64) -> Result<(), IdentityError> {
        self.write_local(|changes| {
            let sql = "UPDATE audit_position SET logged = ?1";
            changes.execute(sql, params![up_to]).doing(WRITING)?;
            Ok(())
        })
    }
}

const READING: &str = "reading the audit log";
const WRITING: &str = "writing the audit log";

/// Whether the actor has fewer than `MAX_LOGINS_PER_HOUR` entries with the text `did` in the last
/// hour. The limit keeps a viewer from flooding the audit log.
pub(super) fn is_within_hourly_limit(
    changes: &Connection,
    actor: &AuditActor,
    did: &str,
    now: Timestamp,
) -> Result<bool, IdentityError> {
    let sql = "SELECT count(*) FROM audit WHERE who = ?1 AND did = ?2 AND at_unix_s > ?3";
    let values = params![actor.who, did, now.as_second() - 3_600];
    let recent = changes.query_row(sql, values, |row| row.get::<_, u32>(0));
    Ok(recent.doing(READING)? < MAX_LOGINS_PER_HOUR)
}

/// Appends an entry, and deletes the oldest one if the log is full.
pub(super) fn append(
    changes: &Transaction<'_>,
    actor: &AuditActor,
    did: &str,
    now: Timestamp,
) -> Result<(), IdentityError> {
    let sql = "INSERT INTO audit (at_unix_s, who, origin, did) VALUES (?1, ?2, ?3, ?4)";
    let from = actor.from.as_deref().map(sanitize_text);
    let row = params![
        now.as_second(),
        sanitize_text(&actor.who),
        from,
        sanitize_text(did)
    ];
    changes.execute(sql, row).doing(WRITING)?;

    let sql = "DELETE FROM audit WHERE number <= (SELECT max(number) FROM audit) - ?1";
    changes.execute(sql, [MAX_ENTRIES]).doing(WRITING)?;
    Ok(())
}

/// Escapes and truncates a text. It can quote an agent, which must not be able to add a line.
fn sanitize_text(text: &str) -> String {
    escape_unprintable(text).chars().take(MAX_CHARS).collect()
}

/// Returns the audit entries that match the SQL `condition`, with `from` bound to `?1`.
fn query_entries(
    connection: &Connection,
    condition: &str,
    from: i64,
) -> Result<Vec<AuditEntry>, IdentityError> {
    let sql = format!(
        "SELECT number, at_unix_s, who, origin, did FROM audit WHERE {condition} ORDER BY number"
    );
    let entries = query_all(connection, &sql, params![from], |row| {
        Ok(AuditEntry {
            number: row.get(0)?,
            at: Timestamp::from_second(row.get(1)?).unwrap_or_default(),
            actor: AuditActor {
                who: row.get(2)?,
                from: row.get(3)?,
            },
            did: row.get(4)?,
        })
    });
    entries.doing(READING)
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

    #[test]
    fn repeated_logins_do_not_fill_the_log() {
        let (_dir, identities) = identities();
        let viewer = Peer {
            identity: facts::identity::Identity::parse("quorate://all/viewer/ben").unwrap(),
            serial: String::new(),
            address: ([192, 0, 2, 1], 4711).into(),
        };
        let at = |second: i64| Timestamp::from_second(1_800_000_001 + second).unwrap();
        for second in (0..30).chain([3_700]) {
            identities.record_login(&viewer, at(second));
        }
        assert_eq!(identities.audit_log(at(0)).unwrap().len(), 20 + 1);
    }

    #[test]
    fn full_log_drops_its_oldest_entries() {
        let (_dir, identities) = identities();
        let sql = "UPDATE audit SET number = 50003 WHERE number = 6";
        identities.reader().execute_batch(sql).unwrap();

        identities
            .record(&AuditActor::terminal(), "did 7", Timestamp::now())
            .unwrap();

        let all = identities.audit_log(Timestamp::MIN).unwrap();
        let numbers: Vec<i64> = all.iter().map(|entry| entry.number).collect();
        assert_eq!(numbers, [5, 50_003, 50_004]);
    }
}
