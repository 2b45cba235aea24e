//! Issued certificates, identified by their SHA-256.
//!
//! A certificate that is not recorded here is rejected, whatever it contains.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::time::Duration;

use facts::name::identity::{Identity, Role};
use facts::shell;
use facts::text::shell_command::ShellCommand;
use jiff::Timestamp;
use proto::token::{Fingerprint, fingerprint};

use super::audit::AuditActor;
use super::ca::{NEVER, cannot_sign};
use super::store::Change;
use super::{DatabaseContext, Identities, IdentityError, password};
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::{Sql, SqlRow};

/// The lifetime of an operator's or viewer's certificate.
pub const PERSON_LIFETIME: Duration = Duration::from_secs(365 * 86_400);

/// A certificate's record in the database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCertificate {
    pub serial: String,
    pub identity: Identity,
    pub not_after: Timestamp,
    pub revoked: Option<Timestamp>,
}

/// A certificate in DER, as returned to the requester.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedCertificate {
    pub serial: String,
    pub der: Vec<u8>,
    pub not_after: Timestamp,
}

impl fmt::Display for IssuedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, until {:.0}", self.serial, self.not_after)
    }
}

const COLUMNS: &str = "serial, identity, not_after_unix_s, revoked_unix_s";

impl Identities {
    /// Looks up a certificate. Returns `None` if this collector did not issue it.
    pub fn certificate(&self, der: &[u8]) -> Result<Option<StoredCertificate>, IdentityError> {
        let sql = format!("SELECT {COLUMNS} FROM certificate WHERE fingerprint = ?1");
        let found = self.select(&sql, params![fingerprint(der)], "looking up a certificate")?;
        found.first().map(parse_certificate).transpose()
    }

    /// Creates a key and a certificate for a person, and revokes the certificates that it
    /// [overrides](Self::overridden_by).
    pub fn add_person(
        &self,
        identity: &Identity,
        now: Timestamp,
    ) -> Result<(IssuedCertificate, rcgen::KeyPair), IdentityError> {
        self.add_person_as(&AuditActor::terminal(), identity, now)
    }

    /// Creates a key and a certificate for a person, and revokes that person's certificates with
    /// other rights. The audit log names `actor`.
    pub(crate) fn add_person_as(
        &self,
        actor: &AuditActor,
        identity: &Identity,
        now: Timestamp,
    ) -> Result<(IssuedCertificate, rcgen::KeyPair), IdentityError> {
        let key = rcgen::KeyPair::generate().map_err(cannot_sign("a new key"))?;
        let hash = fingerprint(rcgen::PublicKeyData::der_bytes(&key));

        let change = if self.overridden_by(identity)?.is_empty() {
            Change::Ordinary
        } else {
            Change::Revocation
        };
        let issued = self.write_as(change, actor, |changes| {
            let not_after = now.checked_add(PERSON_LIFETIME).unwrap_or(NEVER);
            let issued = self.signer()?.sign(identity, &key, not_after)?;
            store_certificate(changes, identity, &issued, hash, None, now)?;

            let mut did = format!("made a certificate for {identity}: {issued}");
            for older in overridden_by(changes, identity)? {
                revoke(changes, &older, "other rights", now)?;
                password::delete_for_revoked_people(changes)?;
                did = format!("{did}; revoked {older}");
            }
            Ok::<_, IdentityError>((issued, Some(did)))
        })?;
        Ok((issued, key))
    }

    /// Returns the certificates of operators and viewers, ordered by identity.
    pub fn people(&self) -> Result<Vec<StoredCertificate>, IdentityError> {
        self.store.read(query_people)
    }

    /// Returns the unrevoked identities that a certificate for `new` replaces: those with the same
    /// name, but other rights in one of its clusters.
    pub(crate) fn overridden_by(
        &self,
        new: &Identity,
    ) -> Result<BTreeSet<Identity>, IdentityError> {
        self.store.read(|sql| overridden_by(sql, new))
    }

    /// Revokes all certificates of a person and returns how many were revoked.
    pub fn revoke_person(&self, name: &str, now: Timestamp) -> Result<usize, IdentityError> {
        self.write_as(Change::Revocation, &AuditActor::terminal(), |changes| {
            // Names can contain '_', a wildcard in LIKE, so compare the suffix literally.
            let sql = "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = 'operator revoke'
                       WHERE revoked_unix_s IS NULL AND identity NOT LIKE 'quorate://%/node/%'
                         AND substr(identity, length(identity) - length(?2) + 1) = ?2 RETURNING serial";
            let revoked = changes
                .query(sql, params![now.as_second(), format!("/{name}")])
                .doing("revoking a certificate")?.len();
            password::delete_for_revoked_people(changes)?;
            let did = format!("revoked the certificates of {name}");
            Ok((revoked, (revoked > 0).then_some(did)))
        })
    }

