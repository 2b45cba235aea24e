//! Resolves host names in the background, and caches the answers.
//!
//! `getaddrinfo` cannot be cancelled and is slowest when the network is broken. So it runs on a few
//! threads of its own, and a name keeps its last good answer.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::host::lookup_host;
use crate::process::lock::locked;

const REFRESH_AFTER: Duration = Duration::from_secs(300);
/// The delay before a name that did not resolve is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of lookups at once, including those that hang.
const MAX_THREADS: usize = 4;
/// Maximum number of addresses kept for one name.
const MAX_ADDRESSES: usize = 16;

/// The addresses of each name. `None` until its first lookup has ended.
pub(super) type Answers = BTreeMap<String, Option<Vec<IpAddr>>>;

pub(super) struct Resolver {
    cache: Mutex<Cache>,
    answered: Condvar,
    lookup: fn(&str) -> Vec<IpAddr>,
}

#[derive(Default)]
struct Cache {
    names: BTreeMap<String, Name>,
    threads: usize,
}

struct Name {
    addresses: Option<Vec<IpAddr>>,
    /// The time of the next lookup. `None` while one runs.
    due: Option<Instant>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self::with(lookup_host)
    }
}

impl Resolver {
    fn with(lookup: fn(&str) -> Vec<IpAddr>) -> Self {
        Self {
            cache: Mutex::default(),
            answered: Condvar::new(),
            lookup,
        }
    }

    /// Returns the cached answers, and starts the lookups that are due at `now`. It waits only if a
    /// name is new, and for at most `timeout`. Other names are forgotten.
    pub(super) fn resolve(
        self: &Arc<Self>,
        names: &BTreeSet<&str>,
        now: Instant,
        timeout: Duration,
    ) -> Answers {
        let mut cache = locked(&self.cache);
        cache.names.retain(|name, _| names.contains(name.as_str()));
        let has_new = cache.names.len() < names.len();
        for name in names {
            cache.names.entry((*name).to_owned()).or_insert(Name {
                addresses: None,
                due: Some(now),
            });
        }
        self.start_due_lookups(&mut cache, now);

        let is_waiting = |cache: &mut Cache| {
            has_new && cache.names.values().any(|name| name.addresses.is_none())
        };
        let waited = self.answered.wait_timeout_while(cache, timeout, is_waiting);
        let (cache, _) = waited.unwrap_or_else(std::sync::PoisonError::into_inner);

        let mut answers = Answers::new();
        for (name, entry) in &cache.names {
            answers.insert(name.clone(), entry.addresses.clone());
        }
        answers
    }

    /// Starts a thread for each name that is due, as far as `MAX_THREADS` allows. If no thread can be
    /// started, the names stay due.
    fn start_due_lookups(self: &Arc<Self>, cache: &mut Cache, now: Instant) {
        let due = cache.names.values().filter(|name| name.is_due(now)).count();
        for _ in 0..due.min(MAX_THREADS - cache.threads) {
            let resolver = Arc::clone(self);
            let started = thread::Builder::new()
                .name("resolver".to_owned())
                .spawn(move || resolver.resolve_due_names(now));
            if started.is_ok() {
                cache.threads += 1;
            }
        }
    }

    fn resolve_due_names(&self, now: Instant) {
        let mut cache = locked(&self.cache);
        loop {
            let due = cache
                .names
                .iter_mut()
                .filter(|(_, entry)| entry.is_due(now));
            let Some((name, entry)) = due.min_by_key(|(_, entry)| entry.due) else {
                cache.threads -= 1;
                return;
            };
            entry.due = None;
            let name = name.clone();
            drop(cache);

            let found = (self.lookup)(&name);
            cache = locked(&self.cache);
            if let Some(entry) = cache.names.get_mut(&name) {
                entry.update(found, now.max(Instant::now()));
            }
            self.answered.notify_all();
        }
    }
}

impl Name {
    fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// Stores the result of a lookup, and schedules the next. A failed lookup keeps the old
    /// addresses.
    fn update(&mut self, mut found: Vec<IpAddr>, now: Instant) {
        let known = self.addresses.get_or_insert_default();
        if found.is_empty() {
            self.due = Some(now + RETRY_AFTER);
            return;
        }

        found.truncate(MAX_ADDRESSES);
        // Keep the order, so that round-robin DNS does not change the fact.
        let place = |address: &IpAddr| known.iter().position(|other| other == address);
        found.sort_by_key(|address| place(address).unwrap_or(usize::MAX));
        *known = found;
        self.due = Some(now + REFRESH_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::testing::wait_until;

    const FOREVER: Duration = Duration::from_secs(3600);

    #[test]
    fn answer_is_cached_and_survives_rotation_and_failure() {
        static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
        let resolver = Arc::new(Resolver::with(|_| {
            let answers: [&[u8]; 4] = [&[1, 2], &[2, 1], &[], &[3]];
            let answer = answers[LOOKUPS.fetch_add(1, Ordering::SeqCst)].iter();
            answer.map(|last| IpAddr::from([10, 0, 0, *last])).collect()
        }));
        let start = Instant::now();
        let check = |hours: u32, lookups: usize, first: u8| {
            let now = start + FOREVER * hours;
            let resolve = || resolver.resolve(&BTreeSet::from(["nas"]), now, FOREVER);
            resolve();
            wait_until(|| locked(&resolver.cache).threads == 0);
            let found = resolve()["nas"].clone().unwrap();
            assert_eq!(found[0], IpAddr::from([10, 0, 0, first]));
            assert_eq!(LOOKUPS.load(Ordering::SeqCst), lookups);
        };
        check(0, 1, 1);
        check(0, 1, 1);
        check(1, 2, 1);
        check(2, 3, 1);
        check(3, 4, 3);
    }

    #[test]
    fn hanging_lookups_do_not_block_or_pile_up() {
        static DNS: Mutex<()> = Mutex::new(());
        let resolver = Arc::new(Resolver::with(|_| {
            drop(locked(&DNS));
            Vec::new()
        }));
        let hang = locked(&DNS);
        let names = BTreeSet::from(["a", "b", "c", "d", "e", "f"]);
        resolver.resolve(&names, Instant::now(), Duration::ZERO);
        let answers = resolver.resolve(&names, Instant::now(), FOREVER);
        assert!(answers.values().all(Option::is_none));
        assert_eq!(locked(&resolver.cache).threads, MAX_THREADS);
        drop(hang);
        wait_until(|| locked(&resolver.cache).threads == 0);
        let answers = resolver.resolve(&names, Instant::now(), FOREVER);
        assert!(answers.values().all(|it| *it == Some(Vec::new())));
    }
}
