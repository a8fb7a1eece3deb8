//! Several Raft groups on one node, which share its port, its connections and its disk.

pub(crate) mod dispatch;
pub(crate) mod fair_queue;
