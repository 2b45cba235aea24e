//! CA rotation, in three steps.
//!
//! ```text
//! rotate    a new CA is trusted and signs for people; the old one still signs the rest
//! switch    the new CA signs everything; the old one is still trusted
//! retire    the old CA is distrusted, its certificates are revoked and its key is deleted
//! ```
//!
//! The state is only in identity.db, so a running collector and a command always agree. The keys
//! are in `ca/`. [`super::ca_dependents`] finds who blocks a step.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use proto::hex::to_hex;
use proto::token::Fingerprint;
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};
use rustls::pki_types::CertificateDer;
use serde::Serialize;

use super::audit::AuditActor;
use super::ca::{self, Ca};
use super::ca_dependents::{
    LostDependent, dependents, still_trusting, with_certificates_of, without_trust,
};
use super::certificate::time;
use super::{DatabaseContext, Identities, IdentityError};

/// The revocation reason for the certificates of a retired CA.
pub(super) const CA_RETIRE: &str = "ca retire";

/// The state of a CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CaStanding {
    /// The new CA before the switch: already trusted, but it signs only certificates of people.
    Waiting,
    Signing,
    /// The old CA after the switch: still trusted, but it no longer signs.
    Leaving,
    Retired,
}

impl CaStanding {
    const ALL: [Self; 4] = [Self::Waiting, Self::Signing, Self::Leaving, Self::Retired];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Signing => "signing",
            Self::Leaving => "leaving",
            Self::Retired => "retired",
        }
    }
}

/// A CA's record in identity.db.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownCa {
    /// The CA's sequence number, starting at 1. It is part of the CA's file names.
    pub number: u32,
    pub der: CertificateDer<'static>,
    pub fingerprint: Fingerprint,
    pub standing: CaStanding,
    pub since: Timestamp,
}

/// The CAs that agents are to trust.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trust {
    /// The trusted CA certificates, with the signing CA first.
    pub cas: Vec<CertificateDer<'static>>,
    pub fingerprints: Vec<Fingerprint>,
    pub signs: Fingerprint,
}

#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    #[error("a CA rotation is already in progress: `quorate-collector ca show` has the next step")]
    OnItsWay,
    #[error("no new CA is waiting: make one with `quorate-collector ca rotate`")]
    NoneWaiting,
    #[error("there is no old CA to retire: see `quorate-collector ca show`")]
    NoneLeaving,
    #[error(
        "the collector's own certificate still comes from the old CA: run `quorate-collector ca switch` first"
    )]
    NotSwitched,
    #[error("these would lose access to the collector: {}", list(lost))]
    Lost { lost: Vec<LostDependent> },
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

fn list(lost: &[LostDependent]) -> String {
    let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
    lost.join("; ")
}

/// The result of one step of a CA rotation.
#[derive(Debug)]
pub struct RotationOutcome {
    /// The newest CA.
    pub ca: KnownCa,
    /// The nodes and people that lost access because the rotation step was forced.
    pub lost: Vec<LostDependent>,
    /// The number of revoked tokens.
    pub tokens: usize,
}

impl Identities {
    /// Returns all CAs, including retired ones, oldest first.
    pub fn cas(&self) -> Result<Vec<KnownCa>, IdentityError> {
        cas(&self.reader())
    }

    /// Returns the trusted CAs.
    pub fn trust(&self) -> Result<Trust, IdentityError> {
        trust(&self.reader())
    }