    /// Returns those of the given certificate serials that are revoked or unknown.
    pub fn revoked_among(&self, serials: &[String]) -> Result<Vec<String>, IdentityError> {
        let sql = "SELECT serial FROM certificate WHERE revoked_unix_s IS NULL";
        let mut unrevoked: HashSet<String> = HashSet::new();
        for row in self.select(sql, &[], "looking for revoked certificates")? {
            unrevoked.insert(row.get(0)?);
        }

        let mut revoked = serials.to_vec();
        revoked.retain(|serial| !unrevoked.contains(serial));
        Ok(revoked)
    }
}

/// Returns the command that gives a person a new file with the same rights.
pub(crate) fn new_file_command(person: &Identity) -> ShellCommand {
    let mut command = shell!("quorate-collector add operator").exact_arg(person.name().as_str());
    if person.role() == Role::Viewer {
        command = command.words("--role viewer");
    }
    if let Some(cluster) = person.cluster() {
        command = command.words("--cluster").arg(cluster);
    }
    command.words("--out FILE")
}

fn query_people(connection: &dyn Sql) -> Result<Vec<StoredCertificate>, IdentityError> {
    let sql = format!(
        "SELECT {COLUMNS} FROM certificate WHERE identity NOT LIKE 'quorate://%/node/%' ORDER BY identity, made_unix_s"
    );
    let rows = connection.query(&sql, &[]).doing("listing certificates")?;
    rows.iter().map(parse_certificate).collect()
}

/// Returns the unrevoked identities with the same name as `new`, but other rights in one of its
/// clusters.
fn overridden_by(
    connection: &dyn Sql,
    new: &Identity,
) -> Result<BTreeSet<Identity>, IdentityError> {
    let mut overridden = BTreeSet::new();
    for certificate in query_people(connection)? {
        if certificate.revoked.is_some() {
            continue;
        }

        let old = certificate.identity;
        let shares_a_cluster = new.cluster().is_none_or(|cluster| old.belongs_to(cluster));
        if old.name() == new.name() && old != *new && shares_a_cluster {
            overridden.insert(old);
        }
    }
    Ok(overridden)
}

pub(super) fn store_certificate(
    changes: &dyn Sql,
    identity: &Identity,
    issued: &IssuedCertificate,
    key_hash: Fingerprint,
    token: Option<&str>,
    now: Timestamp,
) -> Result<(), IdentityError> {
    let sql = "INSERT INTO certificate (serial, fingerprint, der, identity, key_hash, token, made_unix_s, not_after_unix_s)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
    let row = params![
        issued.serial,
        fingerprint(&issued.der),
        issued.der,
        identity.to_string(),
        key_hash,
        token,
        now.as_second(),
        issued.not_after.as_second()
    ];
    changes.execute(sql, row).doing("saving a certificate")
}

/// Returns the fingerprint of a node's valid certificate. A node has at most one.
pub(super) fn valid_fingerprint(
    connection: &dyn Sql,
    node: &Identity,
) -> Result<Option<Fingerprint>, IdentityError> {
    let sql = "SELECT fingerprint FROM certificate WHERE identity = ?1 AND revoked_unix_s IS NULL";
    let found = connection.first_row(sql, params![node.to_string()]);
    match found.doing("looking up a certificate")? {
        Some(row) => Ok(Some(row.get(0)?)),
        None => Ok(None),
    }
}

/// Revokes all certificates of an identity.
pub(super) fn revoke(
    changes: &dyn Sql,
    identity: &Identity,
    why: &str,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = ?2
             WHERE identity = ?3 AND revoked_unix_s IS NULL",
            params![now.as_second(), why, identity.to_string()],
        )
        .doing("revoking a certificate")
}

/// Parses a row of [`COLUMNS`].
fn parse_certificate(row: &SqlRow) -> Result<StoredCertificate, IdentityError> {
    Ok(StoredCertificate {
        serial: row.get(0)?,
        identity: parse_identity(row.get(1)?)?,
        not_after: parse_timestamp(row.get(2)?)?,
        revoked: row
            .get::<Option<i64>>(3)?
            .map(parse_timestamp)
            .transpose()?,
    })
}

pub(super) fn parse_identity(text: String) -> Result<Identity, IdentityError> {
    Identity::parse(&text).map_err(|_| IdentityError::damaged("identity", text))
}

pub(super) fn parse_timestamp(unix_s: i64) -> Result<Timestamp, IdentityError> {
    Timestamp::from_second(unix_s).map_err(|_| IdentityError::damaged("time", unix_s.to_string()))
}
