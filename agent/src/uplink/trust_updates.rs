//! Handles the CAs that the collector announces on an open stream (`NewTrust`). They are stored on
//! disk, and only then confirmed.
//!
//! An authenticated stream is not enough. A set of CAs that would have rejected this very
//! connection is not stored (`identity/enrolled.rs`), so a collector cannot lose its node by
//! mistake.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use proto::v1;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::link::{BackgroundTasks, CollectorLink, CollectorStream};
use crate::identity::enrolled::{EnrolledError, NodeEnrolment};

/// The updated enrolment, and whether the node's certificate was issued by a CA other than the
/// collector's current signing CA.
pub(super) type Stored = Result<(NodeEnrolment, bool), EnrolledError>;

/// The delay between two stored updates on one stream. It doubles each time, so that a flood of
/// updates cannot wear out the disk.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_mins(10);

/// Writes updates of the trusted CAs to disk, one at a time and in order. Of the waiting updates,
/// only the newest is kept.
#[derive(Default)]
pub(super) struct TrustUpdates {
    storing: JoinSet<Stored>,
    next: Option<v1::NewTrust>,
    next_at: Option<Instant>,
    pause: Duration,
    /// The stream's enrolment and the certificates that the collector presented.
    from: Option<(Arc<NodeEnrolment>, proto::tls::PeerCertificates)>,
}

impl TrustUpdates {
    pub(super) fn begin(&mut self, new: v1::NewTrust, open: &CollectorStream) {
        self.from = Some((Arc::clone(&open.enrolled), open.shown.clone()));
        self.next = Some(new);
    }

    fn go_on(&mut self) {
        if let (Some(new), Some((enrolled, shown))) = (self.next.take(), self.from.clone()) {
            self.storing.spawn_blocking(move || {
                let kept = enrolled.store_trust(&new.trust, &shown)?;
                let is_other = kept.is_of_another_ca(&new.signs)?;
                Ok((kept, is_other))
            });
        }
    }

    /// Waits until an update is stored or rejected. Returns `None` if there is no update.
    pub(super) async fn stored(&mut self) -> Option<Stored> {
        if self.storing.is_empty() {
            self.next.as_ref()?;
            if let Some(at) = self.next_at {
                sleep_until(at).await;
            }
            self.go_on();
        }
        let stored = self.storing.join_next().await?.ok()?;
        if stored.is_ok() {
            self.pause = (self.pause * 2).clamp(FIRST_PAUSE, MAX_PAUSE);
            self.next_at = Some(Instant::now() + self.pause);
        }
        Some(stored)
    }
}

impl CollectorLink {
    pub(super) fn trusted(
        &mut self,
        stored: Stored,
        open: &mut CollectorStream,
        background: &mut BackgroundTasks,
    ) {
        let (kept, is_other) = match stored {
            Ok(stored) => stored,
            Err(error) => return self.shared.note(&error),
        };
        let trust = kept.trust();
        if trust != open.enrolled.trust() {
            let count = trust.len();
            tracing::info!("collector: trusting {count} CAs now");
        }
        open.session.trust_kept(trust);
        self.shared.recheck.notify_one();
        if is_other {
            let pause = self.renewal.ask(&open.enrolled, Timestamp::now());
            background.next_check = background.next_check.min(Instant::now() + pause);
        }
    }
}
