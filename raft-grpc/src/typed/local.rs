//! The data that all handles of a typed node share.

use std::sync::atomic::AtomicBool;

use tokio::sync::watch;

use super::comparison::Comparison;
use crate::api::handle::HandleShared;

pub(super) struct NodeLocal {
    /// Whether this node has once applied all that was committed.
    pub(super) has_caught_up: AtomicBool,
    pub(super) comparison: watch::Receiver<Comparison>,
}

impl NodeLocal {
    pub(super) fn install(node: &HandleShared, comparison: watch::Receiver<Comparison>) {
        let local = Self { has_caught_up: AtomicBool::new(false), comparison };
        // Of several typed states inside one wrapper, none has a handle of its own.
        let _ = node.extension.set(Box::new(local));
    }

    pub(super) fn of(node: &HandleShared) -> &Self {
        let local = node.extension.get().and_then(|it| it.downcast_ref());
        local.expect("a typed state machine installs it before the node has a handle")
    }
}
