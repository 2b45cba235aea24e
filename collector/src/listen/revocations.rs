//! Polls the identities for changes while the collector runs.
//!
//! Commands write revocations and new tokens directly to the database. This task applies them, and
//! closes connections with expired certificates.

use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::text::error_chain;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};

use crate::access::identity::store::Version;
use crate::access::identity::{Identities, IdentityError};
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::listen::connections::Connections;
use crate::listen::members::OWNER_PREFIX;

/// Part of the message logged when a client is disconnected. Public because tests wait for it.
pub const CONNECTION_CLOSED: &str = "its connection was closed";

/// The poll interval, which bounds how long a revoked node stays connected.
const PACE: Duration = Duration::from_millis(200);
/// The interval for checking whether any join token is still valid. Tokens expire without a
/// database write, so polling for writes is not enough.
const TOKEN_PACE: Duration = Duration::from_secs(1);

/// Watches the identities and the certificates of this collector.
#[derive(Debug)]
pub(crate) struct IdentityWatch {
    pub(crate) identities: Arc<Identities>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) refusals: Arc<Refusals>,
    /// Whether the enrolment listener should run.
    pub(crate) is_open: watch::Sender<bool>,
    /// Incremented after each change to the identities.
    pub(crate) changes: watch::Sender<u64>,
}

/// The state between polls.
#[derive(Debug, Default)]
struct WatchState {
    version: Option<Version>,
    tokens_at: Option<Instant>,
    is_failing: bool,
    saving: Option<JoinHandle<()>>,
}

impl IdentityWatch {
    /// Runs until the collector must restart, because the CA was replaced.
    pub(crate) async fn run(self) -> Result<(), IdentityError> {
        let mut seen = WatchState::default();
        let mut pace = interval(PACE);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            pace.tick().await;
            let polled = self.poll_database(&mut seen, Instant::now(), Timestamp::now());
            if matches!(polled, Err(IdentityError::CaReplaced)) {
                return polled;
            }
            // The poll failed, so revocations cannot be checked and new clients are refused. Log
            // only the first failure in a row.
            if let Err(error) = &polled
                && !seen.is_failing
            {
                tracing::error!("cannot watch the identities: {}", error_chain(error));
            }
            seen.is_failing = polled.is_err();
        }
    }

    /// Closes connections with expired or revoked certificates, and opens or closes enrolment.
    fn poll_database(
        &self,
        seen: &mut WatchState,
        now: Instant,
        wall: Timestamp,
    ) -> Result<(), IdentityError> {
        self.refusals.flush();
        for address in self.connections.close_expired(wall) {
            self.refusals
                .refuse(RefusalReason::Expired, address, CONNECTION_CLOSED);
        }

        let version = Some(self.identities.version()?);
        let has_changed = version != seen.version;
        if has_changed {
            self.close_revoked_connections()?;
            self.identities.check_ca()?;
            self.changes.send_modify(|changes| *changes += 1);
            seen.version = version;
        }

        let is_due = |at| now.saturating_duration_since(at) >= TOKEN_PACE;
        if has_changed || seen.tokens_at.is_none_or(is_due) {
            seen.tokens_at = Some(now);
            self.prepare_for_damage(seen);

            let is_open = self.identities.is_enrolment_open(wall)?;
            self.is_open
                .send_if_modified(|before| std::mem::replace(before, is_open) != is_open);
        }
        Ok(())
    }

    /// Updates the cache and reserves disk space, in the background so that no revocation waits.
    /// Ignores errors: the ledger already reports an unwritable disk.
    fn prepare_for_damage(&self, seen: &mut WatchState) {
        if seen.saving.as_ref().is_none_or(JoinHandle::is_finished) {
            let identities = Arc::clone(&self.identities);
            seen.saving = Some(spawn_blocking(move || {
                identities.cache_new_nodes();
                drop(identities.reserve_disk_space());
            }));
        }
    }

    fn close_revoked_connections(&self) -> Result<(), IdentityError> {
        let mut serials = self.connections.owners();
        serials.retain(|owner| !owner.starts_with(OWNER_PREFIX));
        for serial in self.identities.revoked_among(&serials)? {
            for address in self.connections.close(&serial) {
                let more = format!("{CONNECTION_CLOSED} (certificate {serial})");
                self.refusals.refuse(RefusalReason::Revoked, address, more);
            }
        }
        Ok(())
    }
}
