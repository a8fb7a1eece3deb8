//! What a program calls: it starts a node, uses the node through a handle, and saves or restores
//! its data. This layer wires the others together, and none of them uses it.

pub(crate) mod backup;
mod duty;
pub(crate) mod group;
pub(crate) mod handle;
pub(crate) mod host;
pub(crate) mod io;
pub(crate) mod local;
pub(crate) mod node;
mod removals;
pub(crate) mod rescue;
pub(crate) mod state_access;
