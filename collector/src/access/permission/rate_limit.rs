//! A rate limit per source (by default an IP address). It bounds the work that clients can cause,
//! authenticated or not.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of tracked sources. When the table is full, a new source evicts the one with
/// the oldest time window.
pub(crate) const MAX_SOURCES: usize = 4_096;

/// Counts attempts per source. `K` identifies a source.
#[derive(Debug)]
pub(crate) struct RateLimit<K = IpAddr> {
    /// The attempts allowed per source in one `window`. Further ones are refused until it ends.
    limit: u32,
    window: Duration,
    by_source: BTreeMap<K, (Instant, u32)>,
    by_age: BTreeSet<(Instant, K)>,
}

impl<K: Ord + Clone> RateLimit<K> {
    pub(crate) fn new(limit: u32) -> Self {
        Self::with_window(limit, WINDOW)
    }

    pub(crate) fn with_window(limit: u32, window: Duration) -> Self {
        Self {
            limit,
            window,
            by_source: BTreeMap::new(),
            by_age: BTreeSet::new(),
        }
    }

    /// Whether the source has used up its attempts in the current window. Forgets an expired
    /// window.
    #[allow(clippy::needless_pass_by_value, reason = "same signature as `add`")]
    pub(crate) fn is_too_many(&mut self, from: K, now: Instant) -> bool {
        let Some((began, count)) = self.by_source.get(&from) else {
            return false;
        };
        if now.saturating_duration_since(*began) >= self.window {
            self.by_age.remove(&(*began, from.clone()));
            self.by_source.remove(&from);
            return false;
        }
        *count >= self.limit
    }

    /// Counts one attempt of a source. If the table is full, a new source evicts the oldest.
    pub(crate) fn add(&mut self, from: K, now: Instant) {
        if self.by_source.len() >= MAX_SOURCES
            && !self.by_source.contains_key(&from)
            && let Some((_, first)) = self.by_age.pop_first()
        {
            self.by_source.remove(&first);
        }
        let (began, count) = self.by_source.entry(from.clone()).or_insert((now, 0));
        self.by_age.insert((*began, from));
        *count += 1;
    }

    /// Counts an attempt, unless the source has used them all. Returns whether it is allowed.
    pub(crate) fn admit(&mut self, from: K, now: Instant) -> bool {
        let is_allowed = !self.is_too_many(from.clone(), now);
        if is_allowed {
            self.add(from, now);
        }
        is_allowed
    }

    /// Takes back one attempt.
    pub(crate) fn refund(&mut self, from: &K) {
        if let Some((_, count)) = self.by_source.get_mut(from) {
            *count = count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u32 = 30;

    #[test]
    fn blocks_a_source_until_its_window_ends() {
        let mut attempts = RateLimit::new(LIMIT);
        let (bad, good) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        let begun = Instant::now();
        for _ in 0..LIMIT {
            assert!(!attempts.is_too_many(bad, begun));
            attempts.add(bad, begun);
        }
        assert!(attempts.is_too_many(bad, begun));
        assert!(!attempts.is_too_many(good, begun));
        assert!(!attempts.is_too_many(bad, begun + WINDOW));
    }

    #[test]
    fn number_of_tracked_sources_is_bounded() {
        let mut attempts = RateLimit::new(LIMIT);
        let begun = Instant::now();
        for number in 0..2 * MAX_SOURCES as u32 {
            let from = IpAddr::from(number.to_be_bytes());
            attempts.add(from, begun + Duration::from_micros(number.into()));
        }
        assert_eq!(attempts.by_source.len(), MAX_SOURCES);
    }
}
