//! Shrinks facts before they are stored.
//!
//! Half of a node's report is corosync's key-value map (cmap). Many nodes have the same keys and
//! strings in it, so these are stored once.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use facts::corosync::cmap::CmapPool;
use facts::report::reading::Reading;
use facts::report::{Fact, Family};

static POOL: LazyLock<Mutex<CmapPool>> = LazyLock::new(Mutex::default);

/// One shared "absent" value for each kind of fact. Many nodes report the same one, for example all
/// nodes without Ceph.
static ABSENT: LazyLock<Vec<Arc<Fact>>> = LazyLock::new(|| {
    Family::ALL
        .iter()
        .map(|family| Arc::new(family.absent()))
        .collect()
});

/// Returns a copy of the fact that uses less memory, by sharing "absent" values and cmap strings
/// between nodes.
pub(super) fn compact(fact: &Fact) -> Arc<Fact> {
    if let Some(absent) = ABSENT.iter().find(|absent| ***absent == *fact) {
        return Arc::clone(absent);
    }
    // Vectors over-allocate during parsing; a clone has no spare capacity.
    let mut fact = fact.clone();
    if let Fact::Cmap(Reading::Known { value, .. }) = &mut fact {
        value.share(&mut POOL.lock().unwrap_or_else(PoisonError::into_inner));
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
    fn equal_strings_are_stored_once() {
        let both = [r#"{"name":"lab","id":1}"#, r#"{"name":"lab","id":2}"#].map(kept);
        let [one, other] = both.each_ref().map(|fact| match &**fact {
            Fact::Cmap(map) => map.known()?.text("name"),
            _ => None,
        });
        assert!(std::ptr::eq(one.unwrap(), other.unwrap()));
    }
}
