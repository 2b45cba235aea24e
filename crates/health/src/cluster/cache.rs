//! Keeps results that are expensive to compute from a cluster until the facts behind them change.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use super::{FreshNode, Node, Now};
use facts::name::NodeName;
use facts::report::{Fact, Family};

/// The part of the cache that `topology` implements, because that module is built on this one.
pub(crate) trait GraphCache {
    type Graph;

    /// Returns the graph for the cluster in which `node` has new facts, or `None` if it has to be
    /// built again.
    fn after_update(graph: &Arc<Self::Graph>, node: &Node, now: Now) -> Option<Arc<Self::Graph>>;
}

type Graph = <Cache as GraphCache>::Graph;

/// The results that a cluster shares with its clones. Each is computed on first use.
#[derive(Clone, Default)]
pub struct Cache {
    graph: Arc<OnceLock<Arc<Graph>>>,
    /// The last graph that became invalid. Parts of it can go into the next one.
    earlier: Option<Arc<Graph>>,
    /// The graph that was last built because `graph` did not fit a clone, or a later time.
    substitute: Arc<Mutex<Option<Arc<Graph>>>>,
    /// For each kind, facts that all say the same. A fact never changes, and a weak pointer keeps its
    /// address from being reused, so this holds for every clone of the cluster.
    alike: Arc<Mutex<BTreeMap<Family, Vec<Weak<Fact>>>>>,
    pub(crate) searches: Arc<Searches>,
}

/// The searches through large facts that find nothing in a healthy cluster.
#[derive(Default)]
pub(crate) struct Searches {
    pub(crate) drifted_files: Search<()>,
    pub(crate) split_brain: Search<()>,
    /// This search also depends on the addresses of each node.
    pub(crate) rejoin_risks: Search<Vec<Option<Vec<IpAddr>>>>,
    /// These also read their limits.
    pub(crate) knet_latency: Search<u64>,
    pub(crate) knet_loss: Search<u64>,
}

/// The input in which a search last found nothing. `O` is what it reads besides facts.
#[derive(Default)]
pub(crate) struct Search<O>(Mutex<Option<SearchInput<O>>>);

struct SearchInput<O> {
    nodes: Vec<NodeName>,
    facts: Vec<Option<Weak<Fact>>>,
    other: O,
}

impl<O: PartialEq> SearchInput<O> {
    /// Whether both have the same nodes, the very same facts, and an equal `other`.
    fn matches(&self, input: &Self) -> bool {
        self.nodes == input.nodes
            && self.other == input.other
            && self.fact_addresses().eq(input.fact_addresses())
    }

    fn fact_addresses(&self) -> impl Iterator<Item = Option<*const Fact>> {
        self.facts
            .iter()
            .map(|fact| fact.as_ref().map(Weak::as_ptr))
    }
}

impl<O: PartialEq> Search<O> {
    /// Runs `search`, unless it found nothing in the same facts before. It must read nothing but the
    /// nodes' names, these kinds of facts and `other`; tests check its result anyway.
    pub(crate) fn run<T>(
        &self,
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
            other,
        };

        if lock(&self.0).as_ref().is_some_and(|it| it.matches(&input)) {
            #[cfg(any(test, feature = "testing"))]
            if super::testing::VERIFIES_CACHE.load(std::sync::atomic::Ordering::Relaxed) {
                assert!(search().is_empty(), "a search reads more than {families:?}");
            }
            return Vec::new();
        }

        let found = search();
        if found.is_empty() {
            *lock(&self.0) = Some(input);
        }
        found
    }
}

impl Cache {
    /// Returns the cached graph, or builds it. `build` gets the last outdated one.
    pub(crate) fn graph(&self, build: impl FnOnce(Option<&Graph>) -> Graph) -> &Graph {
        let earlier = self.earlier.as_deref();
        self.graph.get_or_init(|| Arc::new(build(earlier)))
    }

    /// Returns a graph for callers that the cached one does not suit: the last such graph if it
    /// `fits`, or else a new one.
    pub(crate) fn substitute(
        &self,
        fits: impl FnOnce(&Graph) -> bool,
        build: impl FnOnce() -> Graph,
    ) -> Arc<Graph> {
        let mut slot = lock(&self.substitute);
        match slot.clone() {
            Some(last) if fits(&last) => last,
            _ => Arc::clone(slot.insert(Arc::new(build()))),
        }
    }

    /// Whether all these facts say the same. Compares only those that are new since the last such
    /// result, so `is_same` must always be the same relation.
    pub(super) fn are_alike(
        &self,
        family: Family,
        facts: &[&Arc<Fact>],
        is_same: impl Fn(&Fact, &Fact) -> bool,
    ) -> bool {
        let mut by_family = lock(&self.alike);
        let alike = by_family.entry(family).or_default();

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

    /// Keeps the cached graph if `node`'s new facts leave it valid, and otherwise clears it.
    pub(super) fn update(&mut self, node: &Node, now: Now) {
        let Some(graph) = self.graph.get().cloned() else {
            return;
        };
        self.earlier = None;
        match Self::after_update(&graph, node, now) {
            Some(kept) if Arc::ptr_eq(&kept, &graph) => {}
            Some(kept) => self.graph = Arc::new(OnceLock::from(kept)),
            None => {
                self.graph = Arc::default();
                self.earlier = Some(graph);
                self.substitute = Arc::default();
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
