//! Small parts that several layers share: clocks, bounded queues, and access to the state machine.

pub(crate) mod clock;
pub(crate) mod closing;
pub(crate) mod cluster_time;
pub(crate) mod missing_log;
pub(crate) mod queue;
pub(crate) mod saved_state;
#[cfg_attr(not(feature = "typed"), allow(dead_code, reason = "only that feature has a layer"))]
pub(crate) mod state_link;
pub(crate) mod state_lock;
pub(crate) mod traffic;
pub(crate) mod workers;
