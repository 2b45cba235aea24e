//! Certificate renewal: with a new key, over the stream's connection, and without a restart.
//!
//! The old certificate stays valid until the first stream that uses the new one.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use proto::tls::PeerCertificates;
use tonic::transport::Channel;

use super::enrolled::{EnrolmentJson, NodeEnrolment};
use super::enrolment_client::{self, ExchangeError};

const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// Longest delay between renewal attempts. A certificate has days left at the first attempt, so
/// hourly retries are enough.
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// Minimum delay of a renewal after the collector announces a new signing CA.
const MIN_DELAY: Duration = Duration::from_secs(1);
const ASKED_WITHIN: Duration = Duration::from_secs(30);
/// Divisor for the retry jitter: up to `pause / SPREAD` is added, so that nodes that failed
/// together do not retry together.
const SPREAD: u32 = 4;

/// Gets a certificate for a new key, stores both and returns the updated enrolment.
pub(crate) async fn renew(
    channel: Channel,
    enrolled: &NodeEnrolment,
    shown: &PeerCertificates,
    now: Timestamp,
) -> Result<NodeEnrolment, ExchangeError> {
    let about = EnrolmentJson {
        addresses: enrolled.addresses.clone(),
        cluster: enrolled.cluster.clone(),
        cluster_name: enrolled.cluster_name.clone(),
        node: enrolled.node.clone(),
        authority: enrolled.authority.clone(),
    };
    let kept = enrolment_client::renew(channel, enrolled, about, shown, now).await?;
    let enrolled = enrolled.clone();
    let store = move || enrolled.store_renewed(kept.key_pem, kept.chain, kept.trust);
    let stored = tokio::task::spawn_blocking(store).await;
    Ok(stored.map_err(|_| ExchangeError::BrokeOff)??)
}

/// The renewal schedule of one enrolment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Renewal {
    /// Number of consecutive failures.
    failures: u32,
    /// The earliest time to retry after a failure.
    again: Option<Timestamp>,
    /// The time of an early renewal, scheduled because the collector has a new signing CA.
    asked: Option<Timestamp>,
}

impl Renewal {
    pub(crate) fn is_due(&self, enrolled: &NodeEnrolment, now: Timestamp) -> bool {
        let is_asked = self.asked.is_some_and(|asked| asked <= now);
        (is_asked || enrolled.needs_renewal(now)) && self.again.is_none_or(|again| again <= now)
    }

    /// Schedules an early renewal because the collector has a new signing CA, and returns the
    /// delay. The delay spreads the nodes out, and keeps repeated requests from causing a renewal
    /// loop.
    pub(crate) fn ask(&mut self, enrolled: &NodeEnrolment, now: Timestamp) -> Duration {
        let pause = MIN_DELAY + ASKED_WITHIN / u32::from(u8::MAX) * u32::from(enrolled.spread());
        let at = now.saturating_add(SignedDuration::try_from(pause).unwrap_or_default());
        self.asked = self.asked.or(at.ok());
        pause
    }

    pub(crate) fn failed(&mut self, enrolled: &NodeEnrolment, now: Timestamp) {
        let pause = pause(self.failures, enrolled.spread());
        self.failures = self.failures.saturating_add(1);
        let pause = SignedDuration::try_from(pause).unwrap_or(SignedDuration::MAX);
        self.again = Some(now.saturating_add(pause).unwrap_or(Timestamp::MAX));
    }

    pub(crate) fn succeeded(&mut self) {
        *self = Self::default();
    }
}

/// Returns the backoff after `failures` earlier failures: 1 min, doubling up to an hour, plus up to
/// a quarter as jitter.
fn pause(failures: u32, spread: u8) -> Duration {
    let doubled = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(failures));
    let pause = doubled.min(MAX_PAUSE);
    pause + pause / SPREAD * u32::from(spread) / u32::from(u8::MAX)
}

#[cfg(test)]
mod tests;
