//! The CAs that the collector tells of on an open stream (`NewTrust`): kept on the disk, and only then confirmed.
//!
//! The stream is authenticated, and that is not enough: what would not have let this very connection come about is not
//! kept (`identity/enrolled.rs`), so that no mistake of a collector can cost it its node.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use proto::v1;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::link::{BackgroundTasks, CollectorLink, CollectorStream};
use crate::identity::enrolled::{EnrolledError, NodeEnrolment};

/// What is kept now, and whether the certificate is of another CA than the one that signs.
pub(super) type Stored = Result<(NodeEnrolment, bool), EnrolledError>;

/// Between two that are kept on one stream, each time twice as long: a collector that tells of others without pause must not wear
/// out the disk.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_mins(10);

/// One at a time, and of those that wait the last: an older one is never kept after a newer one.
#[derive(Default)]
pub(super) struct TrustUpdates {
    storing: JoinSet<Stored>,
    next: Option<v1::NewTrust>,
    next_at: Option<Instant>,
    pause: Duration,
    /// The stream that they come on: its enrolment, and what the collector showed.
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

    /// Ready when one was kept, or refused. Nothing while none is.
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
            self.pause = (self.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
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
        self.shared.look_again.notify_one();
        if is_other {
            let pause = self.renewal.ask(&open.enrolled, Timestamp::now());
            background.look = background.look.min(Instant::now() + pause);
        }
    }
}
