//! Checks and sets passwords, within limits on guesses, threads and memory.
//!
//! No limit here can refuse a login link, so an attacker cannot lock anybody out.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use facts::name::identity::{Identity, IdentityName};
use facts::text::error_chain;
use jiff::Timestamp;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::task::{block_in_place, spawn_blocking};
use views::page::settings::MIN_PASSWORD_CHARS;

use super::server::WebServer;
use super::visitor::Origin;
use crate::access::identity::password::{StoredPassword, hash_error};
use crate::access::identity::{Identities, IdentityError};
use crate::access::permission::peer::Peer;
use crate::access::permission::rate_limit::{MAX_SOURCES, RateLimit};
use crate::access::permission::refusal::RefusalReason;
use crate::listen::connections::source;

const WINDOW_MINUTES: u64 = 15;
const GUESSES_PER_SOURCE: u32 = 10;
/// Higher, so that one source cannot block an account.
const GUESSES_PER_ACCOUNT: u32 = 50;
/// Each takes a core and 19 MiB.
const MAX_HASHING: usize = 1;
const MAX_WAITING: usize = 32;
const MIN_DIFFERENT_CHARS: usize = 5;

#[derive(Debug, thiserror::Error)]
pub(super) enum PasswordError {
    #[error("The name or the password is wrong.")]
    Wrong,
    #[error(
        "Too many wrong passwords. Wait {WINDOW_MINUTES} minutes, or use a link from `quorate login`."
    )]
    TooManyGuesses,
    #[error("Too many logins at once. Try again, or use a link from `quorate login`.")]
    Busy,
    #[error("The password needs at least {MIN_PASSWORD_CHARS} characters.")]
    TooShort,
    #[error("This password is too easy to guess. Try a few unrelated words.")]
    TooSimple,
    #[error("The two new passwords differ.")]
    Differs,
    #[error("The collector cannot handle logins now. Its log says why.")]
    Unavailable,
}

impl From<IdentityError> for PasswordError {
    fn from(error: IdentityError) -> Self {
        tracing::error!("logins fail: {}", error_chain(&error));
        Self::Unavailable
    }
}

impl PasswordError {
    pub(super) fn http_status(&self) -> StatusCode {
        match self {
            Self::Wrong => StatusCode::UNAUTHORIZED,
            Self::TooManyGuesses => StatusCode::TOO_MANY_REQUESTS,
            Self::Busy | Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::TooShort | Self::TooSimple | Self::Differs => StatusCode::BAD_REQUEST,
        }
    }
}

/// The fields of all forms that have a password.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PasswordForm {
    pub(super) token: String,
    pub(super) name: String,
    pub(super) password: String,
    new: String,
    again: String,
}

impl PasswordForm {
    /// Returns the new password, or `None` if its fields are empty.
    pub(super) fn new_password(&self, person: &Peer) -> Result<Option<String>, PasswordError> {
        if self.new != self.again {
            return Err(PasswordError::Differs);
        }
        if self.new.is_empty() {
            return Ok(None);
        }
        if self.new.chars().count() < MIN_PASSWORD_CHARS {
            return Err(PasswordError::TooShort);
        }

        let is_name = self
            .new
            .eq_ignore_ascii_case(person.identity.name().as_str());
        if is_name || BTreeSet::from_iter(self.new.chars()).len() < MIN_DIFFERENT_CHARS {
            return Err(PasswordError::TooSimple);
        }
        Ok(Some(self.new.clone()))
    }
}

/// Counts guesses. Names without an account count like the others, so a refusal reveals nothing.
struct Guesses {
    by_source: RateLimit<IpAddr>,
    by_account: RateLimit<u64>,
    hasher: RandomState,
}

impl Guesses {
    fn new() -> Self {
        let window = Duration::from_mins(WINDOW_MINUTES);
        Self {
            by_source: RateLimit::with_window(GUESSES_PER_SOURCE, window),
            by_account: RateLimit::with_window(GUESSES_PER_ACCOUNT, window),
            hasher: RandomState::new(),
        }
    }

    /// Counts a guess before it is checked, so that parallel guesses cannot pass the limit.
    fn admit(&mut self, from: IpAddr, name: &str, now: Instant) -> bool {
        let account = self.account_slot(name);
        if self.by_source.is_too_many(from, now) || self.by_account.is_too_many(account, now) {
            return false;
        }

        self.by_source.add(from, now);
        self.by_account.add(account, now);
        true
    }

    fn refund(&mut self, from: IpAddr, name: &str) {
        self.by_source.refund(&from);
        self.by_account.refund(&self.account_slot(name));
    }

    /// Maps an account name to one of a fixed number of counters, so that a flood of invented names
    /// cannot push an account out of the table.
    fn account_slot(&self, name: &str) -> u64 {
        self.hasher.hash_one(name) % MAX_SOURCES as u64
    }
}

pub(super) struct PasswordLimits {
    guesses: Mutex<Guesses>,
    waiting: Semaphore,
    hashing: Arc<Semaphore>,
}

