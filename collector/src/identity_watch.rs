//! Polls identity.db for changes while the collector runs.
//!
//! Commands write revocations and new tokens directly to identity.db. This task applies them, and
//! closes connections with expired certificates.

use std::sync::Arc;
use std::time::{Duration, Instant};

use facts::text::error_chain;
use jiff::Timestamp;
use rusqlite::Connection;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};

use crate::authorization::refusal::{RefusalReason, Refusals};
use crate::identity::{Identities, IdentityError};
use crate::tls_listener::connections::Connections;
use crate::tls_listener::members::OWNER_PREFIX;

/// Part of the message logged when a client is disconnected. Public because tests wait for it.
pub const CONNECTION_CLOSED: &str = "its connection was closed";

/// The poll interval, which bounds how long a revoked node stays connected.
const PACE: Duration = Duration::from_millis(200);
/// The interval for checking whether any join token is still valid. Tokens expire without a
/// database write, so polling for writes is not enough.
const TOKEN_PACE: Duration = Duration::from_secs(1);

/// Watches `identity.db` and the certificates of this collector.
#[derive(Debug)]
pub(crate) struct IdentityWatch {
    pub(crate) identities: Arc<Identities>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) refusals: Arc<Refusals>,
    /// Whether the enrolment listener should run.
    pub(crate) is_open: watch::Sender<bool>,
    /// Incremented after each write to identity.db.
    pub(crate) changes: watch::Sender<u64>,
}

/// The state between polls.
#[derive(Debug)]
struct WatchState {
    database: Connection,
    version: i64,
    tokens_at: Option<Instant>,
    is_failing: bool,
    reserving: Option<JoinHandle<()>>,
}

impl IdentityWatch {
    /// Runs until the collector must restart: the CA was replaced, or a read-only or full disk has
    /// become writable again, so that writes there would go unnoticed.
    pub(crate) async fn run(self) -> Result<(), IdentityError> {
        let mut seen = WatchState {
            database: self.identities.open_read_connection()?,
            version: -1,
            tokens_at: None,
            is_failing: false,
            reserving: None,
        };
        if self.identities.is_read_only() {
            tracing::error!(
                "the state directory is read-only or full: enrolled nodes keep working, but enrolling and revoking fail"
            );
        }

        let mut pace = interval(PACE);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            pace.tick().await;
            self.identities.check_no_restart_needed()?;
            let polled = self.poll_database(&mut seen, Instant::now(), Timestamp::now());
            if matches!(polled, Err(IdentityError::CaReplaced)) {
                return polled;
            }
            // The poll failed, so revocations cannot be checked and new clients are refused. Log
            // only the first failure in a row.
            if let Err(error) = &polled
                && !seen.is_failing
            {
                tracing::error!("cannot watch identity.db: {}", error_chain(error));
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

        let version = data_version(&seen.database)?;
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
            self.reserve_disk_space(seen);

            let is_open = self.identities.is_enrolment_open(wall)?;
            self.is_open.send_if_modified(|before| {
                let is_other = *before != is_open;
                *before = is_open;
                is_other
            });
        }
        Ok(())
    }

    /// Reserves disk space in the background, so that enrolment and revocation do not wait for it.
    /// Ignores errors: the ledger already reports an unwritable disk.
    fn reserve_disk_space(&self, seen: &mut WatchState) {
        if seen.reserving.as_ref().is_none_or(JoinHandle::is_finished) {
            let identities = Arc::clone(&self.identities);
            seen.reserving = Some(spawn_blocking(move || {
                drop(identities.reserve_disk_space())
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

/// Returns a number that changes whenever another SQLite connection has written to the database.
fn data_version(database: &Connection) -> Result<i64, IdentityError> {
    database
        .query_row("PRAGMA data_version", [], |row| row.get(0))
        .map_err(|source| IdentityError::Database {
            doing: "checking for changes",
            source,
        })
}
