//! Keeps results that are expensive to compute from a cluster until the facts behind them change.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use super::{FreshNode, Node, Now};
use facts::name::NodeName;
use facts::report::{Fact, Family};

/// A value that is computed from a cluster's facts.
pub(crate) trait Derived: Any + Send + Sync {
    /// Returns the value for the cluster in which `node` has new facts, or `None` if it has to be
    /// computed again.
    fn after_update(self: Arc<Self>, node: &Node, now: Now) -> Option<Arc<dyn Derived>>;
}

/// Holds one derived value, which is computed on first use and shared by the cluster's clones.
#[derive(Clone, Default)]
pub struct Cache {
    value: Arc<OnceLock<Arc<dyn Derived>>>,
    /// The last value that became invalid. Parts of it can go into the next one.
    earlier: Option<Arc<dyn Derived>>,
    /// The value that was last computed because `value` did not fit a clone, or a later time.
    substitute: Arc<Mutex<Option<Arc<dyn Derived>>>>,
    checked: Arc<Mutex<Checked>>,
}

/// Results about single facts. A fact never changes, and a weak pointer keeps its address from being
/// reused, so these results hold for every clone of the cluster.
#[derive(Default)]
struct Checked {
    /// For each kind, facts that all say the same.
    alike: BTreeMap<Family, Vec<Weak<Fact>>>,
    /// For each search, the input in which it last found nothing.
    in_vain: BTreeMap<&'static str, SearchInput>,
}

struct SearchInput {
    nodes: Vec<NodeName>,
    facts: Vec<Option<Weak<Fact>>>,
    other: Box<dyn Any + Send>,
}

impl SearchInput {
    /// Whether both have the same nodes, the very same facts, and an equal `other` of type `O`.
    fn matches<O: Any + PartialEq>(&self, input: &Self) -> bool {
        self.nodes == input.nodes
            && self.other.downcast_ref::<O>() == input.other.downcast_ref::<O>()
            && self.fact_addresses().eq(input.fact_addresses())
    }

    fn fact_addresses(&self) -> impl Iterator<Item = Option<*const Fact>> {
        self.facts
            .iter()
            .map(|fact| fact.as_ref().map(Weak::as_ptr))
    }
}

impl Cache {
    /// Returns the cached value, or computes it with `init`, which gets the last outdated value.
    /// Returns `None` if the cache holds a value of another type.
    pub(crate) fn get_or_init<T: Derived>(&self, init: impl FnOnce(Option<&T>) -> T) -> Option<&T> {
        let earlier = self.earlier.as_ref().and_then(downcast::<T>);
        downcast(self.value.get_or_init(|| Arc::new(init(earlier))))
    }

    /// Returns a value for callers that the cached one does not suit: the last such value if it
    /// `fits`, or else a new one from `init`.
    pub(crate) fn substitute<T: Derived>(
        &self,
        fits: impl FnOnce(&T) -> bool,
        init: impl FnOnce() -> T,
    ) -> Arc<T> {
        let mut slot = self
            .substitute
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = slot.clone()
            && let Ok(last) = Arc::downcast::<T>(last)
            && fits(&last)
        {
            return last;
        }

        let value = Arc::new(init());
        *slot = Some(Arc::<T>::clone(&value));
        value
    }

    /// Whether all these facts say the same. Compares only those that are new since the last such
    /// result, so `is_same` must always be the same relation.
    pub(super) fn are_alike(
        &self,
        family: Family,
        facts: &[&Arc<Fact>],
        is_same: impl Fn(&Fact, &Fact) -> bool,
    ) -> bool {
        let mut checked = self.lock_checked();
        let alike = checked.alike.entry(family).or_default();

        let mut known: Option<&Fact> = None;
        let mut new: Vec<&Fact> = Vec::new();
        for &fact in facts {
            if alike.iter().any(|weak| weak.as_ptr() == Arc::as_ptr(fact)) {
                known = Some(&**fact);
            } else {
                new.push(&**fact);
            }
        }
        if new.is_empty() {
            return true;
        }

        let reference = known.or_else(|| new.pop());
        let are_alike =
            reference.is_some_and(|reference| new.iter().all(|&fact| is_same(reference, fact)));
        if are_alike {
            *alike = facts.iter().copied().map(Arc::downgrade).collect();
        }
        are_alike
    }

    /// Runs `search`, unless it found nothing in the same facts before. It must read nothing but the
    /// nodes' names, these kinds of facts and `other`; debug builds check its result anyway.
    pub fn search<T, O: Any + Send + PartialEq>(
        &self,
        name: &'static str,
        nodes: &[FreshNode<'_>],
        families: &[Family],
        other: O,
        search: impl FnOnce() -> Vec<T>,
    ) -> Vec<T> {
        let mut facts = Vec::with_capacity(nodes.len() * families.len());
        for node in nodes {
            for family in families {
                facts.push(node.shared_fact(*family).map(Arc::downgrade));
            }
        }
        let input = SearchInput {
            nodes: nodes.iter().map(|node| node.name().clone()).collect(),
            facts,
            other: Box::new(other),
        };

        let was_in_vain = self
            .lock_checked()
            .in_vain
            .get(name)
            .is_some_and(|last| last.matches::<O>(&input));
        if was_in_vain {
            #[cfg(any(test, feature = "testing"))]
            if super::testing::VERIFIES_CACHE.load(std::sync::atomic::Ordering::Relaxed) {
                assert!(search().is_empty(), "{name} reads more than it declares");
            }
            return Vec::new();
        }

        let found = search();
        if found.is_empty() {
            self.lock_checked().in_vain.insert(name, input);
        }
        found
    }

    fn lock_checked(&self) -> MutexGuard<'_, Checked> {
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the cached value if `node`'s new facts leave it valid, and otherwise clears it.
    pub(super) fn update(&mut self, node: &Node, now: Now) {
        let Some(value) = self.value.get().cloned() else {
            return;
        };
        self.earlier = None;
        match Arc::clone(&value).after_update(node, now) {
            Some(kept) if Arc::ptr_eq(&kept, &value) => {}
            Some(kept) => self.value = Arc::new(OnceLock::from(kept)),
            None => {
                self.value = Arc::new(OnceLock::new());
                self.earlier = Some(value);
                self.substitute = Arc::default();
            }
        }
    }
}

fn downcast<T: Derived>(value: &Arc<dyn Derived>) -> Option<&T> {
    let value: &dyn Derived = &**value;
    let value: &dyn Any = value;
    value.downcast_ref()
}

/// A cache is no part of the cluster's state.
impl PartialEq for Cache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache")
    }
}
