//! How a state machine finds its node through any wrapper.

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};

/// An opaque reference to the node that runs a state machine. It is no part of the replicated data,
/// so all references are equal.
pub struct NodeRef(AssertUnwindSafe<Option<Weak<dyn Any + Send + Sync>>>);

impl NodeRef {
    pub(crate) const NONE: Self = Self(AssertUnwindSafe(None));

    #[doc(hidden)]
    #[must_use]
    pub fn new<T: Any + Send + Sync>(node: &Arc<T>) -> Self {
        let node: Weak<T> = Arc::downgrade(node);
        Self(AssertUnwindSafe(Some(node)))
    }

    #[doc(hidden)]
    #[must_use]
    pub fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.0.as_ref()?.upgrade()?.downcast().ok()
    }
}

impl Default for NodeRef {
    fn default() -> Self {
        Self::NONE
    }
}

impl Clone for NodeRef {
    fn clone(&self) -> Self {
        Self(AssertUnwindSafe(self.0.0.clone()))
    }
}

impl PartialEq for NodeRef {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for NodeRef {}

impl fmt::Debug for NodeRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeRef")
    }
}
