//! What a command learns from a state machine in memory, without a node and without settings.

use std::io::Read;
use std::time::Duration;

use raft_core::{NodeId, Timestamp};
use raft_state_machine::{NodeRef, RestoreError, StateMachine};

use crate::common::state_link::{StateLink, Versions};
use crate::error::catch_panic;

/// Loads a snapshot as a start would, and describes the outcome.
pub(super) fn load<S: StateMachine>(
    empty: &S,
    state: &mut dyn Read,
) -> Result<String, RestoreError> {
    let loaded = catch_panic("restore", || empty.restore(state))??;
    Ok(match versions_of(&loaded) {
        Some(Versions { state, release }) => {
            format!("the state has version {state}, and this release, with {release}, loads it")
        }
        None => "this program loads the state".to_owned(),
    })
}

/// The answer to `--version`. The library cannot know the version of the program's own crate.
pub(super) fn describe_release<S: StateMachine>() -> String {
    let library = concat!("raft-grpc ", env!("CARGO_PKG_VERSION"));
    match S::empty_in_memory().as_ref().and_then(versions_of) {
        Some(Versions { release, .. }) => {
            format!("this release has version {release}, on {library}")
        }
        None => library.to_owned(),
    }
}

/// `None` unless the state machine is typed, or wraps a typed one.
fn versions_of(machine: &impl StateMachine) -> Option<Versions> {
    // No node runs, so any id will do.
    let link = StateLink::new(NodeId::new(1)?, []);
    machine.on_node_start(&NodeRef::new(&link));
    link.layer.get().map(|layer| layer.versions_at_start)
}

/// The time of a backup's last entry.
pub(super) fn describe_time(timestamp: Timestamp) -> String {
    let since_1970 = Duration::from_millis(timestamp.0).try_into().ok();
    let time = since_1970.and_then(|since| rcgen::date_time_ymd(1970, 1, 1).checked_add(since));
    let Some(time) = time else { return "its last entry has no valid time".to_owned() };
    let (hour, minute, second) = time.to_hms();
    format!("its last entry is of {} {hour:02}:{minute:02}:{second:02} UTC", time.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_shown_in_utc_and_none_panics() {
        let shown = describe_time(Timestamp(1_709_168_523_999));
        assert_eq!(shown, "its last entry is of 2024-02-29 01:02:03 UTC");
        assert_eq!(describe_time(Timestamp(u64::MAX)), "its last entry has no valid time");
    }
}
