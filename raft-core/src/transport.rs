//! For transports such as `raft-grpc`, and for the simulator that tests their rules: whom to admit,
//! where the members are, and how far their clocks differ.
//!
//! A [`Node`](crate::Node) needs none of this, and it may change in any release.

pub use crate::admission::{Admission, AdmissionError, GroupMembers, Hello};
pub use crate::clocks::Clocks;
pub use crate::contacts::{Contact, Contacts};
