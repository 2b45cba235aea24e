//! Keeps a value that is expensive to compute from a cluster until the facts behind it change.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

use super::{Node, Now};

/// A value that is computed from a cluster's facts.
pub(crate) trait Derived: Any + Send + Sync {
    /// Returns the value for the cluster in which `node` has new facts, or `None` if it has to be
    /// computed again.
    fn after_update(self: Arc<Self>, node: &Node, now: Now) -> Option<Arc<dyn Derived>>;
}

/// Holds one derived value, which is computed on first use and shared by the cluster's clones.
#[derive(Clone, Default)]
pub struct Cache(Arc<OnceLock<Arc<dyn Derived>>>);

impl Cache {
    /// Returns `None` if the cache holds a value of another type.
    pub(crate) fn get_or_init<T: Derived>(&self, init: impl FnOnce() -> T) -> Option<&T> {
        let value: &dyn Any = self.0.get_or_init(|| Arc::new(init())).as_ref();
        value.downcast_ref()
    }

    pub(super) fn update(&mut self, node: &Node, now: Now) {
        if let Some(value) = self.0.get() {
            let kept = Arc::clone(value).after_update(node, now);
            self.0 = Arc::new(kept.map_or_else(OnceLock::new, OnceLock::from));
        }
    }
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
