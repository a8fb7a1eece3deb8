//! For the tests of the protocol itself, which move one node at a time: the cluster and its disks, the
//! checker of the invariants, and the specification of a node's steps.
//!
//! A test of your state machine needs none of this, and it may change in any release.

pub use crate::checker::*;
pub use crate::cluster::*;
pub use crate::digest_machine::*;
pub use crate::reference::*;
pub use crate::replica::*;
pub use crate::spec::*;
pub use crate::storage::*;

/// The lines of a transcript.
pub mod transcript {
    pub use crate::transcript::*;
}
