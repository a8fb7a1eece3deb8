//! For the other crates of this repository, not for programs. It may change in any release.
//!
//! | items | whom they serve |
//! |---|---|
//! | [`Log`] and its jobs | simulators, which drive a log without threads, and tools |
//! | [`Marker`] | `raft-grpc`, which stores why a node must stay stopped |
//! | [`SetAsideFiles`] | `raft-grpc`, which purges a log |
//! | [`SharedDisk`] | tests, which write the directories of earlier releases with it |

pub use crate::log::Log;
pub use crate::marker::{Marker, MarkerKind};
pub use crate::preallocation::{PreallocatedSegment, PreallocationJob};
pub use crate::recovery::OpenedLog;
pub use crate::scrub::{ScrubJob, ScrubResult};
pub use crate::set_aside::SetAsideFiles;
pub use crate::shared_disk::SharedDisk;
