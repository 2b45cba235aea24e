//! Logs and counts refused connections and requests, with the client and the reason.
//!
//! A flood fills neither the log nor memory. Each reason gets a limited number of log lines per
//! time window, followed by the number of suppressed lines.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tonic::Status;

use super::peer::Peer;

/// The maximum number of log lines per reason in one [`WINDOW`].
const MAX_LINES: u32 = 20;
const WINDOW: Duration = Duration::from_secs(10);

/// Generates the refusal reasons, their labels and their log messages from one table.
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident $word:literal = $sentence:literal,)+) => {
        /// The reason why a connection or request was refused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RefusalReason {
            $($(#[$doc])* $name,)+
        }

        impl RefusalReason {
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the label used in metrics.
            pub fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)+
                }
            }

            /// Returns the text used in the log.
            pub fn sentence(self) -> &'static str {
                match self {
                    $(Self::$name => $sentence,)+
                }
            }
        }
    };
}

reasons! {
    NoCertificate "no-certificate" = "it showed no certificate",
    OtherCa "other-ca" = "its certificate is not from this collector's CA",
    Expired "expired" = "its certificate has expired",
    Revoked "revoked" = "its certificate was revoked",
    /// The client's certificate is signed by our CA, but is not recorded in the database.
    NotGivenOut "not-given-out" = "this collector has no record of its certificate",
    TlsVersion "tls-version" = "it does not speak TLS 1.3",
    NotTls "not-tls" = "it did not speak TLS properly",
    /// The client rejected our certificate, for example because its join token has the fingerprint
    /// of another CA.
    NotTrusted "not-trusted" = "it does not trust this collector's certificate",
    TooSlow "too-slow" = "its TLS handshake took too long",
    /// Too many handshakes were in progress, and this one was dropped as the oldest.
    GaveWay "gave-way" = "its TLS handshake was dropped, because too many are in progress",
    TooManyHandshakes "too-many-handshakes" = "its address opened too many connections in a minute",
    HungUp "hung-up" = "it hung up during the TLS handshake",
    TooManyConnections "too-many-connections" = "too many connections, from it or in total; closed the oldest",
    TooManyQuestions "too-many-questions" = "it sends too many requests",
    TooLong "too-long" = "its enrolment took too long",
    NotAllowed "not-allowed" = "its role does not allow this",
    TooLarge "too-large" = "its message is too large",
    BadRequest "bad-request" = "its request is invalid",
    Token "token" = "its token is not valid",
    Name "name" = "it cannot join under that name",
    Cluster "cluster" = "an operator must check its cluster first",
    OtherNode "other-node" = "its node name does not match its certificate",
    OtherCluster "other-cluster" = "its cluster does not match its certificate",
    Authority "authority" = "another collector decides for its cluster already",
    NotListed "not-listed" = "its node is not in the nodelist of its cluster",
    TooManyFailures "too-many-failures" = "too many of its recent attempts failed",
    Unfinished "unfinished" = "its request timed out",
}

/// The counters of refusals and log lines for one refusal reason.
#[derive(Debug, Default, Clone)]
struct RefusalCount {
    total: u64,
    began: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl RefusalCount {
    /// Ends the log rate limit's time window if it has expired, and returns the number of
    /// suppressed lines, if any.
    fn end_expired_window(&mut self, now: Instant) -> Option<u64> {
        if now.saturating_duration_since(self.began?) < WINDOW {
            return None;
        }

        self.began = None;
        self.logged = 0;
        let suppressed = std::mem::take(&mut self.suppressed);
        (suppressed > 0).then_some(suppressed)
    }

    /// Counts a refusal and returns whether to log it.
    fn record_refusal(&mut self, now: Instant) -> bool {
        self.total += 1;
        self.began.get_or_insert(now);
        if self.logged < MAX_LINES {
            self.logged += 1;
            return true;
        }
        self.suppressed += 1;
        false
    }
}

/// Counts and logs all connections and requests that the running collector refuses.
#[derive(Debug, Default)]
pub struct Refusals {
    counts: Mutex<BTreeMap<RefusalReason, RefusalCount>>,
}

impl Refusals {
    /// Counts a refusal and logs it, subject to the rate limit. `detail` can be empty.
    pub fn refuse(&self, reason: RefusalReason, address: SocketAddr, detail: impl Display) {
        let now = Instant::now();
        let mut counts = self.lock();
        let count = counts.entry(reason).or_default();
        log_suppressed(reason, count.end_expired_window(now));
        let is_logged = count.record_refusal(now);
        drop(counts);

        if is_logged {
            let detail = detail.to_string();
            let separator = if detail.is_empty() { "" } else { ": " };
            tracing::warn!(
                "refused {address}: {}{separator}{detail}",
                reason.sentence()
            );
        }
    }

    /// Counts and logs a request of `peer` that was refused with `status`.
    pub(crate) fn refuse_request(&self, reason: RefusalReason, peer: &Peer, status: &Status) {
        let detail = format!("{}: {}", peer.identity, status.message());
        self.refuse(reason, peer.address, detail);
    }

    /// Logs the number of suppressed lines for each expired window. Call this periodically.
    pub fn flush(&self) {
        let now = Instant::now();
        for (reason, count) in self.lock().iter_mut() {
            log_suppressed(*reason, count.end_expired_window(now));
        }
    }

    /// Returns the number of refusals for this reason since the collector started.
    pub fn count(&self, reason: RefusalReason) -> u64 {
        self.lock().get(&reason).map_or(0, |count| count.total)
    }

    /// Returns the counts of all reasons.
    pub fn counts(&self) -> Vec<(RefusalReason, u64)> {
        let all = RefusalReason::ALL.iter();
        all.map(|reason| (*reason, self.count(*reason))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RefusalReason, RefusalCount>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn log_suppressed(reason: RefusalReason, suppressed: Option<u64>) {
    if let Some(suppressed) = suppressed {
        tracing::warn!(
            "refused {suppressed} more in {} s: {}",
            WINDOW.as_secs(),
            reason.sentence()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_refusals_is_counted_but_not_fully_logged() {
        let begun = Instant::now();
        let mut count = RefusalCount::default();
        let logged = (0..5_000).filter(|_| count.record_refusal(begun)).count();
        assert_eq!(logged, 20);
        assert_eq!(count.end_expired_window(begun + WINDOW / 2), None);
        assert_eq!(count.end_expired_window(begun + WINDOW), Some(4_980));
        assert!(count.record_refusal(begun + WINDOW));
        assert_eq!(count.end_expired_window(begun + 3 * WINDOW), None);
        assert_eq!(count.total, 5_001);
    }
}
