//! Trimming of idempotency keys. Their own limits are the same on all nodes and more than a small
//! one holds, so the leader has old keys dropped when memory is short.

use std::collections::VecDeque;
use std::time::Duration;

use leaderboard_app_state::idempotency::Limits;
use leaderboard_app_state::log::trim::{self, TrimKeys};
use raft_grpc::{Consistency, LogIndex, RoleKind};
use tokio::time::Instant;

use super::{Api, INTERVAL};

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::rest::memory::keys";

/// How many keys of each kind one command drops.
const STEP: u64 = 10_000;

/// When this node saw which entries applied. An entry is at least as old as that, by a monotonic
/// clock: timestamps may jump, and the records of batches have none. Followers keep track too, so
/// a failover loses no time; a restart only delays trimming.
#[derive(Debug, Default)]
pub(super) struct EntryAges {
    seen: VecDeque<(Instant, LogIndex)>,
    old: Option<LogIndex>,
}

impl EntryAges {
    /// Notes an entry that was applied before `now`, and returns the last one known to be older
    /// than the time for which keys are promised.
    pub(super) fn advance_trim_horizon(
        &mut self,
        now: Instant,
        applied: LogIndex,
    ) -> Option<LogIndex> {
        let age: Duration = Limits::default().age;
        self.seen.push_back((now, applied));
        while let Some(&(_, index)) = self.seen.front().filter(|(at, _)| now - *at > age) {
            self.old = Some(index);
            self.seen.pop_front();
        }
        self.old
    }
}

/// Proposes one step of trimming, if this node leads and keys up to `through` are in the way.
pub(super) async fn propose_key_trim(api: &Api, through: LogIndex) {
    if !api.memory.should_trim_idempotency_keys()
        || api.raft.status().raft.role != RoleKind::Leader
        || !api.all_members_support(trim::VERSION.into())
    {
        return;
    }
    let state = api.raft.read_within(Consistency::Stale, INTERVAL).await;
    if !state.is_ok_and(|state| state.keys().has_any_through(through)) {
        return;
    }
    let command = TrimKeys { through, count: STEP }.encode();
    if let Err(error) = api.raft.propose_within(command, INTERVAL).await {
        tracing::debug!(target: LOG_TARGET, %error, "cannot drop old idempotency keys yet");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_keys_become_trimmable_after_ten_minutes() {
        let (mut ages, start) = (EntryAges::default(), Instant::now());
        for second in 0..2000 {
            let old = ages
                .advance_trim_horizon(start + Duration::from_secs(second), LogIndex(50 + second));
            assert_eq!(old, second.checked_sub(601).map(|then| LogIndex(50 + then)));
        }
        assert_eq!(ages.seen.len(), 601);
    }
}
