//! Makes a fact small before it is kept. Most of a report is corosync's map, whose keys are the same on all nodes of all clusters.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use facts::reading::Reading;
use facts::report::Fact;

/// A pool that is full begins anew: nobody fills it for good with keys that he made up.
const MAX_TEXTS: usize = 50_000;
const MAX_TEXT_BYTES: usize = 128;

static POOL: LazyLock<Mutex<HashSet<Arc<str>>>> = LazyLock::new(Mutex::default);

pub(super) fn compact(fact: Arc<Fact>) -> Arc<Fact> {
    if !matches!(*fact, Fact::Cmap(_)) {
        // Lists grow in steps while they are parsed; a copy has no spare room.
        return Arc::new(Fact::clone(&fact));
    }
    let mut fact = Arc::unwrap_or_clone(fact);
    if let Fact::Cmap(Reading::Known { value, .. }) = &mut fact {
        let keys = std::mem::take(&mut value.keys).into_iter();
        value.keys = keys.map(|(key, value)| (shared(key), value)).collect();
    }
    Arc::new(fact)
}

fn shared(text: Arc<str>) -> Arc<str> {
    if text.len() > MAX_TEXT_BYTES {
        return text;
    }
    let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = pool.get(&text) {
        return Arc::clone(known);
    }
    if pool.len() >= MAX_TEXTS {
        pool.clear();
    }
    pool.insert(Arc::clone(&text));
    text
}