    /// Returns the CAs to put in a person's credentials file: the signing one and its successor.
    /// The old CA is left out, because the file is not updated when a CA is retired.
    pub fn trust_of_people(&self) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
        let known = self.cas()?.into_iter();
        let known =
            known.filter(|ca| matches!(ca.standing, CaStanding::Signing | CaStanding::Waiting));
        Ok(known.map(|ca| ca.der).collect())
    }

    /// Loads the signing CA. Reads its key each time, because the CA may have changed.
    pub fn signing(&self) -> Result<Ca, IdentityError> {
        let known = signing(&self.reader())?;
        Ok(Ca::read(self.state_dir(), known.number, known.der)?)
    }

    /// The fingerprint of the CA that signs now.
    pub fn signs(&self) -> Result<Fingerprint, IdentityError> {
        Ok(signing(&self.reader())?.fingerprint)
    }

    /// Creates a new CA, which is trusted immediately.
    pub fn rotate(&self, now: Timestamp) -> Result<RotationOutcome, RotationError> {
        let stepped = self.act(&AuditActor::terminal(), now, |changes| {
            let known = cas(changes)?;
            let is_on_its_way =
                |ca: &KnownCa| matches!(ca.standing, CaStanding::Waiting | CaStanding::Leaving);
            if known.iter().any(is_on_its_way) {
                return Err(RotationError::OnItsWay);
            }
            let number = known.iter().map(|ca| ca.number).max().unwrap_or_default() + 1;
            let der = Ca::make(self.state_dir(), number, self.id(), now)?;
            let ca = add(changes, number, der, CaStanding::Waiting, now)?;
            let stepped = RotationOutcome {
                ca,
                lost: Vec::new(),
                tokens: 0,
            };
            Ok((stepped, Some(format!("made the CA {number}"))))
        })?;
        self.forget_keys()?;
        Ok(stepped)
    }

    /// Makes the new CA sign everything. Fails if anyone would lose access, unless `by_force` is
    /// set.
    pub fn switch(&self, by_force: bool, now: Timestamp) -> Result<RotationOutcome, RotationError> {
        self.act(&AuditActor::terminal(), now, |changes| {
            let known = cas(changes)?;
            let waiting = with(&known, CaStanding::Waiting).ok_or(RotationError::NoneWaiting)?;
            // The switch cannot be undone, so check that the new key is readable.
            Ca::read(self.state_dir(), waiting.number, waiting.der.clone())
                .map_err(IdentityError::from)?;
            let lost = without_trust(&dependents(changes, now)?, &waiting);
            if !lost.is_empty() && !by_force {
                return Err(RotationError::Lost { lost });
            }
            if let Some(old) = with(&known, CaStanding::Signing) {
                stand(changes, &old, CaStanding::Leaving, now)?;
            }
            stand(changes, &waiting, CaStanding::Signing, now)?;
            let did = format!("switched to the CA {}", waiting.number);
            let stepped = RotationOutcome {
                tokens: end_tokens(changes, now)?,
                ca: waiting,
                lost,
            };
            Ok((stepped, Some(did)))
        })
    }

    /// Retires the old CA. Fails if anyone would lose access, unless `by_force` is set.
    pub fn retire(&self, by_force: bool, now: Timestamp) -> Result<RotationOutcome, RotationError> {
        // Finish an earlier retirement that was interrupted.
        self.forget_keys()?;
        let stepped = self.act(&AuditActor::terminal(), now, |changes| {
            let known = cas(changes)?;
            if with(&known, CaStanding::Waiting).is_some() {
                return Err(RotationError::NotSwitched);
            }
            let leaving = with(&known, CaStanding::Leaving).ok_or(RotationError::NoneLeaving)?;
            let lost = with_certificates_of(&dependents(changes, now)?, &leaving);
            if !lost.is_empty() && !by_force {
                return Err(RotationError::Lost { lost });
            }
            stand(changes, &leaving, CaStanding::Retired, now)?;
            let sql = "UPDATE certificate SET revoked_unix_s = ?1, revoked_why = ?3
                       WHERE ca = ?2 AND revoked_unix_s IS NULL";
            changes
                .execute(sql, params![now.as_second(), leaving.number, CA_RETIRE])
                .doing("revoking the certificates of a CA")?;
            let stepped = RotationOutcome {
                ca: signing(changes)?,
                lost,
                tokens: 0,
            };
            Ok((stepped, Some(format!("retired the CA {}", leaving.number))))
        })?;
        self.forget_keys()?;
        Ok(stepped)
    }

    /// Returns the nodes and people that block the next rotation step or, after a rotation, that
    /// still trust a retired CA.
    pub fn not_ready(&self, now: Timestamp) -> Result<Vec<LostDependent>, IdentityError> {
        let (known, dependents) = (self.cas()?, self.dependents(now)?);
        if let Some(waiting) = with(&known, CaStanding::Waiting) {
            return Ok(without_trust(&dependents, &waiting));
        }
        if let Some(leaving) = with(&known, CaStanding::Leaving) {
            return Ok(with_certificates_of(&dependents, &leaving));
        }
        let retired = known.iter().filter(|ca| ca.standing == CaStanding::Retired);
        Ok(still_trusting(&dependents, &retired.collect::<Vec<_>>()))
    }

    /// Deletes the files of CAs that identity.db lists as retired.
    pub(super) fn forget_keys(&self) -> Result<(), IdentityError> {
        for known in self.cas()? {
            if known.standing == CaStanding::Retired {
                ca::forget_files(self.state_dir(), known.number)?;
            }
        }
        Ok(())
    }

    pub(super) fn state_dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

/// Loads the signing CA with its key.
pub(super) fn signer(connection: &Connection, state_dir: &Path) -> Result<Ca, IdentityError> {
    let known = signing(connection)?;
    Ok(Ca::read(state_dir, known.number, known.der)?)
}

