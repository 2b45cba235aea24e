//! A concurrency limit per certificate, so that a busy client delays only itself.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use facts::name::identity::Identity;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(crate) struct ConcurrencyLimit {
    limit: usize,
    /// One semaphore for each caller that currently holds a permit.
    by_caller: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl ConcurrencyLimit {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit,
            by_caller: Mutex::default(),
        }
    }

    /// Acquires a permit. Returns `None` if the caller has reached its limit.
    pub(crate) fn try_acquire(&self, caller: &Identity) -> Option<OwnedSemaphorePermit> {
        let by_caller = self.by_caller.lock();
        let mut by_caller = by_caller.unwrap_or_else(PoisonError::into_inner);
        by_caller.retain(|_, semaphore| semaphore.available_permits() < self.limit);

        let semaphore = by_caller
            .entry(caller.to_string())
            .or_insert_with(|| Arc::new(Semaphore::new(self.limit)));
        Arc::clone(semaphore).try_acquire_owned().ok()
    }
}
