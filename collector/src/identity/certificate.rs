//! Issued certificates, identified by their SHA-256.
//!
//! A certificate that is not recorded here is rejected, whatever it contains.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::time::Duration;

use facts::identity::{Identity, Role};
use jiff::Timestamp;
use proto::token::{Fingerprint, fingerprint};
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};

use super::audit::AuditActor;
use super::ca::{Ca, ProvenKey, SignedCertificate};
use super::node::{NodeStanding, standing_of};
use super::quota::{TooOften, check_certificates, forget_certificates};
use super::rotation::{signer, signer_of_people};
use super::{DatabaseContext, Identities, IdentityError};
use crate::authorization::peer::Peer;

/// The lifetime of a node's certificate. Nodes renew it after two thirds of this time.
pub const NODE_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// The lifetime of an operator's or viewer's certificate.
pub const PERSON_LIFETIME: Duration = Duration::from_secs(365 * 86_400);

/// A certificate's record in identity.db.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCertificate {
    pub serial: String,
    pub identity: Identity,
    pub not_after: Timestamp,
    pub revoked: Option<Timestamp>,
    /// The fingerprint of the signing CA.
    pub ca: Fingerprint,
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

#[derive(Debug, thiserror::Error)]
pub enum NotRenewed {
    /// The certificate was revoked or expired after the connection was opened.
    #[error("its certificate is revoked or expired")]
    NotLiving,
    #[error("most nodes of its cluster no longer have it in their nodelist")]
    Left,
    #[error(transparent)]
    TooOften(#[from] TooOften),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

const COLUMNS: &str = "serial, identity, not_after_unix_s, revoked_unix_s, \
                       (SELECT ca.fingerprint FROM ca WHERE ca.number = certificate.ca)";

impl Identities {
    /// Looks up a certificate. Returns `None` if this collector did not issue it.
    pub fn certificate(&self, der: &[u8]) -> Result<Option<StoredCertificate>, IdentityError> {
        let reader = self.reader();
        let sql = format!("SELECT {COLUMNS} FROM certificate WHERE fingerprint = ?1");
        let mut found = reader
            .prepare_cached(&sql)
            .doing("looking up a certificate")?;
        let found = found.query_row(params![fingerprint(der)], |row| Columns::try_from(row));
        let found = found.optional().doing("looking up a certificate")?;
        found.map(certificate).transpose()
    }

    /// Issues a new certificate to a peer whose current one is valid.
    pub fn renew(
        &self,
        peer: &Peer,
        key: &ProvenKey,
        now: Timestamp,
    ) -> Result<IssuedCertificate, NotRenewed> {
        let (identity, serial) = (&peer.identity, peer.serial.as_str());
        self.act(&peer.actor(), now, |changes| {
            if !is_valid(changes, serial, now)? {
                return Err(NotRenewed::NotLiving);
            }
            if standing_of(changes, identity)? == Some(NodeStanding::Left) {
                return Err(NotRenewed::Left);
            }
            check_certificates::<NotRenewed>(changes, identity, now)?;
            forget_certificates(changes, now)?;
            let token = joined_with(changes, serial)?;
            let token = token.as_deref();
            let issued = self.issue(changes, identity, key, token, now, NODE_LIFETIME)?;
            let did = format!("renewed its certificate: {issued}");
            Ok((issued, Some(did)))
        })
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

    /// Like `add_person`, with an explicit actor for the audit log.
    pub(crate) fn add_person_as(
        &self,
        actor: &AuditActor,
        identity: &Identity,
        now: Timestamp,
    ) -> Result<(IssuedCertificate, rcgen::KeyPair), IdentityError> {
        let key = rcgen::KeyPair::generate().map_err(|source| super::ca::CaError::Sign {
            what: "a new key",
            source,
        })?;
        let hash = fingerprint(rcgen::PublicKeyData::der_bytes(&key));
        let issued = self.act(actor, now, |changes| {
            let ca = signer_of_people(changes, self.state_dir())?;
            let signed = ca.sign(identity, &key, now, PERSON_LIFETIME)?;
            let issued = keep(changes, identity, (&ca, signed), hash, None, now)?;
            let mut did = format!("made a certificate for {identity}: {issued}");
            for older in overridden_by(changes, identity)? {
                revoke(changes, &older, "other rights", now)?;
                did = format!("{did}; revoked {older}");
            }
            Ok::<_, IdentityError>((issued, Some(did)))
        })?;
        Ok((issued, key))
    }

    /// Returns the certificates of operators and viewers, ordered by identity.
    pub fn people(&self) -> Result<Vec<StoredCertificate>, IdentityError> {
        people(&self.reader())
    }

    /// Returns the unrevoked identities that have this name, but other rights in one of its
    /// clusters.
    pub(crate) fn overridden_by(
        &self,
        new: &Identity,
    ) -> Result<BTreeSet<Identity>, IdentityError> {
        overridden_by(&self.reader(), new)
    }

    /// Revokes all certificates of a person and returns how many were revoked.
    pub fn revoke_person(&self, name: &str, now: Timestamp) -> Result<usize, IdentityError> {
        self.use_reserve();
        self.act(&AuditActor::terminal(), now, |changes| {
            // Names can contain '_', a wildcard in LIKE, so compare the suffix literally.
            let sql = "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = 'operator revoke'
                       WHERE revoked_unix_s IS NULL AND identity NOT LIKE 'quorate://%/node/%'
                         AND substr(identity, -length(?2)) = ?2";
            let revoked = changes
                .execute(sql, params![now.as_second(), format!("/{name}")])
                .doing("revoking a certificate")?;
            let did = format!("revoked the certificates of {name}");
            Ok((revoked, (revoked > 0).then_some(did)))
        })
    }

    /// Returns those of the given certificate serials that are revoked or unknown.
    pub fn revoked_among(&self, serials: &[String]) -> Result<Vec<String>, IdentityError> {
        let read = || -> rusqlite::Result<HashSet<String>> {
            let reader = self.reader();
            let mut living = reader
                .prepare_cached("SELECT serial FROM certificate WHERE revoked_unix_s IS NULL")?;
            living.query_map([], |row| row.get(0))?.collect()
        };
        let living = read().doing("looking for revoked certificates")?;
        Ok(serials
            .iter()
            .filter(|serial| !living.contains(*serial))
            .cloned()
            .collect())
    }

    pub(super) fn issue(
        &self,
        changes: &Transaction<'_>,
        identity: &Identity,
        key: &ProvenKey,
        token: Option<&str>,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<IssuedCertificate, IdentityError> {
        let ca = signer(changes, self.state_dir())?;
        let signed = ca.sign(identity, key, now, lifetime)?;
        keep(changes, identity, (&ca, signed), key.hash(), token, now)
    }
}

/// Returns the command that gives a person a new file with the same rights.
pub(crate) fn new_file_command(person: &Identity) -> String {
    let name = person.name().shell_word();
    let role = match person.role() {
        Role::Viewer => " --role viewer",
        Role::Operator | Role::Node => "",
    };
    let cluster = person.cluster().map(|id| format!(" --cluster {id}"));
    let cluster = cluster.unwrap_or_default();
    format!("quorate-collector operator add {name}{role}{cluster} --out FILE")
}

fn people(connection: &Connection) -> Result<Vec<StoredCertificate>, IdentityError> {
    let sql = format!(
        "SELECT {COLUMNS} FROM certificate WHERE identity NOT LIKE 'quorate://%/node/%' ORDER BY identity, made_unix_s"
    );
    let mut rows = connection.prepare(&sql).doing("listing certificates")?;
    let rows = rows.query_map([], |row| Columns::try_from(row));
    let rows: Vec<Columns> = rows
        .and_then(Iterator::collect)
        .doing("listing certificates")?;
    rows.into_iter().map(certificate).collect()
}

fn overridden_by(
    connection: &Connection,
    new: &Identity,
) -> Result<BTreeSet<Identity>, IdentityError> {
    let is_overridden = |old: &Identity| {
        let shares_a_cluster = new.cluster().is_none_or(|cluster| old.belongs_to(cluster));
        old.name() == new.name() && old != new && shares_a_cluster
    };
    let unrevoked = people(connection)?.into_iter();
    let unrevoked = unrevoked.filter(|known| known.revoked.is_none());
    let identities = unrevoked.map(|known| known.identity);
    Ok(identities.filter(is_overridden).collect())
}

fn keep(
    changes: &Transaction<'_>,
    identity: &Identity,
    (ca, signed): (&Ca, SignedCertificate),
    key_hash: [u8; 32],
    token: Option<&str>,
    now: Timestamp,
) -> Result<IssuedCertificate, IdentityError> {
    changes
        .execute(
            "INSERT INTO certificate (serial, fingerprint, identity, key_hash, token, made_unix_s, not_after_unix_s, ca)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, (SELECT number FROM ca WHERE fingerprint = ?8))",
            params![
                signed.serial,
                fingerprint(&signed.der),
                identity.to_string(),
                key_hash,
                token,
                now.as_second(),
                signed.not_after.as_second(),
                ca.fingerprint()
            ],
        )
        .doing("saving a certificate")?;
    Ok(IssuedCertificate {
        serial: signed.serial,
        der: signed.der.to_vec(),
        not_after: signed.not_after,
    })
}

/// Returns the latest expiry time among an identity's valid certificates.
pub(super) fn valid_until(
    connection: &Connection,
    identity: &Identity,
    now: Timestamp,
) -> Result<Option<Timestamp>, IdentityError> {
    let until: Option<i64> = connection
        .prepare_cached(
            "SELECT max(not_after_unix_s) FROM certificate
             WHERE identity = ?1 AND revoked_unix_s IS NULL AND not_after_unix_s > ?2",
        )
        .and_then(|mut until| {
            until.query_row(params![identity.to_string(), now.as_second()], |row| {
                row.get(0)
            })
        })
        .doing("looking for valid certificates")?;
    until.map(time).transpose()
}

pub(super) fn is_valid(
    connection: &Connection,
    serial: &str,
    now: Timestamp,
) -> Result<bool, IdentityError> {
    connection
        .query_row(
            "SELECT EXISTS (SELECT 1 FROM certificate
             WHERE serial = ?1 AND revoked_unix_s IS NULL AND not_after_unix_s > ?2)",
            params![serial, now.as_second()],
            |row| row.get(0),
        )
        .doing("looking for a valid certificate")
}

/// Returns the token that the holder of this certificate enrolled with.
fn joined_with(connection: &Connection, serial: &str) -> Result<Option<String>, IdentityError> {
    connection
        .query_row(
            "SELECT token FROM certificate WHERE serial = ?1",
            params![serial],
            |row| row.get(0),
        )
        .doing("looking up a certificate")
}

/// Revokes all certificates of an identity and returns how many were not revoked before.
pub(super) fn revoke(
    changes: &Transaction<'_>,
    identity: &Identity,
    why: &str,
    now: Timestamp,
) -> Result<usize, IdentityError> {
    changes
        .execute(
            "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = ?2
             WHERE identity = ?3 AND revoked_unix_s IS NULL",
            params![now.as_second(), why, identity.to_string()],
        )
        .doing("revoking a certificate")
}

type Columns = (String, String, i64, Option<i64>, Fingerprint);

fn certificate(
    (serial, identity, not_after, revoked, ca): Columns,
) -> Result<StoredCertificate, IdentityError> {
    let parsed = Identity::parse(&identity).map_err(|_| IdentityError::Damaged {
        what: "identity",
        text: identity,
    })?;
    Ok(StoredCertificate {
        serial,
        identity: parsed,
        not_after: time(not_after)?,
        revoked: revoked.map(time).transpose()?,
        ca,
    })
}

pub(super) fn time(unix_s: i64) -> Result<Timestamp, IdentityError> {
    Timestamp::from_second(unix_s).map_err(|_| IdentityError::Damaged {
        what: "time",
        text: unix_s.to_string(),
    })
}
