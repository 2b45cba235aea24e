//! The request limit of each certificate. It counts all methods together.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use facts::name::identity::Identity;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Status};

use super::concurrency_limit::ConcurrencyLimit;
use super::rate_limit::RateLimit;

/// The name of a service, its limit of concurrent requests, and its limit of requests per minute.
pub(crate) type Limits = (&'static str, usize, u32);

pub(crate) const PER_CERTIFICATE: Limits = ("the collector", 64, 6_000);

/// A permit for one running request. The request counts against the caller's quota until all clones
/// are dropped, even if the caller has disconnected.
#[derive(Debug, Clone)]
pub(crate) struct QuotaPermit(
    #[allow(dead_code, reason = "held only to release the permit on drop")]
    Arc<OwnedSemaphorePermit>,
);

/// Returns the request's permit, for work that continues after the caller has gone.
pub(crate) fn permit_of<T>(request: &Request<T>) -> Option<QuotaPermit> {
    request.extensions().get::<QuotaPermit>().cloned()
}

/// The limits of one service, applied to each caller separately.
#[derive(Debug)]
pub(crate) struct Quota {
    limits: Limits,
    at_once: ConcurrencyLimit,
    recent: Mutex<RateLimit<String>>,
}

impl Quota {
    pub(crate) fn new(limits: Limits) -> Self {
        let (_, at_once, per_minute) = limits;
        Self {
            limits,
            at_once: ConcurrencyLimit::new(at_once),
            recent: Mutex::new(RateLimit::new(per_minute)),
        }
    }

    /// Counts a request, or refuses it if the caller has reached a limit.
    pub(crate) fn acquire(&self, caller: &Identity) -> Result<QuotaPermit, Status> {
        let (service, at_once, per_minute) = self.limits;
        let permit = self.at_once.try_acquire(caller).ok_or_else(|| {
            Status::resource_exhausted(format!(
                "{service}: you already have {at_once} requests running; wait for one to finish"
            ))
        })?;

        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if !recent.admit(caller.to_string(), Instant::now()) {
            return Err(Status::resource_exhausted(format!(
                "{service}: you reached the limit of {per_minute} requests a minute; try again in a minute"
            )));
        }

        Ok(QuotaPermit(Arc::new(permit)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_counts_running_and_recent_requests() {
        let quota = Quota::new(("test", 1, 2));
        let anna = Identity::parse("quorate://all/viewer/anna").unwrap();

        let running = quota.acquire(&anna).unwrap();
        quota.acquire(&anna).unwrap_err();
        drop(running);

        quota.acquire(&anna).unwrap();
        quota.acquire(&anna).unwrap_err();
    }
}