impl PasswordLimits {
    pub(super) fn new() -> Self {
        Self {
            guesses: Mutex::new(Guesses::new()),
            waiting: Semaphore::new(MAX_WAITING),
            hashing: Arc::new(Semaphore::new(MAX_HASHING)),
        }
    }

    fn guesses(&self) -> MutexGuard<'_, Guesses> {
        self.guesses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WebServer {
    /// Checks the name and the password, and returns the secret of a new session.
    pub(super) async fn open_password_session(
        &self,
        form: &PasswordForm,
        origin: Origin,
    ) -> Result<String, PasswordError> {
        let name = IdentityName::existing(form.name.trim());
        let name = name.as_ref().map_or("", IdentityName::as_str);
        let stored = self.check_password(name, &form.password, origin).await?;

        // Only commands renew root's certificate, and an admin may use nothing but the page.
        if stored.identity == Identity::collector_root() {
            block_in_place(|| self.identities.root_pem(Timestamp::now()))?;
        }
        let person = self.find_person(origin.address, |known| known.identity == stored.identity);
        let session = self.open_session(&person.ok_or(PasswordError::Wrong)?)?;

        // A change during the check, perhaps on another member, could not end this session.
        if self.identities.password(name)? != Some(stored) {
            return Err(PasswordError::Wrong);
        }
        Ok(session)
    }

    /// Checks the old password and sets the new one, which ends all sessions. Returns the secret of
    /// a new session.
    pub(super) async fn change_password(
        &self,
        person: &Peer,
        form: &PasswordForm,
        origin: Origin,
    ) -> Result<String, PasswordError> {
        let new = form.new_password(person)?.ok_or(PasswordError::TooShort)?;
        let name = person.identity.name().as_str();
        let old = self.check_password(name, &form.password, origin).await?;

        if old.identity != person.identity || !self.set_password(person, new, Some(old)).await? {
            return Err(PasswordError::Wrong);
        }
        Ok(self.open_session(person)?)
    }

    /// Hashes and stores a new password. Returns `false` if it was not stored.
    pub(super) async fn set_password(
        &self,
        person: &Peer,
        new: String,
        replaces: Option<StoredPassword>,
    ) -> Result<bool, IdentityError> {
        let person = person.clone();
        self.run_hashing(move |identities| {
            identities.set_password(&person, &new, replaces.as_ref())
        })
        .await
    }

    /// Verifies a typed password within the limits on guesses, and returns the stored record that
    /// it matches.
    async fn check_password(
        &self,
        name: &str,
        typed: &str,
        origin: Origin,
    ) -> Result<StoredPassword, PasswordError> {
        let (limits, from) = (&self.password_limits, source(origin.address));
        let _waiting = limits
            .waiting
            .try_acquire()
            .map_err(|_| PasswordError::Busy)?;
        if !limits.guesses().admit(from, name, Instant::now()) {
            self.refusals.refuse(
                RefusalReason::TooManyFailures,
                origin.address,
                "password at the page",
            );
            return Err(PasswordError::TooManyGuesses);
        }

        // The password may have been set on another member just now.
        self.forecasts.keepers().caught_up().await;

        let (account, typed) = (name.to_owned(), typed.to_owned());
        let verified =
            self.run_hashing(move |identities| identities.verify_password(&account, &typed));
        let Some(stored) = verified.await? else {
            // The name is not logged, because people type their password there by mistake.
            self.refusals.refuse(
                RefusalReason::Token,
                origin.address,
                "wrong password at the page",
            );
            return Err(PasswordError::Wrong);
        };

        limits.guesses().refund(from, name);
        Ok(stored)
    }

    /// Runs password hashing on a blocking thread, at most `MAX_HASHING` at a time.
    async fn run_hashing<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Identities) -> Result<T, IdentityError> + Send + 'static,
    ) -> Result<T, IdentityError> {
        let permit = Arc::clone(&self.password_limits.hashing)
            .acquire_owned()
            .await;
        let identities = Arc::clone(&self.identities);
        let task = spawn_blocking(move || {
            // The thread holds the permit, because it goes on if the client disconnects.
            let _permit = permit;
            work(&identities)
        });
        task.await.map_err(hash_error)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        number.to_be_bytes().into()
    }

    #[test]
    fn one_source_cannot_block_an_account() {
        let (mut guesses, now) = (Guesses::new(), Instant::now());
        let admitted = (0..100).filter(|_| guesses.admit(address(1), "anna", now));
        assert_eq!(admitted.count(), 10);
        assert!(!guesses.admit(address(1), "ben", now));

        for _ in 0..100 {
            assert!(guesses.admit(address(2), "anna", now));
            guesses.refund(address(2), "anna");
        }
    }

    #[test]
    fn account_limit_survives_many_sources_and_names() {
        let (mut guesses, now) = (Guesses::new(), Instant::now());
        let admitted = (0..100).filter(|number| guesses.admit(address(*number), "anna", now));
        assert_eq!(admitted.count(), 50);

        let later = now + Duration::from_mins(14);
        for number in 100..20_000 {
            guesses.admit(address(number), &number.to_string(), later);
        }
        assert!(!guesses.admit(address(0), "anna", later));
        assert!(guesses.admit(address(0), "anna", now + Duration::from_mins(15)));
    }
}
