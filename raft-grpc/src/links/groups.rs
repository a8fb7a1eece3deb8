//! Multi-Raft: several Raft groups on one node, multiplexed over its port, its connections and its
//! disk.

pub(crate) mod dispatch;
pub(crate) mod fair_queue;
