use std::time::Duration;

use raft_grpc::RaftHandle;
use raft_grpc::typed::{CallError, Typed};

use crate::holds::{Command, Hall};

/// Holds a seat for a minute, as soon as it is free. Returns false if it is not free within `wait`,
/// or if another caller was quicker.
pub async fn hold_when_free(
    node: &RaftHandle<Typed<Hall>>,
    seat: u32,
    wait: Duration,
) -> Result<bool, CallError> {
    let is_free = |hall: &Hall| !hall.holds.contains_key(&seat);
    let hold = Command::Hold { seat, time: Duration::from_secs(60) };
    // The empty topic has all events.
    Ok(node.call_when("", wait, is_free, hold).await? == Some(true))
}
