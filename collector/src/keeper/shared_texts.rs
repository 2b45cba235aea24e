//! Makes a fact small before it is kept. Half of a report is the keys of corosync's map, which many nodes have in common.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use facts::cmap::CmapKeys;
use facts::reading::Reading;
use facts::report::Fact;

static POOL: Mutex<BTreeSet<CmapKeys>> = Mutex::new(BTreeSet::new());

pub(super) fn compact(fact: &Fact) -> Arc<Fact> {
    // Lists grow in steps while they are parsed; a copy has no spare room.
    let mut fact = fact.clone();
    if let Fact::Cmap(Reading::Known { value, .. }) = &mut fact {
        let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
        let before = pool.len();
        value.share_keys(&mut pool);
        if pool.len() > before {
            // Only keys in use stay: nobody fills the pool with keys that he made up.
            pool.retain(|keys| Arc::strong_count(keys) > 1);
        }
    }
    Arc::new(fact)
}

#[cfg(test)]
mod tests {
    use facts::report::Family;

    use super::*;

    fn kept(json: &str) -> Arc<Fact> {
        let fact = Arc::new(
            Family::Cmap
                .known(json, jiff::Timestamp::UNIX_EPOCH, Vec::new())
                .unwrap(),
        );
        let kept = compact(&fact);
        assert_eq!(kept, fact);
        kept
    }

    #[test]
    fn equal_keys_are_kept_once_and_only_while_they_are_used() {
        let users = || {
            POOL.lock()
                .unwrap()
                .get(&["shared".into()][..])
                .map(|keys| Arc::strong_count(keys) - 1)
        };
        let both = (kept(r#"{"shared":1}"#), kept(r#"{"shared":2}"#));
        assert_eq!(users(), Some(2));
        drop(both);
        kept(r#"{"not shared":1}"#);
        assert_eq!(users(), None);
    }
}
