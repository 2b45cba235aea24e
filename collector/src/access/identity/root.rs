//! The certificate of root on the collector's machine, who runs `quorate` without an operator's file.
//!
//! It is issued on first use, and replaced when it no longer works. So it needs no reminder.

use facts::name::identity::Identity;
use jiff::{SignedDuration, Timestamp};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::ca::pem;
use super::{Identities, IdentityError};
use crate::store::files;

/// The file with certificate and key, in the state directory.
const FILE: &str = "root.pem";
/// A login to the page ends with its certificate, so this is longer than a login lasts.
const RENEWED_BEFORE: SignedDuration = SignedDuration::from_hours(30 * 24);

impl Identities {
    /// Returns root's certificate and key as one PEM text. Issues new ones if the saved ones are
    /// missing, revoked or about to expire.
    pub(crate) fn root_pem(&self, now: Timestamp) -> Result<String, IdentityError> {
        let path = self.state_dir().join(FILE);
        // An unreadable file is replaced.
        let saved = std::fs::read_to_string(&path).unwrap_or_default();
        if let Ok(der) = CertificateDer::from_pem_slice(saved.as_bytes())
            && PrivateKeyDer::from_pem_slice(saved.as_bytes()).is_ok()
            && let Some(stored) = self.certificate(&der)?
            && stored.revoked.is_none()
            && stored.not_after.duration_since(now) > RENEWED_BEFORE
        {
            return Ok(saved);
        }

        let (issued, key) = self.add_person(&Identity::collector_root(), now)?;
        let text = pem(&issued.der) + &key.serialize_pem();
        match files::replace_private_file(&path, text.as_bytes()) {
            Ok(()) => Ok(text),
            Err(source) => Err(IdentityError::MakeDir { path, source }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn day(number: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + number * 86_400).unwrap()
    }

    #[test]
    fn root_keeps_its_key_until_it_is_old_revoked_or_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let identities = Identities::init(dir.path(), &[], day(0)).unwrap();
        let first = identities.root_pem(day(0)).unwrap();
        assert_eq!(identities.root_pem(day(300)).unwrap(), first);
        let file = dir.path().join(FILE);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

        assert_eq!(identities.reminders(day(340)).unwrap(), []);
        let second = identities.root_pem(day(340)).unwrap();
        assert_ne!(second, first);

        let revoked = identities.revoke_person("root@collector", day(340));
        assert_eq!(revoked.unwrap(), 2);
        let third = identities.root_pem(day(340)).unwrap();
        assert_ne!(third, second);

        std::fs::write(&file, &third[..third.len() - 50]).unwrap();
        assert!(
            identities
                .root_pem(day(340))
                .unwrap()
                .ends_with("KEY-----\n")
        );
    }

    #[test]
    fn root_follows_a_change_of_the_ca() {
        let dir = tempfile::tempdir().unwrap();
        let identities = Identities::init(dir.path(), &[], day(0)).unwrap();
        let old = identities.root_pem(day(0)).unwrap();
        identities.replace_ca(day(1)).unwrap();

        let identities = Identities::open(dir.path()).unwrap();
        assert_ne!(identities.root_pem(day(1)).unwrap(), old);
    }
}
