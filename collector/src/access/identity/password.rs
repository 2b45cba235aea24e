//! Passwords of the web page. Hashing is slow on purpose, so call it off the async threads.
//!
//! The hashes are keyed with the CA's key, which is never in the database. So a reader of the
//! database cannot test guesses.

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use argon2::{Algorithm, Argon2, Params, Version};
use facts::name::identity::Identity;

use super::ca::{self, CaError};
use super::certificate::parse_identity;
use super::{DatabaseContext as _, Identities, IdentityError, random};
use crate::access::permission::peer::Peer;
use crate::store::sql::parameter::params;
use crate::store::sql::transaction::Sql;

const SALT_BYTES: usize = 16;
const SAVING: &str = "saving a password";

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StoredPassword {
    pub(crate) identity: Identity,
    hash: String,
}

impl Identities {
    pub(crate) fn password(&self, name: &str) -> Result<Option<StoredPassword>, IdentityError> {
        self.store.read(|sql| query_password(sql, name))
    }

    pub(crate) fn has_password(&self, identity: &Identity) -> bool {
        let stored = self.password(identity.name().as_str());
        matches!(stored, Ok(Some(stored)) if stored.identity == *identity)
    }

    /// Returns the stored password if `typed` matches it. An unknown name takes just as long.
    pub(crate) fn verify_password(
        &self,
        name: &str,
        typed: &str,
    ) -> Result<Option<StoredPassword>, IdentityError> {
        let Some(stored) = self.password(name)? else {
            std::hint::black_box(self.hash_password(typed)?);
            return Ok(None);
        };

        let hash = PasswordHash::new(&stored.hash).map_err(hash_error)?;
        let verified = argon2_hasher(&self.pepper()?)?.verify_password(typed.as_bytes(), &hash);
        Ok(verified.is_ok().then_some(stored))
    }

    /// Sets a person's password, and ends all their sessions and login links.
    ///
    /// Returns `false` if the person was revoked meanwhile, or if `replaces` is no longer their
    /// password.
    pub(crate) fn set_password(
        &self,
        person: &Peer,
        password: &str,
        replaces: Option<&StoredPassword>,
    ) -> Result<bool, IdentityError> {
        let hash = self.hash_password(password)?;
        let (name, identity) = (person.identity.name().as_str(), person.identity.to_string());
        let actor = person.actor();

        self.free_disk_space_for_login();
        self.write_audited(&actor, |changes| {
            if replaces.is_some() && query_password(changes, name)?.as_ref() != replaces {
                return Ok((false, None));
            }

            let sql = "INSERT INTO password SELECT ?1, identity, ?2 FROM certificate
                       WHERE serial = ?3 AND revoked_unix_s IS NULL
                       ON CONFLICT (name) DO UPDATE SET identity = excluded.identity, hash = excluded.hash RETURNING name";
            if changes.first_row(sql, params![name, hash, person.serial]).doing(SAVING)?.is_none() {
                return Ok((false, None));
            }

            let sql = "DELETE FROM access_token WHERE holder IN (SELECT serial FROM certificate WHERE identity = ?1)";
            changes.execute(sql, params![identity]).doing(SAVING)?;

            Ok((true, Some("set a password for the page".to_owned())))
        })
    }

    fn hash_password(&self, password: &str) -> Result<String, IdentityError> {
        let salt = random::<SALT_BYTES>()?;
        let hash =
            argon2_hasher(&self.pepper()?)?.hash_password_with_salt(password.as_bytes(), &salt);
        Ok(hash.map_err(hash_error)?.to_string())
    }

    /// Returns the secret that keys all password hashes: the CA's key.
    fn pepper(&self) -> Result<Vec<u8>, CaError> {
        let path = self.state_dir().join(ca::DIR).join(ca::KEY);
        std::fs::read(&path).map_err(|source| CaError::Read { path, source })
    }
}

/// Returns an Argon2id hasher keyed with `pepper`, at the cost that OWASP recommends: 19 MiB and
/// two passes.
fn argon2_hasher(pepper: &[u8]) -> Result<Argon2<'_>, IdentityError> {
    Argon2::new_with_secret(
        pepper,
        Algorithm::Argon2id,
        Version::V0x13,
        Params::default(),
    )
    .map_err(hash_error)
}

pub(crate) fn hash_error(error: impl std::fmt::Display) -> IdentityError {
    IdentityError::Hash(error.to_string())
}

fn query_password(
    connection: &dyn Sql,
    name: &str,
) -> Result<Option<StoredPassword>, IdentityError> {
    let sql = "SELECT identity, hash FROM password WHERE name = ?1";
    let Some(row) = connection
        .first_row(sql, params![name])
        .doing("looking up a password")?
    else {
        return Ok(None);
    };

    let (identity, hash) = (parse_identity(row.get(0)?)?, row.get(1)?);
    Ok(Some(StoredPassword { identity, hash }))
}

/// Deletes the passwords of revoked people, so that a new certificate does not bring one back.
pub(super) fn delete_for_revoked_people(changes: &dyn Sql) -> Result<(), IdentityError> {
    let sql = "DELETE FROM password WHERE identity NOT IN (SELECT identity FROM certificate WHERE revoked_unix_s IS NULL)";
    changes.script(sql).doing("deleting passwords")
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

    fn add(identities: &Identities, role: &str) -> Peer {
        let identity = Identity::parse(&format!("quorate://all/{role}/anna")).unwrap();
        Peer {
            serial: identities.add_person(&identity, NOW).unwrap().0.serial,
            identity,
            address: ([192, 0, 2, 1], 1).into(),
        }
    }

    fn with_password() -> (tempfile::TempDir, Identities, Peer) {
        let dir = tempfile::tempdir().unwrap();
        let identities = Identities::init(dir.path(), &[], NOW).unwrap();
        let anna = add(&identities, "viewer");
        assert!(identities.set_password(&anna, "first", None).unwrap());
        (dir, identities, anna)
    }

    #[test]
    fn password_hash_is_useless_without_the_ca_key() {
        let (_dir, identities, _) = with_password();
        let stored = identities
            .verify_password("anna", "first")
            .unwrap()
            .unwrap();
        assert!(stored.hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"));

        let hash = PasswordHash::new(&stored.hash).unwrap();
        assert!(Argon2::default().verify_password(b"first", &hash).is_err());
    }

    #[test]
    fn password_survives_renewal_but_not_new_rights() {
        let (_dir, identities, anna) = with_password();
        add(&identities, "viewer");
        assert!(identities.has_password(&anna.identity));

        add(&identities, "operator");
        assert!(identities.password("anna").unwrap().is_none());
    }

    #[test]
    fn restore_and_new_ca_end_passwords() {
        let (dir, identities, anna) = with_password();
        identities.raise_epoch_after_restore(NOW).unwrap();
        assert!(!identities.has_password(&anna.identity));

        assert!(identities.set_password(&anna, "second", None).unwrap());
        identities.replace_ca(NOW).unwrap();
        assert!(
            !Identities::open(dir.path())
                .unwrap()
                .has_password(&anna.identity)
        );
    }

    #[test]
    fn slow_change_loses_against_recovery_and_revocation() {
        let (_dir, identities, anna) = with_password();
        let stolen = identities.password("anna").unwrap();
        assert!(identities.set_password(&anna, "second", None).unwrap());
        assert!(
            !identities
                .set_password(&anna, "thief", stolen.as_ref())
                .unwrap()
        );

        identities.revoke_person("anna", NOW).unwrap();
        assert!(!identities.set_password(&anna, "thief", None).unwrap());
    }
}
