//! For simulators such as `raft-testkit`: replaces the operating system on a thread. A program needs
//! none of this, and it may change in any release.

pub use crate::environment::{Environment, Installed, install};