/// Loads the CA that signs people's certificates. This is the newest trusted CA, so that a person
/// needs only one new credentials file per rotation.
pub(super) fn signer_of_people(
    connection: &Connection,
    state_dir: &Path,
) -> Result<Ca, IdentityError> {
    let known = cas(connection)?;
    let newest = with(&known, CaStanding::Waiting);
    let known = newest.map_or_else(|| signing(connection), Ok)?;
    Ok(Ca::read(state_dir, known.number, known.der)?)
}

pub(super) fn trust(connection: &Connection) -> Result<Trust, IdentityError> {
    let mut known = cas(connection)?;
    known.retain(|ca| ca.standing != CaStanding::Retired);
    known.sort_by_key(|ca| (ca.standing != CaStanding::Signing, ca.number));
    Ok(Trust {
        signs: signing(connection)?.fingerprint,
        fingerprints: known.iter().map(|ca| ca.fingerprint).collect(),
        cas: known.into_iter().map(|ca| ca.der).collect(),
    })
}

pub(super) fn cas(connection: &Connection) -> Result<Vec<KnownCa>, IdentityError> {
    let mut rows = connection
        .prepare_cached(
            "SELECT number, certificate, fingerprint, standing, since_unix_s FROM ca ORDER BY number",
        )
        .doing("listing the CAs")?;
    let rows = rows.query_map([], |row| Columns::try_from(row));
    let rows: Vec<Columns> = rows.and_then(Iterator::collect).doing("listing the CAs")?;
    rows.into_iter().map(known).collect()
}

fn signing(connection: &Connection) -> Result<KnownCa, IdentityError> {
    let found = connection
        .prepare_cached(
            "SELECT number, certificate, fingerprint, standing, since_unix_s FROM ca WHERE standing = 'signing'",
        )
        .and_then(|mut row| row.query_row([], |row| Columns::try_from(row)).optional())
        .doing("looking for the CA that signs")?;
    let found = found.ok_or(IdentityError::NoCa)?;
    known(found)
}

fn with(known: &[KnownCa], standing: CaStanding) -> Option<KnownCa> {
    known.iter().find(|ca| ca.standing == standing).cloned()
}

/// Records a CA whose key is already on disk.
pub(super) fn add(
    changes: &Transaction<'_>,
    number: u32,
    der: CertificateDer<'static>,
    standing: CaStanding,
    now: Timestamp,
) -> Result<KnownCa, IdentityError> {
    let fingerprint = proto::token::fingerprint(&der);
    changes
        .execute(
            "INSERT INTO ca (number, certificate, fingerprint, standing, since_unix_s) VALUES (?1, ?2, ?3, ?4, ?5)",
            params![
                number,
                der.as_ref(),
                fingerprint,
                standing.as_str(),
                now.as_second()
            ],
        )
        .doing("keeping a CA")?;
    Ok(KnownCa {
        number,
        der,
        fingerprint,
        standing,
        since: now,
    })
}

fn stand(
    changes: &Transaction<'_>,
    ca: &KnownCa,
    standing: CaStanding,
    now: Timestamp,
) -> Result<(), IdentityError> {
    changes
        .execute(
            "UPDATE ca SET standing = ?1, since_unix_s = ?2 WHERE number = ?3",
            params![standing.as_str(), now.as_second(), ca.number],
        )
        .doing("saving what a CA is for")?;
    Ok(())
}

/// Revokes all valid tokens. They contain the old CA's fingerprint, so they no longer work.
fn end_tokens(changes: &Transaction<'_>, now: Timestamp) -> Result<usize, IdentityError> {
    let sql = "UPDATE token SET revoked_unix_s = ?1
               WHERE revoked_unix_s IS NULL AND not_after_unix_s > ?1 AND (uses_left IS NULL OR uses_left > 0)";
    changes
        .execute(sql, params![now.as_second()])
        .doing("ending the tokens of a CA")
}

type Columns = (u32, Vec<u8>, Fingerprint, String, i64);

fn known((number, der, fingerprint, word, since): Columns) -> Result<KnownCa, IdentityError> {
    let mut all = CaStanding::ALL.into_iter();
    let standing = all.find(|known| known.as_str() == word);
    let der = CertificateDer::from(der);
    if proto::token::fingerprint(&der) != fingerprint {
        return Err(IdentityError::Damaged {
            what: "fingerprint of its CA",
            text: to_hex(&fingerprint),
        });
    }
    Ok(KnownCa {
        number,
        der,
        fingerprint,
        standing: standing.ok_or(IdentityError::Damaged {
            what: "standing of a CA",
            text: word,
        })?,
        since: time(since)?,
    })
}

/// Returns the path of a CA's key or certificate. The first CA's files have no number.
pub(super) fn file(state_dir: &Path, what: &str, number: u32) -> PathBuf {
    let dir = state_dir.join(ca::DIR);
    match number {
        1 => dir.join(format!("{what}.pem")),
        number => dir.join(format!("{what}-{number}.pem")),
    }
}
